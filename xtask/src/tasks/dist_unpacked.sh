#!/bin/sh
# Usage, in an empty directory: dist_unpacked.sh DIST FIXTURES
#
# Restores a snapshot and creates it again, with each release file in DIST: the package, the archive
# and the bare binary. FIXTURES has the snapshots of one node.
set -eu
dist=$1 fixtures=$2

dpkg-deb --extract "$dist"/blob-snapshot_*.deb package
mkdir archive
tar --extract --file "$dist"/blob-snapshot_*.tar.gz --directory archive --strip-components=1
(cd "$dist" && sha256sum --check SHA256SUMS)
install -D "$dist"/blob-snapshot-*-linux binary/usr/bin/blob-snapshot

for root in package archive binary; do
    program=$root/usr/bin/blob-snapshot
    "$program" --version
    "$program" restore "$fixtures/counted-v2.bin" --db "$root.db" \
        --expect-content "$(sed -n 's/^content_v2 //p' "$fixtures/v2.txt")"
    "$program" check "$root.db"
    "$program" create "$root.db" --epoch 11 --format-version 2 --output "$root.bin"
    "$program" verify "$root.bin"
    cmp "$root.bin" "$fixtures/sealed-v2.bin"
done
