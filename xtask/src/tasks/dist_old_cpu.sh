#!/bin/sh
# Runs every command of the bare binary in DIST, in an empty directory, on an emulated CPU that has
# nothing newer than SSE2. FIXTURES has the snapshots of one node.
set -eu
dist=$1 fixtures=$2
install "$dist"/blob-snapshot-*-linux native
cp "$fixtures/counted-v2.bin" a.bin
umask 077

old() {
    echo "$1" >> tested
    qemu-x86_64 -cpu Opteron_G1,-pni ./native "$@" > "$1.log" 2>&1 || {
        echo "error: exit code $? on an old CPU: $*: $(cat "$1.log")" >&2
        exit 1
    }
}

# Files. The emulator is slow, so these commands run concurrently with the others.
{
    old split "$fixtures/sealed-v2.bin" --max-chunk-size 32KiB -o part.bin
    old join part.chunk-*.bin -o joined.bin
    cmp joined.bin "$fixtures/sealed-v2.bin"
    old convert a.bin -o converted.bin
    old digest a.bin --expect-content "$(sed -n 's/^content_v2 //p' "$fixtures/v2.txt")"
    old diff a.bin converted.bin
    old compare a.bin converted.bin
    old fingerprint a.bin
    old inspect a.bin
    old report a.bin --n-shards 10 -o report.html
    old dump a.bin -o rows.parquet
    old get a.bin --blob-id="$(./native --quiet dump a.bin | jq -rs '.[0].blob_id')"
    old completions bash
    old man --out .
} &
files=$!

# Signatures. Both CPUs must compute the same blob ID and signature.
{ printf '\4'; head -c 31 /dev/zero; printf '\1'; } | base64 > key
old attest a.bin --key key --network testnet --n-shards 10 -o old.json
./native -q attest a.bin --key key --network testnet --n-shards 10 -o native.json > output
cmp old.json native.json
jq '{network: .statement.network, epoch: 11, n_shards: 10,
    members: [{name: "a", public_key, weight: 10}]}' old.json > committee.json
old certify old.json --committee committee.json -o certificate.json
old verify a.bin --certificate certificate.json --committee committee.json
old blob-id a.bin --n-shards 10

# Stores. TLS has its own cryptography.
mkdir store node
old publish a.bin --to store --n-shards 10
old prune store --keep 1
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
old fetch --peer "https://127.0.0.1:$port" -o node/snapshot_epoch_11.bin
old status --snapshot-dir node --peer store --state state --no-diff

# Databases. Each CPU must accept the other's checksums.
old bootstrap --peer store --db db
./native -q check db > output
./native --quiet restore a.bin --db other > output 2>&1
old restore a.bin --db other --replace-tables
old check other
old invalid-blobs db --all --snapshot a.bin -o list
old bench db --epoch 11 --zstd-levels 1 --skip-bulk-load
old create db --epoch 11 --format-version 2 -o created.bin.zst
./native -q digest created.bin.zst a.bin > output

wait $files
for page in blob-snapshot-*.1; do
    command=$(basename "${page#blob-snapshot-}" .1)
    grep -qx "$command" tested || { echo "error: add $command to $0" >&2; exit 1; }
done
echo "$(wc -l < tested) commands ran"
