"""Snapshots, lists of invalid blobs and stores, read without the product's code."""

from __future__ import annotations

import hashlib
import json
import shutil
import struct
from dataclasses import dataclass
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any

from snapshot_decoder import MAGIC

# Begins the keys of the rows and marks that the network never had.
INVENTED = b"\xfa" * 8

Table = dict[bytes, bytes]
# The IDs of the blobs that are marked as invalid.
Marks = frozenset[bytes]


@dataclass(frozen=True)
class Snapshot:
    """A snapshot in the counted framing. In format version 1, it has no marks."""

    header: bytes
    tables: list[Table]
    marks: Table

    @staticmethod
    def read(path: Path) -> Snapshot:
        return decode(path.read_bytes())

    def write_version_2(self, path: Path) -> None:
        data = struct.pack(">IIB", MAGIC, 2, len(self.header)) + self.header
        for tag, rows in enumerate([*self.tables, self.marks], 1):
            data += struct.pack(">BQ", tag, len(rows))
            for key, value in sorted(rows.items()):
                data += bytes([len(key)]) + key + bytes([len(value)]) + value
        path.write_bytes(data)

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
    return Snapshot(header, sections[:3], sections[3] if len(sections) > 3 else {})


def epoch_of_mark(mark: bytes) -> int:
    return int.from_bytes(mark[1:5], "little")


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

    def snapshots(self) -> dict[int, Any]:
        return {entry["epoch"]: entry for entry in self.catalog().get("snapshots", [])}

    def epochs_with_list(self) -> list[int]:
        return [entry["epoch"] for entry in self.catalog().get("invalid_blobs", [])]

    def file(self, epoch: int, kind: str) -> Path:
        return self.path / str(epoch) / f"snapshot_epoch_{epoch}.{kind}"

    def rows(self, epoch: int) -> str | None:
        if epoch not in self.snapshots():
            return None
        return Snapshot.read(self.file(epoch, "bin")).rows

    def marks(self, epoch: int) -> Marks | None:
        if epoch not in self.epochs_with_list():
            return None
        entries = self.file(epoch, "invalid-blobs").read_bytes()[20:-32]
        return frozenset(blob for blob, *_ in struct.iter_unpack(">32sI32sQ", entries))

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
        (self.path / "catalog.json").write_text(json.dumps(old))
