"""Snapshots, lists of invalid blobs and stores, read without the product's code."""

from __future__ import annotations

import base64
import hashlib
import json
import shutil
import struct
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any

from snapshot_decoder import INVALID_BLOBS_CONTEXT, INVALID_BLOBS_MAGIC, MAGIC, Blake3

# Begins the keys of the rows and marks that the network never had.
INVENTED = b"\xfa" * 8

Table = dict[bytes, bytes]
# A mark in a snapshot, and in a list.
MARK = struct.Struct("<BIB32sQ")
LIST_ENTRY = struct.Struct(">32sI32sQ")


@dataclass(frozen=True)
class Snapshot:
    """A snapshot in the counted framing. In format version 1, its file has no marks."""

    header: bytes
    tables: list[Table]
    marks: Table
    version: int

    @staticmethod
    def read(path: Path) -> Snapshot:
        return decode(path.read_bytes())

    def encode(self) -> bytes:
        data = struct.pack(">IIB", MAGIC, self.version, len(self.header)) + self.header
        sections = [*self.tables, self.marks] if self.version == 2 else self.tables
        for tag, rows in enumerate(sections, 1):
            data += struct.pack(">BQ", tag, len(rows))
            for key, value in sorted(rows.items()):
                data += bytes([len(key)]) + key + bytes([len(value)]) + value
        return data

    @property
    def epoch(self) -> int:
        return int.from_bytes(self.header[:4], "little")

    @cached_property
    def rows(self) -> str:
        """A digest of the three tables."""
        ordered = [sorted(table.items()) for table in self.tables]
        return hashlib.sha256(repr(ordered).encode()).hexdigest()

    @property
    def invented_rows(self) -> Table:
        return {key: row for key, row in self.tables[0].items() if key.startswith(INVENTED)}

    def marks_before(self, epoch: int) -> Table:
        return {blob: mark for blob, mark in self.marks.items() if epoch_of_mark(mark) < epoch}


@lru_cache(maxsize=256)
def decode(data: bytes) -> Snapshot:
    """Decodes a snapshot whose values are shorter than 128 bytes, as all in this test are."""
    offset = 9 + data[8]
    header = data[9:offset]
    sections = []
    while offset < len(data):
        (count,) = struct.unpack_from(">Q", data, offset + 1)
        offset += 9
        rows = {}
        for _ in range(count):
            end = offset + 34 + data[offset + 33]
            rows[data[offset + 1 : offset + 33]] = data[offset + 34 : end]
            offset = end
        sections.append(rows)
    version = data[7]
    return Snapshot(header, sections[:3], sections[3] if version == 2 else {}, version)


def encode_list(snapshot: Snapshot) -> bytes:
    """The complete list of invalid blobs. Its last 32 bytes are its digest."""
    data = struct.pack(">IIIQ", INVALID_BLOBS_MAGIC, 2, snapshot.epoch, len(snapshot.marks))
    for blob, mark in sorted(snapshot.marks.items()):
        _, epoch, _, transaction, sequence = MARK.unpack(mark)
        data += LIST_ENTRY.pack(blob, epoch, transaction, sequence)
    hasher = Blake3(INVALID_BLOBS_CONTEXT)
    hasher.update(data)
    return data + hasher.digest()


def decode_list(data: bytes) -> Table:
    return {
        blob: MARK.pack(0, epoch, 32, transaction, sequence)
        for blob, epoch, transaction, sequence in LIST_ENTRY.iter_unpack(data[20:-32])
    }


def decode_blob_id(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=")


def invented_row(key: bytes, end_epoch: int) -> bytes:
    return struct.pack("<B32sIBIBB32sQB", 0, key, 1, 0, end_epoch, 1, 32, key, 0, 0)


def end_epoch_of(row: bytes) -> int:
    """The last fields of a blob object have fixed sizes, as in `invented_row`."""
    start = len(row) - struct.calcsize("<IBB32sQB")
    return int.from_bytes(row[start : start + 4], "little")


def invented_mark(key: bytes) -> bytes:
    return MARK.pack(0, 1, 32, key, 0)


def epoch_of_mark(mark: bytes) -> int:
    return int.from_bytes(mark[1:5], "little")


@dataclass(frozen=True)
class Listing:
    """What a store has for one epoch."""

    blob_id: str
    list_file: bytes | None
    snapshot: Snapshot = field(compare=False)

    @cached_property
    def marks(self) -> Table | None:
        """The marks in the list, if there is one."""
        return decode_list(self.list_file) if self.list_file else None


@dataclass(frozen=True)
class Store:
    """A directory to which `publish` writes, or a copy of one."""

    path: Path

    @property
    def is_online(self) -> bool:
        return self.path.exists()

    def catalog(self) -> dict[str, Any]:
        path = self.path / "catalog.json"
        return dict(json.loads(path.read_bytes())) if path.exists() else {}

    def write_catalog(self, catalog: dict[str, Any]) -> None:
        (self.path / "catalog.json").write_text(json.dumps(catalog))

    def snapshots(self) -> dict[int, Any]:
        return {entry["epoch"]: entry for entry in self.catalog().get("snapshots", [])}

    def epochs_with_list(self) -> list[int]:
        return [entry["epoch"] for entry in self.catalog().get("invalid_blobs", [])]

    def file(self, epoch: int, kind: str) -> Path:
        return self.path / str(epoch) / f"snapshot_epoch_{epoch}.{kind}"

    def listings(self) -> dict[int, Listing]:
        path = self.path / "catalog.json"
        return read_listings(self, path.read_bytes()) if path.exists() else {}

    def copy_to(self, copy: Store) -> None:
        shutil.rmtree(copy.path, ignore_errors=True)
        shutil.copytree(self.path, copy.path)

    def rewrite_as_release_0_3(self, node_id: str) -> None:
        """Leaves the catalog as 0.3.0 writes it: with its fields, and one ID of 32 hex digits."""
        catalog = self.catalog()
        origins = {}
        for of_node in catalog.get("nodes", {}).values():
            for epoch, origin in of_node.items():
                origins[epoch] = {name: origin[name] for name in ("modified", "content", "version")}

        known = ("format", "snapshots", "invalid_blobs", "out_of_order")
        old = {name: catalog[name] for name in known if name in catalog}
        old["nodes"] = {node_id: origins}
        self.write_catalog(old)


@lru_cache(maxsize=256)
def read_listings(store: Store, _catalog: bytes) -> dict[int, Listing]:
    """Reads the files once for each catalog."""
    with_list = store.epochs_with_list()
    listings = {}
    for epoch, entry in store.snapshots().items():
        list_file = store.file(epoch, "invalid-blobs").read_bytes() if epoch in with_list else None
        snapshot = Snapshot.read(store.file(epoch, "bin"))
        listings[epoch] = Listing(entry["blob_id"], list_file, snapshot)
    return listings
