//! Chooses the epoch of a line that has several numbers. Nothing here does I/O.
//!
//! A value that the node has too shows its own epoch. Any other value takes the likely epoch,
//! unless another of the line's numbers could change the verdict. Only then is the line an error.
//! If a line names its epoch, no other number may decide the verdict against the node.

use std::collections::BTreeSet;

use snapshot_format::Epoch;

/// The numbers of a line that could be its epoch.
#[derive(Clone, Default)]
pub(super) struct Epochs {
    pub(super) possible: BTreeSet<Epoch>,
    /// The number that stands where the epoch usually does.
    pub(super) likely: Option<Epoch>,
    /// The epochs that a label or a file's name gives. They may belong to a remark, as in
    /// `11 BLOB_ID same as epoch 10`, so the other numbers stay possible.
    pub(super) named: BTreeSet<Epoch>,
    /// Whether the label stands in a remark, as in `3 BLOB_ID until epoch 40`. Such a line must not
    /// become an error when its own epoch has passed.
    pub(super) has_remark: bool,
    /// Whether the line is in a table with a column `epoch`, but its cells do not line up.
    pub(super) is_misaligned: bool,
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
            ..Self::default()
        }
    }

    pub(super) fn any_of(epochs: Vec<Epoch>) -> Self {
        Self {
            possible: epochs.into_iter().collect(),
            ..Self::default()
        }
    }

    pub(super) fn certain(&self) -> Option<Epoch> {
        let first = *self.possible.first()?;
        if self.possible.len() > 1 || self.is_misaligned || self.names_other_than(first) {
            return None;
        }
        Some(first)
    }

    fn names_other_than(&self, epoch: Epoch) -> bool {
        !self.named.is_empty() && !self.named.contains(&epoch)
    }

    /// The epoch in which the node `has_value` too. A value that `may_repeat` in later epochs does
    /// not rule out a later, likely or named epoch on which the verdict depends.
    pub(super) fn by_value(
        &self,
        has_value: impl Fn(Epoch) -> bool,
        may_repeat: bool,
        stakes: &Stakes,
    ) -> Option<Epoch> {
        let newest_first = self.possible.iter().rev();
        let mut epochs = self.likely.iter().chain(newest_first).copied();
        let found = epochs.find(|epoch| has_value(*epoch))?;
        if !may_repeat {
            return Some(found);
        }

        let is_rival = |likely: Epoch| likely > found && stakes.include(likely);
        if self.likely.is_some_and(is_rival) {
            return None;
        }
        if self.names_other_than(found)
            && !self.has_remark
            && let Some(&named) = self
                .named
                .range(found..)
                .find(|named| stakes.compared.contains(named))
        {
            return has_value(named).then_some(named);
        }
        Some(found)
    }

    /// The epoch of a value that the node does not have; `None` if the choice could change the
    /// verdict.
    pub(super) fn by_place(&self, stakes: &Stakes) -> Option<Epoch> {
        let guess = self.guess(stakes)?;
        let is_out_of_reach = guess > stakes.next();
        if self.is_misaligned && is_out_of_reach {
            return None;
        }
        if !self.names_other_than(guess) {
            return Some(guess);
        }

        // The guess may be the number of a row, as in `21. BLOB_ID epoch 6`.
        let named = *self.named.last()?;
        let is_past = |epoch: Epoch| epoch < stakes.ours && !stakes.include(epoch);
        if self.has_remark && is_past(guess) {
            return Some(guess);
        }
        let is_harmless = is_past(named) && (is_past(guess) || is_out_of_reach);
        is_harmless.then_some(named)
    }

    fn guess(&self, stakes: &Stakes) -> Option<Epoch> {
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
