"""Who votes, who is right, and what wins, just before a command.

The model knows each store's owner, so it reads no identity. A value wins if more than half of the
voters hold it. Where the product cannot know the voters, as when a mirror is offline or a store
claims another's identity, a value *may* win. Otherwise it *must*.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from .files import Listing, Snapshot, Store
from .network import Network
from .operators import Operator
from .truth import Flaw

Value = TypeVar("Value")
# A blob, and the event that made it invalid.
Mark = tuple[bytes, bytes]


def winners(votes: Iterable[Iterable[Value]], voters: int) -> set[Value]:
    tally = Counter(value for vote in votes for value in vote)
    return {value for value, count in tally.items() if 2 * count > voters}


@dataclass(frozen=True)
class Peer:
    """A node, and what each of its named stores lists."""

    operator: Operator
    stores: dict[Store, dict[int, Listing]]

    def listings(self, epoch: int) -> list[Listing]:
        return [listed[epoch] for listed in self.stores.values() if epoch in listed]

    def marks(self, epoch: int) -> set[Mark]:
        return {mark for listing in self.listings(epoch) for mark in (listing.marks or {}).items()}

    @property
    def newest_epoch(self) -> int:
        return max((epoch for listed in self.stores.values() for epoch in listed), default=0)

    def most_voters(self, epoch: int) -> int:
        """Each distinct answer is a voter, and so is each store that is offline or empty."""
        if self.operator.is_impostor:
            return len(self.stores)
        answers = {listed.get(epoch) for listed in self.stores.values() if listed}
        return len(answers) + sum(not listed for listed in self.stores.values())


class Count:
    """The peers that a command names, or reads from the file."""

    def __init__(self, network: Network, who: Operator, words: Sequence[str]) -> None:
        if who.has_peers_file and "--peer" not in words:
            words = network.named_stores(who)

        self.truth = network.truth
        self.certified = network.chain.certified
        self.peers = []
        for operator in network.peers(who):
            named = [store for store in operator.locations if str(store.path) in words]
            if named:
                self.peers.append(Peer(operator, {store: store.listings() for store in named}))
        # An impostor may be counted with the node that it poses as, so no rule relies on its vote.
        self.genuine = [peer for peer in self.peers if not peer.operator.is_impostor]

    def __str__(self) -> str:
        stores = [store for peer in self.peers for store in peer.stores.items()]
        return ", ".join(f"{store.path} {sorted(listed)}" for store, listed in stores)

    @property
    def is_all_online(self) -> bool:
        return all(store.is_online for peer in self.peers for store in peer.stores)

    def outline(self, epoch: int) -> Hashable:
        """What the peers say about this epoch and the one before, without their names."""
        outlines: Counter[Hashable] = Counter()
        for peer in self.peers:
            recent = [(listed.get(epoch - 1), listed.get(epoch)) for listed in peer.stores.values()]
            outlines[(peer.operator.lie, peer.operator.has_old_catalog, *recent)] += 1
        # With an impostor, it matters who is who.
        names = str(self) if self.genuine != self.peers else ""
        return names, frozenset(outlines.items())

    def most_voters(self, epoch: int) -> int:
        return sum(peer.most_voters(epoch) for peer in self.peers)

    def listings(self, epoch: int) -> list[Listing]:
        return [listing for peer in self.peers for listing in peer.listings(epoch)]

    def has_all_lists(self, epoch: int) -> bool:
        stores = [listed for peer in self.peers for listed in peer.stores.values()]
        return all(epoch in listed and listed[epoch].marks is not None for listed in stores)

    def may_win(
        self, epoch: int, supports: Callable[[Listing], bool], own: Sequence[bool] = ()
    ) -> bool:
        """An impostor gains at most what a vote would. `own` has the node's vote, if it has one."""
        votes = [
            peer.operator.is_impostor or any(map(supports, peer.listings(epoch)))
            for peer in self.peers
        ]
        votes += own
        return 2 * sum(votes) > len(votes)

    def may_rows_win(self, snapshot: Snapshot, own: Sequence[bool] = ()) -> bool:
        return self.may_win(snapshot.epoch, lambda other: other.snapshot.rows == snapshot.rows, own)

    def may_mark_win(self, blob: bytes, epoch: int) -> bool:
        return self.may_win(epoch, lambda listing: blob in (listing.marks or ()))

    def is_of_majority(self, flaw: Flaw, epoch: int) -> bool:
        """Whether most peers publish this flaw. The product's promise ends there."""
        return self.may_win(epoch, lambda listing: flaw in self.truth.flaws_of_listing(listing))

    def must_have_winner(self, epoch: int) -> bool:
        votes = [{listing.blob_id for listing in peer.listings(epoch)} for peer in self.genuine]
        winning = winners(votes, self.most_voters(epoch))
        # The chain overrules the peers.
        return self.certified[epoch] in winning if epoch in self.certified else bool(winning)

    def must_other_rows_win(self, own: Snapshot) -> bool:
        """Whether the peers outvote a node with the snapshot `own`."""
        epoch = own.epoch
        votes = [{other.snapshot.rows for other in peer.listings(epoch)} for peer in self.genuine]
        return bool(winners(votes, self.most_voters(epoch) + 1) - {own.rows})

    def marks_that_must_win(self, epoch: int, other_voters: int = 0) -> set[Mark]:
        votes = [peer.marks(epoch) for peer in self.genuine]
        return winners(votes, self.most_voters(epoch) + other_voters)

    def own_marks_that_must_win(self, epoch: int, own: set[Mark]) -> set[Mark]:
        votes = [peer.marks(epoch) for peer in self.genuine]
        return own & winners([*votes, own], self.most_voters(epoch) + 1)

    def marked_by_any(self, epoch: int) -> set[bytes]:
        return {blob for peer in self.genuine for blob, _ in peer.marks(epoch)}
