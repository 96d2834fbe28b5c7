"""One history: epochs with faults in a seeded order, then epochs in which the fleet must heal."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from random import Random

from .count import winners
from .faults import FAULTS, Incident
from .network import Network
from .operators import Operator
from .routine import Routine
from .rules import Judge, Rule

MOST_OPERATORS = 7
CALM_EPOCHS = 2
# The chances, in each turn, that an operator fixes an outage and follows the printed advice.
HEALS, FOLLOWS_ADVICE = 0.4, 0.7


@dataclass(frozen=True)
class Plan:
    seed: int
    # By default, the seed decides.
    operators: int | None = None
    faults: tuple[str, ...] = tuple(FAULTS)
    epochs: int = 3
    # The chance of a fault before each turn.
    rate: float = 0.35

    @property
    def size(self) -> int:
        return self.operators or 2 + self.seed % (MOST_OPERATORS - 1)


class History:
    def __init__(self, plan: Plan, network: Network, rpc: str) -> None:
        self.plan = plan
        self.network = network
        self.random = Random(plan.seed)
        self.judge = Judge(network)
        self.routine = Routine(network, self.judge, keep=self.random.choice([2, 5]))
        for name in "abcdefg"[: plan.size]:
            network.add_operator(name, rpc)

    def play(self) -> dict[Rule, str]:
        """Returns the first violation of each rule that is broken."""
        self.network.next_epoch()
        for operator in self.network.operators:
            run = self.routine.publish(operator)
            if run.code:
                raise RuntimeError(f"a healthy node cannot publish: {run.err}")

        for _ in range(self.plan.epochs):
            self.round_with_faults()
            self.network.later_in_epoch()
            self.round_with_faults()
            unlucky = self.random.choice(self.network.operators)
            misses_snapshot = self.random.random() < self.plan.rate and "down" in self.plan.faults
            self.boundary(without_snapshot=unlucky if misses_snapshot else None)

        self.calm()
        return self.judge.broken

    def shuffled(self) -> list[Operator]:
        return self.random.sample(self.network.operators, len(self.network.operators))

    def boundary(self, without_snapshot: Operator | None = None) -> None:
        for operator in self.network.operators:
            operator.update_mirror()
        self.network.next_epoch(without_snapshot)

    def round_with_faults(self) -> None:
        for operator in self.shuffled():
            # Each turn draws the same numbers, so a seed has the same faults with any binary.
            heals = self.random.random() < HEALS
            has_fault = self.random.random() < self.plan.rate
            fault = self.random.choice(self.plan.faults)
            of_fault = Random(self.random.random())
            follows_advice = self.random.random() < FOLLOWS_ADVICE
            if operator.is_retired:
                continue

            if heals:
                self.heal(operator)
            if has_fault:
                self.network.log(f"FAULT {fault} at {operator.name}")
                self.network.counts["faults"] += 1
                FAULTS[fault](Incident(self.network, self.routine, operator, of_fault))
            if not operator.is_retired:
                self.routine.hour(operator, follows_advice)

    def heal(self, who: Operator) -> None:
        """Ends the outages. Wrong rows and marks stay."""
        who.go_online()
        who.is_timer_off = False
        if not who.is_running:
            who.is_running = True
            self.network.catch_up(who)

    def calm(self) -> None:
        network = self.network
        network.log("the faults stop")
        for operator in network.active:
            self.heal(operator)
        with_disk = [operator for operator in network.active if operator.has_disk]
        sides = Counter(frozenset(network.tables(who).invented_rows) for who in with_disk)

        if len(sides) == 1:
            # The nodes without a disk can only recover these rows.
            sides = Counter(dict.fromkeys(sides, len(network.active)))

        for epoch in range(CALM_EPOCHS + 1):
            if epoch:
                self.boundary()
            for operator in self.shuffled() + self.shuffled():
                if not operator.is_retired:
                    self.routine.hour(operator, follows_advice=True)

        # A fleet in which no majority has the same rows needs a person.
        if network.is_majority(max(sides.values(), default=0)):
            self.require_healed(was_right=network.is_majority(sides[frozenset()]))
        else:
            network.counts["histories without a majority"] += 1

    def require_healed(self, was_right: bool) -> None:
        network = self.network
        require = self.judge.require
        marks = {}
        for who in network.active:
            require(who.has_disk, Rule.STUCK, who, "it has no database")
            if not who.has_disk:
                continue
            published = self.routine.publish(who)
            require(published.code == 0, Rule.STUCK, who, published.problem)
            _, report = self.routine.status(who)
            require(report["status"] == "agrees", Rule.STUCK, who, report["status"])

            tables = network.tables(who)
            require(not (was_right and tables.invented_rows), Rule.ENDS_WRONG_ROWS, who)
            marks[who] = set(tables.marks_before(network.epoch))

        of_majority = winners(marks.values(), len(network.operators))
        for who, own in marks.items():
            require(of_majority <= own, Rule.ENDS_WITHOUT_MARK, who)
