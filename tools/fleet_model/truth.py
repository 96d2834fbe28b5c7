"""The ground truth, the ways in which a node or store can depart from it, and the chain."""

from __future__ import annotations

import json
from collections.abc import Iterable
from enum import Enum
from pathlib import Path
from typing import NamedTuple

from .files import Listing, Snapshot, Table

# A private network has no public aggregator that the product would ask by default.
SYSTEM_OBJECT = "0x" + "5a" * 32
# A blob ID for 1,000 shards would take most of the time.
SHARDS = 10
NEVER = 1000


class Kind(Enum):
    ROW = "wrong row"
    CURSOR = "wrong cursor"
    FALSE_MARK = "false mark"
    MISSING_MARK = "missing mark"


class Flaw(NamedTuple):
    """One difference from the truth."""

    kind: Kind
    key: bytes

    def __repr__(self) -> str:
        return f"{self.kind.value} {self.key[-4:].hex()}"


def of_kind(flaws: Iterable[Flaw], *kinds: Kind) -> set[Flaw]:
    return {flaw for flaw in flaws if flaw.kind in kinds}


class Truth:
    """The snapshots, with marks, of a node that has no faults and follows no advice."""

    def __init__(self) -> None:
        self.snapshots: dict[int, Snapshot] = {}

    def is_invalid(self, blob: bytes) -> bool:
        """The committee's answer to `walrus blob-status`."""
        return any(blob in snapshot.marks for snapshot in self.snapshots.values())

    def flaws_of_marks(self, marks: Table, epoch: int) -> set[Flaw]:
        right = self.snapshots[epoch].marks
        false = {Flaw(Kind.FALSE_MARK, blob) for blob in marks.keys() - right.keys()}
        # A blob can be declared invalid twice. A mark of the second event is not the right one.
        return false | {Flaw(Kind.MISSING_MARK, blob) for blob, _ in right.items() - marks.items()}

    def flaws(self, snapshot: Snapshot) -> set[Flaw]:
        right = self.snapshots[snapshot.epoch]
        flaws = set()
        if snapshot.header != right.header:
            flaws.add(Flaw(Kind.CURSOR, snapshot.header))
        for table, right_table in zip(snapshot.tables, right.tables):
            if table != right_table:
                flaws |= {Flaw(Kind.ROW, key) for key, _ in table.items() ^ right_table.items()}
        if snapshot.version == 2:
            flaws |= self.flaws_of_marks(snapshot.marks_before(snapshot.epoch), snapshot.epoch)
        return flaws

    def flaws_of_listing(self, listing: Listing) -> set[Flaw]:
        flaws = self.flaws(listing.snapshot)
        if listing.marks is not None:
            flaws |= self.flaws_of_marks(listing.marks, listing.snapshot.epoch)
        return flaws


class Chain:
    """What stand_in.py serves. The committee is right, even if the whole fleet is wrong."""

    def __init__(self, description: Path, rpc: str, aggregator: str) -> None:
        self.description = description
        self.rpc = rpc
        self.aggregator = aggregator
        # The blob ID of each certified epoch, and the file of each blob ID.
        self.certified: dict[int, str] = {}
        self.blobs: dict[str, str] = {}
        self.version_2_from = NEVER

    def from_genesis(self) -> Chain:
        """A new chain on the same server."""
        return Chain(self.description, self.rpc, self.aggregator)

    def announce(self, epoch: int) -> None:
        certified = [
            {"epoch": certified_epoch, "blob_id": blob_id, "end_epoch": NEVER}
            for certified_epoch, blob_id in self.certified.items()
        ]
        state = {
            "system_object": SYSTEM_OBJECT,
            "epoch": epoch,
            "shards": [SHARDS],
            "certified": certified or None,
            "blobs": self.blobs,
        }
        self.description.write_text(json.dumps(state))
