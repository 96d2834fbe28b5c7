//! The findings of `report`: an overview of each input, comparisons within an epoch, changes
//! between epochs, and the verdict. They are its JSON result; `page` renders them as HTML.

use serde::{Serialize, Serializer};
use snapshot_format::{BlobId, Epoch};
use snapshot_tools::diff::{Cause, Difference, TableSummary};
use snapshot_tools::groups::by_epoch;
use snapshot_tools::overview::VersionedOverview;
use snapshot_tools::overview::checks::{Check, Level, worst};
use snapshot_tools::overview::compare::{Divergence, divergence_versioned};
use snapshot_tools::overview::series::growth;
use snapshot_tools::side::{Side, Sides};
use snapshot_tools::table::Tables;

use crate::cmd::diff::RowReport;
use crate::error::Result;
use crate::input::{CauseReport, Causes, Others};
use crate::output::{SnapshotReport, UnreadableInput, joined};

const MAX_LISTED: u64 = 20;

#[derive(Debug, Serialize)]
pub(super) struct Findings {
    pub(super) verdict: Level,
    pub(super) comparisons: Vec<EpochComparison>,
    pub(super) series: Option<EpochSeries>,
    pub(super) unusable: Vec<UnreadableInput>,
    #[serde(rename = "snapshots")]
    pub(super) inputs: Vec<InputFindings>,
}

#[derive(Debug, Serialize)]
pub(super) struct InputFindings {
    pub(super) path: String,
    pub(super) kind: &'static str,
    /// `null` for a database.
    pub(super) blob_id: Option<BlobId>,
    #[serde(flatten)]
    pub(super) snapshot: SnapshotReport,
    pub(super) checks: Vec<Check>,
    pub(super) overview: VersionedOverview,
}

#[derive(Debug, Serialize)]
pub(super) struct EpochComparison {
    pub(super) epoch: Option<Epoch>,
    /// The indices of the inputs.
    pub(super) members: Vec<usize>,
    /// The groups of inputs that agree, as indices into `members`.
    pub(super) divergence: Divergence,
    /// As `divergence.differing`, for the marks; `None` unless all members have marks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) differing_marks: Option<Vec<u8>>,
    /// The warning if the members have different format versions. Only the three tables are
    /// compared then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) versions: Option<Check>,
    /// Whether more than half of the inputs are in the first group.
    pub(super) majority: bool,
    pub(super) check: Check,
    /// The first input of the first group, compared with the first input of each other group.
    pub(super) differences: Vec<PairComparison>,
}

#[derive(Debug, Serialize)]
pub(super) struct EpochSeries {
    /// The index of one input per epoch, in order: one from the largest group.
    pub(super) members: Vec<usize>,
    pub(super) checks: Vec<Check>,
    /// Each member, compared with the previous one.
    pub(super) steps: Vec<PairComparison>,
}

#[derive(Debug, Serialize)]
pub(super) struct PairComparison {
    /// The indices of the inputs.
    #[serde(flatten)]
    pub(super) of: Sides<usize>,
    pub(super) differences: u64,
    pub(super) tables: Tables<TableSummary>,
    #[serde(flatten)]
    pub(super) causes: Causes,
    pub(super) suspicious: SuspiciousRows,
}

/// Rows that differ; for different epochs, only those that no event in between explains.
#[derive(Debug, Default, Serialize)]
pub(super) struct SuspiciousRows {
    pub(super) rows: Tables<u64>,
    #[serde(serialize_with = "as_reports")]
    pub(super) first: Vec<Difference>,
}

/// The paths of two inputs, given by their indices.
pub(super) fn paths(pair: Sides<usize>, inputs: &[InputFindings]) -> Sides<&str> {
    let [a, b] = [pair.a, pair.b].map(|index| &*inputs[index].path);
    Sides { a, b }
}

fn as_reports<S: Serializer>(rows: &[Difference], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(rows.iter().map(RowReport::new))
}

impl SuspiciousRows {
    pub(super) fn add(&mut self, row: &Difference) {
        let rows = self.rows.entry(row.table);
        *rows += 1;
        if *rows <= MAX_LISTED {
            self.first.push(row.clone());
        }
    }
}

impl Findings {
    /// Compares related inputs, and determines the verdict. `compare` compares two inputs row by
    /// row.
    pub(super) fn new(
        inputs: Vec<InputFindings>,
        unusable: Vec<UnreadableInput>,
        mut compare: impl FnMut(Sides<usize>, Others, &[InputFindings]) -> Result<PairComparison>,
    ) -> Result<Self> {
        let overview = |index: &usize| &inputs[*index].overview.base;
        // A chunk has only a part of the rows, so it is not compared row by row.
        let is_whole = |index| overview(&index).header.chunk().is_whole();
        let mut compare_all = |pairs: Vec<Sides<usize>>, others| -> Result<Vec<_>, _> {
            let are_whole = |of: &Sides<usize>| is_whole(of.a) && is_whole(of.b);
            let whole = pairs.into_iter().filter(are_whole);
            whole.map(|pair| compare(pair, others, &inputs)).collect()
        };
        let (mut comparisons, mut one_per_epoch) = (Vec::new(), Vec::new());
        let mut epochs = by_epoch(0..inputs.len(), |index| overview(index).epoch());
        epochs.sort_by_key(|group| group.key);
        let has_several = epochs.len() > 1;
        for group in epochs {
            let mut compared = EpochComparison::new(group.key, group.members, &inputs);
            let first = compared.group(0);
            one_per_epoch.extend(group.key.map(|_| first[0]));
            // Inputs of version 1 have no vote on the marks, so the others are compared again.
            let with_marks = first.into_iter().filter(|index| {
                compared.versions.is_some() && inputs[*index].overview.marks.is_some()
            });
            let mut marks = EpochComparison::new(group.key, with_marks.collect(), &inputs);
            if compared.versions.is_some() {
                compared.check.text.insert_str(0, "three tables: ");
                marks.check.text.insert_str(0, "marks: ");
            }
            let compared = (compared.members.len() > 1).then_some(compared);
            let marks = (marks.divergence.groups.len() > 1).then_some(marks);
            for mut compared in compared.into_iter().chain(marks) {
                if let (true, Some(epoch)) = (has_several, group.key) {
                    compared.check.text = format!("epoch {epoch}: {}", compared.check.text);
                }
                let first = |group| compared.group(group)[0];
                let rest = (1..compared.divergence.groups.len()).map(first);
                let pairs = rest.map(|b| Sides { a: first(0), b });
                let others = match (compared.majority, &compared.versions) {
                    (true, Some(_)) => Others::MajorityOfTables(Side::A),
                    (true, None) => Others::Majority(Side::A),
                    _ if compared.members.len() > 2 => Others::Split,
                    _ => Others::Unknown,
                };
                compared.differences = compare_all(pairs.collect(), others)?;
                comparisons.push(compared);
            }
        }
        let successive = one_per_epoch.windows(2).map(|pair| Sides {
            a: pair[0],
            b: pair[1],
        });
        let steps = compare_all(successive.collect(), Others::Unknown)?;
        let mut findings = Self {
            verdict: Level::Bad,
            comparisons,
            series: (one_per_epoch.len() > 1)
                .then(|| EpochSeries::new(one_per_epoch, steps, &inputs)),
            unusable,
            inputs,
        };
        if findings.unusable.is_empty() {
            findings.verdict = worst(findings.checks().map(|(_, check)| check));
        }
        Ok(findings)
    }

    /// All checks, with the index of the input if they are about a single one.
    pub(super) fn checks(&self) -> impl Iterator<Item = (Option<usize>, &Check)> {
        let inputs = self.inputs.iter().enumerate();
        let of_one =
            inputs.flat_map(|(index, input)| input.checks.iter().map(move |it| (Some(index), it)));
        let of_several = self.checks_of_several().map(|check| (None, check));
        of_several.chain(of_one)
    }

    pub(super) fn checks_of_several(&self) -> impl Iterator<Item = &Check> {
        let comparisons = self.comparisons.iter();
        let of_epochs = comparisons.flat_map(|it| it.versions.iter().chain([&it.check]));
        of_epochs.chain(self.series.iter().flat_map(|series| &series.checks))
    }
}

impl EpochComparison {
    /// Groups the members, without comparing them row by row.
    fn new(epoch: Option<Epoch>, members: Vec<usize>, inputs: &[InputFindings]) -> Self {
        let inputs = members.iter().map(|index| &inputs[*index]);
        let overviews: Vec<_> = inputs.clone().map(|input| &input.overview).collect();
        let paths: Vec<_> = inputs.clone().map(|input| &*input.path).collect();
        let (divergence, differing_marks) = divergence_versioned(&overviews);
        let [a, b] = &[false, true].map(|has_marks| {
            let is_of_kind = |it: &&InputFindings| it.overview.marks.is_some() == has_marks;
            joined(inputs.clone().filter(is_of_kind).map(|it| &it.path), ", ")
        });
        let cause = Cause::DifferentVersions { side: Side::A };
        let names = Sides { a: &**a, b };
        Self {
            epoch,
            differing_marks,
            versions: (!a.is_empty() && !b.is_empty())
                .then(|| Check::new(Level::Doubt, cause.named(&names))),
            majority: divergence.has_majority(),
            check: divergence.check(&paths),
            divergence,
            differences: Vec::new(),
            members,
        }
    }

    /// The indices of the inputs in a group.
    fn group(&self, group: usize) -> Vec<usize> {
        let members = self.divergence.groups[group].iter();
        members.map(|member| self.members[*member]).collect()
    }
}

impl EpochSeries {
    /// Checks for changes that are impossible from one epoch to the next, and for unusual growth.
    fn new(members: Vec<usize>, steps: Vec<PairComparison>, inputs: &[InputFindings]) -> Self {
        let causes = steps.iter().flat_map(|step| &step.causes.causes);
        let check = |cause: &CauseReport| match cause.cause {
            Cause::DifferentEpochs { .. } => None,
            Cause::DifferentVersions { .. } => Some(Check::new(Level::Doubt, &cause.text)),
            _ => Some(Check::new(Level::Bad, &cause.text)),
        };
        let mut checks: Vec<Check> = causes.filter_map(check).collect();
        if checks.is_empty() && !steps.is_empty() {
            let text = "no impossible changes between epochs";
            checks.push(Check::new(Level::Good, text));
        }
        let overviews = members.iter().map(|index| &inputs[*index].overview.base);
        checks.extend(growth(&overviews.collect::<Vec<_>>()));
        Self {
            members,
            checks,
            steps,
        }
    }
}
