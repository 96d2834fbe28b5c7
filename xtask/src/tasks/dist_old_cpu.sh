#!/bin/sh
# Usage, in an empty directory: dist_old_cpu.sh DIST FIXTURES
#
# Runs every command of the release binary in DIST on an emulated CPU that has nothing newer than
# SSE2. FIXTURES has the snapshots of one node.
set -eu
dist=$1 fixtures=$2
install "$dist"/blob-snapshot-*-linux native
cp "$fixtures/counted-v2.bin" a.bin
umask 077

# Runs a command of blob-snapshot on the old CPU, and records it as tested. Calling ./native
# directly uses the real CPU.
emulated() {
    echo "$1" >> tested
    qemu-x86_64 -cpu Opteron_G1,-pni ./native "$@" > "$1.log" 2>&1 || {
        echo "error: exit code $? on an old CPU: $*: $(cat "$1.log")" >&2
        exit 1
    }
}

# Files. The emulator is slow, so these commands run concurrently with the others.
{
    emulated split "$fixtures/sealed-v2.bin" --max-chunk-size 32KiB -o part.bin
    emulated join part.chunk-*.bin -o joined.bin
    cmp joined.bin "$fixtures/sealed-v2.bin"
    emulated convert a.bin -o converted.bin
    emulated digest a.bin --expect-content "$(sed -n 's/^content_v2 //p' "$fixtures/v2.txt")"
    emulated diff a.bin converted.bin
    emulated compare a.bin converted.bin
    emulated fingerprint a.bin
    emulated inspect a.bin
    emulated report a.bin --n-shards 10 -o report.html
    emulated dump a.bin -o rows.parquet
    emulated get a.bin --blob-id="$(./native --quiet dump a.bin | jq -rs '.[0].blob_id')"
    emulated completions bash
    emulated man --out .
} &
file_commands=$!

# Signatures. Both CPUs must compute the same blob ID and signature.
# The key file has the flag of a BLS key (4), and then the private key 1 in 32 bytes.
{ printf '\4'; head -c 31 /dev/zero; printf '\1'; } | base64 > key
emulated attest a.bin --key key --network testnet --n-shards 10 -o old.json
./native -q attest a.bin --key key --network testnet --n-shards 10 -o native.json > output
cmp old.json native.json
jq '{network: .statement.network, epoch: 11, n_shards: 10,
    members: [{name: "a", public_key, weight: 10}]}' old.json > committee.json
emulated certify old.json --committee committee.json -o certificate.json
emulated verify a.bin --certificate certificate.json --committee committee.json
emulated blob-id a.bin --n-shards 10

# Stores. The download uses HTTPS, to test the cryptographic code of the TLS library, too.
mkdir store node
emulated publish a.bin --to store --n-shards 10
emulated prune store --keep 1
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=store \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE \
    -keyout tls.key -out tls.pem 2> output
mkfifo ready
python3 - > ready 2> server.log << 'END' &
import functools, http.server, ssl

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("tls.pem", "tls.key")
files = functools.partial(http.server.SimpleHTTPRequestHandler, directory="store")
server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), files)
server.socket = tls.wrap_socket(server.socket, server_side=True)
print(server.server_port, flush=True)
server.serve_forever()
END
server=$!
trap 'kill $server' EXIT
read -r port < ready
export SSL_CERT_FILE=tls.pem SSL_CERT_DIR='' NO_PROXY=127.0.0.1
emulated fetch --peer "https://127.0.0.1:$port" -o node/snapshot_epoch_11.bin
emulated status --snapshot-dir node --peer store --state state --no-diff

# Databases. Each CPU must accept the other's checksums.
emulated bootstrap --peer store --db db
./native -q check db > output
./native --quiet restore a.bin --db other > output 2>&1
emulated restore a.bin --db other --replace-tables
emulated check other
emulated invalid-blobs db --snapshot a.bin -o list
emulated bench db --epoch 11 --zstd-levels 1 --skip-bulk-load
emulated create db --epoch 11 --format-version 2 -o created.bin.zst
./native -q digest created.bin.zst a.bin > output

wait $file_commands

# `man` has written a page for each command. Require that all of those commands were tested.
for page in blob-snapshot-*.1; do
    command=$(basename "${page#blob-snapshot-}" .1)
    grep -qx "$command" tested || { echo "error: add $command to $0" >&2; exit 1; }
done
echo "$(wc -l < tested) commands ran"
