"""Short, fixed histories that a release has failed. Each says what went wrong then.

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


# Release 0.3.0


@story(operators=4)
def two_against_two(history: History) -> None:
    """Each side of a tie was told to install the other's rows."""
    history.strike("shared-row", history.network.operators[0])
    publish_next_epoch(history)
    turns(history, *history.network.operators)


@story(operators=3)
def late_mirror(history: History) -> None:
    """A wrong node's store and its late mirror counted as two peers."""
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
    """A repair emptied the node's store or, after a rename, left the wrong snapshot in it."""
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
    """One short list made `bootstrap` restore no marks."""
    a, b, _ = history.network.operators
    history.strike("joined-late", b)
    publish_next_epoch(history)
    history.strike("lost-disk", a)
    turns(history, a, a, b, b)


@story(operators=3)
def retired_peer(history: History) -> None:
    """A retired peer went unnoticed until a disk was lost, and then no command helped."""
    a, _, c = history.network.operators
    history.routine.keep = 2
    history.strike("retired", c)
    publish_next_epoch(history)
    publish_next_epoch(history)
    turns(history, a)
    history.strike("lost-disk", a)
    turns(history, a)


# Release 0.4.0


@story(operators=3)
def outage_during_recovery(history: History) -> None:
    """The hint left out the right peer, which was briefly offline. All three nodes ended wrong."""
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
    """A store that claimed the other peer's identity was installed as the only peer."""
    a, b, c = history.network.operators
    tell(history.network, c, Lie(poses_as=b.store, has_false_row=True))
    history.strike("lost-disk", a)
    turns(history, a)


@story(operators=5)
def marks_repair(history: History) -> None:
    """A repair that should add a mark installed one peer's file, with its marks and cursor."""
    a, b, *_, e = history.network.operators
    history.strike("missing-mark", a)
    history.strike("wrong-row", e)
    publish_next_epoch(history)
    tell(history.network, b, Lie(has_false_marks=True, has_version_2=True, has_false_cursor=True))
    turns(history, a)


@story(operators=3)
def gauge_without_lists(history: History) -> None:
    """The gauge was 1 for a certified snapshot, although too few peers could send their lists."""
    a, b, _ = history.network.operators
    history.strike("certification", a)
    history.strike("offline", b)
    turns(history, a)


@story(operators=3)
def gauge_with_future_epoch(history: History) -> None:
    """The gauge was 0, although `bootstrap` counted the peer with a future epoch."""
    a, b, _ = history.network.operators
    history.strike("future-epoch", b)
    turns(history, a)


@story(operators=3)
def backup_after_repair(history: History) -> None:
    """After the node's own backup and restore, `publish` listed the wrong snapshot again."""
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
    """Nothing removed a false mark in format version 1."""
    history.strike("false-mark", history.network.operators[0])
    history.calm()


# Release 0.11.0


@story(operators=3)
def wrong_restore(history: History) -> None:
    """A node that was restored from its own wrong snapshot was `pending` for a whole epoch."""
    a, *_ = history.network.operators
    history.strike("wrong-row", a)
    publish_next_epoch(history)
    history.strike("wrong-restore", a)
    turns(history, a, a)
