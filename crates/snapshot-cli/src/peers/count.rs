//! The one count: a value wins if more than half of the voters hold it.

use serde::{Deserialize, Serialize};

/// The name under which the node itself votes.
pub(super) const THIS_NODE: &str = "this node";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Vote<T> {
    pub(crate) voter: String,
    /// The same number for all stores of one node.
    pub(crate) node: usize,
    /// `None` if the voter has not answered, or has no value. It still counts as a voter.
    pub(crate) value: Option<T>,
}

/// The votes on one question.
#[derive(Clone, Debug)]
pub(crate) struct Count<T> {
    votes: Vec<Vote<T>>,
}

impl<T> Count<T> {
    pub(crate) const fn new(votes: Vec<Vote<T>>) -> Self {
        Self { votes }
    }

    /// Adds this node as a voter.
    pub(crate) fn with_own_vote(mut self, value: Option<T>) -> Self {
        self.votes.push(Vote {
            voter: THIS_NODE.to_owned(),
            node: usize::MAX,
            value,
        });
        self
    }

    /// Leaves each node one vote.
    ///
    /// If the stores of a node contradict each other, one of them may be an impostor. Each value
    /// then keeps a vote, as if the stores were separate peers. So an impostor cannot silence or
    /// replace a peer, and gets no more than the one vote that any liar has.
    pub(crate) fn once_per_node(mut self) -> Self
    where
        T: Clone + PartialEq,
    {
        self.votes.sort_by_key(|vote| vote.node);

        let mut votes = Vec::new();
        for stores in self.votes.chunk_by(|a, b| a.node == b.node) {
            let mut of_node: Vec<Vote<T>> = Vec::new();
            for vote in stores {
                if vote.value.is_some() && of_node.iter().all(|other| other.value != vote.value) {
                    of_node.push(vote.clone());
                }
            }
            if of_node.is_empty() {
                of_node.push(stores[0].clone());
            }
            votes.append(&mut of_node);
        }
        Self { votes }
    }

    /// Leaves out the voters that have no value.
    pub(crate) fn among_answers(mut self) -> Self {
        self.votes.retain(|vote| vote.value.is_some());
        self
    }

    /// The same voters, with the values that `convert` gives for their votes.
    pub(crate) fn map<U>(&self, convert: impl Fn(&Vote<T>) -> Option<U>) -> Count<U> {
        let votes = self.votes.iter().map(|vote| Vote {
            voter: vote.voter.clone(),
            node: vote.node,
            value: convert(vote),
        });
        Count::new(votes.collect())
    }

    pub(crate) fn votes(&self) -> &[Vote<T>] {
        &self.votes
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.votes.iter().filter_map(|vote| vote.value.as_ref())
    }

    /// The voters whose value passes `test`.
    pub(crate) fn holders(&self, test: impl Fn(&T) -> bool) -> Vec<&str> {
        self.votes
            .iter()
            .filter(|vote| vote.value.as_ref().is_some_and(&test))
            .map(|vote| vote.voter.as_str())
            .collect()
    }

    /// Whether more than half of the voters hold a value that passes `test`.
    pub(crate) fn has_majority(&self, test: impl Fn(&T) -> bool) -> bool {
        2 * self.holders(test).len() > self.votes.len()
    }

    pub(crate) fn winner(&self) -> Option<&T>
    where
        T: PartialEq,
    {
        self.values()
            .find(|candidate| self.has_majority(|value| value == *candidate))
    }
}
