//! The sections of the page that compare snapshots: within one epoch, and between epochs.

use std::iter;

use maud::{Markup, html};
use snapshot_file::Unit;
use snapshot_format::Table;
use snapshot_tools::diff::{AnyDifference, Cause};
use snapshot_tools::side::Side;
use snapshot_tools::table::AnyTable;

use super::charts::{Cell, Column, column_chart, key_map, legend, shown};
use super::findings::{
    EpochComparison, EpochSeries, Findings, InputFindings, PairComparison, paths,
};
use super::text::sentence;
use crate::cmd::diff::differences;
use crate::output::{Plain, bytes, grouped, grouped_rows, joined, quoted};

/// Shows which snapshots of one epoch agree, and the rows and ranges in which the others differ.
pub(super) fn within_epoch(compared: &EpochComparison, findings: &Findings) -> Markup {
    let inputs = members(&compared.members, findings);
    html! {
        h2 {
            "Comparison of "
            @if let Some(epoch) = compared.epoch { "epoch " (epoch.to_string()) }
            @else { "an unknown epoch" }
            @if compared.versions.is_some() { ", in the common tables" }
        }
        (groups(compared, &inputs))
        @for note in compared.notes() { p.quiet { "Note: " (Plain(&note)) } }
        @for pair in &compared.differences {
            @let names = paths(pair.of, &findings.inputs);
            h3 { (Plain(names.b)) " compared with " (Plain(names.a)) }
            (causes(pair, findings))
            (rows(pair, &findings.inputs))
        }
        @if compared.divergence.groups.len() > 1 {
            h3 { "Differences by key range" }
            p.quiet { "One square for each first byte of the key. Red: the rows differ." }
            div.maps {
                @for table in common_tables(&inputs) {
                    (divergence_map(&inputs, table))
                }
            }
        }
    }
}

fn members<'a>(indices: &[usize], findings: &'a Findings) -> Vec<&'a InputFindings> {
    indices
        .iter()
        .map(|index| &findings.inputs[*index])
        .collect()
}

/// The tables that the format versions of all `inputs` have.
fn common_tables(inputs: &[&InputFindings]) -> Vec<AnyTable> {
    AnyTable::all()
        .filter(|table| inputs.iter().all(|input| input.has(*table)))
        .collect()
}

/// The groups of snapshots with the same rows. They are colored only if there is a majority.
fn groups(compared: &EpochComparison, inputs: &[&InputFindings]) -> Markup {
    let badge = |group: usize| match (compared.majority, group) {
        (true, 0) => "badge good",
        (true, _) => "badge bad",
        (false, _) => "badge",
    };
    // The groups are called A, B, C and so on; all groups after the 25th are Z.
    let letter = |group: usize| char::from(b'A' + u8::try_from(group).unwrap_or(25).min(25));
    let versions_differ = compared.versions.is_some();
    let tables: Vec<AnyTable> = AnyTable::all()
        .filter(|table| inputs.iter().any(|input| input.has(*table)))
        .collect();
    html! {
        div.scroll { table {
            tr {
                th { "snapshot" } th.n { "rows" }
                @for table in &tables { th.n { (short_name(*table)) } }
                th { "file digest" }
            }
            @for (group, positions) in compared.divergence.groups.iter().enumerate() {
                @if let Some(content) = inputs[positions[0]].snapshot.content {
                    tr.group { td colspan=(3 + tables.len()) {
                        span class=(badge(group)) { (letter(group)) }
                        @if versions_differ { " the same rows in the common tables" }
                        @else { " content digest " code { (content.to_string()) } }
                    } }
                }
                @for input in positions.iter().map(|position| inputs[*position]) {
                    tr {
                        td { (Plain(&input.path)) }
                        td.n { (grouped(input.snapshot.rows)) }
                        @for table in &tables {
                            @match input.overview.tables().get(*table) {
                                Some(statistics) => td.n { (grouped(statistics.rows)) },
                                None => td.n { "version " (input.snapshot.version.number()) },
                            }
                        }
                        td.key {
                            (input.snapshot.digest.to_string())
                            " " span.quiet { (input.snapshot.framing.to_string()) }
                        }
                    }
                }
            }
        } }
    }
}

/// The name of a table above a narrow column.
fn short_name(table: AnyTable) -> &'static str {
    match table {
        AnyTable::Objects(Table::PerObjectBlobInfo) => "objects",
        AnyTable::Objects(Table::PerObjectPooledBlobInfo) => "pooled",
        AnyTable::Objects(Table::StoragePoolInfo) => "pools",
        AnyTable::Marks => "marks",
        other => other.name(),
    }
}

fn causes(pair: &PairComparison, findings: &Findings) -> Markup {
    html! {
        ul {
            @for cause in &pair.causes.causes {
                li { "Likely cause: " (sentence(&cause.text, findings)) }
            }
            @if pair.causes.unexplained > 0 {
                li { (differences(pair.causes.unexplained)) " without a likely cause" }
            }
        }
    }
}

/// Lists the first suspicious rows of each table, and the command that prints the remaining rows.
fn rows(pair: &PairComparison, inputs: &[InputFindings]) -> Markup {
    let names = paths(pair.of, inputs);
    let options = [pair.of.a, pair.of.b]
        .into_iter()
        .find_map(|index| inputs[index].database_options.as_deref())
        .unwrap_or_default();
    let of_table = |table: AnyTable| {
        let rows = pair.suspicious.first.iter();
        rows.filter(move |row| row.table == table)
    };
    html! {
        @for (table, total) in pair.suspicious.rows.iter().filter(|(_, total)| **total > 0) {
            @let more = total - of_table(table).count() as u64;
            h4 { (table.name()) ": " (grouped_rows(*total)) }
            table.rows {
                tr { th { "key" } th { (Plain(names.a)) } th { (Plain(names.b)) } }
                @for row in of_table(table) {
                    tr {
                        td.key { (table.id(row.key).to_string()) }
                        @match row.only() {
                            Some((side, _)) => td colspan="2" {
                                "only in " b { (Plain(names[side])) } ": " (cell(row, side))
                            },
                            None => {
                                @for (side, name) in names.iter() {
                                    td data-of=(Plain(name)) { (cell(row, side)) }
                                }
                            }
                        }
                    }
                }
            }
            @if more > 0 {
                p { "and " (grouped(more)) " more:" }
                pre {
                    "blob-snapshot diff " (quoted(names.a)) " " (quoted(names.b)) (options)
                    " --table " (table.name()) " --limit all"
                }
            }
        }
    }
}

/// A row on one side: the fields that differ, or all fields if the other side lacks the row.
fn cell(row: &AnyDifference, side: Side) -> Markup {
    let mut fields = Vec::new();
    if let Some((_, only)) = row.only() {
        fields = only.fields();
    }
    for change in &row.fields {
        fields.extend(change.values[side].map(|data| (change.field, data)));
    }
    html! {
        @for (name, data) in fields {
            span.quiet { (name) } " " span.key { (data.to_string()) } " "
        }
    }
}

/// A map with one cell for each first byte of a key. The bytes in `differing` are highlighted.
fn divergence_map(inputs: &[&InputFindings], table: AnyTable) -> Markup {
    let cell = |byte: u8| {
        let range_of = |input: &&InputFindings| input.overview.ranges(table).range(byte);
        let ranges: Vec<_> = inputs.iter().map(range_of).collect();
        let rows: Vec<u64> = ranges.iter().map(|range| range.rows).collect();
        let (class, how) = if ranges.iter().any(|range| *range != ranges[0]) {
            ("differs", "differs")
        } else if rows.iter().all(|rows| *rows == 0) {
            ("none", "the same")
        } else {
            ("same", "the same")
        };
        let rows = joined(rows.into_iter().map(grouped), " / ");
        Cell {
            class,
            strength: 1.0,
            title: format!("{byte:02x}: {how}; rows {rows}"),
        }
    };
    let cells: Vec<Cell> = (0..=u8::MAX).map(cell).collect();

    let most_rows = inputs
        .iter()
        .filter_map(|input| Some(input.overview.tables().get(table)?.rows))
        .max();
    key_map(table.name(), most_rows.unwrap_or(0), &cells)
}

/// Shows the impossible changes from one epoch to the next, and how the tables grow.
pub(super) fn between_epochs(series: &EpochSeries, findings: &Findings) -> Markup {
    let inputs = members(&series.members, findings);
    html! {
        h2 { "Changes between epochs" }
        @for pair in &series.steps {
            @if is_related(pair) && !pair.suspicious.first.is_empty() {
                @let names = paths(pair.of, &findings.inputs);
                h3 { "From " (Plain(names.a)) " to " (Plain(names.b)) }
                (rows(pair, &findings.inputs))
            }
        }
        (growth(&inputs))
        h3 { "Rows" }
        (legend(&table_names(&inputs)))
        (growth_chart("Rows by epoch", &inputs, Unit::Rows))
        h3 { "Bytes" }
        (growth_chart("Bytes by epoch", &inputs, Unit::Bytes))
    }
}

/// Whether two snapshots seem to be from the same network. If not, listing rows is pointless.
fn is_related(pair: &PairComparison) -> bool {
    let causes = &pair.causes.causes;
    !causes
        .iter()
        .any(|report| matches!(report.cause, Cause::Unrelated { .. }))
}

/// The names of the tables that at least one input has.
fn table_names(inputs: &[&InputFindings]) -> Vec<&'static str> {
    let occurs = |table: &AnyTable| {
        inputs
            .iter()
            .any(|input| input.overview.tables().get(*table).is_some())
    };
    AnyTable::all().filter(occurs).map(AnyTable::name).collect()
}

/// A chart with one column for each input, which stacks the sizes of its tables.
fn growth_chart(title: &str, inputs: &[&InputFindings], unit: Unit) -> Markup {
    let mut columns = Vec::new();
    for input in inputs {
        let parts: Vec<u64> = input
            .overview
            .tables()
            .iter()
            .map(|(_, table)| match unit {
                Unit::Rows => table.rows,
                Unit::Bytes => table.bytes,
            })
            .collect();
        let epoch = input.overview.base.header.epoch();
        let sum = joined(parts.iter().map(|part| shown(*part, unit)), " + ");
        columns.push(Column {
            label: epoch.to_string(),
            title: format!("epoch {epoch}: {sum}"),
            parts,
            is_bad: false,
        });
    }
    column_chart(title, &columns, unit)
}

/// A table with one row for each input.
fn growth(inputs: &[&InputFindings]) -> Markup {
    let rows = inputs.iter().map(|input| input.snapshot.rows);
    // The number of rows of the previous input; the first input has none.
    let before = iter::once(None).chain(rows.map(Some));
    html! {
        div.scroll { table {
            tr {
                th { "epoch" } th.n { "rows" } th.n { "change" } th.n { "size" }
                th.n { "certified" }
                th.n { "pools" } th { "snapshot" }
            }
            @for (input, before) in inputs.iter().zip(before) {
                @let (blobs, certified) = input.overview.base.certified();
                tr {
                    td { (input.overview.base.header.epoch().to_string()) }
                    td.n { (grouped(input.snapshot.rows)) }
                    td.n {
                        @if let Some(before) = before { (change(before, input.snapshot.rows)) }
                    }
                    td.n { (bytes(input.snapshot.size)) }
                    td.n { ((certified * 100).checked_div(blobs).unwrap_or(0)) "%" }
                    td.n { (grouped(input.overview.base.pools.pools)) }
                    td { (Plain(&input.path)) }
                }
            }
        } }
    }
}

fn change(before: u64, after: u64) -> String {
    let sign = if after < before { '-' } else { '+' };
    format!("{sign}{}", grouped(after.abs_diff(before)))
}
