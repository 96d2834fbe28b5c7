#!/bin/bash
# Boots three Debian hosts with systemd, and runs dist.sh, which tests the package on them. Needs root.
#
#   dist_hosts.sh --probe    fails with the reason if this machine cannot do that
#   dist_hosts.sh TARGET     takes the package and reference-node from cargo's target directory, and caches the Debian there
#
# The hosts share one network namespace that has only loopback. Their files are in memory, and vanish with the namespaces.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
debian=(--variant=minbase "--include=ca-certificates,dbus,nginx,procps,prometheus,prometheus-node-exporter,sudo,systemd-sysv" bookworm)

fail() {
    echo "error: $1" >&2
    exit 1
}

# Tries each kernel feature that the hosts need.
probe() {
    [ "$(id -u)" = 0 ] || fail "booting a Debian needs root"
    hash curl jq nsenter pgrep python3 setpriv || fail "install the missing programs"
    local isolated=(unshare --pid --fork --mount-proc --net --uts --ipc --cgroup)
    "${isolated[@]}" true || fail "this machine forbids namespaces: run a container with --privileged"
    "${isolated[@]}" sh -ec 'mount -t cgroup2 none /mnt; cd /mnt; mktemp -d -p . | xargs rmdir' ||
        fail "this machine forbids creating a cgroup of version 2: run a container with --privileged"
    "${isolated[@]}" sh -ec 'mount -t tmpfs none /mnt; cd /mnt; mkdir a b c d; mount -t overlay none -o lowerdir=a,upperdir=b,workdir=c d' ||
        fail "this machine cannot mount an overlay file system"
}

make_debian() {
    [ "$(cat "$cache/complete" 2>/dev/null)" != "${debian[*]}" ] || return 0
    echo "making a Debian in $cache, which takes two to three minutes once"
    # A download can fail once. The namespace leaves nothing mounted if this is interrupted.
    for attempt in first last; do
        rm -rf --one-file-system "$cache"
        mkdir -p "$cache"
        unshare --mount debootstrap "${debian[@]}" "$cache/root" > "$cache/log" 2>&1 && break
        [ $attempt = first ] || fail "debootstrap failed: $(tail -n 5 "$cache/log")"
    done
    rm "$cache"/root/var/cache/apt/archives/*.deb
    echo "${debian[*]}" > "$cache/complete"
}

# Becomes the systemd of the host $1. It cannot set the kernel's parameters or clock, or load modules.
become_host() {
    cd "$scratch/$1/root"
    mount -t proc proc proc
    mount --bind -o ro proc/sys proc/sys
    mount -t sysfs -o ro sysfs sys
    mount -t cgroup2 none sys/fs/cgroup
    mount -t tmpfs -o mode=755 none dev
    for device in null zero full random urandom tty; do
        touch "dev/$device"
        mount --bind "/dev/$device" "dev/$device"
    done
    mkdir dev/pts dev/shm
    mount -t devpts -o newinstance,ptmxmode=666 none dev/pts
    ln -s pts/ptmx dev/ptmx
    mount --bind "$scratch/shared" test
    pivot_root . mnt
    umount --lazy /mnt
    exec setpriv --bounding-set=-sys_module,-sys_time,-sys_rawio,-syslog,-audit_control,-audit_read \
        env -i container=test /lib/systemd/systemd
}

# Creates the files of the host $1, in $scratch/$1/root.
create() {
    local dir=$scratch/$1
    mkdir "$dir" "$dir"/{root,changes,work}
    mount -t overlay none -o "lowerdir=$scratch/debian,upperdir=$dir/changes,workdir=$dir/work" "$dir/root"
    mkdir "$dir/root/test"
    echo "node-$1" > "$dir/root/etc/hostname"
    : > "$dir/root/etc/machine-id"
}

declare -A init
boot() {
    mkdir "$cgroup/$1"
    (
        echo "$BASHPID" > "$cgroup/$1/cgroup.procs"
        exec unshare --pid --fork --mount --uts --ipc --cgroup "$here/dist_hosts.sh" --host "$1"
    ) < /dev/null &
    # Before systemd runs, the process still sees this machine's files.
    wait_for "systemd on host $1" pgrep --parent $! --exact systemd
    init[$1]=$(pgrep --parent $!)
}

# Runs the shell command $2 as root of the host $1, in its directory /test, which all hosts share.
on() {
    nsenter --all --target "${init[$1]}" env -i PATH=/usr/sbin:/usr/bin LC_ALL=C bash -euo pipefail -c "cd /test; $2" < /dev/null
}

# Repeats a command until it succeeds. The limit is generous, because it only ends a test that has failed.
wait_for() {
    local what=$1 end=$((SECONDS + 300))
    shift
    until "$@" > "$scratch/last" 2>&1; do
        [ $SECONDS -lt $end ] || fail "gave up waiting for $what: $(cat "$scratch/last")"
        sleep 0.5
    done
}

# With this trap, a signal takes effect when the current command has ended, so the cleanups run from the inside out.
trap 'exit 1' INT TERM
case $1 in
    --probe) probe ;;
    --host) become_host "$2" ;;
    # This is process 1 of its namespace, so all hosts end with it.
    --network)
        python3 -c 'import fcntl, socket, struct; fcntl.ioctl(socket.socket(), 0x8914, struct.pack("16sH22x", b"lo", 1))' # up
        # shellcheck source=xtask/src/tasks/dist.sh
        . "$here/dist.sh"
        ;;
    # In this cgroup namespace, the caller's cgroup is the root. Only a new child of it is changed.
    --cgroup)
        mount -t tmpfs -o mode=755 none "$scratch"
        mkdir "$scratch"/{cgroup,debian,shared}
        mount --bind -o ro "$cache/root" "$scratch/debian"
        mount -t cgroup2 none "$scratch/cgroup"
        cgroup=$(mktemp -d "$scratch/cgroup/blob-snapshot-test.XXXXXX")
        trap 'find "$cgroup" -depth -type d -exec rmdir {} +' EXIT
        cp "$2" "$scratch/shared"
        install "$3" "$scratch/shared/reference-node"
        cgroup=$cgroup unshare --net --pid --kill-child --mount-proc "$here/dist_hosts.sh" --network
        ;;
    *)
        probe
        package=$(compgen -G "$1/dist/blob-snapshot_*.deb") || fail "$1/dist has no package: run \`cargo xtask dist\` first"
        cache=$(realpath "$1")/dist-debian
        make_debian
        scratch=$(mktemp -d)
        trap 'rmdir "$scratch"' EXIT
        cache=$cache scratch=$scratch unshare --mount --cgroup "$here/dist_hosts.sh" --cgroup "$package" "$1/release/reference-node"
        ;;
esac
