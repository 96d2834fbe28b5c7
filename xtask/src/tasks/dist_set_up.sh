#!/bin/bash
# The part of the package test in which three operators follow "Set up" in docs/publishing.md and
# "Monitoring" in docs/operations.md, which must not harm their hosts. Hosts a and c have no web
# server. Host b has an aggregator (an HTTP server for Walrus blobs) behind nginx.
#
# dist.sh sources this file. `on HOST COMMAND` runs a command on a host, and `quietly` does so with
# its output in $scratch/log. A host's files are in $scratch/HOST/root.
: "${scratch:?}" "${repository:?}" "${epoch:?}" "${aggregator:?}" "${store_of_b:?}" "${hosts[*]:?}"

new_server=$(manual_blocks publishing.md "A host without a web server")
existing_site=$(manual_blocks publishing.md "A host with an nginx site")
location=$(manual_blocks publishing.md "A host with an nginx site" nginx)
start_timers=$(manual_blocks publishing.md "Start the timers")
monitoring=$(manual_blocks operations.md Monitoring)

# Prints what a set-up could change on the host $1: files in /etc, packages and listening ports.
state_of() {
    on "$1" 'find /etc -type l -printf "%p %l\n" -o -type f -exec md5sum {} + | sort
        dpkg --get-selections
        ss -Hltn | tr -s " " | cut -d " " -f 4 | sort'
}

# Checks that the set-up of a web server fails on the host $1 with the words $2, and does nothing.
require_refusal() {
    local before
    before=$(state_of "$1")
    if on "$1" "set +euo pipefail; $new_server" > "$scratch/log" 2>&1; then
        fail "host $1: the set-up succeeds, but should say: $2"
    fi
    grep -q "$2" "$scratch/log" || fail "host $1: expected '$2': $(cat "$scratch/log")"
    diff <(echo "$before") <(state_of "$1") || fail "host $1: a refused set-up changed the host"
}

listens() { on "$1" "ss -Hltn 'sport = $2' | grep ."; }

leaves_port_80_free() {
    if listens "$1" 80; then fail "host $1: nginx takes port 80 from certbot"; fi
}

aggregator_answers() {
    for version in --ipv4 --ipv6; do
        for path in v1/api catalog.json; do
            [ "$(curl_on a $version "$aggregator/$path")" = aggregator ] ||
                fail "the aggregator does not answer /$path with $version"
        done
    done
}

# Checks that the URL $2 serves the store of the host $1, read-only, and nothing else.
serves_only_the_store() {
    local store=$scratch/$1/root/var/lib/blob-snapshot-store
    local name=$epoch/snapshot_epoch_$epoch version path
    for version in --ipv4 --ipv6; do
        curl_on c $version "$2/$name.bin" | cmp - "$store/$name.bin"
    done
    for path in catalog.json "$name.bin"; do
        [ "$(curl_on c --head "$2/$path" | grep -i ^cache-control)" = $'Cache-Control: no-cache\r' ] ||
            fail "a cache may keep $2/$path"
    done

    touch "$store/notes"
    ln -s /etc/passwd "$store/$name.link"
    for path in "" "$epoch/" notes "$name.link"; do
        if curl_on c "$2/$path"; then fail "nginx serves $2/$path"; fi
    done
    if curl_on c --request DELETE "$2/catalog.json"; then fail "nginx accepts DELETE"; fi
    rm "$store/notes" "$store/$name.link"
}

step "a set-up that cannot work changes nothing"
require_refusal c "certificate is not in"
for host in "${hosts[@]}"; do
    issue_certificate "$host" walrus-storage-node "node-$host.example.com"
done
for port in 80 443; do
    quietly c "systemd-run --unit=other --socket-property=ListenStream=$port --collect sleep 1d"
    require_refusal c "port 80 or 443 is in use"
    on c 'systemctl stop other.socket'
done

step "a set-up that fails halfway leaves port 80 free"
key=/etc/letsencrypt/live/walrus-storage-node/privkey.pem
on c "cp $key /root/key; echo corrupt > $key"
if on c "set +euo pipefail; $new_server" > "$scratch/log" 2>&1; then
    fail "the set-up succeeds with a corrupt key"
fi
grep -q "it does not start" "$scratch/log" || fail "another step failed: $(cat "$scratch/log")"
leaves_port_80_free c
on c 'nginx -t -q'
on c "cp /root/key $key"

step "hosts a and c set up a web server"
for host in a c; do
    quietly "$host" "$new_server"
    on "$host" /etc/letsencrypt/renewal-hooks/deploy/blob-snapshot
    leaves_port_80_free "$host"
done

step "host b adds the store to its aggregator's site"
issue_certificate b aggregator aggregator.example.com
site=$scratch/b/root/etc/nginx/sites-available/default
quietly b 'apt-get install nginx'
cat > "$site" << 'END'
server {
    listen 443 ssl;
    listen [::]:443 ssl;
    server_name aggregator.example.com;
    ssl_certificate /etc/letsencrypt/live/aggregator/fullchain.pem;
    ssl_certificate_key /etc/letsencrypt/live/aggregator/privkey.pem;
    expires 1h;
    location / { return 200 aggregator; }
    location ~ \.json$ { return 200 aggregator; }
}
END
on b 'systemctl stop nginx'
require_refusal b "already has a site"
on b 'systemctl start nginx'
require_refusal b "port 80 or 443 is in use"
aggregator_answers
# Insert the manual's `location` block before the site's closing brace.
sed -i '$d' "$site"
printf '%s\n}\n' "$location" >> "$site"
quietly b "$existing_site"
leaves_port_80_free b

step "each operator starts the timers"
for host in "${hosts[@]}"; do
    # shellcheck disable=SC2016 # The host expands it.
    on "$host" 'for timer in /usr/lib/systemd/system/blob-snapshot-*.timer; do
        test "$(systemctl is-enabled "${timer##*/}") $(systemctl is-active "${timer##*/}")" \
            = "disabled inactive"; done'
    quietly "$host" "$(adapt_to_host "$host" <<< "$start_timers")"
    grep -q blob-snapshot-catalog "$scratch/log" || fail "the last command shows no catalog"
done
# Count the commands that an operator pastes. The manual's subshell `( ... )` counts as one, so skip
# its indented lines and its closing parenthesis.
count=$(printf '%s\n' "$new_server" "$start_timers" | grep -vc '^[ )]')
[ "$count" -le 6 ] || fail "the setup has $count commands, and may have six"

step "host c has the settings of release 0.7.0 in place of the peers file"
{
    tar --extract --to-stdout --wildcards --file "$repository/golden-vectors/packages/0.7.0.tar.gz" '*/status.env'
    echo "BLOB_SNAPSHOT_OPTIONS=--peer https://node-a.example.com --peer $store_of_b"
} > "$scratch/c/root/etc/blob-snapshot/status.env"
on c 'rm /opt/walrus/config/blob-snapshot-peers'

step "each operator monitors the node"
wait_for Prometheus curl_on a http://127.0.0.1:9090/-/ready
quietly a "$monitoring"
# Only host a runs Prometheus. The others run just the first block, which installs node_exporter.
for host in b c; do
    quietly "$host" "$(sed '/^fi$/q' <<< "$monitoring")"
done
on a 'systemd-analyze verify --man=no /usr/lib/systemd/system/blob-snapshot-*
    gzip --test /usr/share/man/man1/blob-snapshot{,-publish}.1.gz'
wait_until_all_agree
for version in --ipv4 --ipv6; do
    if curl_on c $version http://node-a.example.com:9100/metrics > /dev/null; then
        fail "node_exporter answers other hosts"
    fi
done

step "nginx serves the stores, and the aggregator as before"
serves_only_the_store a https://node-a.example.com
serves_only_the_store b "$store_of_b"
aggregator_answers

step "host a adds another site"
on a "$(manual_blocks publishing.md "Add another site later")"
cp -a "$scratch"/{b,a}/root/etc/letsencrypt/live/aggregator
# This file name sorts first, which makes the new site nginx's default.
cp "$site" "$scratch/a/root/etc/nginx/sites-enabled/aggregator"
on a 'systemctl restart nginx'
serves_only_the_store a https://node-a.example.com
for version in --ipv4 --ipv6; do
    answer=$(curl_on a $version --connect-to ::node-a: "$aggregator")
    [ "$answer" = aggregator ] || fail "the new site does not answer with $version"
done
