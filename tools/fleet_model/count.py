"""Who votes, and what wins. The model knows each store's owner, so it reads no identity.

A value wins if more than half of the voters hold it. Where the product has a choice, as when a
store and its mirror contradict each other, a value *may* win. Otherwise it *must*.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from .files import Marks, Store
from .operators import Operator

Value = TypeVar("Value")


def winners(votes: Iterable[Iterable[Value]], voters: int) -> set[Value]:
    tally = Counter(value for vote in votes for value in vote)
    return {value for value, count in tally.items() if 2 * count > voters}


@dataclass(frozen=True)
class Peer:
    """A node, and the locations of its stores that a command names."""

    operator: Operator
    stores: list[Store]

    def rows(self, epoch: int) -> set[str]:
        listed = [store.rows(epoch) for store in self.stores]
        return {rows for rows in listed if rows is not None}

    def lists(self, epoch: int) -> set[Marks]:
        listed = [store.marks(epoch) for store in self.stores]
        return {marks for marks in listed if marks is not None}

    def rows_or_remembered(self, epoch: int) -> set[str]:
        """`status` remembers what a peer that is offline has listed."""
        if all(store.is_online for store in self.stores):
            return self.rows(epoch)
        return {rows for listed, rows in self.operator.ever_listed if listed == epoch and rows}

    @property
    def newest_epoch(self) -> int:
        return max((epoch for store in self.stores for epoch in store.snapshots()), default=0)

    @property
    def most_voters(self) -> int:
        """A store that is offline or empty names no node, so it is one more voter."""
        anonymous = sum(not store.snapshots() for store in self.stores)
        return anonymous + (anonymous < len(self.stores))


class Count:
    """The votes of the peers that a command names."""

    def __init__(self, operators: Sequence[Operator], words: Sequence[str]) -> None:
        self.peers = []
        for operator in operators:
            named = [store for store in operator.locations if str(store.path) in words]
            if named:
                self.peers.append(Peer(operator, named))
        self.names_blob_id = any(word.startswith("--expect-blob-id") for word in words)
        self.fewest_voters = len(self.peers)
        self.most_voters = sum(peer.most_voters for peer in self.peers)

    def __str__(self) -> str:
        stores = [store for peer in self.peers for store in peer.stores]
        return ", ".join(f"{store.path} {sorted(store.snapshots())}" for store in stores)

    @property
    def is_all_online(self) -> bool:
        return all(store.is_online for peer in self.peers for store in peer.stores)

    def rows_that_may_win(self, epoch: int, own: Sequence[str] = ()) -> set[str]:
        """For `status`, the rows of the node are one more vote."""
        votes = [peer.rows(epoch) for peer in self.peers] + [{rows} for rows in own]
        return winners(votes, self.fewest_voters + len(own))

    def rows_that_must_win(self, epoch: int) -> set[str]:
        votes = [peer.rows(epoch) for peer in self.peers]
        return winners((vote for vote in votes if len(vote) == 1), self.most_voters)

    def marks_that_may_win(self, epoch: int) -> set[bytes]:
        votes = [{mark for marks in peer.lists(epoch) for mark in marks} for peer in self.peers]
        return winners(votes, self.fewest_voters)

    def marks_that_must_win(self, epoch: int, rows: str, other_voters: int = 0) -> set[bytes]:
        """Counts only the lists that accompany these rows."""
        lists = [peer.lists(epoch) for peer in self.peers if peer.rows(epoch) == {rows}]
        votes = [marks for of_peer in lists if len(of_peer) == 1 for marks in of_peer]
        return winners(votes, self.most_voters + other_voters)

    def marks_of_any(self, epoch: int, rows: str) -> set[bytes]:
        """The marks of the peers that have these rows and one list."""
        lists = [peer.lists(epoch) for peer in self.peers if peer.rows(epoch) == {rows}]
        single = [marks for of_peer in lists if len(of_peer) == 1 for marks in of_peer]
        return {mark for marks in single for mark in marks}
