#!/bin/bash
# Sourced by dist_hosts.sh. Three operators follow the manual, on a network that certifies nothing and writes format version 1.
: "${here:?}" "${scratch:?}"
repository=$here/../../..
declare -A address=([a]=127.0.0.1 [b]=127.0.0.2 [c]=127.0.0.3)
hosts=(a b c)

step() { echo "[$SECONDS s] $1"; }

quietly() { on "$@" > "$scratch/log" 2>&1 || fail "host $1: $2: $(cat "$scratch/log")"; }

# Prints the command blocks below the heading $2 of the page $1.
commands() {
    awk -v heading="$2" '/^ *```/ { inside = $1 == "```sh"; next } !inside && /^#+ / { below = substr($0, index($0, " ") + 1) == heading }
        inside && below { sub(/^   /, ""); print }' "$repository/docs/$1" | grep .
}

# Adapts the manual's commands, which name the peers of host a, to the host $1.
as_host() { sed "s/node-$1\.example/node-a.example/g"; }

show_journals() {
    for host in "${hosts[@]}"; do
        echo "--- host $host"
        on "$host" 'journalctl --no-pager --lines=30 --unit="blob-snapshot-*" --unit=walrus-node --unit=nginx' || true
    done
}
trap '[ $? = 0 ] || show_journals' EXIT

# The official installation of a node, in which reference-node follows the chain's events up to the current epoch.
install_node() {
    local root=$scratch/$1/root host
    for host in "${hosts[@]}"; do
        echo "${address[$host]} node-$host node-$host.example.com"
    done > "$root/etc/hosts"
    echo '127.0.0.1 localhost' >> "$root/etc/hosts"
    echo 'APT::Get::Assume-Yes "true";' > "$root/etc/apt/apt.conf.d/yes"
    mkdir -p "$root"/opt/walrus/{db,config}
    printf 'storage_path: /opt/walrus/db\nsui:\n  rpc: %s\n  system_object: %s\n' "$full_node" \
        0x6c2547cbbc38025cf3adac45f63cb0a8d12ecf777cdc75a4971612bf97fdf6af > "$root/opt/walrus/config/walrus-node.yaml"
    cat > "$root/etc/systemd/system/walrus-node.service" << 'END'
[Service]
Type=oneshot
RemainAfterExit=yes
User=walrus
EnvironmentFile=/test/boundaries
ExecStart=/test/reference-node follow --dir /opt/walrus/db --released-writer --epochs $BOUNDARIES --events-per-epoch 300
END
    # An hour passes in three seconds.
    mkdir "$root"/etc/systemd/system/blob-snapshot-.{timer,service}.d
    printf '[Timer]\nOnUnitInactiveSec=3s\nAccuracySec=1s\nRandomizedDelaySec=0\n' > "$root/etc/systemd/system/blob-snapshot-.timer.d/test.conf"
    # Other jobs on this machine must not starve the services.
    printf '[Unit]\nStartLimitIntervalSec=0\n[Service]\nNice=0\nIOSchedulingClass=best-effort\n' > "$root/etc/systemd/system/blob-snapshot-.service.d/test.conf"
    # The hosts share their ports, so each listens on its own address, and only host a has Prometheus.
    echo "ARGS=--web.listen-address=${address[$1]}:9100" > "$root/etc/default/prometheus-node-exporter"
    sed -i "$(own_address "$1")" "$root/etc/nginx/sites-available/default"
    sed -i 's/15s/1s/; s/5s/1s/' "$root/etc/prometheus/prometheus.yml"
    [ "$1" = a ] || rm "$root/etc/systemd/system/multi-user.target.wants/prometheus.service"
}
own_address() { echo "/listen \[/d; s/listen /&${address[$1]}:/"; }
new_disk() { on "$1" 'mount -t tmpfs -o uid=walrus,gid=walrus,mode=755 none /opt/walrus/db'; }

epoch=1
pass_boundary() {
    epoch=$((epoch + 1))
    step "epoch $epoch begins"
    echo "BOUNDARIES=$((epoch - 1))" > "$scratch/shared/boundaries"
    echo "{\"epoch\": $epoch, \"certified\": null}" > "$scratch/next.json"
    mv "$scratch/next.json" "$scratch/chain.json"
    for host in "${hosts[@]}"; do
        on "$host" 'systemctl restart walrus-node'
    done
}

get() { curl --silent --fail --noproxy '*' --cacert "$scratch/shared/fullchain.pem" --resolve "node-a.example.com:443:${address[a]}" "$@"; }

# Succeeds if node_exporter on the host $1 reports that the current epoch agrees, and that the last publication succeeded.
agrees() {
    get "http://${address[$1]}:9100/metrics" | grep ^blob_snapshot | tee "$scratch/metrics"
    grep -qx 'blob_snapshot_status{status="agrees"} 1' "$scratch/metrics" &&
        grep -qx "blob_snapshot_node_epoch $epoch" "$scratch/metrics" &&
        grep -qx 'blob_snapshot_publish_success{unit="blob-snapshot-publish"} 1' "$scratch/metrics"
}

# Succeeds if the newest epoch with a snapshot and a list in the store of the host $1 is $2.
has_published() {
    jq --exit-status "[.snapshots[-1].epoch, .invalid_blobs[-1].epoch] == [$2, $2]" "$scratch/$1/root/var/lib/blob-snapshot-store/catalog.json"
}

all_agree() {
    for host in "${hosts[@]}"; do
        wait_for "host $host to publish epoch $epoch" has_published "$host" "$epoch"
        wait_for "host $host to agree" agrees "$host"
    done
}

# Succeeds if Prometheus has exactly the alerts $2 in the state $1.
has_alerts() {
    get http://127.0.0.1:9090/api/v1/alerts | tee "$scratch/alerts"
    [ "$(jq --raw-output ".data.alerts[] | select(.state | test(\"$1\")).labels.alertname" "$scratch/alerts")" = "$2" ] &&
        jq --exit-status '.status == "success"' "$scratch/alerts"
}

step "three hosts boot"
echo '{"epoch": 1, "certified": null}' > "$scratch/chain.json"
# The stand-in ends with its standard input.
read -r full_node _ < <(sleep infinity | python3 -B "$repository/tools/stand_in.py" "$scratch/chain.json")
for host in "${hosts[@]}"; do
    create "$host"
    install_node "$host"
    boot "$host"
done
# shellcheck disable=SC2016 # The host expands it.
for host in "${hosts[@]}"; do
    wait_for "host $host to boot" on "$host" 'systemctl is-active nginx prometheus-node-exporter multi-user.target | uniq | xargs | grep -x active'
    on "$host" 'useradd --system walrus
        test -e privkey.pem || openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=test \
            -addext "subjectAltName=$(echo DNS:node-{a,b,c}.example.com | tr " " ,)" -addext basicConstraints=CA:FALSE \
            -keyout privkey.pem -out fullchain.pem 2> /dev/null
        install -D -m 600 -t /etc/letsencrypt/live/walrus-storage-node privkey.pem fullchain.pem
        cat fullchain.pem >> /etc/ssl/certs/ca-certificates.crt'
    new_disk "$host"
done

step "each operator sets up"
pass_boundary
mapfile -t setup < <(commands publishing.md "Set up")
[ ${#setup[@]} -le 6 ] || fail "the setup has ${#setup[@]} commands, and may have six"
# shellcheck disable=SC2016 # The host expands it.
for host in "${hosts[@]}"; do
    quietly "$host" "${setup[0]}"
    on "$host" 'for timer in /usr/lib/systemd/system/blob-snapshot-*.timer; do
        test "$(systemctl is-enabled "${timer##*/}") $(systemctl is-active "${timer##*/}")" = "disabled inactive"; done'
    sed -i "$(own_address "$host")" "$scratch/$host/root/usr/share/blob-snapshot/nginx.conf"
    quietly "$host" "$(printf '%s\n' "${setup[@]:1}" | as_host "$host")"
done
wait_for Prometheus get http://127.0.0.1:9090/-/ready
quietly a "$(commands operations.md Monitoring)"
on a 'systemd-analyze verify --man=no /usr/lib/systemd/system/blob-snapshot-*
    gzip --test /usr/share/man/man1/blob-snapshot{,-publish}.1.gz
    /etc/letsencrypt/renewal-hooks/deploy/nginx'
all_agree

step "nginx serves the store, read-only, and nothing else"
store=$scratch/a/root/var/lib/blob-snapshot-store
get "https://node-a.example.com/$epoch/snapshot_epoch_$epoch.bin" | cmp - "$store/$epoch/snapshot_epoch_$epoch.bin"
touch "$store/notes"
ln -s /etc/passwd "$store/$epoch/snapshot_epoch_$epoch.link"
for path in "" "$epoch/" notes "$epoch/snapshot_epoch_$epoch.link"; do
    if get "https://node-a.example.com/$path"; then fail "nginx serves /$path"; fi
done
if get --request DELETE https://node-a.example.com/catalog.json; then fail "nginx accepts DELETE"; fi
if get "http://${address[a]}:80/"; then fail "nginx takes port 80 from certbot"; fi
rm "$store/notes" "$store/$epoch"/*.link
on a 'sudo -u walrus blob-snapshot status --peer https://node-a.example.com || echo "exit code $?"' > "$scratch/log" 2>&1
[ "$(grep -c "own store\|^exit code 3$" "$scratch/log")" -ge 2 ] || fail "the node's own store counts as a peer: $(cat "$scratch/log")"

step "two boundaries pass with no command"
echo BLOB_SNAPSHOT_KEEP=2 >> "$scratch/c/root/etc/blob-snapshot/publish.env"
for _ in 1 2; do
    pass_boundary
    all_agree
done
wait_for "host c to prune" test ! -e "$scratch/c/root/var/lib/blob-snapshot-store/$((epoch - 2))"
wait_for "no alert" has_alerts 'firing|pending' ""

step "a publisher that fails raises its alert"
on a 'chown root /var/lib/blob-snapshot-store/catalog.json; chmod 600 /var/lib/blob-snapshot-store/catalog.json'
wait_for "the publisher's alert" has_alerts pending BlobSnapshotPublishFails
on a 'chmod 644 /var/lib/blob-snapshot-store/catalog.json'
wait_for "no alert" has_alerts 'firing|pending' ""

step "the tables of host a become wrong"
on a "cp /var/lib/blob-snapshot-store/$epoch/*.{bin,invalid-blobs} ."
# Copies 20 rows to new object IDs. No event touches those, and some of them outlive the next boundary.
python3 - "$scratch/shared/snapshot_epoch_$epoch.bin" << 'END'
import sys
from pathlib import Path

file = Path(sys.argv[1])
data = file.read_bytes()
count, first = 10 + data[8], 18 + data[8]
row, copies = first, b""
for number in range(20):
    end = row + 34 + data[row + 33]
    copies += data[row : row + 1] + number.to_bytes(32, "big") + data[row + 33 : end]
    row = end
more = (int.from_bytes(data[count:first], "big") + 20).to_bytes(8, "big")
file.write_bytes(data[:count] + more + copies + data[first:])
END
quietly a "sudo -u walrus blob-snapshot restore snapshot_epoch_$epoch.bin --db /opt/walrus/db --replace-tables"
pass_boundary
wait_for "the critical alert" has_alerts firing BlobSnapshotStatusDiffers
wait_for "host a to publish its wrong snapshot" has_published a "$epoch"
for host in b c; do
    wait_for "host $host to agree" agrees "$host"
done

step "its operator runs the repair from the journal"
# Prints the commands of the last run that printed a repair.
printed_repair() {
    on a 'journalctl --unit=blob-snapshot-status --output=cat' |
        awk '/^ +sudo / { block = block $0 "\n"; next } block { last = block; block = "" } END { printf "%s", last }' | grep .
}
wait_for "the printed repair" printed_repair
repair=$(printed_repair)
echo "$repair"
on a "$repair"
wait_for "the alert to resolve" has_alerts 'firing|pending' ""
wait_for "host a to withdraw its wrong snapshot" jq --exit-status '.snapshots == []' "$store/catalog.json"
wait_for "no failed unit" on a 'systemctl list-units --failed --no-legend "blob-snapshot-*" | tee /dev/stderr | wc -l | grep -x 0'
pass_boundary
all_agree

step "host b loses its disk, and recovers"
on b 'sudo systemctl stop walrus-node; umount --lazy /opt/walrus/db'
new_disk b
on b "$(commands recovery.md "A lost database" | sed -n '/blob-snapshot bootstrap/,/[^\\]$/p' | as_host b)"
on b 'sudo systemctl start walrus-node'
pass_boundary
all_agree
wait_for "no alert" has_alerts 'firing|pending' ""

step "host c runs the timer of release 0.1, and purges the package"
quietly c 'echo BLOB_SNAPSHOT_DIR=/opt/walrus/db/blob_info_snapshots > /etc/blob-snapshot/watch.env
    systemctl enable blob-snapshot-watch.timer
    systemctl start blob-snapshot-watch
    rm -r /etc/systemd/system/blob-snapshot-.*.d
    systemctl daemon-reload
    dpkg --purge blob-snapshot'
left=$(on c 'find /etc /usr /var/lib -name "*blob-snapshot*" -prune; systemctl list-units --state=active --no-legend "blob-snapshot*"')
[ "$left" = /var/lib/blob-snapshot-store ] || fail "only the store may remain: $left"
step "passed"
