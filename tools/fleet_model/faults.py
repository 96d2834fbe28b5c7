"""What goes wrong. Each fault is a function of its `Incident`."""

from __future__ import annotations

import os
import shutil
import struct
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from .files import INVENTED, Snapshot, Table, epoch_of_mark
from .network import Network
from .operators import SNAPSHOTS, Operator
from .routine import Routine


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
    truth = network.truth[network.epoch]
    rows = truth.tables[0] | now.invented_rows
    marks = now.marks_before(network.epoch)
    change(rows, marks)

    path = network.root / "wrong.bin"
    Snapshot(truth.header, [rows, *truth.tables[1:]], marks).write_version_2(path)
    with network.untouched(who.db / SNAPSHOTS), network.untouched(who.db / "TABLES_ORIGIN"):
        run = network.run(who, "restore", path, "--db", who.db, "--replace-tables")
    if run.code:
        raise RuntimeError(f"cannot change {who.db}: {run.err}")
    who.changed_in = network.epoch
    network.restart_at(who, network.epoch)


def add_row(incident: Incident, victims: list[Operator]) -> None:
    key = incident.new_key()
    # One such row in three expires during the history.
    end_epoch = incident.random.choice([incident.network.epoch + 2, 1000, 1000])
    row = struct.pack("<B32sIBIBB32sQB", 0, key, 1, 0, end_epoch, 1, 32, key, 0, 0)
    for victim in victims:
        change_tables(incident.network, victim, lambda rows, _: rows.update({key: row}))


def wrong_row(incident: Incident) -> None:
    add_row(incident, [incident.victim])


def shared_row(incident: Incident) -> None:
    """Two nodes with the same setting or release make the same mistake."""
    other = incident.random.choice(incident.network.peers(incident.victim))
    add_row(incident, [incident.victim, other])


def missing_mark(incident: Incident) -> None:
    def remove_one(_: Table, marks: Table) -> None:
        if marks:
            del marks[incident.random.choice(sorted(marks))]

    change_tables(incident.network, incident.victim, remove_one)


def false_mark(incident: Incident) -> None:
    key = incident.new_key()
    mark = struct.pack("<BIB32sQ", 0, 1, 32, key, 0)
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
    victim = incident.victim
    shutil.rmtree(victim.db, ignore_errors=True)
    victim.delete_old_db()
    victim.newest = None


def going_back(incident: Incident) -> None:
    """An operator who has repaired a node follows "Going back" in docs/recovery.md."""
    able = [who for who in incident.network.active if who.next_event_of_old is not None]
    if not able:
        return
    who = incident.random.choice(able)
    incident.network.log(f"{who.name} goes back")

    for path in who.db.iterdir():
        if path.is_file():
            path.unlink()
    for path in who.old_db.iterdir():
        if path.is_file() and not path.name.startswith("."):
            path.rename(who.db / path.name)

    who.next_event = who.next_event_of_old or 0
    who.newest = None
    who.to_withdraw = set()
    who.changed_in = incident.network.epoch
    who.delete_old_db()
    incident.network.catch_up(who)


def killed_publish(incident: Incident) -> None:
    victim = incident.victim
    kill = f"inject=fsync:signal=KILL:when={incident.random.randint(1, 12)}"
    strace = ["strace", "-fo", os.devnull, "-e", "trace=fsync", "-e", kill]
    run = incident.network.run(victim, *Routine.publish_command(victim), wrapper=strace)
    if "strace:" in run.err:
        raise RuntimeError(f"strace fails: {run.err}")
    incident.routine.judge.store_is_complete(victim)
    victim.serve()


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
    victim = incident.victim
    victim.has_old_catalog = True
    victim.serve()
    victim.update_mirror()
    if victim.address.is_online:
        victim.go_online()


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
    ]
}
