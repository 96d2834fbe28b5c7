//! Chooses the epoch of a line of the reference file that has several numbers. Nothing here does
//! I/O.
//!
//! A line has an epoch and a *value*, which is another node's digest or blob ID. A pasted line can
//! also have other numbers, such as a date or a size. The first rule that applies gives the epoch:
//!
//! 1. If the file has a column with the heading `epoch`, that column has the epoch. The heading
//!    must be above the first entry. Commas, semicolons, `|`, tabs or at least two spaces must
//!    separate the columns.
//! 2. If `epoch N` stands directly before the value, N is the epoch. This rule does not apply if an
//!    earlier number could be the epoch too, as in `11 after epoch 10 BLOB_ID`. An earlier number
//!    does no harm if it is part of a date, or if `epoch` starts a clause, a cell or a log's field.
//! 3. If the node has the same value in one of the epochs that the line could mean, that is the
//!    epoch. [`Epochs::by_matching_value`] makes an exception for content digests.
//! 4. If the line has columns but no heading, the epoch is the number with the label `epoch`, or
//!    else the only number before the value. If no number precedes the value, the epoch is the
//!    first number after it. Such a line can still be an error if one of its other numbers is an
//!    epoch that `status` compares, or the node's next epoch.
//! 5. If all numbers would give the same verdict, it does not matter which is the epoch. Otherwise
//!    the line is an error, such as `epoch 10 -> 11 BLOB_ID` or `Dec 2 11 BLOB_ID`.
//!
//! Rule 5 ignores a number that is higher than the node's next epoch, because it is probably a size
//! or a date. For example, `2,14,BLOB_ID` is read as epoch 2, and becomes an error only when the
//! node reaches epoch 13. [`Epochs::is_plausible`] has the exceptions.
//!
//! The module `numbers` applies rules 1 and 2, which need only the text. This module has the rest.

use std::collections::BTreeSet;

use snapshot_format::Epoch;

use crate::cmd::status::node::SAVED_EPOCHS;

/// The numbers of a line that could be its epoch.
#[derive(Clone, Default)]
pub(super) struct Epochs {
    pub(super) possible: BTreeSet<Epoch>,
    /// The number in the usual position of an epoch, such as 11 in `11,BLOB_ID,4679`.
    pub(super) likely: Option<Epoch>,
    /// The numbers that follow the label `epoch`, or come from a name such as
    /// `snapshot_epoch_11.bin`. They may belong to a remark, as in `11 BLOB_ID same as epoch 10`,
    /// so the other numbers stay possible.
    pub(super) named: BTreeSet<Epoch>,
    /// The numbers whose position suggests an epoch: below the heading `epoch`, or, in free text,
    /// before the value or at the end of the line.
    pub(super) prominent: BTreeSet<Epoch>,
    /// Whether the line has columns or a log's fields, so that rule 4 can rely on `likely`.
    pub(super) is_row: bool,
    /// Whether the line is in a table with a column `epoch`, but its cells do not line up.
    pub(super) is_misaligned: bool,
}

/// The epochs on which this run's verdict depends.
pub(super) struct RelevantEpochs {
    pub(super) node_epoch: Epoch,
    /// The epochs in which a value other than the node's would cause the verdict `differs`.
    pub(super) compared: BTreeSet<Epoch>,
    /// The epoch before the node's, if a line for it would cause the verdict `pending`: `status`
    /// then expects the operator to add a line for the node's epoch.
    pub(super) awaited: Option<Epoch>,
}

/// How a value that does not match the node's affects the verdict.
#[derive(PartialEq, Eq)]
enum Effect {
    Nothing,
    Pending,
    Differs(Epoch),
    Behind,
}

impl RelevantEpochs {
    /// The node's next epoch. A line for it shows that the node is behind. Later epochs matter
    /// less, because a node that has missed them has missed this epoch too.
    const fn next(&self) -> Epoch {
        Epoch(self.node_epoch.0.saturating_add(1))
    }

    fn is_compared_or_next(&self, epoch: Epoch) -> bool {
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

    pub(super) fn with_named(mut self, named: &[Epoch]) -> Self {
        self.named.extend(named);
        self
    }

    /// Adds a number that is as likely to be the epoch as any other, so rule 4 no longer applies.
    pub(super) fn add_candidate(&mut self, epoch: Epoch) {
        self.possible.insert(epoch);
        self.prominent.insert(epoch);
        self.is_row = false;
    }

    /// Returns the epoch if the text of the line leaves no doubt.
    pub(super) fn certain(&self) -> Option<Epoch> {
        let first = *self.possible.first()?;
        let names_another = self.named.iter().any(|named| *named != first);
        if self.possible.len() > 1 || self.is_misaligned || names_another {
            return None;
        }
        Some(first)
    }

    /// Rule 3: returns the possible epoch for which `node_has_value` is true.
    ///
    /// `may_repeat` says that several epochs can have the same value, as with content digests. A
    /// match could then hide a difference in a later epoch. So the match is rejected if the line
    /// suggests a later epoch on which the verdict depends.
    pub(super) fn by_matching_value(
        &self,
        node_has_value: impl Fn(Epoch) -> bool,
        may_repeat: bool,
        relevant: &RelevantEpochs,
    ) -> Option<Epoch> {
        let newest_first = self.possible.iter().rev();
        let mut epochs = self.likely.iter().chain(newest_first).copied();
        let found = epochs.find(|epoch| node_has_value(*epoch))?;
        if !may_repeat || self.likely == Some(found) {
            return Some(found);
        }

        let is_relevant_later =
            |likely: Epoch| likely > found && relevant.is_compared_or_next(likely);
        let is_compared_later = |named: &Epoch| *named > found && relevant.compared.contains(named);
        if self.likely.is_some_and(is_relevant_later) || self.named.iter().any(is_compared_later) {
            return None;
        }
        Some(found)
    }

    /// Rules 4 and 5: returns the epoch of a value that rule 3 did not match. Returns `None` if the
    /// choice could change the verdict.
    pub(super) fn without_match(&self, relevant: &RelevantEpochs) -> Option<Epoch> {
        let epoch = match self.likely {
            Some(likely) if self.is_row => self.by_column(likely, relevant)?,
            _ => self.by_common_effect(relevant)?,
        };
        let may_be_other_column = self.is_misaligned && epoch > relevant.next();
        if may_be_other_column {
            return None;
        }
        Some(epoch)
    }

    /// Rule 4: accepts the `likely` epoch, unless another of the line's numbers could show that the
    /// node differs or is behind.
    fn by_column(&self, likely: Epoch, relevant: &RelevantEpochs) -> Option<Epoch> {
        // This run compares the value with the node's, so a wrong choice cannot go unnoticed.
        if likely == relevant.node_epoch {
            return Some(likely);
        }

        // Of two compared epochs, the newer one decides.
        let is_overruled = |other: Epoch| other < likely && relevant.compared.contains(&likely);
        let could_change_verdict = |other: Epoch| {
            other != likely && relevant.is_compared_or_next(other) && !is_overruled(other)
        };
        if self.possible.iter().copied().any(could_change_verdict) {
            return None;
        }
        Some(likely)
    }

    /// Rule 5: returns one of the line's numbers, if all have the same effect on the verdict.
    fn by_common_effect(&self, relevant: &RelevantEpochs) -> Option<Epoch> {
        let mut epochs = self.possible.clone();
        epochs.retain(|epoch| self.is_plausible(*epoch, relevant));
        // The caller has removed from `possible` the epochs that the chain has not reached. A named
        // epoch still counts, unless a likely epoch suggests that it is only a remark.
        if self.likely.is_none() {
            epochs.extend(&self.named);
        }
        let (Some(&oldest), Some(&newest)) = (epochs.first(), epochs.last()) else {
            // All numbers are beyond the next epoch, so any of them shows that the node is behind.
            return self.possible.first().copied();
        };

        let effect = self.effect(oldest, relevant);
        if epochs
            .iter()
            .any(|epoch| self.effect(*epoch, relevant) != effect)
        {
            return None;
        }
        Some(if effect == Effect::Behind {
            oldest
        } else {
            newest
        })
    }

    /// Whether rule 5 considers `epoch`. A number beyond the node's next epoch is taken for a size
    /// or a date, unless its label or position suggests an epoch.
    fn is_plausible(&self, epoch: Epoch, relevant: &RelevantEpochs) -> bool {
        let is_near = epoch.0.saturating_sub(relevant.node_epoch.0) <= SAVED_EPOCHS;
        epoch <= relevant.next()
            || self.likely == Some(epoch)
            || self.named.contains(&epoch)
            || (is_near && self.prominent.contains(&epoch))
    }

    fn effect(&self, epoch: Epoch, relevant: &RelevantEpochs) -> Effect {
        if epoch > relevant.node_epoch {
            Effect::Behind
        } else if relevant.compared.contains(&epoch) {
            Effect::Differs(epoch)
        } else if relevant.awaited == Some(epoch) && !self.is_row {
            Effect::Pending
        } else {
            Effect::Nothing
        }
    }
}
