//! Chooses the epoch of a line that has several numbers. Nothing here does I/O.
//!
//! A value that the node has too shows its own epoch. Any other value takes the likely epoch,
//! unless another of the line's numbers could change the verdict. Only then is the line an error.

use std::collections::BTreeSet;

use snapshot_format::Epoch;

/// The numbers of a line that could be its epoch.
#[derive(Clone)]
pub(super) struct Epochs {
    pub(super) possible: BTreeSet<Epoch>,
    /// The number that stands where the epoch usually does.
    pub(super) likely: Option<Epoch>,
}

/// The epochs on which this run's verdict depends.
pub(super) struct Stakes {
    /// The node's epoch.
    pub(super) ours: Epoch,
    /// The epochs in which another value would make the node differ.
    pub(super) compared: BTreeSet<Epoch>,
}

impl Stakes {
    /// A line for this epoch shows that the node is behind. Higher numbers are more likely sizes or
    /// dates, and a node that stays behind has missed this epoch too.
    const fn next(&self) -> Epoch {
        Epoch(self.ours.0.saturating_add(1))
    }

    fn include(&self, epoch: Epoch) -> bool {
        self.compared.contains(&epoch) || epoch == self.next()
    }
}

impl Epochs {
    pub(super) fn likeliest_first(epochs: impl IntoIterator<Item = Epoch>) -> Self {
        let mut epochs = epochs.into_iter().peekable();
        Self {
            likely: epochs.peek().copied(),
            possible: epochs.collect(),
        }
    }

    pub(super) fn any_of(epochs: Vec<Epoch>) -> Self {
        Self {
            likely: None,
            possible: epochs.into_iter().collect(),
        }
    }

    pub(super) fn certain(&self) -> Option<Epoch> {
        if self.possible.len() > 1 {
            return None;
        }
        self.possible.first().copied()
    }

    /// The epoch in which the node `has_value` too. A value that `may_repeat` in later epochs does
    /// not rule out a later, likely epoch on which the verdict depends.
    pub(super) fn by_value(
        &self,
        has_value: impl Fn(Epoch) -> bool,
        may_repeat: bool,
        stakes: &Stakes,
    ) -> Option<Epoch> {
        let newest_first = self.possible.iter().rev();
        let mut epochs = self.likely.iter().chain(newest_first).copied();
        let found = epochs.find(|epoch| has_value(*epoch))?;

        let is_rival = |likely: Epoch| likely > found && stakes.include(likely);
        if may_repeat && self.likely.is_some_and(is_rival) {
            return None;
        }
        Some(found)
    }

    /// The epoch of a value that the node does not have; `None` if the choice could change the
    /// verdict.
    pub(super) fn by_place(&self, stakes: &Stakes) -> Option<Epoch> {
        let Some(likely) = self.likely else {
            return self.without_likely(stakes);
        };
        // The value is compared at once, so nothing is lost in silence.
        if likely == stakes.ours {
            return Some(likely);
        }

        // Of two compared epochs, the newer one decides.
        let is_overruled = |other: Epoch| other < likely && stakes.compared.contains(&likely);
        let is_rival =
            |other: Epoch| other != likely && stakes.include(other) && !is_overruled(other);
        if self.possible.iter().copied().any(is_rival) {
            return None;
        }
        Some(likely)
    }

    fn without_likely(&self, stakes: &Stakes) -> Option<Epoch> {
        let reachable: Vec<Epoch> = self.possible.range(..=stakes.next()).copied().collect();
        match reachable[..] {
            // The node is behind in any case.
            [] => self.possible.first().copied(),
            [only] => Some(only),
            _ if reachable.iter().any(|epoch| stakes.include(*epoch)) => None,
            [.., newest] => Some(newest),
        }
    }
}
