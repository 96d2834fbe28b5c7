#!/bin/bash
# Boots three Debian hosts with systemd, and runs dist.sh, which tests the package on them. Needs root.
#
#   dist_hosts.sh --probe                fails with the reason if this machine cannot do that
#   dist_hosts.sh --prepare TARGET       only caches Debian's files in TARGET, cargo's target directory
#   dist_hosts.sh TARGET PACKAGE NODE    tests PACKAGE; NODE is the path of the program reference-node
#
# Each host has a network namespace, and a bridge connects them to nothing but each other. Their
# files are in memory, and vanish with the namespaces.
#
# To enter new namespaces, the script runs itself again through `unshare`: first with --cgroup, from
# there with --network, and from there with --host for each host.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
installed=ca-certificates,curl,dbus,iproute2,procps,prometheus,sudo,systemd-sysv
# The manual installs these packages, so they are only in apt's cache when a host boots.
cached=nginx,nginx-common,prometheus-node-exporter
debootstrap_args=(--variant=minbase "--include=$installed,$cached" bookworm)

fail() {
    echo "error: $1" >&2
    exit 1
}

# Tries each kernel feature that the hosts need.
probe() {
    [ "$(id -u)" = 0 ] || fail "booting a Debian needs root"
    hash ip jq nsenter pgrep python3 setpriv || fail "install the missing programs"
    local isolated=(unshare --pid --fork --mount-proc --net --uts --ipc --cgroup)
    "${isolated[@]}" true || fail "this machine forbids namespaces: run a container with --privileged"
    "${isolated[@]}" sh -ec 'mount -t cgroup2 none /mnt; cd /mnt; mktemp -d -p . | xargs rmdir' ||
        fail "this machine forbids creating a cgroup of version 2: run a container with --privileged"
    "${isolated[@]}" sh -ec 'mount -t tmpfs none /mnt; cd /mnt; mkdir a b c d; mount -t overlay none -o lowerdir=a,upperdir=b,workdir=c d' ||
        fail "this machine cannot mount an overlay file system"
    unshare --net sh -ec 'ip link add type bridge; ip link add type veth
        ip address add fd00::1/64 dev bridge0' ||
        fail "this machine's kernel lacks bridges, veth devices or IPv6"
}

# Sets $cache to a directory below $1, and installs the hosts' root file system there if necessary.
make_debian() {
    cache=$(realpath "$1")/dist-debian
    [ "$(cat "$cache/complete" 2>/dev/null)" != "${debootstrap_args[*]}" ] || return 0
    echo "making a Debian in $cache, which takes two to three minutes once"
    # Retry once, because a download can fail. The namespace leaves nothing mounted if this is interrupted.
    for attempt in first last; do
        rm -rf --one-file-system "$cache"
        mkdir -p "$cache"
        # debootstrap fails if its target has a space, so it sees the cache as /mnt.
        # shellcheck disable=SC2016
        unshare --mount sh -ec 'mount --bind "$0" /mnt; debootstrap "$@" /mnt/root' \
            "$cache" "${debootstrap_args[@]}" > "$cache/log" 2>&1 && break
        [ $attempt = first ] || fail "debootstrap failed: $(tail -n 5 "$cache/log")"
    done
    unshare --mount --pid --fork --net chroot "$cache/root" \
        sh -c "dpkg --purge ${cached//,/ }" >> "$cache/log" 2>&1 ||
        fail "cannot purge $cached: $(tail -n 5 "$cache/log")"
    find "$cache/root/var/cache/apt/archives" -regextype egrep -name '*.deb' \
        ! -regex ".*/(${cached//,/|})_.*" -delete
    echo "${debootstrap_args[*]}" > "$cache/complete"
}

# Mounts the file systems of the host $1, and replaces this process with the host's systemd.
# The host cannot set the kernel's parameters or clock, or load modules.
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

# The process ID of each host's systemd.
declare -A init_pid

boot() {
    mkdir "$cgroup/$1"
    (
        echo "$BASHPID" > "$cgroup/$1/cgroup.procs"
        exec unshare --pid --fork --mount --net --uts --ipc --cgroup \
            "$here/dist_hosts.sh" --host "$1"
    ) < /dev/null &
    # Until systemd runs, the new process still sees this machine's files, so `on` must not be used.
    wait_for "systemd on host $1" pgrep --parent $! --exact systemd
    init_pid[$1]=$(pgrep --parent $!)
}

# Connects the host $1 to the bridge, with the addresses $2 (IPv4) and $3 (IPv6).
connect() {
    ip link add "to-$1" master hosts up type veth peer name eth0 netns "${init_pid[$1]}"
    on "$1" "ip link set lo up
        ip link set eth0 up
        ip address add $2/24 dev eth0
        ip address add $3/64 dev eth0 nodad"
}

# Runs the shell command $2 as root of the host $1, in /root, which other users cannot enter.
# All hosts share the directory /test.
on() {
    nsenter --all --target "${init_pid[$1]}" env -i PATH=/usr/sbin:/usr/bin LC_ALL=C bash -euo pipefail -c "cd /root; $2" < /dev/null
}

# Runs a program of this machine in the network namespace of the host $1.
in_network_of() { nsenter --net --target "${init_pid[$1]}" "${@:2}"; }

# Repeats the command after the description $1 until it succeeds. The time limit is generous,
# because only a failing test reaches it.
wait_for() {
    local what=$1 end=$((SECONDS + 300))
    shift
    until "$@" > "$scratch/last" 2>&1; do
        [ $SECONDS -lt $end ] || fail "gave up waiting for $what: $(cat "$scratch/last")"
        sleep 0.5
    done
}

# With this trap, a signal takes effect only when the current command has ended. So each nested run
# of this script cleans up before its parent does.
trap 'exit 1' INT TERM
case $1 in
    --probe) probe ;;
    --prepare)
        probe
        make_debian "$2"
        ;;
    --host) become_host "$2" ;;
    # This is process 1 of its namespace, so all hosts end with it.
    --network)
        ip link add hosts up type bridge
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
        make_debian "$1"
        scratch=$(mktemp -d)
        trap 'rmdir "$scratch"' EXIT
        cache=$cache scratch=$scratch unshare --mount --cgroup "$here/dist_hosts.sh" --cgroup "$2" "$3"
        ;;
esac
