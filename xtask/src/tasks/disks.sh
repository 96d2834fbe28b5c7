#!/bin/bash
# Tests the blob-snapshot binary $1 on real file systems: a restore, `publish`, `bootstrap`, a repair
# with and without --keep-old, and undoing a repair. It skips a file system that this machine cannot
# mount. The step `disks` of `cargo xtask test` runs it as root, in its own namespaces.
set -euo pipefail
binary=$(realpath "$1")
repository=$(realpath "$(dirname "$0")/../../..")
fixtures=$repository/crates/snapshot-store/tests/fixtures/real-node
snapshot=$fixtures/counted-v2.bin

scratch=$(mktemp -d)
mount -t tmpfs none "$scratch"
trap 'cd /; umount --lazy "$scratch"; rmdir "$scratch"' EXIT

fail() {
    echo "error: $kind: $1" >&2
    exit 1
}

# Formats an image with the command $@, and mounts it at disk/.
mount_image() { truncate --size=320M image && "$@" image && mount -o loop image disk; }

# Unpacks a database whose rows differ from $snapshot into the directory $1.
unpack_database() { tar --zstd -xf "$fixtures/behind.tar.zst" -C "$1" --strip-components=1 --no-same-owner; }

# Each of these functions mounts one kind of file system at disk/, with a directory disk/db.
ext4() { mount_image mkfs.ext4 && mkdir disk/db; }
xfs() { mount_image mkfs.xfs && mkdir disk/db; }
btrfs_subvolume() { mount_image mkfs.btrfs && btrfs subvolume create disk/db; }
mounted_btrfs_subvolume() { btrfs_subvolume && mount -o subvol=db "$(findmnt -no SOURCE disk)" disk/db; }
fuse() { mkdir -p files/db && bindfs files disk; }
fuse_without_chmod() { mkdir -p files/db && unpack_database files/db && bindfs --chmod-deny files disk; }
# The database is in the lower layer, as in a container's image.
overlay() {
    mount_image mkfs.ext4 && mkdir -p disk/{lower/db,upper,work} && unpack_database disk/lower/db &&
        mount -t overlay none -o lowerdir=disk/lower,upperdir=disk/upper,workdir=disk/work disk
}

# Runs blob-snapshot, which must succeed and leave no temporary file.
run() {
    "$binary" "$@" 2> log || fail "$*: $(cat log)"
    if grep 'cleanup failed\|cannot keep\|cannot remove' log >&2; then fail "$*: a step failed"; fi

    local leftovers
    leftovers=$(find disk -name '*.blob-snapshot-*' -o -name '*.part')
    [ -z "$leftovers" ] || fail "$*: left $leftovers"
}

content_digest() { run digest "$1" --epoch 6 --format-version 2 | cut -d ' ' -f 1; }

# Requires that disk/db is intact and has the content digest $1. $2 completes the error message.
require_content() {
    [ "$(content_digest disk/db)" = "$1" ] || fail "wrong rows $2"
    run check disk/db --files > /dev/null
}

# Undoes a repair from its backup, with the commands below "Going back" in docs/recovery.md.
go_back() {
    local commands
    commands=$(sed -n '/^## Going back/,/^ *```$/p' "$repository/docs/recovery.md" | sed '1,/^ *```sh/d; $d')
    bash -euc "$(sed -E 's|/opt/walrus/db|disk/db|g; s/sudo( -u walrus)? //g' <<< "$commands")" > /dev/null
}

test_repairs() {
    local repair=(bootstrap --db disk/db --peer disk/store --n-shards 10 --replace-tables)
    local old_digest file_digest planned_backup backup
    [ -e disk/db/CURRENT ] || unpack_database disk/db
    old_digest=$(content_digest disk/db)
    [ "$old_digest" != "$snapshot_digest" ] || fail "the database needs no repair"

    file_digest=$(run digest --files "$snapshot" | cut -d ' ' -f 1)
    planned_backup=$(run restore "$snapshot" --expect-digest "$file_digest" --db disk/db --replace-tables --keep-old --dry-run --json |
        jq -r .previous_db)
    backup=$(run "${repair[@]}" --keep-old --json | jq -r .restore.previous_db)
    [ "$backup" = "$planned_backup" ] || fail "the dry run announced $planned_backup, but the database is in $backup"
    require_content "$snapshot_digest" "after the repair with --keep-old"

    # Release 0.4.0 left the backup in the restore's working directory if it could not rename it.
    # Recreate that state: the next repair must preserve the backup, which go_back needs. The marker
    # file `restore` names the first new file, and a column family that the switch has dropped.
    mkdir disk/db/.blob-snapshot-restore
    mv "$backup" disk/db/.blob-snapshot-restore/old
    printf '1\n1 per_object_blob_info\n' > disk/db/.blob-snapshot-restore/restore
    run "${repair[@]}" > /dev/null

    go_back
    require_content "$old_digest" "after going back"
    run "${repair[@]}" > /dev/null
    require_content "$snapshot_digest" "after the repair"
}

test_new_databases() {
    find disk/db -mindepth 1 -delete
    # Release 0.4.0 left this directory on NFS and FUSE.
    mkdir disk/db/.blob-snapshot-restore
    run restore "$snapshot" --db disk/db > /dev/null
    require_content "$snapshot_digest" "after the restore"

    find disk/db -mindepth 1 -delete
    run bootstrap --db disk/db --peer disk/store --n-shards 10 > /dev/null
    require_content "$snapshot_digest" "after bootstrap"
}

# A killed restore of an early release leaves a directory beside the database. The next restore
# locks the marker file in it, and must close that file before FUSE can remove the directory.
test_legacy_cleanup() {
    find disk/db -mindepth 1 -delete
    mkdir disk/db.restore.tmp
    touch disk/db.restore.tmp/RESTORE-UNFINISHED
    run restore "$snapshot" --db disk/db > /dev/null
    [ ! -e disk/db.restore.tmp ] || fail "the restore left db.restore.tmp"
}

for kind in ext4 xfs btrfs_subvolume mounted_btrfs_subvolume overlay fuse fuse_without_chmod; do
    mkdir -p "$scratch/$kind/disk"
    cd "$scratch/$kind"
    if ! "$kind" > log 2>&1; then
        echo "$kind: skipped: $(tail -n 1 log)"
        continue
    fi

    snapshot_digest=$(content_digest "$snapshot")
    mkdir disk/store
    run publish "$snapshot" --to disk/store --n-shards 10 > /dev/null
    test_repairs
    test_new_databases
    test_legacy_cleanup
    echo "$kind: passed"
done

# A restore cannot work on a file system that forbids renames. A dry run must detect that.
kind=fuse_without_rename
mkdir -p "$scratch/$kind/disk"
cd "$scratch/$kind"
if mkdir -p files/db && bindfs --rename-deny files disk 2> log; then
    "$binary" restore "$snapshot" --db disk/db --dry-run > log 2>&1 && fail "the dry run has passed"
    grep -q 'cannot rename' log || fail "$(cat log)"
    echo "$kind: rejected by the dry run"
fi
