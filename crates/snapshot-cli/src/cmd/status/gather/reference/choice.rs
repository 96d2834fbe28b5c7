//! Chooses the epoch of a line that has several numbers. Nothing here does I/O.
//!
//! A value that the node has too shows its own epoch. Any other value gets an epoch only if each of
//! the line's numbers would give the same verdict, or if it has the usual column of a row.
//! Otherwise the line is an error.

use std::collections::BTreeSet;

use snapshot_format::Epoch;

use crate::cmd::status::node::SAVED_EPOCHS;

/// The numbers of a line that could be its epoch.
#[derive(Clone, Default)]
pub(super) struct Epochs {
    pub(super) possible: BTreeSet<Epoch>,
    /// The number that stands where the epoch usually does.
    pub(super) likely: Option<Epoch>,
    /// The epochs that a label or a file's name gives. They may belong to a remark, as in
    /// `11 BLOB_ID same as epoch 10`, so the other numbers stay possible.
    pub(super) named: BTreeSet<Epoch>,
    /// The other numbers that stand where an epoch may: before the value, last, or below a heading.
    pub(super) prominent: BTreeSet<Epoch>,
    /// Whether the line has columns or fields, so that the place of a number means something.
    pub(super) is_row: bool,
    /// Whether the line is in a table with a column `epoch`, but its cells do not line up.
    pub(super) is_misaligned: bool,
}

/// The epochs on which this run's verdict depends.
pub(super) struct Stakes {
    /// The node's epoch.
    pub(super) ours: Epoch,
    /// The epochs in which another value would make the node differ.
    pub(super) compared: BTreeSet<Epoch>,
    /// The previous epoch, if a line for it would make the node pending.
    pub(super) awaited: Option<Epoch>,
}

/// What a value that the node does not have does to the verdict.
#[derive(PartialEq, Eq)]
enum Effect {
    Nothing,
    Pending,
    Differs(Epoch),
    Behind,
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
    pub(super) fn any_of(epochs: impl IntoIterator<Item = Epoch>) -> Self {
        Self {
            possible: epochs.into_iter().collect(),
            ..Self::default()
        }
    }

    pub(super) fn in_row(epochs: impl IntoIterator<Item = Epoch>, likely: Option<Epoch>) -> Self {
        Self {
            likely,
            is_row: true,
            ..Self::any_of(epochs)
        }
    }

    pub(super) fn naming(mut self, named: &[Epoch]) -> Self {
        self.named.extend(named);
        self
    }

    /// Adds a number that is as likely to be the epoch as any other.
    pub(super) fn add_rival(&mut self, epoch: Epoch) {
        self.possible.insert(epoch);
        self.prominent.insert(epoch);
        self.is_row = false;
    }

    pub(super) fn certain(&self) -> Option<Epoch> {
        let first = *self.possible.first()?;
        let names_another = self.named.iter().any(|named| *named != first);
        if self.possible.len() > 1 || self.is_misaligned || names_another {
            return None;
        }
        Some(first)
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
        if !may_repeat || self.likely == Some(found) {
            return Some(found);
        }

        let is_rival = |likely: Epoch| likely > found && stakes.include(likely);
        let is_compared_later = |named: &Epoch| *named > found && stakes.compared.contains(named);
        if self.likely.is_some_and(is_rival) || self.named.iter().any(is_compared_later) {
            return None;
        }
        Some(found)
    }

    /// The epoch of a value that the node does not have; `None` if the choice could change the
    /// verdict.
    pub(super) fn by_place(&self, stakes: &Stakes) -> Option<Epoch> {
        let epoch = match self.likely {
            Some(likely) if self.is_row => self.by_column(likely, stakes)?,
            _ => self.by_common_effect(stakes)?,
        };
        let may_be_other_column = self.is_misaligned && epoch > stakes.next();
        (!may_be_other_column).then_some(epoch)
    }

    /// The `likely` epoch of a row, unless that would hide a difference or a later epoch.
    fn by_column(&self, likely: Epoch, stakes: &Stakes) -> Option<Epoch> {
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

    /// One of the line's numbers, if all have the same effect on the verdict.
    fn by_common_effect(&self, stakes: &Stakes) -> Option<Epoch> {
        let mut epochs = self.possible.clone();
        epochs.retain(|epoch| self.is_plausible(*epoch, stakes));
        // Outside of a remark, a named epoch counts even if the chain has not reached it.
        if self.likely.is_none() {
            epochs.extend(&self.named);
        }
        let (Some(&oldest), Some(&newest)) = (epochs.first(), epochs.last()) else {
            // The node is behind in any case.
            return self.possible.first().copied();
        };

        let effect = self.effect(oldest, stakes);
        if epochs
            .iter()
            .any(|epoch| self.effect(*epoch, stakes) != effect)
        {
            return None;
        }
        Some(if effect == Effect::Behind {
            oldest
        } else {
            newest
        })
    }

    /// A number beyond the next epoch is a size or a date, unless it stands where an epoch may.
    fn is_plausible(&self, epoch: Epoch, stakes: &Stakes) -> bool {
        let is_near = epoch.0.saturating_sub(stakes.ours.0) <= SAVED_EPOCHS;
        epoch <= stakes.next()
            || self.likely == Some(epoch)
            || self.named.contains(&epoch)
            || (is_near && self.prominent.contains(&epoch))
    }

    fn effect(&self, epoch: Epoch, stakes: &Stakes) -> Effect {
        if epoch > stakes.ours {
            Effect::Behind
        } else if stakes.compared.contains(&epoch) {
            Effect::Differs(epoch)
        } else if stakes.awaited == Some(epoch) && !self.is_row {
            Effect::Pending
        } else {
            Effect::Nothing
        }
    }
}
