#!/bin/sh -eux
# Run by `cargo xtask dist --test`, as root of a Debian without development packages.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C
cd /test

# All files, except what dpkg keeps for itself, and what is gone when the machine starts again.
list() {
    find / -xdev \( -path /test -o -path /var/lib/dpkg -o -path /var/log -o -path /run \) -prune -o -print | sort
}
list > before

dpkg --install package.deb
blob-snapshot --version
gzip --test /usr/share/man/man1/blob-snapshot.1.gz /usr/share/man/man1/blob-snapshot-restore.1.gz
for unit in blob-snapshot-status blob-snapshot-watch; do
    systemd-analyze verify --man=no $unit.service $unit.timer
    test "$(systemctl is-enabled $unit.timer)" = disabled
done

blob-snapshot verify snapshot_epoch_25.bin
digest=$(blob-snapshot digest snapshot_epoch_25.bin)
blob-snapshot restore snapshot_epoch_25.bin --db db --expect-content "${digest%% *}"
blob-snapshot check db --epoch 25

# The commands of the timers. This configuration names no chain, so nothing is contacted.
systemctl enable blob-snapshot-status.timer blob-snapshot-watch.timer
BLOB_SNAPSHOT_DIR=/test blob-snapshot-watch
mkdir db/blob_info_snapshots
cp snapshot_epoch_25.bin db/blob_info_snapshots
echo 'storage_path: /test/db' > node.yaml
echo "$digest" > reference
service=$(sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/blob-snapshot-status.service)
STATE_DIRECTORY=/var/lib/blob-snapshot BLOB_SNAPSHOT_OPTIONS='--config node.yaml --reference reference' sh -c "$service"
grep -Fx 'blob_snapshot_status{status="agrees"} 1' /var/lib/blob-snapshot/blob-snapshot.prom

dpkg --purge blob-snapshot
list | diff before -
