"""Applies the rules to each command. Every `Count` was taken before the command ran."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import Any

from . import advice
from .advice import has_option
from .count import Count, Peer
from .files import Listing, Snapshot, decode_blob_id
from .network import Network, Run
from .operators import Operator
from .rules import Rule
from .truth import Flaw, Kind, of_kind

MARK_WARNING = re.compile(r"warning.*(invalid blob|\bmarks?\b)", re.IGNORECASE)
REMOVED_MARK = re.compile(r"warning: --replace-marks removes .* the blob ([\w-]{43})")
READINESS_WARNING = re.compile(r"warning: a lost disk could not be recovered.*(\n .*)*")


@dataclass(frozen=True)
class Restore:
    """A `bootstrap` or `restore` that has succeeded."""

    words: list[str]
    run: Run
    # The snapshot that it took.
    file: Snapshot
    # The rows and marks that were read from the database. `after` has the header of `file`.
    before: Snapshot | None
    after: Snapshot
    # Whether the restore is recorded as one with all marks.
    is_complete: bool

    @property
    def epoch(self) -> int:
        return self.file.epoch


class Judge:
    """Keeps the first violation of each rule."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.truth = network.truth
        self.certified = network.chain.certified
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
        listings = who.store.listings()
        for epoch, listing in listings.items():
            stale = self.truth.flaws(listing.snapshot) - who.database.flaws
            self.require(not stale, Rule.SERVES_WRONG_ROWS, who, f"epoch {epoch}: {stale}")
            if listing.marks is not None:
                stale = self.truth.flaws_of_marks(listing.marks, epoch) - who.database.flaws
                self.require(not stale, Rule.SERVES_WRONG_LIST, who, f"epoch {epoch}: {stale}")

        newest = who.database.newest
        if run.code == 0 and newest is not None:
            listed = listings.get(newest.epoch)
            has_rows = listed is not None and listed.snapshot.rows == newest.rows
            has_marks = listed is not None and (
                listed.snapshot.version == 2 or listed.marks is not None
            )
            detail = f"epoch {newest.epoch}: {has_rows=}, {has_marks=}"
            self.require(has_rows and has_marks, Rule.STORE_LACKS_NEWEST, who, detail)

    # `status`

    def verdict(self, who: Operator, count: Count, run: Run, report: dict[str, Any]) -> None:
        self.reported_restore(who, report)
        self.restored_snapshot(who, count, report)
        epoch = report["compared_epoch"]
        own = who.judged_snapshot(epoch)

        if report["status"] == "agrees":
            is_written = own is not None and own is not who.database.restored
            self.require(is_written, Rule.AGREES_WITHOUT_MAJORITY, who, "it has no such snapshot")
            if own:
                self.agrees(who, own, count, run)
        if report["status"] == "differs":
            self.differs(who, own, epoch, count, report)
        if report["repair"] and own and epoch not in self.certified:
            listed = [listing.snapshot for listing in count.listings(epoch)]
            has_winner = any(
                count.may_rows_win(other, [other.rows == own.rows]) for other in listed
            )
            self.require(has_winner, Rule.REPAIR_WITHOUT_MAJORITY, who, count)

        newest = who.database.newest or who.written_snapshot()
        for peer in count.peers:
            for store, listings in peer.stores.items():
                if store.is_online:
                    who.last_answers[store] = listings, newest

    def reported_restore(self, who: Operator, report: dict[str, Any]) -> None:
        restored = who.database.restored
        # A restore without a complete list leaves the node `unchecked` instead of `pending`.
        record = who.database.record
        lacks_marks = record is not None and json.loads(record)["lacks_marks"]
        expected = "unchecked" if lacks_marks else "pending"
        says_repaired = report["status"] == expected and report["epoch"] is None
        if restored is None:
            self.require(not says_repaired, Rule.RESTORE_MISREPORTED, who, "it is not restored")
        elif restored is who.database.newest and restored.epoch == self.network.epoch:
            # `differs` has its own rules, which the restored snapshot must meet.
            says_contradicted = report["status"] == "differs" and report["epoch"] is None
            is_reported = says_repaired or says_contradicted
            self.require(is_reported, Rule.RESTORE_MISREPORTED, who, report["status"])

    def restored_snapshot(self, who: Operator, count: Count, report: dict[str, Any]) -> None:
        """Until a node writes a snapshot, it is judged by the one that it was restored from."""
        restored = who.database.restored
        if restored is None or restored is not who.database.newest:
            return
        if restored.epoch in self.certified:
            is_contradicted = restored.rows != self.truth.snapshots[restored.epoch].rows
        else:
            is_contradicted = count.must_other_rows_win(restored)

        if is_contradicted:
            self.network.counts["contradicted restores"] += 1
            self.require(report["status"] == "differs", Rule.WRONG_RESTORE_PASSES, who, count)

    def agrees(self, who: Operator, own: Snapshot, count: Count, run: Run) -> None:
        epoch = own.epoch
        if epoch in self.certified:
            wins = own.rows == self.truth.snapshots[epoch].rows
        else:
            wins = count.may_rows_win(own, [True])
        self.require(wins, Rule.AGREES_WITHOUT_MAJORITY, who, count)

        # `status` reads the marks once in an epoch, so it may or may not see a later change.
        published = who.store.listings().get(epoch)
        if published is None or published.marks is None or who.changed_in >= epoch:
            return
        marks = set(published.marks)
        winning = count.marks_that_must_win(epoch, other_voters=1)
        self.require(winning <= published.marks.items(), Rule.AGREES_WITHOUT_MARK, who, count)
        is_disputed = not count.marked_by_any(epoch) <= marks
        is_warned = MARK_WARNING.search(run.err)
        self.require(is_warned or not is_disputed, Rule.DISPUTE_UNMENTIONED, who, count)

    def differs(
        self, who: Operator, own: Snapshot | None, epoch: int, count: Count, report: dict[str, Any]
    ) -> None:
        answers = {peer.operator: self.known_answers(who, peer, epoch) for peer in count.peers}
        if report["missing_marks"]:
            for blob in map(decode_blob_id, report["missing_marks"]):
                holders = sum(
                    peer.is_impostor or any(blob in (listing.marks or ()) for listing in listings)
                    for peer, listings in answers.items()
                )
                wins = self.network.is_majority(holders)
                self.require(wins, Rule.DIFFERS_UNFOUNDED, who, count)
                is_missing = Flaw(Kind.MISSING_MARK, blob) in who.database.flaws
                is_founded = is_missing if self.truth.is_invalid(blob) else wins
                self.require(is_founded, Rule.RIGHT_TOLD_DIFFERS, who, count)
            return
        if self.has_outvoted_mark(answers, report):
            self.network.counts["differs with a mark that most nodes lack"] += 1
            return

        is_right = not (self.truth.flaws(own) if own else who.database.flaws)
        if epoch in self.certified:
            # A node that writes another format version has the right rows, but loses its vote.
            version = 2 if epoch >= self.network.chain.version_2_from else 1
            has_other_version = own is not None and own.version != version
            is_founded = not is_right or has_other_version
            self.require(is_founded, Rule.RIGHT_TOLD_DIFFERS, who, "it is certified")
            return
        is_contradicted = any(
            listing.snapshot != own for listings in answers.values() for listing in listings
        )
        self.require(is_contradicted, Rule.DIFFERS_UNFOUNDED, who, count)
        if not is_right:
            return

        # A right peer that has yet to show this epoch cannot support the node.
        right, wrong = 1, 0
        for peer, listings in answers.items():
            flawed = sum(bool(self.truth.flaws(listing.snapshot)) for listing in listings)
            wrong += flawed
            right += flawed < len(listings) and not peer.is_impostor
        self.require(right <= wrong, Rule.RIGHT_TOLD_DIFFERS, who, f"{right} to {wrong}: {count}")
        self.network.counts["differs of right nodes without a visible majority"] += 1

    def has_outvoted_mark(
        self, answers: dict[Operator, set[Listing]], report: dict[str, Any]
    ) -> bool:
        """Whether most nodes lack a mark that the node has, although they have others."""
        own = [dispute["blob_id"] for dispute in report["disputed_marks"] if dispute["node_has_it"]]
        for blob in map(decode_blob_id, own):
            opponents = sum(
                peer.is_impostor
                or any(listing.marks and blob not in listing.marks for listing in listings)
                for peer, listings in answers.items()
            )
            if self.network.is_majority(opponents):
                return True
        return False

    def known_answers(self, who: Operator, peer: Peer, epoch: int) -> set[Listing]:
        """A store that is offline counts with its last answer, if the node had this epoch then."""
        answers = set(peer.listings(epoch))
        for store in peer.stores:
            listings, own = who.last_answers.get(store, ({}, None))
            if not store.is_online and epoch in listings and own and own.epoch >= epoch:
                answers.add(listings[epoch])
        return answers

    def readiness(
        self, who: Operator, count: Count, run: Run, gauge: bool | None, recovers: bool
    ) -> None:
        # If the only store poses as this node's own, no peer is left, and there is no gauge.
        if gauge is None and not count.genuine:
            return
        detail = f"{gauge=}, {recovers=}: {count}"
        warning = READINESS_WARNING.search(run.err)
        self.require(
            gauge == recovers and gauge != bool(warning), Rule.READINESS_WRONG, who, detail
        )

        if warning:
            # Each store of a peer is in its operator's directory.
            absent = [peer for peer in count.genuine if peer.newest_epoch < self.network.epoch - 1]
            names_all = all(f"{peer.operator.home}/" in warning[0] for peer in absent)
            self.require(names_all, Rule.UNREADY_UNMENTIONED, who, f"{count}: {warning[0]}")

    def announced(
        self,
        who: Operator,
        count: Count,
        report: dict[str, Any],
        own: Snapshot | None,
        restore: Restore,
    ) -> None:
        """Judges a repair that ran at once. `own` is the snapshot that `status` compared."""
        epoch = report["compared_epoch"]
        if restore.epoch != epoch:
            # The node is a voter too, so half of the fleet is not enough.
            is_own = own is not None and own.rows == restore.after.rows
            wins = restore.epoch in self.certified or count.may_rows_win(restore.after, [is_own])
            holds = restore.epoch > epoch and wins
        elif report["missing_marks"]:
            has_marks = set(map(decode_blob_id, report["missing_marks"])) <= set(
                restore.after.marks
            )
            holds = has_marks and (restore.file == own or not self.truth.flaws(restore.file))
        elif epoch in self.certified:
            holds = not self.truth.flaws(restore.file)
        else:
            taken = {
                listing.blob_id
                for listing in count.listings(epoch)
                if listing.snapshot == restore.file
            }
            holds = report["diff"] is not None and report["diff"]["blob_id"] in taken
        detail = f"epoch {restore.epoch} for {epoch}: {' '.join(restore.words)}"
        self.require(holds, Rule.REPAIR_NOT_AS_ANNOUNCED, who, detail)

    # `bootstrap`

    def failed_bootstrap(self, who: Operator, count: Count, words: list[str], run: Run) -> None:
        # What a printed command expects may be gone by the time that it runs.
        if any(word.startswith("--expect-") for word in words):
            return
        # So may the tables that a postponed repair was to replace.
        if "--replace-tables" in words and not who.has_disk:
            return
        epoch = self.asked_epoch(words)
        # A list that is missing may have a true mark, which the node must not lose.
        if advice.replaces_marks(words) and not count.has_all_lists(epoch):
            return

        has_winner = count.must_have_winner(epoch) and "--certified" not in words
        self.require(not has_winner, Rule.BOOTSTRAP_FAILS, who, run.problem)
        if "--replace-tables" in words:
            return

        # A peer that has the previous epoch may still publish this one.
        remaining = [peer for peer in count.peers if peer.newest_epoch >= epoch - 1]
        answers = [listed.get(epoch) for peer in remaining for listed in peer.stores.values()]
        are_unanimous = all(answers) and len({answer.blob_id for answer in answers if answer}) == 1
        have_stopped = all(peer.newest_epoch > 0 for peer in count.peers)
        if are_unanimous and have_stopped and count.is_all_online and count.genuine == count.peers:
            self.require(
                advice.after("hint:", run.err), Rule.BOOTSTRAP_NO_WAY_OUT, who, run.problem
            )

    def asked_epoch(self, words: list[str]) -> int:
        return int(words[words.index("--epoch") + 1]) if "--epoch" in words else self.network.epoch

    def restore_by_truth(self, who: Operator, everyone: Count, restore: Restore) -> None:
        """`everyone` has all the operator's peers, so advice gains nothing by leaving some out."""
        epoch = restore.epoch
        flaws = self.truth.flaws(restore.after)
        gained = flaws - who.database.flaws if restore.before else flaws
        of_file = self.truth.flaws(restore.file)

        # In format version 1, a mark may be missing for want of answers, if the operator is told.
        if restore.file.version == 1 and MARK_WARNING.search(restore.run.err):
            gained = gained - of_kind(gained, Kind.MISSING_MARK)
        for flaw in sorted(gained, key=repr):
            is_against_chain = epoch in self.certified and flaw in of_file
            is_excused = everyone.is_of_majority(flaw, epoch) and not is_against_chain
            self.require(is_excused, Rule.MADE_WRONG, who, f"{flaw} from {' '.join(restore.words)}")

    def restored_rows(self, who: Operator, count: Count, restore: Restore) -> None:
        epoch = restore.epoch
        # A blob ID or the chain is a proof without the peers.
        if has_option(restore.words, "--expect-blob-id") or "--certified" in restore.words:
            return
        wins = epoch in self.certified or count.may_rows_win(restore.after)
        self.require(wins, Rule.BOOTSTRAP_WITHOUT_MAJORITY, who, f"epoch {epoch} of {count}")

        asked = self.asked_epoch(restore.words)
        is_newest = epoch >= asked or not count.must_have_winner(asked)
        self.require(is_newest, Rule.BOOTSTRAP_TOO_OLD, who, f"epoch {epoch} of {count}")

    def restored_marks(self, who: Operator, count: Count, restore: Restore) -> None:
        if restore.file.version == 2:
            return
        epoch = restore.epoch
        has = set(restore.after.marks_before(epoch))
        kept = set(restore.before.marks_before(epoch)) if restore.before else set()
        if advice.replaces_marks(restore.words):
            named = set(map(decode_blob_id, REMOVED_MARK.findall(restore.run.err)))
            self.require(kept - has <= named, Rule.REMOVAL_UNMENTIONED, who, kept - has - named)
            # The node votes for its own marks, so only an outvoted one may go.
            own = restore.before.marks_before(epoch) if restore.before else {}
            kept = {blob for blob, _ in count.own_marks_that_must_win(epoch, set(own.items()))}
        self.require(kept <= has, Rule.BOOTSTRAP_LOSES_MARK, who, "the node had it")

        # The operator has chosen a list, so the peers' lists are not counted.
        if has_option(restore.words, "--expect-invalid-blobs"):
            return
        has_winners = count.marks_that_must_win(epoch) <= restore.after.marks.items()
        self.require(has_winners, Rule.BOOTSTRAP_LOSES_MARK, who, count)
        all_win = all(count.may_mark_win(blob, epoch) for blob in has - kept)
        self.require(all_win, Rule.BOOTSTRAP_ADDS_MARK, who, count)

        is_disputed = not count.marked_by_any(epoch) <= has
        is_warned = MARK_WARNING.search(restore.run.err)
        self.require(is_warned or not is_disputed, Rule.DISPUTE_UNMENTIONED, who, count)
