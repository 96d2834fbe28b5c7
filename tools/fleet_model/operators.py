"""One operator's node, store and list of peers."""

from __future__ import annotations

import hashlib
import shutil
from dataclasses import dataclass, field
from pathlib import Path

from .files import Snapshot, Store

SNAPSHOTS = "blob_info_snapshots"


@dataclass(eq=False)
class Operator:
    name: str
    home: Path
    host: str

    # The node.
    next_event: int = 0
    is_running: bool = True
    is_retired: bool = False
    # The node has yet to start on restored tables.
    is_restored: bool = False
    # The newest snapshot that the node wrote from its present tables, or was restored from.
    newest: Snapshot | None = None
    # The last epoch in which a fault changed the tables.
    changed_in: int = 0
    # Where the node stood when `--keep-old` kept its database.
    next_event_of_old: int | None = None

    # The store.
    is_timer_off: bool = False
    # `publish` has succeeded since the node last ran, so the test need not repeat it.
    has_published: bool = False
    has_old_catalog: bool = False
    # The epochs and rows that other operators may have seen in the store.
    ever_listed: set[tuple[int, str | None]] = field(default_factory=set)
    # The wrong snapshots that a repair has replaced, by epoch and rows.
    to_withdraw: set[tuple[int, str | None]] = field(default_factory=set)

    # The operator passes the node's own store as `--peer` too.
    names_own_store: bool = False

    @property
    def db(self) -> Path:
        return self.home / "db"

    @property
    def old_db(self) -> Path:
        return self.home / "db.old"

    @property
    def has_disk(self) -> bool:
        return (self.db / "CURRENT").exists()

    @property
    def config(self) -> Path:
        return self.home / "node.yaml"

    @property
    def textfile(self) -> Path:
        return self.home / "status.prom"

    @property
    def store(self) -> Store:
        return Store(self.home / "store")

    @property
    def served(self) -> Store:
        """The store as others see it."""
        return Store(self.home / "old-store") if self.has_old_catalog else self.store

    @property
    def address(self) -> Store:
        """A link to the served store, which is missing while the store is offline."""
        return Store(self.home / "www")

    @property
    def mirror(self) -> Store:
        return Store(self.home / "mirror")

    @property
    def locations(self) -> list[Store]:
        """What other operators pass as `--peer`."""
        return [self.address, self.mirror] if self.mirror.is_online else [self.address]

    def written_snapshot(self) -> Snapshot | None:
        found = [Snapshot.read(path) for path in (self.db / SNAPSHOTS).glob("*.bin")]
        return max(found, key=lambda snapshot: snapshot.epoch, default=None)

    def go_online(self) -> None:
        self.go_offline()
        self.address.path.symlink_to(self.served.path)

    def go_offline(self) -> None:
        self.address.path.unlink(missing_ok=True)

    def serve(self) -> None:
        """Shows the present content of the store to the other operators."""
        if self.has_old_catalog:
            self.store.copy_to(self.served)
            self.served.rewrite_as_release_0_3(hashlib.sha256(self.name.encode()).hexdigest()[:32])
        self.ever_listed |= {(epoch, self.store.rows(epoch)) for epoch in self.store.snapshots()}

    def update_mirror(self) -> None:
        if self.mirror.is_online:
            self.served.copy_to(self.mirror)

    def delete_old_db(self) -> None:
        shutil.rmtree(self.old_db, ignore_errors=True)
        self.next_event_of_old = None
