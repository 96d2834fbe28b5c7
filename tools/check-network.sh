#!/bin/sh
# Checks that this project reproduces a network's newest certified snapshot: fetches it, restores
# it, creates a snapshot from the new database, and compares the bytes. Also checks that the
# snapshot is recent.
#
#   tools/check-network.sh --network testnet
#
# The options are passed to `blob-snapshot fetch`, and BLOB_SNAPSHOT names the binary. The only
# line on standard output is the outcome. The script needs jq.
#
#   exit code, outcome       meaning
#   0 same bytes
#   1 bytes differ           We write other bytes, or reject the snapshot or its blob ID. Rule out
#                            the aggregator with `--from`.
#   2 not checked            The network has no certified snapshot, or this machine failed.
#   3 unreachable            No full node or aggregator delivered.
#   4 newer format           The snapshot or an object on the chain is newer: follow
#                            docs/format-changes.md.
#   5 certification stopped  The newest certified snapshot is more than two epochs old, or has
#                            expired.
set -eu

blob_snapshot=${BLOB_SNAPSHOT:-blob-snapshot}

# The current epoch's vote may be open, and one failed vote is not yet a pattern.
max_age=2

finish() {
  echo "$2"
  exit "$1"
}

# Runs a command of `blob-snapshot` with JSON output. If the command fails, its error decides the
# outcome.
run() {
  echo "running blob-snapshot $1" >&2
  status=0
  "$blob_snapshot" "$@" --json > "$work/result" 2> "$work/errors" || status=$?
  cat "$work/errors" >&2
  if [ "$status" = 0 ]; then
    return
  fi

  kind=$(error_field kind)
  message=$(error_field message)
  # No JSON field distinguishes these causes from the others.
  case $message in
    *"newer software"* | *"unknown layout"*) finish 4 "newer format: $message" ;;
    *"every certified snapshot has expired"*) finish 5 "certification stopped: $message" ;;
    "there is no certified snapshot"*) finish 2 "not checked: $message" ;;
  esac
  case $status:$kind in
    3:chain | 3:transport) finish 3 "unreachable: $message" ;;
    # The chain vouches for the snapshot, so a rejection counts as a difference.
    1:*) finish 1 "bytes differ: $1 rejects the certified snapshot: $message" ;;
    *) finish 2 "not checked: $1 exited with code $status: $message" ;;
  esac
}

error_field() {
  jq --raw-input --raw-output "fromjson? | .error.$1 // empty" "$work/errors"
}

fetched() {
  jq --raw-output "$1" "$work/fetched.json"
}

[ $# -gt 0 ] || finish 2 "not checked: name a network, for example with --network testnet"
command -v jq > /dev/null || finish 2 "not checked: jq is not installed"
work=$(mktemp -d) || finish 2 "not checked: cannot create a temporary directory"
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# An older snapshot must not hide a problem with the newest one.
run fetch --certified --no-fallback --output "$work/certified.bin" "$@"
mv "$work/result" "$work/fetched.json"
epoch=$(fetched .epoch)
version=$(fetched .version)

run restore "$work/certified.bin" --db "$work/db"
run create "$work/db" --output "$work/created.bin" --framing counted \
  --epoch "$epoch" --format-version "$version" \
  --event-tx-digest "$(fetched .header.event_id.tx_digest)" \
  --event-seq "$(fetched .header.event_id.event_seq)" \
  --next-event-index "$(fetched .header.next_event_index)"

snapshot="epoch $epoch, format version $version, blob ID $(fetched .blob_id)"
if ! cmp "$work/certified.bin" "$work/created.bin" >&2; then
  "$blob_snapshot" diff "$work/certified.bin" "$work/created.bin" | tail -n 40 >&2
  finish 1 "bytes differ: $snapshot"
fi

chain_epoch=$(fetched .chain_epoch)
snapshot="$snapshot; the chain is in epoch $chain_epoch"
if [ $((chain_epoch - epoch)) -gt "$max_age" ]; then
  finish 5 "certification stopped: the newest snapshot has $snapshot"
fi
finish 0 "same bytes: $snapshot"
