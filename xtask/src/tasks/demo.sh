#!/bin/sh
# Run by `cargo xtask demo`, with the programs on PATH:
#
#   files DIRECTORY             what operators do with files alone, on golden vectors that are copied from DIRECTORY
#   all ENTRIES SEED DECODER    the main job, on a database that is made in this directory
set -eu

heading() {
    printf '\n==> %s\n' "$1"
}

# Runs a command as a reader would. What it printed stays in the file `.shown`.
show() {
    echo "\$ $*"
    "$@" > .shown || { cat .shown; return 1; }
    cat .shown
}

# As `show`, for a command that has to end with exit code 1.
show_refusal() {
    echo "\$ $*"
    code=0
    "$@" || code=$?
    [ "$code" -eq 1 ] || fail "this must end with exit code 1, not $code"
}

fail() {
    echo "error: $1" >&2
    exit 1
}

# Adds the digests of files in what was shown last, words of 16 hex digits, to a list that has to have one digest only.
agree_on() {
    grep -owE '[0-9a-f]{16}' .shown >> ".$1" || fail "no digest is shown"
    [ "$(sort -u ".$1" | wc -l)" -eq 1 ] || fail "this must be the same digest as above"
}

if [ "$1" = files ]; then
    heading "Two nodes compare their snapshots"
    cp "$2"/*-typical.bin "$2"/*-by-hand.bin .
    show blob-snapshot verify sealed-typical.bin
    show blob-snapshot digest sealed-typical.bin counted-typical.bin
    [ "$(cut -d ' ' -f 1 .shown | uniq | wc -l)" -eq 1 ] || fail "these files have the same rows"
    echo "
    The first word of a line is the content digest. It is the same: these nodes agree, although their files are in
    different formats. The next two do not, and the lines that begin with - and + are the rows in question:
"
    show_refusal blob-snapshot diff sealed-by-hand.bin counted-by-hand.bin
    echo "
    \`report\` makes a page of it for a ticket. These files were made to differ, so it has to find problems:
"
    show_refusal blob-snapshot report sealed-by-hand.bin counted-by-hand.bin --output compared.html
    echo "
    Open it in a browser: $(pwd)/compared.html
"
    exit
fi

entries=$2 seed=$3 decoder=$4

heading "1. A storage node lives through several epochs, and takes a checkpoint at the boundary to the last"
show reference-node make-db --dir . --entries "$entries" --seed "$seed"
epoch=$(sed -n 's/^epoch  *//p' .shown)
event=$(sed -n 's/^began with  *//p' .shown)
next=$(sed -n 's/^next event  *//p' .shown)
checkpoint=checkpoint_epoch_$epoch

heading "2. From the checkpoint to a snapshot file, in the sealed framing"
sealed=snapshot_epoch_$epoch.bin
show blob-snapshot create --db "$checkpoint" --output "$sealed"
agree_on sealed
show blob-snapshot verify "$sealed"
agree_on sealed
echo "
    \`digest\` reads it from the file, and computes it from a database without writing one: here the checkpoint, and
    the database that the node left behind, part of it still in the write-ahead log. So operators compare nodes.
"
show blob-snapshot digest --epoch "$epoch" "$sealed" "$checkpoint" db
agree_on sealed

heading "3. The same content in the counted framing, as released nodes write it"
counted=snapshot_epoch_$epoch.counted.bin
show blob-snapshot create --db "$checkpoint" --output "$counted" --framing counted \
    --event-tx-digest "${event%:*}" --event-seq "${event#*:}" --next-event-index "$next"
agree_on counted
show blob-snapshot verify "$counted"
agree_on counted
echo "
    Other bytes, so another file digest. The content digest, which covers the rows alone, is the same.
"

heading "4. What is inside"
show blob-snapshot inspect "$sealed"

heading "5. A second opinion: a decoder in Python that shares no code with the above"
show python3 -B "$decoder" "$sealed"
agree_on sealed
show python3 -B "$decoder" "$counted"
agree_on counted

heading "6. One bit of a copy is flipped"
middle=$(($(wc -c < "$sealed") / 2))
byte=$(od -An -tu1 -j "$middle" -N 1 "$sealed")
cp "$sealed" damaged.bin
printf '%b' "\\0$(printf %o $((byte ^ 1)))" | dd of=damaged.bin bs=1 seek="$middle" conv=notrunc status=none
show_refusal blob-snapshot verify damaged.bin

heading "7. A small cluster over several epochs, with crashes"
echo "
    Each node follows the same events in its own time: it flushes, compacts, collects garbage and crashes when it
    sees fit. At each boundary the hook takes a checkpoint or a snapshot. These are the file digests of their
    snapshots in the sealed framing:
"
show reference-node cluster --dir cluster --seed "$seed" --nodes 4
last=$(sed -n 's/^ *\([0-9][0-9]*\)  .*/\1/p' .shown | tail -n 1)
echo "
    What the nodes have kept of the last boundary, looked at from outside: the first word of each line, the content
    digest, is the same. The second is the file digest, which depends on the framing in which a node keeps its files.
"
find cluster -name "checkpoint_epoch_$last" -o -name "snapshot_epoch_$last.bin" | sort > .kept
# shellcheck disable=SC2046 # The names have no blanks.
show blob-snapshot digest $(cat .kept)
[ "$(cut -d ' ' -f 1 .shown | uniq | wc -l)" -eq 1 ] || fail "these nodes must have the same rows"

heading "8. Format version 2: create, verify and restore"
echo "
    Version 2 adds the marks of invalid blobs, so this one file is all that a node needs after it lost its database.
"
second=snapshot_epoch_$epoch.v2.bin
show blob-snapshot create --db "$checkpoint" --output "$second" --format-version 2 --framing counted \
    --event-tx-digest "${event%:*}" --event-seq "${event#*:}" --next-event-index "$next"
content=$(sed -n 's/^content digest \([0-9a-f]*\).*/\1/p' .shown)
show blob-snapshot verify "$second" --expect-content "$content"
show blob-snapshot restore "$second" --db restored --expect-content "$content"
show blob-snapshot digest --epoch "$epoch" "$second" restored

heading "9. The network has certified that snapshot, and node-a agrees"
echo "
    A stand-in on loopback plays a Sui full node and a Walrus aggregator. A real node needs none of the options below.
"
blob_id=$(blob-snapshot --quiet blob-id "$second" | cut -c 1-43)
cat > chain.json << END
{"epoch": $epoch, "blobs": {"$blob_id": "$second"},
 "certified": [{"epoch": $epoch, "blob_id": "$blob_id", "end_epoch": $((epoch + 53))}]}
END
# The stand-in ends with its standard input, which this script holds open.
mkfifo .alive .urls
python3 -B "$(dirname "$decoder")/stand_in.py" chain.json < .alive > .urls &
exec 3> .alive
read -r full_node aggregator < .urls

# Sets up the node $1 with the tables of the snapshot $2, and with that snapshot as its own.
set_up_node() {
    mkdir "$1"
    blob-snapshot --quiet restore "$2" --db "$1/db" > /dev/null 2> .errors || fail "$(cat .errors)"
    mkdir "$1/db/blob_info_snapshots"
    cp "$2" "$1/db/blob_info_snapshots/snapshot_epoch_$epoch.bin"
    printf 'storage_path: %s\nsui:\n  rpc: %s\n  system_object: %s\n' "$PWD/$1/db" "$full_node" \
        0x6c2547cbbc38025cf3adac45f63cb0a8d12ecf777cdc75a4971612bf97fdf6af > "$1/walrus-node.yaml"
}
set_up_node node-a "$second"
show blob-snapshot status --config node-a/walrus-node.yaml --state node-a/state --from "$aggregator"

heading "10. node-b has lost a row, and status shows which"
python3 - "$second" lost-row.bin << 'END'
import sys
from pathlib import Path

data = Path(sys.argv[1]).read_bytes()
count, row = 10 + data[8], 18 + data[8]
fewer = (int.from_bytes(data[count:row], "big") - 1).to_bytes(8, "big")
Path(sys.argv[2]).write_bytes(data[:count] + fewer + data[row + 34 + data[row + 33] :])
END
set_up_node node-b lost-row.bin
show_refusal blob-snapshot status --config node-b/walrus-node.yaml --state node-b/state --from "$aggregator"

heading "11. One command fetches, verifies and restores the certified snapshot"
show blob-snapshot bootstrap --config node-b/walrus-node.yaml --replace-tables --from "$aggregator"
show blob-snapshot digest --epoch "$epoch" "$second" node-b/db

heading "What you saw"
echo "
    A node keeps what it knows about blobs in RocksDB. At an epoch boundary three of its tables are the same on every
    honest node, so all of them print the same content digest, and write the same bytes in the same framing. You made
    such tables, wrote their snapshot in both framings, had two independent decoders verify it, saw a corrupt copy
    rejected, saw a cluster agree at every boundary despite crashes, and restored a database from a version 2 snapshot.
    Then \`status\` found a node that differed from the certified snapshot, and \`bootstrap\` repaired it.

    All of it is in $(pwd)
    \`blob-snapshot --help\` shows the rest; docs/format.md describes the bytes."
