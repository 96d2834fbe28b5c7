"""What goes wrong. Each fault is a function of its `Incident`."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

from .files import INVENTED, Table, epoch_of_mark, invented_mark, invented_row
from .lies import serve
from .network import Network, replace_files
from .operators import SNAPSHOTS, Database, Lie, Operator
from .routine import Routine
from .truth import NEVER

# What the node's own backup has.
ROCKSDB_FILES = ("CURRENT", "MANIFEST-*", "OPTIONS-*", "*.sst", "*.blob", "*.log")


@dataclass(frozen=True)
class Incident:
    network: Network
    routine: Routine
    victim: Operator
    # Not the history's generator: the later faults must not depend on what the product did.
    random: Random

    def new_key(self) -> bytes:
        return INVENTED + self.random.randbytes(24)


def change_tables(network: Network, who: Operator, change: Callable[[Table, Table], None]) -> None:
    """Changes a node's rows or marks and leaves no trace. Its next snapshot shows the change."""
    if not (who.is_running and who.has_disk):
        return
    now = network.tables(who)
    truth = network.truth.snapshots[network.epoch]
    rows = truth.tables[0] | now.invented_rows
    marks = now.marks_before(network.epoch)
    change(rows, marks)

    path = network.root / "wrong.bin"
    changed = replace(truth, tables=[rows, *truth.tables[1:]], marks=marks)
    path.write_bytes(changed.encode())
    with network.untouched(who.db / SNAPSHOTS), network.untouched(who.db / "TABLES_ORIGIN"):
        network.tool("restore", path, "--db", who.db, "--replace-tables", *network.vouch_for(path))
        copies_of_record = list((who.db / SNAPSHOTS).glob("TABLES_ORIGIN-*"))
    # Unlike a real fault, this gives the column families new IDs. The copy of the last restore's
    # record is named after those IDs, and must still apply.
    if who.database.record:
        for copy in copies_of_record:
            copy.write_bytes(who.database.record)

    who.database.flaws |= network.truth.flaws(changed)
    who.changed_in = network.epoch
    network.restart_at(who, network.epoch)


def add_row(incident: Incident, victims: list[Operator]) -> None:
    key = incident.new_key()
    # One such row in three expires during the history.
    end_epoch = incident.random.choice([incident.network.epoch + 2, NEVER, NEVER])
    row = invented_row(key, end_epoch)
    for victim in victims:
        change_tables(incident.network, victim, lambda rows, _: rows.update({key: row}))


def wrong_row(incident: Incident) -> None:
    add_row(incident, [incident.victim])


def shared_row(incident: Incident) -> None:
    """Two nodes with the same setting or release make the same mistake."""
    other = incident.random.choice(incident.network.peers(incident.victim))
    add_row(incident, [incident.victim, other])


def wrong_restore(incident: Incident) -> None:
    """The operator restores the node's own wrong snapshot, or else a stranger's wrong file."""
    network, who = incident.network, incident.victim
    if not (who.is_running and who.has_disk):
        return

    file = who.written_snapshot()
    if file is None or file.epoch != network.epoch or not file.invented_rows:
        truth = network.truth.snapshots[network.epoch]
        key = incident.new_key()
        rows = truth.tables[0] | {key: invented_row(key, NEVER)}
        version = 2 if network.epoch >= who.version_2_from else 1
        file = replace(truth, tables=[rows, *truth.tables[1:]], version=version)
    incident.routine.restore_file(who, file)


def missing_mark(incident: Incident) -> None:
    def remove_one(_: Table, marks: Table) -> None:
        if marks:
            del marks[incident.random.choice(sorted(marks))]

    change_tables(incident.network, incident.victim, remove_one)


def false_mark(incident: Incident) -> None:
    key = incident.new_key()
    mark = invented_mark(key)
    change_tables(incident.network, incident.victim, lambda _, marks: marks.update({key: mark}))


def joined_late(incident: Incident) -> None:
    """The node has the right rows, but saw no event from before the previous epoch."""

    def remove_old(_: Table, marks: Table) -> None:
        for blob, mark in list(marks.items()):
            if epoch_of_mark(mark) < incident.network.epoch - 1:
                del marks[blob]

    change_tables(incident.network, incident.victim, remove_old)


def down(incident: Incident) -> None:
    incident.victim.is_running = False


def offline(incident: Incident) -> None:
    incident.victim.go_offline()


def timer_off(incident: Incident) -> None:
    incident.victim.is_timer_off = True


def lost_disk(incident: Incident) -> None:
    incident.victim.lose_disk()


def return_to(network: Network, who: Operator, files: Path, earlier: Database) -> None:
    """Replaces the database by an earlier copy. The node's snapshot files stay."""
    network.log(f"{who.name} returns to {files}")
    replace_files(who.db, files)

    present = who.database
    is_same_restore = earlier.restored is present.restored
    newest = present.newest if is_same_restore else None
    # The files that stay may show the flaws of either database.
    who.database = replace(earlier, newest=newest, flaws=earlier.flaws | present.flaws, runs=None)
    who.changed_in = network.epoch
    who.has_published = False
    network.catch_up(who)


def going_back(incident: Incident) -> None:
    """An operator who has repaired a node follows "Going back" in docs/recovery.md."""
    able = [(who, who.kept_old) for who in incident.network.active if who.kept_old]
    if able:
        who, kept = incident.random.choice(able)
        return_to(incident.network, who, who.old_db, kept)
        who.delete_old_db()


def take_backup(who: Operator) -> None:
    if who.has_disk:
        replace_files(who.backup, who.db, ROCKSDB_FILES)
        who.backed_up = replace(who.database)


def restore_backup(network: Network, who: Operator) -> None:
    if who.backed_up:
        return_to(network, who, who.backup, who.backed_up)


def rather_restored(incident: Incident) -> Operator:
    """A backup matters most to a node that was restored."""
    restored = [who for who in incident.network.active if who.database.restored]
    return incident.random.choice(restored or [incident.victim])


def fresh_backup(incident: Incident) -> None:
    """The node's own backup and restore, one directly after the other."""
    who = rather_restored(incident)
    take_backup(who)
    restore_backup(incident.network, who)


def old_backup(incident: Incident) -> None:
    """The node restores its last backup, which may be from before a repair."""
    restore_backup(incident.network, rather_restored(incident))


def killed_publish(incident: Incident) -> None:
    victim = incident.victim
    kill = f"inject=fsync:signal=KILL:when={incident.random.randint(1, 12)}"
    strace = ["strace", "-fo", os.devnull, "-e", "trace=fsync", "-e", kill]
    run = incident.network.run(victim, *Routine.publish_command(victim), wrapper=strace)
    if "strace:" in run.err:
        raise RuntimeError(f"strace fails: {run.err}")
    incident.routine.judge.store_is_complete(victim)
    serve(incident.network, victim)


def rename(incident: Incident) -> None:
    incident.victim.host += "x"


def own_store(incident: Incident) -> None:
    """The operator copies a list of all stores, and so names the node's own store as a peer."""
    incident.victim.names_own_store = True


def late_mirror(incident: Incident) -> None:
    """The other operators also name a copy of the store, which is updated before each boundary."""
    incident.victim.served.copy_to(incident.victim.mirror)


def retired(incident: Incident) -> None:
    """The operator leaves for good, and the others still name the store. A majority stays."""
    if not incident.network.is_majority(len(incident.network.active) - 1):
        return
    incident.victim.is_retired = True
    incident.victim.is_running = False


def old_catalog(incident: Incident) -> None:
    """From now on, the other operators see the catalog as release 0.3.0 writes it."""
    incident.victim.has_old_catalog = True
    serve(incident.network, incident.victim)
    incident.victim.update_mirror()


def liar(incident: Incident) -> Operator:
    """Only one store lies. A new lie replaces its earlier one."""
    return next((who for who in incident.network.operators if who.lie), incident.victim)


def tell(network: Network, who: Operator, lie: Lie | None) -> None:
    network.log(f"{who.name} tells {lie}")
    who.lie = lie
    serve(network, who)
    who.update_mirror()


def false_identity(incident: Incident) -> None:
    who = liar(incident)
    other = incident.random.choice(incident.network.peers(who))
    has_false_row = incident.random.random() < 0.7
    tell(incident.network, who, Lie(poses_as=other.served, has_false_row=has_false_row))


def future_epoch(incident: Incident) -> None:
    tell(incident.network, liar(incident), Lie(epochs_ahead=incident.random.choice([1, 200])))


def forged_marks(incident: Incident) -> None:
    """The store has the right rows, adds a false mark, and omits a true one."""
    tell(incident.network, liar(incident), Lie(has_false_marks=True))


def forged_file(incident: Incident) -> None:
    """The same in format version 2, whose marks replace the node's, maybe with a false cursor."""
    has_false_cursor = incident.random.random() < 0.5
    lie = Lie(has_false_marks=True, has_version_2=True, has_false_cursor=has_false_cursor)
    tell(incident.network, liar(incident), lie)


def certification(incident: Incident) -> None:
    """The chain certifies this epoch and all later ones."""
    incident.network.certify()


def version_2(incident: Incident) -> None:
    """The format changes at the next boundary. The victim may be upgraded an epoch too late."""
    network = incident.network
    if network.chain.version_2_from != NEVER:
        return
    network.chain.version_2_from = network.epoch + 1
    for operator in network.operators:
        operator.version_2_from = network.epoch + 1
    incident.victim.version_2_from += incident.random.choice([0, 1])


FAULTS: dict[str, Callable[[Incident], None]] = {
    fault.__name__.replace("_", "-"): fault
    for fault in [
        wrong_row,
        shared_row,
        missing_mark,
        false_mark,
        joined_late,
        down,
        offline,
        timer_off,
        lost_disk,
        going_back,
        killed_publish,
        rename,
        own_store,
        late_mirror,
        retired,
        old_catalog,
        fresh_backup,
        old_backup,
        false_identity,
        future_epoch,
        forged_marks,
        forged_file,
        certification,
        version_2,
        wrong_restore,
    ]
}
