"""What must hold after each command, and at the end of a history."""

from __future__ import annotations

import re
from enum import Enum
from typing import Any

from .count import Count, winners
from .files import Snapshot
from .network import Network, Run
from .operators import Operator

MARK_WARNING = re.compile(r"warning.*(invalid blob|\bmarks?\b)", re.IGNORECASE)
READINESS_WARNING = re.compile(r"warning: a lost disk could not be recovered from the peers.*")
READINESS_GAUGE = re.compile(r"^blob_snapshot_recoverable\S* (\d)", re.MULTILINE)
PRINTED_BOOTSTRAP = re.compile(r"`([^`]*blob-snapshot bootstrap [^`]*--peer[^`]*)`")


class Rule(Enum):
    """The ways in which a history can fail."""

    CRASH = "a command panics, or ends with an undocumented exit code"
    PRINTED_FAILS = "a printed command fails"

    STORE_BROKEN = "a catalog names a file that is missing or incomplete"
    STORE_LACKS_NEWEST = "after `publish`, the store lacks the node's snapshot or its list"
    SERVES_WRONG_ROWS = "after a repair and `publish`, the store still lists a wrong snapshot"

    AGREES_WITHOUT_MAJORITY = "a node is told `agrees`, although its rows do not win"
    AGREES_WITHOUT_MARK = "a node is told `agrees`, although it lacks a mark that wins"
    DIFFERS_UNFOUNDED = "a node is told `differs`, although no peer contradicts it"
    REPAIR_WITHOUT_MAJORITY = "a repair is printed, although no snapshot wins"
    DISPUTE_UNMENTIONED = "a node lacks a mark that a peer has, and gets no warning"
    UNREADY_UNMENTIONED = "a lost disk could not be recovered, and no warning names the cause"
    READINESS_WRONG = "the readiness gauge or warning contradicts the count"

    BOOTSTRAP_FAILS = "`bootstrap` fails, although a snapshot wins"
    BOOTSTRAP_NO_WAY_OUT = "`bootstrap` prints no command, although the missing peers have retired"
    BOOTSTRAP_WITHOUT_MAJORITY = "`bootstrap` installs rows that do not win"
    BOOTSTRAP_TOO_OLD = "`bootstrap` passes over the present epoch, although a snapshot wins in it"
    BOOTSTRAP_LOSES_MARK = "`bootstrap` omits a mark that wins, or removes one that the node had"
    BOOTSTRAP_ADDS_MARK = "`bootstrap` adds a mark that does not win"
    RIGHT_MADE_WRONG = "a right node installs wrong rows that no majority of the fleet has"

    STUCK = "two epochs after the last fault, a timer still fails or a node is not `agrees`"
    ENDS_WRONG_ROWS = "a node ends with wrong rows, although a majority was right"
    ENDS_WITHOUT_MARK = "a node ends without a mark that a majority has"

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")


class Judge:
    """Applies the rules, and keeps the first violation of each."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.broken: dict[Rule, str] = {}

    def require(self, holds: object, rule: Rule, who: Operator, detail: object = "") -> None:
        if holds:
            return
        self.network.log(f"BROKEN {rule}: {who.name} {detail}")
        text = f"epoch {self.network.epoch}, {who.name}: {detail}"
        self.broken.setdefault(rule, text.replace(f"{self.network.root}/", ""))

    def exit_code(self, who: Operator, run: Run) -> None:
        is_orderly = run.code in range(4) and "panicked" not in run.err
        self.require(is_orderly, Rule.CRASH, who, f"{run.code} {run.problem}")

    # Stores

    def store_is_complete(self, who: Operator) -> None:
        store = who.store
        missing = []
        for epoch, entry in store.snapshots().items():
            snapshot = store.file(epoch, "bin")
            has_snapshot = snapshot.exists() and snapshot.stat().st_size == entry["size"]
            if not has_snapshot or not store.file(epoch, "meta").exists():
                missing.append(f"snapshot {epoch}")
        for epoch in store.epochs_with_list():
            if not store.file(epoch, "invalid-blobs").exists():
                missing.append(f"list {epoch}")
        self.require(not missing, Rule.STORE_BROKEN, who, missing)

    def store_is_current(self, who: Operator, run: Run) -> None:
        for epoch, rows in who.to_withdraw:
            self.require(who.store.rows(epoch) != rows, Rule.SERVES_WRONG_ROWS, who, epoch)

        if run.code == 0 and who.newest is not None:
            epoch = who.newest.epoch
            has_rows = who.store.rows(epoch) == who.newest.rows
            has_list = epoch in who.store.epochs_with_list()
            detail = f"epoch {epoch}: {has_rows=}, {has_list=}"
            self.require(has_rows and has_list, Rule.STORE_LACKS_NEWEST, who, detail)

    # `status`

    def verdict(self, who: Operator, count: Count, run: Run, report: dict[str, Any]) -> None:
        own = who.written_snapshot()
        if own is None or own.epoch != report["compared_epoch"]:
            return
        epoch = own.epoch
        votes = [peer.rows_or_remembered(epoch) for peer in count.peers]

        # `status` reads the marks once in an epoch, so it may or may not see a later change.
        marks = who.store.marks(epoch) if who.changed_in < epoch else None

        if report["status"] == "agrees":
            wins = own.rows in winners([*votes, {own.rows}], count.fewest_voters + 1)
            self.require(wins, Rule.AGREES_WITHOUT_MAJORITY, who, count)
            if marks is not None:
                winning = count.marks_that_must_win(epoch, own.rows, other_voters=1)
                self.require(winning <= marks, Rule.AGREES_WITHOUT_MARK, who, count)
                is_disputed = not count.marks_of_any(epoch, own.rows) <= marks
                is_warned = MARK_WARNING.search(run.err)
                self.require(is_warned or not is_disputed, Rule.DISPUTE_UNMENTIONED, who, count)

        if report["status"] == "differs":
            has_other_rows = any(vote - {own.rows} for vote in votes)
            has_all_marks = marks is not None and count.marks_that_may_win(epoch) <= marks
            is_founded = has_other_rows or not has_all_marks or not count.is_all_online
            self.require(is_founded, Rule.DIFFERS_UNFOUNDED, who, count)

        if report["repair"]:
            winner = count.rows_that_may_win(epoch, own=[own.rows])
            self.require(winner, Rule.REPAIR_WITHOUT_MAJORITY, who, count)

    def readiness(self, who: Operator, count: Count, run: Run) -> None:
        recent = [self.network.epoch - 1, self.network.epoch]
        warning = READINESS_WARNING.search(run.err)
        gauge = READINESS_GAUGE.findall(who.textfile.read_text())

        if any(count.rows_that_must_win(epoch) for epoch in recent):
            self.require(gauge == ["1"] and not warning, Rule.READINESS_WRONG, who, count)
        elif not any(count.rows_that_may_win(epoch) for epoch in recent):
            self.require(gauge == ["0"], Rule.READINESS_WRONG, who, count)
            # Each store of a peer is in its operator's directory.
            absent = [peer.operator for peer in count.peers if peer.newest_epoch < min(recent)]
            names_all = warning and all(f"{peer.home}/" in warning[0] for peer in absent)
            self.require(names_all, Rule.UNREADY_UNMENTIONED, who, count)

    # `bootstrap`

    def failed_bootstrap(self, who: Operator, count: Count, run: Run, epoch: int) -> None:
        self.require(not count.rows_that_must_win(epoch), Rule.BOOTSTRAP_FAILS, who, run.problem)

        # A peer that has the previous epoch may still publish this one.
        remaining = [peer for peer in count.peers if peer.newest_epoch >= epoch - 1]
        votes = [peer.rows(epoch) for peer in remaining]
        are_unanimous = bool(votes) and len(votes[0]) == 1 and votes.count(votes[0]) == len(votes)
        have_stopped = all(peer.newest_epoch > 0 for peer in count.peers)
        if are_unanimous and have_stopped and count.is_all_online:
            has_command = PRINTED_BOOTSTRAP.search(run.err)
            self.require(has_command, Rule.BOOTSTRAP_NO_WAY_OUT, who, run.problem)

    def restored_rows(
        self, who: Operator, count: Count, before: Snapshot | None, after: Snapshot, asked: int
    ) -> None:
        epoch = after.epoch
        # A repair of marks names the snapshot that won in `status`, where the node voted too.
        written = who.newest if count.names_blob_id else None
        own = [written.rows] if written and written.epoch == epoch else []
        wins = after.rows in count.rows_that_may_win(epoch, own)
        self.require(wins, Rule.BOOTSTRAP_WITHOUT_MAJORITY, who, f"epoch {epoch} of {count}")
        is_newest = epoch >= asked or not count.rows_that_must_win(asked)
        self.require(is_newest, Rule.BOOTSTRAP_TOO_OLD, who, f"epoch {epoch} of {count}")

        was_right = before is not None and not before.invented_rows
        if was_right and after.invented_rows:
            holders = sum(
                (epoch, after.rows) in peer.ever_listed for peer in self.network.operators
            )
            self.require(self.network.is_majority(holders), Rule.RIGHT_MADE_WRONG, who, count)

    def restored_marks(
        self, who: Operator, count: Count, run: Run, before: Snapshot | None, after: Snapshot
    ) -> None:
        epoch = after.epoch
        had = set(before.marks_before(epoch)) if before else set()
        has = set(after.marks_before(epoch))

        owed = had | count.marks_that_must_win(epoch, after.rows)
        detail = f"it has {len(has & owed)} of {len(owed)}; {count}"
        self.require(owed <= has, Rule.BOOTSTRAP_LOSES_MARK, who, detail)
        allowed = had | count.marks_that_may_win(epoch)
        self.require(has <= allowed, Rule.BOOTSTRAP_ADDS_MARK, who, count)

        is_disputed = not count.marks_of_any(epoch, after.rows) <= has
        is_warned = MARK_WARNING.search(run.err)
        self.require(is_warned or not is_disputed, Rule.DISPUTE_UNMENTIONED, who, count)
