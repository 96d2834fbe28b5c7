//! Majority voting among nodes: a value wins if more than half of the voters vote for it.

/// The name under which the node itself votes.
pub(super) const THIS_NODE: &str = "this node";

#[derive(Clone, Debug)]
pub(crate) struct Vote<T> {
    pub(crate) voter: String,
    /// `None` if the voter has not answered, or has no value. It still counts as a voter.
    pub(crate) value: Option<T>,
}

/// The votes on one question, such as which snapshot is right for an epoch.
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
            value,
        });
        self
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

    /// The names of the voters whose value passes `test`.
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
