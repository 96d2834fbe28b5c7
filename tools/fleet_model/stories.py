"""Short, fixed histories of a fleet. Each story states the rule that it checks.

A story only orders faults and turns. It has the same operators and rules as a random history, and
begins when all nodes have published their first snapshot.
"""

from __future__ import annotations

from collections.abc import Callable

from .faults import tell
from .history import History, Plan
from .operators import Lie, Operator

Script = Callable[[History], None]
STORIES: dict[str, tuple[Plan, Script]] = {}
# With these events, some blobs are invalid before the first snapshot.
SEED = 14


def story(operators: int) -> Callable[[Script], Script]:
    def register(script: Script) -> Script:
        STORIES[script.__name__.replace("_", "-")] = Plan(SEED, operators), script
        return script

    return register


def turns(history: History, *operators: Operator) -> None:
    for operator in operators:
        history.routine.hour(operator)


def publish_next_epoch(history: History) -> None:
    history.boundary()
    for operator in history.network.active:
        history.routine.publish(operator)


@story(operators=4)
def two_against_two(history: History) -> None:
    """In a tie, neither side is told to install the other side's rows."""
    history.strike("shared-row", history.network.operators[0])
    publish_next_epoch(history)
    turns(history, *history.network.operators)


@story(operators=3)
def late_mirror(history: History) -> None:
    """A wrong node's store and its late mirror must not make a wrong snapshot win."""
    a, _, c = history.network.operators
    history.strike("wrong-row", c)
    history.strike("late-mirror", c)
    publish_next_epoch(history)
    history.strike("wrong-row", c)
    publish_next_epoch(history)
    history.strike("lost-disk", a)
    turns(history, a)


@story(operators=3)
def store_after_repair(history: History) -> None:
    """After a repair, the node's store has the right snapshot, even if the node was renamed."""
    a, b, _ = history.network.operators
    history.strike("wrong-row", a)
    publish_next_epoch(history)
    turns(history, a, a)

    history.strike("wrong-row", b)
    publish_next_epoch(history)
    history.strike("rename", b)
    turns(history, b, b)


@story(operators=3)
def short_list(history: History) -> None:
    """One incomplete list of invalid blobs must not make `bootstrap` restore no marks."""
    a, b, _ = history.network.operators
    history.strike("joined-late", b)
    publish_next_epoch(history)
    history.strike("lost-disk", a)
    turns(history, a, a, b, b)


@story(operators=3)
def retired_peer(history: History) -> None:
    """`status` reports that a retired peer prevents a recovery, before a disk is lost."""
    a, _, c = history.network.operators
    history.routine.keep = 2
    history.strike("retired", c)
    publish_next_epoch(history)
    publish_next_epoch(history)
    turns(history, a)
    history.strike("lost-disk", a)
    turns(history, a)


@story(operators=3)
def outage_during_recovery(history: History) -> None:
    """A suggested command never leaves out a peer because that peer is briefly offline."""
    a, b, c = history.network.operators
    history.strike("wrong-row", c)
    publish_next_epoch(history)
    history.strike("lost-disk", a)
    history.strike("offline", b)
    turns(history, a)
    history.heal(b)
    turns(history, a, b)


@story(operators=3)
def impostor(history: History) -> None:
    """A store that claims another peer's identity does not become the only voter."""
    a, b, c = history.network.operators
    tell(history.network, c, Lie(poses_as=b.store, has_false_row=True))
    history.strike("lost-disk", a)
    turns(history, a)


@story(operators=5)
def marks_repair(history: History) -> None:
    """A repair that adds a mark does not install a single peer's false marks or cursor."""
    a, b, *_, e = history.network.operators
    history.strike("missing-mark", a)
    history.strike("wrong-row", e)
    publish_next_epoch(history)
    tell(history.network, b, Lie(has_false_marks=True, has_version_2=True, has_false_cursor=True))
    turns(history, a)


@story(operators=3)
def gauge_without_lists(history: History) -> None:
    """A certified snapshot is not recoverable if too few peers can deliver their lists."""
    a, b, _ = history.network.operators
    history.strike("certification", a)
    history.strike("offline", b)
    turns(history, a)


@story(operators=3)
def gauge_with_future_epoch(history: History) -> None:
    """The gauge `recoverable` counts a peer that lists a future epoch, as `bootstrap` does."""
    a, b, _ = history.network.operators
    history.strike("future-epoch", b)
    turns(history, a)


@story(operators=3)
def backup_after_repair(history: History) -> None:
    """A withdrawn snapshot stays withdrawn after the repaired node restores its own backup."""
    a, *_ = history.network.operators
    history.strike("wrong-row", a)
    publish_next_epoch(history)
    history.strike("down", a)
    publish_next_epoch(history)
    turns(history, a, a)
    history.strike("fresh-backup", a)
    turns(history, a)


@story(operators=3)
def false_mark(history: History) -> None:
    """The printed advice removes a false mark in format version 1."""
    history.strike("false-mark", history.network.operators[0])
    history.calm()


@story(operators=3)
def wrong_restore(history: History) -> None:
    """`status` reports `differs` for a node that was restored from its own wrong snapshot."""
    a, *_ = history.network.operators
    history.strike("wrong-row", a)
    publish_next_epoch(history)
    history.strike("wrong-restore", a)
    turns(history, a, a)
