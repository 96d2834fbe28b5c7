"""One operator's node, store and list of peers."""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field
from pathlib import Path

from .advice import Advice
from .files import Listing, Snapshot, Store
from .truth import NEVER, Flaw

SNAPSHOTS = "blob_info_snapshots"


@dataclass(frozen=True)
class Lie:
    """How a dishonest store differs from what its node has published."""

    poses_as: Store | None = None
    epochs_ahead: int = 0
    has_false_row: bool = False
    has_false_marks: bool = False
    has_false_cursor: bool = False
    has_version_2: bool = False


@dataclass
class Database:
    """What the model knows of a database. It is copied with the files, as in a backup."""

    next_event: int = 0
    # The snapshot from which it was last restored.
    restored: Snapshot | None = None
    # The content of `TABLES_ORIGIN` after that restore.
    record: bytes | None = None
    # The newest snapshot that the node wrote from these tables, or else the restored one.
    newest: Snapshot | None = None
    # Every flaw that the tables have had since that restore.
    flaws: frozenset[Flaw] = frozenset()
    # The options of each run of the node; `None` once anything else has changed the database.
    runs: str | None = ""


@dataclass(eq=False)
class Operator:
    name: str
    home: Path
    host: str

    # The node.
    database: Database = field(default_factory=Database)
    kept_old: Database | None = None
    backed_up: Database | None = None
    is_running: bool = True
    is_retired: bool = False
    version_2_from: int = NEVER
    # The last epoch in which a fault changed the tables.
    changed_in: int = 0

    # The store.
    is_timer_off: bool = False
    # `publish` has succeeded since the last boundary or fault, so the test need not repeat it.
    has_published: bool = False
    has_old_catalog: bool = False
    lie: Lie | None = None

    # The operator lists the peers in the file, and passes no `--peer`.
    has_peers_file: bool = False
    # The operator names the node's own store as a peer too.
    names_own_store: bool = False
    # Commands that the operator has copied, and will run in the next turn.
    postponed: list[Advice] = field(default_factory=list)
    # Each store's last answer to `status`, with the node's own snapshot at that time.
    last_answers: dict[Store, tuple[dict[int, Listing], Snapshot | None]] = field(
        default_factory=dict
    )

    @property
    def is_impostor(self) -> bool:
        return self.lie is not None and self.lie.poses_as is not None

    @property
    def db(self) -> Path:
        return self.home / "db"

    @property
    def old_db(self) -> Path:
        return self.home / "db.old"

    @property
    def backup(self) -> Path:
        return self.home / "backup"

    @property
    def has_disk(self) -> bool:
        return (self.db / "CURRENT").exists()

    @property
    def config(self) -> Path:
        return self.home / "node.yaml"

    @property
    def peers_file(self) -> Path:
        return self.home / "blob-snapshot-peers"

    @property
    def textfile(self) -> Path:
        return self.home / "status.prom"

    @property
    def store(self) -> Store:
        return Store(self.home / "store")

    @property
    def served(self) -> Store:
        """The store as others see it."""
        return Store(self.home / "served") if self.has_old_catalog or self.lie else self.store

    @property
    def address(self) -> Store:
        """A link to the served store, which is missing while the store is offline."""
        return Store(self.home / "www")

    @property
    def mirror(self) -> Store:
        return Store(self.home / "mirror")

    @property
    def locations(self) -> list[Store]:
        """What other operators name as a peer."""
        return [self.address, self.mirror] if self.mirror.is_online else [self.address]

    def written_snapshot(self) -> Snapshot | None:
        found = [Snapshot.read(path) for path in (self.db / SNAPSHOTS).glob("*.bin")]
        return max(found, key=lambda snapshot: snapshot.epoch, default=None)

    def judged_snapshot(self, epoch: int | None) -> Snapshot | None:
        """The snapshot of `epoch` that the node has written, or else was restored from."""
        for snapshot in self.written_snapshot(), self.database.restored:
            if snapshot and snapshot.epoch == epoch:
                return snapshot
        return None

    def go_online(self) -> None:
        self.go_offline()
        self.address.path.symlink_to(self.served.path)

    def go_offline(self) -> None:
        self.address.path.unlink(missing_ok=True)

    def update_mirror(self) -> None:
        if self.mirror.is_online:
            self.served.copy_to(self.mirror)

    def delete_old_db(self) -> None:
        shutil.rmtree(self.old_db, ignore_errors=True)
        self.kept_old = None

    def lose_disk(self) -> None:
        shutil.rmtree(self.db, ignore_errors=True)
        self.delete_old_db()
        self.database = Database(runs=None)
        self.backed_up = None
