"""One history: epochs with faults in a seeded order, then epochs in which the fleet must heal."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from random import Random

from .faults import FAULTS, Incident, take_backup, tell
from .judge import Judge
from .network import Network
from .operators import Operator
from .routine import Reaction, Routine
from .rules import Rule
from .truth import NEVER, Flaw, Kind, of_kind

MOST_OPERATORS = 7
CALM_EPOCHS = 2
# The chance, in each turn, that an operator fixes an outage.
HEALS = 0.4
# Faults that lead to advice are more frequent, because most others matter only then. Certification
# is rarer, because it ends the vote on rows. Any other fault has the weight 1.
WEIGHTS = {"lost-disk": 3, "wrong-row": 3, "missing-mark": 2, "offline": 2, "certification": 0.6}
# After the faults have stopped, the operators always act at once.
REACTIONS = {
    Reaction.AT_ONCE: 0.3,
    Reaction.LATER: 0.35,
    Reaction.AFTER_OUTAGE: 0.25,
    Reaction.NEVER: 0.1,
}


@dataclass(frozen=True)
class Plan:
    seed: int
    # By default, the seed decides.
    operators: int | None = None
    faults: tuple[str, ...] = tuple(FAULTS)
    epochs: int = 3
    # The chance of a fault before each turn.
    rate: float = 0.5

    @property
    def size(self) -> int:
        return self.operators or 2 + self.seed % (MOST_OPERATORS - 1)


class History:
    def __init__(self, plan: Plan, network: Network) -> None:
        self.plan = plan
        self.network = network
        self.random = Random(plan.seed)
        self.judge = Judge(network)
        self.routine = Routine(network, self.judge, keep=self.random.choice([2, 5]))
        for name in "abcdefg"[: plan.size]:
            network.add_operator(name)

    def begin(self) -> None:
        self.network.next_epoch()
        for operator in self.network.operators:
            run = self.routine.publish(operator)
            if run.code:
                raise RuntimeError(f"a healthy node cannot publish: {run.err}")

    def play(self) -> None:
        for _ in range(self.plan.epochs):
            self.round_with_faults()
            if self.network.chain.certified:
                self.network.certify()
            for operator in self.network.operators:
                take_backup(operator)
            self.network.later_in_epoch()
            self.round_with_faults()
            unlucky = self.random.choice(self.network.operators)
            misses_snapshot = self.random.random() < self.plan.rate and "down" in self.plan.faults
            self.boundary(without_snapshot=unlucky if misses_snapshot else None)

        self.calm()

    def shuffled(self) -> list[Operator]:
        return self.random.sample(self.network.operators, len(self.network.operators))

    def boundary(self, without_snapshot: Operator | None = None) -> None:
        for operator in self.network.operators:
            operator.update_mirror()
        self.network.next_epoch(without_snapshot)

        # The vote may end before any operator has published, or after all have.
        is_vote_fast = self.random.random() < 0.5
        if is_vote_fast and self.network.chain.certified:
            self.network.certify()

    def round_with_faults(self) -> None:
        weights = [WEIGHTS.get(fault, 1) for fault in self.plan.faults]
        for operator in self.shuffled():
            # Each turn draws the same numbers, so a seed has the same faults with any binary.
            heals = self.random.random() < HEALS
            has_fault = self.random.random() < self.plan.rate
            [fault] = self.random.choices(self.plan.faults, weights)
            of_fault = Random(self.random.random())
            [reaction] = self.random.choices(list(REACTIONS), list(REACTIONS.values()))
            if operator.is_retired:
                continue

            if heals:
                self.heal(operator)
            if has_fault:
                self.strike(fault, operator, of_fault)
            if not operator.is_retired:
                self.routine.hour(operator, reaction)

    def strike(self, fault: str, victim: Operator, random: Random | None = None) -> None:
        self.network.log(f"FAULT {fault} at {victim.name}")
        self.network.counts["faults"] += 1
        victim.has_published = False
        FAULTS[fault](Incident(self.network, self.routine, victim, random or self.random))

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
        for operator in network.operators:
            if operator.lie:
                tell(network, operator, None)
        for operator in network.active:
            self.heal(operator)
        before = self.present_flaws()

        self.calm_epoch()
        for _ in range(CALM_EPOCHS):
            self.boundary()
            verdicts = self.calm_epoch()
            # Another epoch of a fleet that has healed would only take time.
            if set(verdicts.values()) == {"agrees"} and not any(self.present_flaws().values()):
                break

        if self.can_heal(before):
            self.require_healed(before, verdicts)
        else:
            network.counts["histories without a majority"] += 1

    def calm_epoch(self) -> dict[Operator, str]:
        """Runs the timers until no operator acts, at most twice. Returns the last verdicts."""
        network = self.network
        if network.chain.certified:
            network.certify()

        order = [who for who in self.shuffled() if not who.is_retired]
        for _ in range(2):
            for who in order:
                if who.has_disk and not who.has_published:
                    self.routine.publish(who)
                who.update_mirror()
            restores = network.counts["restores"]
            verdicts = {who: self.routine.hour(who) for who in order}
            if network.counts["restores"] == restores:
                break
        return verdicts

    def present_flaws(self) -> dict[Operator, set[Flaw]]:
        """The flaws of each running node that has a database."""
        network = self.network
        flaws: dict[Operator, set[Flaw]] = {}
        for who in network.active:
            if who.database.runs is not None:
                flaws[who] = set()
            elif who.has_disk:
                tables = network.tables(who)
                flaws[who] = {Flaw(Kind.ROW, key) for key in tables.invented_rows}
                marks = tables.marks_before(network.epoch)
                flaws[who] |= network.truth.flaws_of_marks(marks, network.epoch)
        return flaws

    def can_heal(self, flaws: dict[Operator, set[Flaw]]) -> bool:
        """Without the chain, a fleet in which no majority writes one snapshot needs a person."""
        network = self.network
        in_snapshot = [Kind.ROW] if network.chain.version_2_from == NEVER else list(Kind)
        sides = Counter(frozenset(of_kind(own, *in_snapshot)) for own in flaws.values())

        # If all databases are right, the nodes without a disk can only join them.
        are_all_right = list(sides) == [frozenset()]
        has_majority = network.is_majority(max(sides.values(), default=0))
        return bool(network.chain.certified) or are_all_right or has_majority

    def require_healed(
        self, before: dict[Operator, set[Flaw]], verdicts: dict[Operator, str]
    ) -> None:
        network = self.network
        require = self.judge.require
        for who, verdict in verdicts.items():
            require(verdict == "agrees", Rule.STUCK, who, verdict)
            require(who.has_published, Rule.STUCK, who, "`publish` fails")

        def is_minority(flaw: Flaw, fleet: dict[Operator, set[Flaw]]) -> bool:
            return network.is_majority(sum(flaw not in own for own in fleet.values()))

        after = self.present_flaws()
        for who, flaws in after.items():
            for flaw in flaws:
                is_outvoted = is_minority(flaw, before) or is_minority(flaw, after)
                if flaw.kind is Kind.ROW:
                    require(
                        not is_outvoted and not network.chain.certified,
                        Rule.ENDS_WRONG_ROWS,
                        who,
                        flaw,
                    )
                elif flaw.kind is Kind.MISSING_MARK:
                    require(not is_outvoted, Rule.ENDS_WITHOUT_MARK, who, flaw)
                else:
                    is_alone = sum(flaw in own for own in after.values()) == 1
                    require(not (is_alone and is_outvoted), Rule.ENDS_WITH_FALSE_MARK, who, flaw)
