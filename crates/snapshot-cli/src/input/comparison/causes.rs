//! Describes the likely causes of the differences between two inputs, with advice.
//!
//! `snapshot-tools` finds the causes. The advice depends on what else is known: for some causes,
//! two inputs alone do not show which one is wrong.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::Serialize;
use snapshot_format::{Epoch, FormatVersion};
use snapshot_tools::diff::{Cause, Reading};
use snapshot_tools::side::{Side, Sides};

use super::row_diff::ComparedRows;
use crate::input::database::moment::Moment;
use crate::output::counted;

const NO_MAJORITY: &str = "there is no majority, so compare with more nodes";
const UNPLACED: &str = "the inputs may be at different events, so repair no node yet";

#[derive(Debug, Serialize)]
pub(crate) struct Causes {
    pub(crate) causes: Vec<CauseReport>,
    pub(crate) unexplained: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct CauseReport {
    #[serde(flatten)]
    pub(crate) cause: Cause,
    pub(crate) text: String,
}

/// What is known about other nodes. It decides the advice if two inputs cannot show which of them
/// is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Others {
    Unknown,
    /// More than two nodes were compared, and no group has the majority.
    Split,
    /// Nothing shows that the two inputs are at the same event.
    Unplaced,
    Majority(Side),
    /// The format versions differ, so the majority does not decide about the marks.
    MajorityOfTables(Side),
    /// `status` gives its own advice. Side B is correct if it is `certified`.
    Status {
        certified: bool,
    },
}

impl Others {
    /// The side that is known to be correct.
    const fn correct_side(self) -> Option<Side> {
        match self {
            Self::Majority(side) => Some(side),
            Self::Status { certified: true } => Some(Side::B),
            _ => None,
        }
    }

    /// The advice that replaces a repair of `side`, if that repair would copy a minority's rows.
    fn advice_against_repair_of(
        self,
        side: Side,
        names: &Sides<&str>,
        nodes: &Sides<String>,
    ) -> Option<String> {
        match self {
            Self::Majority(majority) | Self::MajorityOfTables(majority) if majority == side => {
                // The minority may have the only complete tables, so they are not given up either.
                Some(format!(
                    "the majority agrees with {}, so keep its tables, and compare with more nodes \
                     before you repair {}",
                    names[side],
                    nodes[side.other()]
                ))
            }
            Self::Split => Some(NO_MAJORITY.to_owned()),
            Self::Unplaced => Some(UNPLACED.to_owned()),
            Self::Status { certified: true } if side == Side::B => {
                Some(format!("{} is certified", names[side]))
            }
            _ => None,
        }
    }

    /// The text to append to a cause that does not show which side is wrong.
    fn advice(self, names: &Sides<&str>, nodes: &Sides<String>) -> String {
        match self {
            Self::Unknown => {
                "; compare with a third node to find out which side is correct".to_owned()
            }
            Self::Split => format!("; {NO_MAJORITY}"),
            Self::Unplaced => format!("; {UNPLACED}"),
            Self::Majority(side) => {
                let right = names[side];
                let wrong = &nodes[side.other()];
                format!("; the majority agrees with {right}, so replace the tables of {wrong}")
            }
            Self::MajorityOfTables(side) => {
                let right = names[side];
                format!("; apart from the marks, the majority agrees with {right}")
            }
            Self::Status { .. } => String::new(),
        }
    }
}

impl ComparedRows {
    /// Describes the likely causes, with advice.
    pub(crate) fn causes(&self, names: &Sides<&str>, others: Others) -> Causes {
        let reading = self.reading();
        let mut causes = Vec::new();
        for mut cause in reading.causes {
            if let Some(side) = others.correct_side() {
                cause = cause.with_majority(side);
            }
            let text = self.describe(&cause, names, others);
            causes.push(CauseReport { cause, text });
        }
        Causes {
            causes,
            unexplained: reading.unexplained,
        }
    }

    /// The causes. Most of them blame a node for an event that only the other side has, which is no
    /// fault if the inputs are at different events.
    fn reading(&self) -> Reading {
        let mut reading = self.differences.reading();
        // If the headers have different epochs, the causes allow for the events in between.
        let has_different_epochs = self.differences.base.succession.is_some();
        let may_be_apart = self.undated_file.is_some() && self.differences.differences() > 0;
        let are_apart = self.moments.a.is_apart_from(self.moments.b);
        if !(are_apart || may_be_apart) || has_different_epochs {
            return reading;
        }

        reading.causes.retain(|cause| match *cause {
            Cause::DifferentVersions { .. } | Cause::AnyDifferentVersions { .. } => true,
            _ if may_be_apart => false,
            Cause::TakenAfterBoundary { side, .. } => !self.is_node_database[side],
            // This is then described as an input from an earlier epoch.
            Cause::CollectionDisabled { side, .. } => self.outdated[side].is_some(),
            _ => false,
        });
        let explained = reading.causes.iter().map(Cause::rows).sum();
        let rows = self.differences.differences().saturating_sub(explained);
        if rows > 0 {
            reading.causes.insert(0, Cause::DifferentEvents { rows });
        }
        reading.unexplained = 0;
        reading
    }

    fn describe(&self, cause: &Cause, names: &Sides<&str>, others: Others) -> String {
        if let (Cause::DifferentEvents { .. }, Some(side)) = (cause, self.undated_file) {
            return format!(
                "{} has the placeholder epoch 0, so the inputs may be at different events, and \
                 their rows can differ without a fault; compare the snapshots that the nodes wrote \
                 for one epoch instead",
                names[side]
            );
        }

        // Expired rows may mean that the input is old, not that its node fails to remove them.
        if let Cause::CollectionDisabled { side, .. } = *cause
            && let Some(last_registration) = self.outdated[side]
        {
            return describe_outdated(names[side], last_registration, others);
        }

        let nodes = self.nodes_to_repair(names);
        if let Some((side, text)) = describe_without_repair(cause, names)
            && let Some(advice) = others.advice_against_repair_of(side, names, &nodes)
        {
            return format!("{text}; {advice}");
        }

        let needs_advice = matches!(
            cause,
            Cause::Damaged { .. }
                | Cause::RowsMissing { .. }
                | Cause::MarksOnOneSide { .. }
                | Cause::FirstMarkMissed { side: None, .. }
        );
        let mut text = cause.named(names).to_string();
        if needs_advice {
            text += &others.advice(names, &nodes);
        }
        if matches!(cause, Cause::TakenAfterBoundary { .. })
            && let Some(doubt) = self.describe_unknown_event(names)
        {
            return format!("{doubt}; {text}");
        }
        text
    }

    /// How advice names the node of each side. A checkpoint has tables too, but replacing them
    /// would leave its node wrong, and would hide that from the next comparison.
    fn nodes_to_repair(&self, names: &Sides<&str>) -> Sides<String> {
        let [a, b] = Side::ALL.map(|side| {
            if self.is_checkpoint[side] {
                return format!("the node that took {}", names[side]);
            }
            names[side].to_owned()
        });
        Sides { a, b }
    }

    /// Says that a node's database may be at another event than an input that records none.
    fn describe_unknown_event(&self, names: &Sides<&str>) -> Option<String> {
        let database = [Side::A, Side::B].into_iter().find(|&side| {
            let other = self.moments[side.other()];
            self.is_node_database[side] && matches!(other, Moment::Unknown | Moment::StartOf(_))
        })?;
        Some(format!(
            "the inputs may be at different events, because {} is {}, and the event of {} is \
             unknown",
            names[database],
            self.moments[database],
            names[database.other()]
        ))
    }
}

/// For a cause whose usual sentence advises giving one side the other side's rows: the side that
/// would be repaired, and a sentence that leaves open which side is wrong.
fn describe_without_repair(cause: &Cause, names: &Sides<&str>) -> Option<(Side, String)> {
    let rows = counted(cause.rows(), "row");
    let started_late = "started after the network's first events had expired";
    let (side, finding, fault) = match *cause {
        Cause::RegistrationsMissing { side, .. } => (
            side,
            format!("has a later `registered_epoch` in {rows}"),
            started_late,
        ),
        Cause::IncompleteHistory { side, .. } => (
            side,
            format!("is missing the oldest storage pools and pooled blobs ({rows})"),
            started_late,
        ),
        Cause::TableEndsEarly { side, table, .. } => (
            side,
            format!("is missing the last {rows} of {table}"),
            "ended its scan at a row that it could not decode",
        ),
        Cause::FirstMarkMissed {
            side: Some(side),
            rows,
        } => (
            side,
            format!("has {} from a later event", counted(rows, "mark")),
            "missed the first event that declared the blob invalid",
        ),
        _ => return None,
    };

    let this = names[side];
    let other = names[side.other()];
    let text = format!("{this} {finding}: either {other} is wrong, or the node of {this} {fault}");
    Some((side, text))
}

/// Says which of the named inputs have which format version, with one sentence for each version
/// after the oldest; `None` if all have the same.
pub(crate) fn describe_versions(
    inputs: impl IntoIterator<Item = (FormatVersion, impl Display)>,
) -> Option<String> {
    let mut names: BTreeMap<FormatVersion, Vec<String>> = BTreeMap::new();
    for (version, name) in inputs {
        names.entry(version).or_default().push(name.to_string());
    }
    let (oldest, older_names) = names.pop_first()?;
    if names.is_empty() {
        return None;
    }

    let describe = |(version, newer_names): (FormatVersion, Vec<String>)| {
        let cause = Cause::different_versions(Sides {
            a: oldest,
            b: version,
        });
        let (a, b) = (older_names.join(", "), newer_names.join(", "));
        cause.named(&Sides { a: &a, b: &b }).to_string()
    };
    let sentences: Vec<String> = names.into_iter().map(describe).collect();
    Some(sentences.join("; "))
}

/// Describes the input `name`, whose newest row was registered in the epoch `last`.
fn describe_outdated(name: &str, last: Epoch, others: Others) -> String {
    let advice = match others {
        Others::Status { .. } => "its node has missed the events since then",
        _ => "compare it with a snapshot of that epoch; for a database, set the epoch with --epoch",
    };
    format!(
        "{name} appears to be from epoch {last} or {}: it has no later registrations, and some of \
         its rows have expired since; {advice}",
        last.0 + 1
    )
}
