"""What the other operators see of a store: the store itself, or an old or dishonest copy."""

from __future__ import annotations

import hashlib
import json
import shutil
import struct
from dataclasses import replace
from typing import Any

from .files import INVENTED, Snapshot, Store, encode_list, end_epoch_of, invented_mark, invented_row
from .network import Network
from .operators import Lie, Operator
from .truth import SHARDS

FORGED_KEY = INVENTED + b"\x11" * 24


def serve(network: Network, who: Operator) -> None:
    """Shows the present content of the store to the other operators."""
    if who.served != who.store:
        who.store.copy_to(who.served)
    if who.has_old_catalog:
        who.served.rewrite_as_release_0_3(hashlib.sha256(who.name.encode()).hexdigest()[:32])
    if who.lie and who.store.snapshots():
        forge(network, who.served, who.lie)
    if who.address.is_online:
        who.go_online()


def forge(network: Network, store: Store, lie: Lie) -> None:
    """Rewrites a copy of a store. Every file is well formed, and matches the catalog."""
    epoch, newest = max(store.listings().items())
    version = 2 if lie.has_version_2 else newest.snapshot.version
    truth = network.truth.snapshots

    if lie.has_false_row or lie.has_false_marks:
        # The honest stores may not list the epoch before, so nothing contradicts the lie there.
        for right in truth[max(epoch - 1, min(truth))], truth[epoch]:
            add(network, store, falsified(replace(right, version=version), lie))
    if lie.epochs_ahead:
        present = replace(truth[epoch], version=version)
        add(network, store, postdated(present, network.epoch + lie.epochs_ahead))
    if lie.poses_as:
        catalog = store.catalog()
        catalog["nodes"] = dict(zip(lie.poses_as.catalog()["nodes"], catalog["nodes"].values()))
        store.write_catalog(catalog)


def postdated(snapshot: Snapshot, epoch: int) -> Snapshot:
    """A snapshot for a later epoch. It has no expired row, so only the votes can reject it."""
    objects = {key: row for key, row in snapshot.tables[0].items() if end_epoch_of(row) > epoch}
    header = struct.pack("<I", epoch) + snapshot.header[4:]
    return replace(snapshot, header=header, tables=[objects, {}, {}])


def falsified(snapshot: Snapshot, lie: Lie) -> Snapshot:
    if lie.has_false_row:
        rows = snapshot.tables[0] | {FORGED_KEY: invented_row(FORGED_KEY, end_epoch=1000)}
        snapshot = replace(snapshot, tables=[rows, *snapshot.tables[1:]])
    if lie.has_false_marks:
        all_but_one = dict(sorted(snapshot.marks.items())[:-1])
        snapshot = replace(snapshot, marks=all_but_one | {FORGED_KEY: invented_mark(FORGED_KEY)})
    if lie.has_false_cursor:
        # The digest of the cursor's transaction follows the epoch, a tag and a length.
        snapshot = replace(snapshot, header=snapshot.header[:6] + FORGED_KEY + snapshot.header[38:])
    return snapshot


def add(network: Network, store: Store, snapshot: Snapshot) -> None:
    """Puts a snapshot and its list in the place of the store's own."""
    epoch = snapshot.epoch
    source, origin = published_alone(network, snapshot)
    shutil.copytree(source.path / str(epoch), store.path / str(epoch), dirs_exist_ok=True)

    catalog = store.catalog()
    for part in "snapshots", "invalid_blobs":
        entries = [entry for entry in catalog.get(part, []) if entry["epoch"] != epoch]
        entries += source.catalog().get(part, [])
        catalog[part] = sorted(entries, key=lambda entry: entry["epoch"])
    for origins in catalog["nodes"].values():
        origins[str(epoch)] = origin
    store.write_catalog(catalog)


def published_alone(network: Network, snapshot: Snapshot) -> tuple[Store, dict[str, Any]]:
    """A store with only this snapshot, and what a node would say of it in a catalog."""
    store = Store(network.root / hashlib.sha256(repr(snapshot).encode()).hexdigest())
    result = store.path.with_suffix(".json")
    if not result.exists():
        store.path.mkdir()
        file = store.path.with_suffix(".bin")
        file.write_bytes(snapshot.encode())
        file.with_suffix(".invalid-blobs").write_bytes(encode_list(snapshot))
        result.write_text(network.tool("publish", file, "--to", store.path, "--n-shards", SHARDS))

    content = json.loads(result.read_text())["content"]
    return store, {"modified": 1, "content": content, "version": snapshot.version}
