"""The operators' timers, and the advice that they follow."""

from __future__ import annotations

import json
import shlex
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from .count import Count
from .files import Snapshot
from .network import Network, Run
from .operators import Operator
from .rules import PRINTED_BOOTSTRAP, Judge, Rule


def arguments_of(printed: str) -> list[str]:
    """The arguments of a printed `blob-snapshot` command; none for another program."""
    words = shlex.split(printed)
    return words[words.index("blob-snapshot") + 1 :] if "blob-snapshot" in words else []


class Routine:
    def __init__(self, network: Network, judge: Judge, keep: int) -> None:
        self.network = network
        self.judge = judge
        self.keep = keep

    def run(self, who: Operator, *words: object) -> Run:
        run = self.network.run(who, *words)
        self.judge.exit_code(who, run)
        return run

    def peer_options(self, who: Operator) -> list[str]:
        stores = [store for peer in self.network.peers(who) for store in peer.locations]
        if who.names_own_store:
            stores.append(who.store)
        return [word for store in stores for word in ("--peer", str(store.path))]

    def hour(self, who: Operator, follows_advice: bool) -> None:
        """Runs an operator's timers once."""
        if not who.has_disk:
            if follows_advice:
                self.recover_lost_disk(who)
            return

        if not who.is_timer_off and not who.has_published:
            published = self.publish(who)
            if published.code and follows_advice:
                self.follow_advice_of_publish(who, published)

        run, report = self.status(who)
        if report["repair"] and follows_advice:
            self.repair(who, run, report["repair"])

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

        who.serve()
        who.has_published = run.code == 0
        listed = f"{sorted(who.store.snapshots())}, lists {who.store.epochs_with_list()}"
        self.network.log(f"{who.name} publishes: {run.problem if run.code else listed}")
        return run

    def status(self, who: Operator) -> tuple[Run, dict[str, Any]]:
        peers = self.peer_options(who)
        options = ["--config", who.config, "--textfile", who.textfile, *peers]
        run = self.run(who, "--json", "status", *options)
        report = json.loads(run.out)
        self.network.counts[report["status"]] += 1
        repair = ", with a repair" if report["repair"] else ""
        self.network.log(f"{who.name} {report['status']} ({report['compared_epoch']}){repair}")

        count = Count(self.network.peers(who), peers)
        self.judge.verdict(who, count, run, report)
        self.judge.readiness(who, count, run)
        return run, report

    # Advice

    def follow_advice_of_publish(self, who: Operator, run: Run) -> None:
        if "peers that have the list" in run.err:
            who.delete_old_db()
            options = ["--replace-tables", "--keep-old", *self.peer_options(who)]
            self.bootstrap(who, ["bootstrap", "--config", str(who.config), *options])
        elif "--force" in run.err:
            forced = self.publish(who, "--force")
            self.judge.require(forced.code == 0, Rule.PRINTED_FAILS, who, forced.problem)

    def repair(self, who: Operator, status: Run, commands: Sequence[str]) -> None:
        self.network.counts["printed repairs"] += 1
        if "delete or rename" in status.err:
            who.delete_old_db()

        for words in filter(None, map(arguments_of, commands)):
            if words[0] == "bootstrap":
                run = self.bootstrap(who, words)
                succeeds = run.code == 0
            else:
                run = self.run(who, *words)
                # The refreshed verdict may be `behind`.
                succeeds = run.code < 2
            self.judge.require(succeeds, Rule.PRINTED_FAILS, who, run.problem)
            if not succeeds:
                return

    def recover_lost_disk(self, who: Operator) -> None:
        command = ["bootstrap", "--config", str(who.config), *self.peer_options(who)]
        run = self.bootstrap(who, command)
        printed = PRINTED_BOOTSTRAP.search(run.err)
        if run.code and printed:
            self.network.counts["recoveries from fewer peers"] += 1
            run = self.bootstrap(who, arguments_of(printed[1]))
            self.judge.require(run.code == 0, Rule.PRINTED_FAILS, who, run.problem)

    def bootstrap(self, who: Operator, words: Sequence[str]) -> Run:
        """Runs a `bootstrap` command with the node stopped, judges it, and starts the node."""
        network = self.network
        count = Count(network.peers(who), words)
        asked = int(words[words.index("--epoch") + 1]) if "--epoch" in words else network.epoch
        before = network.tables(who) if who.has_disk else None

        run = self.run(who, "--json", *words)
        network.counts["bootstraps"] += 1
        network.log(f"{who.name} bootstraps from {count}: {run.problem if run.code else 'done'}")
        if run.code:
            self.judge.failed_bootstrap(who, count, run, asked)
            return run

        epoch = json.loads(run.out)["restore"]["epoch"]
        after = replace(network.tables(who), header=network.truth[epoch].header)
        self.judge.restored_rows(who, count, before, after, asked)
        self.judge.restored_marks(who, count, run, before, after)

        self.note_restore(who, after, is_repair=before is not None)
        if before is not None and "--keep-old" in words:
            who.next_event_of_old = who.next_event
        network.restart_at(who, epoch)
        return run

    def note_restore(self, who: Operator, restored: Snapshot, is_repair: bool) -> None:
        """Records what the next `publish` owes."""
        who.newest = restored
        who.to_withdraw = set()
        if restored.invented_rows or not is_repair:
            return
        for epoch in who.store.snapshots():
            rows = who.store.rows(epoch)
            if rows != self.network.truth[epoch].rows:
                who.to_withdraw.add((epoch, rows))
