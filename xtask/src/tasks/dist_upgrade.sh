#!/bin/bash
# Sourced by dist.sh. Host c has no package. It installs each release, edits the settings, and
# upgrades unattended: to today's package, and then to one in which every example has changed.
: "${scratch:?}" "${repository:?}"
packages=$scratch/shared/packages

# Packs the directory $1 in $packages as version $2, with a symlink to today's binary.
repack() {
    local root=$packages/$1
    mkdir -p "$root"/{DEBIAN,usr/bin}
    ln -s /test/packages/blob-snapshot "$root/usr/bin"
    dpkg-deb --field "$scratch"/shared/blob-snapshot_*.deb |
        sed "s/^Version: .*/Version: $2/" > "$root/DEBIAN/control"
    chmod -R u=rwX,go=rX,g-s "$root"
    dpkg-deb --build -Znone "$root" "$root.deb" > /dev/null
}

# Prints what an upgrade must keep.
settings_and_timers() {
    on c 'stat --format "%N %a %U" /etc/blob-snapshot{,/*}
        cat /etc/blob-snapshot/*
        systemctl show --property=Id,UnitFileState,ActiveState,NeedDaemonReload \
            blob-snapshot-{publish,status,watch}.timer'
}

# Upgrades to the package $1. A question would fail, because there is no standard input.
upgrade_to() {
    local before store=$scratch/c/root/var/lib/blob-snapshot-store/edited
    before=$(settings_and_timers)
    quietly c "dpkg --install $1"
    diff <(echo "$before") <(settings_and_timers) || fail "the upgrade to $1 changed the host"

    rm -f "$store/catalog.json"
    wait_for "the timer to publish to the edited store" test -e "$store/catalog.json"
}

mkdir "$packages"
dpkg-deb --raw-extract "$scratch"/shared/blob-snapshot_*.deb "$packages/next"
mv "$packages/next/usr/bin/blob-snapshot" "$packages"
find "$packages/next" -name '*.env' -exec sed -i '1i # A new comment.' {} +
[ ! -s "$packages/next/DEBIAN/conffiles" ] || fail "a changed conffile stops an unattended upgrade"
repack next 999

for recorded in "$repository"/golden-vectors/packages/*.tar.gz; do
    release=$(basename "$recorded" .tar.gz)
    step "host c upgrades from $release"
    mkdir "$packages/$release"
    tar --extract --file "$recorded" --directory "$packages/$release"
    repack "$release" "$release"

    quietly c "dpkg --install /test/packages/$release.deb"
    quietly c 'cd /etc/blob-snapshot
        install -d -o walrus /var/lib/blob-snapshot-store/edited
        echo BLOB_SNAPSHOT_STORE=/var/lib/blob-snapshot-store/edited >> publish.env
        echo AWS_SECRET_ACCESS_KEY=secret >> publish.env
        chmod 600 publish.env
        echo BLOB_SNAPSHOT_OPTIONS=--peer https://node-a.example.com > /srv/status.env
        ln -sf /srv/status.env .
        systemctl enable --now blob-snapshot-{publish,status}.timer'
    upgrade_to '/test/blob-snapshot_*.deb'
    upgrade_to /test/packages/next.deb
    purge
done
