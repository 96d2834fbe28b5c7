"""The operators' timers, and the advice that they follow."""

from __future__ import annotations

import json
import re
from collections.abc import Hashable
from dataclasses import replace
from enum import Enum, auto
from random import Random
from typing import Any

from . import advice
from .advice import Advice
from .count import Count
from .files import Snapshot, encode_list
from .judge import Judge, Restore
from .lies import serve
from .network import Network, Run, event_index
from .operators import SNAPSHOTS, Database, Operator
from .rules import Rule
from .truth import Kind, of_kind

READINESS_GAUGE = re.compile(r"^blob_snapshot_recoverable\S* (\d)", re.MULTILINE)
# The number of commands in a row that may each print a further one.
LONGEST_CHAIN = 4


class Reaction(Enum):
    """When an operator runs a printed command."""

    AT_ONCE = auto()
    # In the operator's next turn, which may be in the next epoch.
    LATER = auto()
    # After the store of a peer has gone offline.
    AFTER_OUTAGE = auto()
    NEVER = auto()


class Routine:
    def __init__(self, network: Network, judge: Judge, keep: int) -> None:
        self.network = network
        self.judge = judge
        self.keep = keep
        self.random = Random(network.seed)
        # Whether an empty disk was recovered, by the situation.
        self.drills: dict[Hashable, bool] = {}

    def run(self, who: Operator, *words: object) -> Run:
        run = self.network.run(who, *words)
        self.judge.exit_code(who, run)
        return run

    def peer_options(self, who: Operator) -> list[str]:
        if who.has_peers_file:
            return []
        return [word for store in self.network.named_stores(who) for word in ("--peer", store)]

    def source_options(self, who: Operator) -> list[str]:
        chain = self.network.chain
        return self.peer_options(who) + (["--from", chain.aggregator] if chain.certified else [])

    def everyone(self, who: Operator) -> Count:
        return Count(self.network, who, self.peer_options(who))

    def recovery_command(self, who: Operator) -> list[str]:
        return ["bootstrap", "--config", str(who.config), *self.source_options(who)]

    def hour(self, who: Operator, reaction: Reaction = Reaction.AT_ONCE) -> str:
        """Runs an operator's timers once, and returns the verdict."""
        postponed, who.postponed = who.postponed, []
        for printed in postponed:
            self.network.counts["postponed commands"] += 1
            self.carry_out(who, printed, Reaction.AT_ONCE, must_succeed=False)
            self.start_node(who)

        if not who.has_disk:
            if reaction is not Reaction.NEVER:
                self.carry_out(
                    who, Advice([self.recovery_command(who)]), reaction, must_succeed=False
                )
                self.start_node(who)
            return "no database"

        if not who.is_timer_off and not who.has_published:
            published = self.publish(who)
            if published.code and reaction is not Reaction.NEVER:
                self.follow_advice_of_publish(who, published, reaction)
                self.start_node(who)
                if not who.has_disk:
                    return "no database"

        run, report = self.status(who)
        if reaction is not Reaction.NEVER:
            self.follow_advice_of_status(who, run, report, reaction)
            self.start_node(who)
        return str(report["status"])

    # Timers

    @staticmethod
    def publish_command(who: Operator) -> list[object]:
        return ["publish", "--config", who.config, "--to", who.store.path]

    def publish(self, who: Operator, *options: str) -> Run:
        """Publishes and prunes, and returns the first run that fails."""
        run = self.run(who, *self.publish_command(who), *options)
        self.judge.store_is_complete(who)
        self.judge.store_is_current(who, run)

        # With fewer epochs, `prune` has nothing to do.
        if sum(path.is_dir() for path in who.store.path.iterdir()) > self.keep:
            pruned = self.run(who, "prune", who.store.path, "--keep", self.keep)
            self.judge.store_is_complete(who)
            run = run if run.code else pruned

        serve(self.network, who)
        who.has_published = run.code == 0
        listed = f"{sorted(who.store.snapshots())}, lists {who.store.epochs_with_list()}"
        self.network.log(f"{who.name} publishes: {run.problem if run.code else listed}")
        return run

    def status(self, who: Operator) -> tuple[Run, dict[str, Any]]:
        sources = self.source_options(who)
        options = ["--config", who.config, "--textfile", who.textfile, *sources]
        run = self.run(who, "--json", "status", *options)
        report = json.loads(run.out)
        self.network.counts[report["status"]] += 1
        repair = ", with a repair" if report["repair"] else ""
        self.network.log(f"{who.name} {report['status']} ({report['compared_epoch']}){repair}")

        count = self.everyone(who)
        self.judge.verdict(who, count, run, report)
        found = READINESS_GAUGE.search(who.textfile.read_text())
        gauge = found[1] == "1" if found else None
        self.judge.readiness(who, count, run, gauge, self.drill(who, count, gauge))
        return run, report

    def drill(self, who: Operator, count: Count, gauge: bool | None) -> bool:
        """Whether `bootstrap` on an empty disk gives a complete and recent database."""
        network = self.network
        situation = (
            network.epoch,
            len(network.chain.certified),
            who.names_own_store,
            count.outline(network.epoch),
        )
        # An earlier result may confirm the gauge, but only a new one may contradict it.
        if gauge is not None and self.drills.get(situation) == gauge:
            return gauge

        network.counts["drills"] += 1
        # The gauge is about the named peers and no other option, so the aggregator is left out.
        command = ["bootstrap", "--config", str(who.config), *self.peer_options(who)]
        with network.untouched(who.db):
            run, restore = self.bootstrap(who, command)
            # Disks are rarely lost at a bad moment, so the drill also tries the way out.
            for hint in advice.after("hint:", run.err):
                if self.conditions_hold(who, hint):
                    network.counts["drills with fewer peers"] += 1
                    run, _ = self.bootstrap(who, hint.commands[0])
                    self.judge.require(run.code == 0, Rule.PRINTED_FAILS, who, run.problem)

        recovers = (
            restore is not None and restore.is_complete and restore.epoch >= network.epoch - 1
        )
        self.drills[situation] = recovers
        return recovers

    # Advice

    def follow_advice_of_publish(self, who: Operator, run: Run, reaction: Reaction) -> None:
        if "Repair a database" in run.err:
            self.repair_by_manual(who, reaction)
        elif "--force" in run.err:
            forced = self.publish(who, "--force")
            self.judge.require(forced.code == 0, Rule.PRINTED_FAILS, who, forced.problem)

    def follow_advice_of_status(
        self, who: Operator, run: Run, report: dict[str, Any], reaction: Reaction
    ) -> None:
        if "delete or rename" in run.err:
            who.delete_old_db()
        if not report["repair"]:
            self.follow_warnings(who, run.err, reaction)
            return

        self.network.counts["printed repairs"] += 1
        count = self.everyone(who)
        own = who.judged_snapshot(report["compared_epoch"]) or who.written_snapshot()
        commands = [words for words in map(advice.arguments_of, report["repair"]) if words]
        restore = self.react(who, Advice(commands), reaction)
        if restore and reaction is Reaction.AT_ONCE:
            self.judge.announced(who, count, report, own, restore)

    def follow_warnings(self, who: Operator, warnings: str, reaction: Reaction) -> None:
        for printed in advice.after("warning:", warnings, warnings):
            self.network.counts["warnings with a command"] += 1
            self.react(who, printed, reaction)
        self.remove_false_marks(who, warnings, reaction)

    def remove_false_marks(self, who: Operator, warnings: str, reaction: Reaction) -> None:
        for blob, option in advice.options_that_remove_marks(warnings).items():
            if not self.network.truth.is_invalid(blob):
                self.network.counts["warnings of a false mark"] += 1
                self.repair_by_manual(who, reaction, option)
                return

    def repair_by_manual(self, who: Operator, reaction: Reaction, *options: str) -> None:
        """Follows "Repair a database" in docs/recovery.md."""
        who.delete_old_db()
        command = [*self.recovery_command(who), "--replace-tables", "--keep-old", *options]
        self.react(who, Advice([command], is_from_manual=True), reaction)

    def react(
        self, who: Operator, printed: Advice, reaction: Reaction, depth: int = 0
    ) -> Restore | None:
        """Follows advice that was printed just now, if its conditions hold."""
        if not self.conditions_hold(who, printed):
            self.network.log(f"{who.name} finds that the advice does not apply")
            return None
        if reaction is Reaction.LATER or printed.needs_waiting:
            self.network.log(f"{who.name} postpones the advice")
            who.postponed.append(printed)
            return None

        if reaction is Reaction.AFTER_OUTAGE:
            peer = self.random.choice(self.network.peers(who))
            self.network.log(f"FAULT offline at {peer.name}")
            self.network.counts["commands after an outage"] += 1
            peer.go_offline()
        must_succeed = reaction is Reaction.AT_ONCE and not printed.is_from_manual
        return self.carry_out(who, printed, Reaction.AT_ONCE, must_succeed, depth)

    def conditions_hold(self, who: Operator, printed: Advice) -> bool:
        network = self.network
        # The fleet has no other store that the operator could name in place of this word.
        if any("STORE" in words for words in printed.commands):
            return False
        if printed.needs_retirement:
            named = {peer.operator for peer in Count(network, who, printed.commands[0]).peers}
            if not all(peer in named or peer.is_retired for peer in network.peers(who)):
                return False

        # The operator who confirms a value is not one of the fleet, and is right.
        count = self.everyone(who)
        listed = [listing for epoch in network.truth.snapshots for listing in count.listings(epoch)]
        right = {listing.blob_id for listing in listed if not network.truth.flaws(listing.snapshot)}
        right |= {encode_list(truth)[-32:].hex() for truth in network.truth.snapshots.values()}
        return printed.to_confirm <= right and all(
            map(network.truth.is_invalid, printed.if_invalid)
        )

    def carry_out(
        self, who: Operator, printed: Advice, reaction: Reaction, must_succeed: bool, depth: int = 0
    ) -> Restore | None:
        """Runs commands until one fails, and reacts to what they print. Returns their restore."""
        if depth == LONGEST_CHAIN:
            self.judge.require(False, Rule.STUCK, who, "each command prints another")
            return None

        restore = None
        for words in printed.commands:
            if words[0] != "bootstrap":
                self.refresh_verdict(who, words)
                continue

            run, restore = self.bootstrap(who, words)
            outcome = f"epoch {restore.epoch}" if restore else run.problem
            self.network.log(f"{who.name} runs {' '.join(words)}: {outcome}")
            self.judge.require(restore or not must_succeed, Rule.PRINTED_FAILS, who, run.problem)
            if restore is None:
                # `status` prints other advice again, but compares no marks just after a restore.
                is_pending = who.database.restored is who.database.newest is not None
                if is_pending and advice.replaces_marks(words) and "try again" in run.problem:
                    who.postponed.append(printed)
                for hint in advice.after("hint:", run.err):
                    self.network.counts["hints with a command"] += 1
                    self.react(who, hint, reaction, depth + 1)
                return None

            self.note_restore(who, restore)
            for next_line in advice.after("next:", run.out, warnings=run.err):
                self.network.counts["next lines with a command"] += 1
                self.react(who, self.filled_in(next_line, restore.epoch), reaction, depth + 1)
            if not advice.replaces_marks(words):
                self.remove_false_marks(who, run.err, reaction)
        return restore

    def refresh_verdict(self, who: Operator, words: list[str]) -> None:
        self.start_node(who)
        if who.has_disk:
            run = self.run(who, *words)
            # The new verdict may be `behind`.
            self.judge.require(run.code < 2, Rule.PRINTED_FAILS, who, run.problem)

    def filled_in(self, printed: Advice, epoch: int) -> Advice:
        """Gets the list of invalid blobs from a healthy node's operator, if a command needs it."""
        data = encode_list(self.network.truth.snapshots[epoch])
        path = self.network.root / f"truth-{epoch}.invalid-blobs"
        path.write_bytes(data)
        values = {"LIST": str(path), "DIGEST": data[-32:].hex()}
        commands = [[values.get(word, word) for word in words] for words in printed.commands]
        return replace(printed, commands=commands)

    # Restores

    def bootstrap(self, who: Operator, words: list[str]) -> tuple[Run, Restore | None]:
        """Runs a `bootstrap` command with the node stopped, and judges it."""
        network = self.network
        everyone = self.everyone(who)
        named = Count(network, who, words)
        before = network.tables(who) if who.has_disk else None

        run = self.run(who, *words)
        if run.code:
            self.judge.failed_bootstrap(who, named, words, run)
            return run, None

        restore = self.read_restore(who, words, run, before)
        self.judge.restore_by_truth(who, everyone, restore)
        self.judge.restored_rows(who, named, restore)
        self.judge.restored_marks(who, named, restore)
        return run, restore

    def restore_file(self, who: Operator, file: Snapshot) -> None:
        """Replaces the tables with a file that no other node confirms, and starts the node."""
        path = who.home / "at-hand.bin"
        path.write_bytes(file.encode())
        before = self.network.tables(who)
        words = ["restore", str(path), "--db", str(who.db), "--replace-tables"]
        words += self.network.vouch_for(path)
        run = self.run(who, *words)
        if run.code:
            raise RuntimeError(f"{words} fails: {run.err}")

        self.network.counts["restores of a wrong file"] += 1
        self.note_restore(who, self.read_restore(who, words, run, before))
        self.start_node(who)

    def read_restore(
        self, who: Operator, words: list[str], run: Run, before: Snapshot | None
    ) -> Restore:
        # Each restore gets its own object, by which `Database` tells it from an equal one.
        file = replace(Snapshot.read(who.db / SNAPSHOTS / "RESTORED_SNAPSHOT"))
        after = replace(self.network.tables(who), header=file.header)
        record = json.loads((who.db / "TABLES_ORIGIN").read_text())
        return Restore(words, run, file, before, after, is_complete=not record["lacks_marks"])

    def note_restore(self, who: Operator, restore: Restore) -> None:
        self.network.counts["restores"] += 1
        if restore.before and "--keep-old" in restore.words:
            who.kept_old = who.database
        flaws = frozenset(self.network.truth.flaws(restore.after))
        record = (who.db / "TABLES_ORIGIN").read_bytes()
        who.database = Database(
            restored=restore.file, record=record, newest=restore.file, flaws=flaws, runs=None
        )
        who.postponed = []

    def start_node(self, who: Operator) -> None:
        """Starts the node, if it has not run since a restore."""
        restored = who.database.restored
        if restored is None or who.database.next_event:
            return
        if of_kind(who.database.flaws, Kind.CURSOR):
            self.network.log(f"{who.name} cannot start with a wrong cursor, and wipes the disk")
            who.lose_disk()
            return

        # The node itself fails if the cursor's event is not the one with that index.
        resumed_at = self.network.restart_at(who, restored.epoch)
        is_at_boundary = resumed_at == event_index(restored.epoch, -1)
        self.judge.require(is_at_boundary, Rule.RESUMES_ELSEWHERE, who, resumed_at)
