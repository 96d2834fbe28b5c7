//! Renders a single snapshot, and comparisons: which snapshots agree, which rows differ, and what
//! changed between epochs.

use std::iter;

use maud::{Markup, html};
use snapshot_file::Unit;
use snapshot_format::{Framing, Table};
use snapshot_tools::diff::{Cause, Difference};
use snapshot_tools::fields::Field;
use snapshot_tools::overview::{EPOCHS_AHEAD, Overview, VersionedOverview};
use snapshot_tools::side::{Side, Sides};
use snapshot_tools::table::AnyTable;

use super::charts::{COLORS, Cell, Column, column_chart, key_map, legend, shown};
use super::findings::{
    EpochComparison, EpochSeries, Findings, InputFindings, PairComparison, paths,
};
use crate::cmd::diff::differences;
use crate::output::{Plain, bytes, grouped, grouped_rows, joined, quoted};

/// Minimum number of columns in the chart of end epochs.
const FEWEST_ENDS: usize = 12;

pub(super) fn snapshot(input: &InputFindings) -> Markup {
    html! {
        (tiles(input))
        (tables(input))
        (certified(&input.overview.base))
        (end_epochs(&input.overview.base))
        (pools(&input.overview.base))
        (key_distribution(&input.overview))
        (header(input))
    }
}

fn tiles(input: &InputFindings) -> Markup {
    let overview = &input.overview.base;
    let (blobs, certified) = overview.certified();
    let share = match blobs {
        0 => "-".to_owned(),
        _ => format!("{}%", certified * 100 / blobs),
    };
    let tiles = [
        ("epoch", epoch(overview)),
        ("rows", grouped(input.snapshot.rows)),
        ("certified", share),
        ("pools", grouped(overview.pools.pools)),
        ("size", bytes(input.snapshot.size)),
        ("file digest", input.snapshot.digest.to_string()),
    ];
    html! {
        section.tiles {
            @if let Some(content) = input.snapshot.content {
                div.wide {
                    span { "content digest: compare it and the epoch with other nodes" }
                    code { (content.to_string()) }
                }
            }
            @if let Some(blob_id) = input.blob_id {
                div.wide {
                    span { "Walrus blob ID: nodes log it for the counted file" }
                    code { (blob_id.to_string()) }
                }
            }
            @for (name, value) in &tiles { div { span { (name) } strong { (value) } } }
        }
    }
}

fn epoch(overview: &Overview) -> String {
    let epoch = overview.epoch().map(|epoch| epoch.to_string());
    epoch.unwrap_or_else(|| "unknown".to_owned())
}

fn tables(input: &InputFindings) -> Markup {
    let (rows, size) = (input.snapshot.rows, input.snapshot.size);
    html! {
        h3 { "Rows and bytes" }
        div.scroll { table {
            tr { th { "table" } th.n { "rows" } th.bar {} th.n { "bytes" } th.bar {} }
            @for ((table, of), color) in input.overview.tables().iter().zip(COLORS) {
                tr {
                    td { (table.name()) }
                    td.n { (grouped(of.rows)) } td { (bar(color, of.rows, rows)) }
                    td.n { (grouped(of.bytes)) } td { (bar(color, of.bytes, size)) }
                }
            }
            tr.sum {
                td { "whole file" } td.n { (grouped(rows)) } td {} td.n { (grouped(size)) }
                td.quiet { (bytes(size)) }
            }
        } }
    }
}

fn certified(overview: &Overview) -> Markup {
    let or_none = |rows: Option<u64>| rows.map_or_else(|| "-".to_owned(), grouped);
    html! {
        h3 { "Certified blobs" }
        div.scroll { table {
            tr {
                th { "table" } th.n { "certified" } th.n { "not yet" } th.wide {}
                th.n { "permanent" }
                th.n { "deletable" }
            }
            @for ((table, of), color) in overview.tables.iter().zip(COLORS) {
                @if let (Some(yes), Some(no)) = (of.certified, of.uncertified) {
                    tr {
                        td { (table.name()) } td.n { (grouped(yes)) } td.n { (grouped(no)) }
                        td { (bar(color, yes, of.rows)) }
                        td.n { (or_none(of.permanent)) } td.n { (or_none(of.deletable)) }
                    }
                }
            }
        } }
    }
}

fn end_epochs(overview: &Overview) -> Markup {
    let epoch = overview.header.epoch();
    let of = [Table::PerObjectBlobInfo, Table::PerObjectPooledBlobInfo]
        .map(|table| &overview.ends[table]);
    let last = of.map(|ends| ends.ahead.iter().rposition(|rows| *rows > 0));
    let furthest = last.into_iter().flatten().max().map_or(0, |last| last + 1);
    let column = |label: &str, when: &str, parts: [u64; 2]| {
        let [objects, pooled] = parts.map(grouped);
        Column {
            label: label.to_owned(),
            title: format!("{when}: {objects} objects, {pooled} pooled blobs"),
            parts: parts.to_vec(),
            is_bad: label == "ended",
        }
    };
    let mut all = vec![column("ended", "already ended", of.map(|ends| ends.ended))];
    all.extend((0..furthest.clamp(FEWEST_ENDS, EPOCHS_AHEAD)).map(|ahead| {
        let end = (u64::from(epoch.0) + ahead as u64 + 1).to_string();
        let parts = of.map(|ends| ends.ahead.get(ahead).copied().unwrap_or(0));
        column(&end, &format!("ends in epoch {end}"), parts)
    }));
    all.push(column("later", "ends later", of.map(|ends| ends.later)));
    let is_epoch = |column: &Column| !["ended", "later"].contains(&column.label.as_str());
    all.retain(|column| is_epoch(column) || column.parts != [0, 0]);
    let unknown = overview.pools.blobs_without_pool.unwrap_or(0);
    html! {
        h3 { "When storage ends, by epoch" }
        (legend(&["blobs with their own storage", "blobs in storage pools"]))
        (column_chart("When storage ends, in rows by epoch", &all, Unit::Rows))
        @if unknown > 0 {
            p.quiet { "Not included: " (grouped(unknown)) " pooled blobs whose pool is missing." }
        }
    }
}

fn pools(overview: &Overview) -> Markup {
    let pools = &overview.pools;
    let most = pools.largest.first().map_or(0, |largest| largest.blobs);
    html! {
        h3 { "Largest pools" }
        @if most > 0 {
            div.scroll { table {
                tr {
                    th { "pool" } th.n { "blobs" } th.bar {} th.n { "certified" }
                    th.n { "ends in epoch" }
                }
                @for pool in &pools.largest {
                    tr {
                        td.key { (pool.pool.to_string()) }
                        td.n { (grouped(pool.blobs)) }
                        td { (bar("c1", pool.blobs, most)) }
                        td.n { (grouped(pool.certified)) }
                        td.n {
                            (
                                pool.end_epoch.map_or_else(
                                    || "missing".to_owned(),
                                    |end| end.to_string()
                                )
                            )
                        }
                    }
                }
            } }
        }
        p.quiet {
            (grouped(pools.pools)) " pools"
            @if let Some(empty) = pools.empty { ", " (grouped(empty)) " of them empty" }
            @if pools.error > 0 { "; counts may be too low by " (grouped(pools.error)) }
        }
    }
}

fn key_distribution(overview: &VersionedOverview) -> Markup {
    html! {
        h3 { "Key distribution" }
        p.quiet {
            "By the first byte of the key. Object IDs are spread evenly, so a gap or cluster in a \
             large table is suspicious."
        }
        div.maps {
            @for ((table, of), color) in overview.tables().iter().zip(COLORS) {
                (key_map(table.name(), of.rows, &key_cells(overview, table, color)))
            }
        }
    }
}

fn key_cells(overview: &VersionedOverview, table: AnyTable, color: &'static str) -> Vec<Cell> {
    let ranges = overview.ranges(table);
    let counts = ranges.iter().map(|(_, range)| range.rows);
    let most = counts.max().unwrap_or(0).max(1);
    let cell = |(byte, rows): (u8, u64)| Cell {
        class: if rows == 0 { "none" } else { color },
        strength: 0.15 + 0.85 * rows as f64 / most as f64,
        title: format!("{byte:02x}: {}", grouped_rows(rows)),
    };
    let ranges = ranges.iter().map(|(byte, range)| (byte, range.rows));
    ranges.map(cell).collect()
}

fn header(input: &InputFindings) -> Markup {
    let report = &input.snapshot;
    let checksum = match (report.framing, input.kind) {
        (Framing::Counted, "file" | "stdin") => ", without a checksum",
        _ => "",
    };
    let framing = format!("{}, version {}{checksum}", report.framing, report.version);
    let fields = [
        ("input", format!("{} {}", input.kind, input.path)),
        ("framing", framing),
        ("epoch", epoch(&input.overview.base)),
    ];
    html! {
        h3 { "Header" }
        table {
            @for (name, value) in fields.into_iter().chain(report.resume_fields()) {
                tr { td { (name) } td.key { (Plain(&value)) } }
            }
        }
    }
}

fn bar(color: &str, part: u64, whole: u64) -> Markup {
    let percent = part as f64 * 100.0 / whole.max(1) as f64;
    html! { div.track { i class=(color) style=(format_args!("width:{percent:.1}%")) {} } }
}

pub(super) fn comparison(compared: &EpochComparison, findings: &Findings) -> Markup {
    let inputs = members(&compared.members, findings);
    html! {
        h2 {
            "Comparison of "
            @if let Some(epoch) =
                compared.epoch { "epoch " (epoch.to_string()) } @else { "an unknown epoch" }
            @if compared.versions.is_some() { ", without the marks" }
        }
        (groups(compared, &inputs))
        @for pair in &compared.differences {
            @let names = paths(pair.of, &findings.inputs);
            h3 { (Plain(names.b)) " compared with " (Plain(names.a)) }
            (causes(pair))
            (rows(pair, names))
        }
        @if compared.divergence.groups.len() > 1 {
            h3 { "Differences by key range" }
            p.quiet { "One square for each first byte of the key. Red: the rows differ." }
            div.maps {
                @for (table, differing) in compared.divergence.differing.iter() {
                    (divergence_map(differing, &inputs, AnyTable::Objects(table)))
                }
                @if let Some(differing) = &compared.differing_marks {
                    (divergence_map(differing, &inputs, AnyTable::Marks))
                }
            }
        }
    }
}

fn members<'a>(indices: &[usize], findings: &'a Findings) -> Vec<&'a InputFindings> {
    let members = indices.iter().map(|index| &findings.inputs[*index]);
    members.collect()
}

/// The groups of snapshots with the same rows. They are colored only if there is a majority.
fn groups(compared: &EpochComparison, inputs: &[&InputFindings]) -> Markup {
    let badge = |group: usize| match (compared.majority, group) {
        (true, 0) => "badge good",
        (true, _) => "badge bad",
        (false, _) => "badge",
    };
    let letter = |group: usize| char::from(b'A' + u8::try_from(group).unwrap_or(25).min(25));
    let has_marks = inputs.iter().any(|input| input.overview.marks.is_some());
    html! {
        div.scroll { table {
            tr {
                th { "snapshot" } th.n { "rows" } th.n { "objects" } th.n { "pooled" }
                th.n { "pools" }
                @if has_marks { th.n { "marks" } } th { "file digest" }
            }
            @for (group, members) in compared.divergence.groups.iter().enumerate() {
                @if let Some(content) = inputs[members[0]].snapshot.content {
                    tr.group { td colspan=(6 + u8::from(has_marks)) {
                        span class=(badge(group)) { (letter(group)) }
                        @if compared.versions.is_some() { " the same three tables" }
                        @else { " content digest " code { (content.to_string()) } }
                    } }
                }
                @for input in members.iter().map(|index| inputs[*index]) {
                    tr {
                        td { (Plain(&input.path)) }
                        td.n { (grouped(input.snapshot.rows)) }
                        @for (_, table)
                        in input.overview.tables().iter() { td.n { (grouped(table.rows)) } }
                        @if has_marks && input.overview.marks.is_none() { td.n { "version 1" } }
                        td.key { (input.snapshot.digest.to_string()) }
                    }
                }
            }
        } }
    }
}

fn causes(pair: &PairComparison) -> Markup {
    html! {
        ul {
            @for cause in &pair.causes.causes { li { "Likely cause: " (Plain(&cause.text)) } }
            @if pair.causes.unexplained > 0 {
                li { (differences(pair.causes.unexplained)) " without a likely cause" }
            }
        }
    }
}

fn rows(pair: &PairComparison, names: Sides<&str>) -> Markup {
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
                    "blob-snapshot diff " (quoted(names.a)) " " (quoted(names.b))
                        " --table " (table.name())
                    " --limit all"
                }
            }
        }
    }
}

/// A row on one side: the fields that differ, or all fields if the other side lacks the row.
fn cell(row: &Difference, side: Side) -> Markup {
    let differs = |field: &Field| {
        row.fields.is_empty() || row.fields.iter().any(|change| change.field == field.name)
    };
    let fields = row.rows[side].map(|row| row.fields()).unwrap_or_default();
    html! {
        @for field in fields.into_iter().filter(differs) {
            span.quiet { (field.name) } " " span.key { (field.value.to_string()) } " "
        }
    }
}

fn divergence_map(differing: &[u8], inputs: &[&InputFindings], table: AnyTable) -> Markup {
    let cell = |byte: u8| {
        let rows_of = |input: &&InputFindings| input.overview.ranges(table).range(byte).rows;
        let rows: Vec<u64> = inputs.iter().map(rows_of).collect();
        let (class, how) = if differing.contains(&byte) {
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
    let rows = inputs
        .iter()
        .filter_map(|it| Some(it.overview.tables().get(table)?.rows));
    key_map(table.name(), rows.max().unwrap_or(0), &cells)
}

pub(super) fn series(series: &EpochSeries, findings: &Findings) -> Markup {
    let inputs = members(&series.members, findings);
    let chart = |name: &str, unit: Unit| {
        let column = |input: &&InputFindings| {
            let epoch = input.overview.base.header.epoch();
            let tables = input.overview.tables();
            let parts = tables.iter().map(|(_, table)| match unit {
                Unit::Rows => table.rows,
                Unit::Bytes => table.bytes,
            });
            let parts: Vec<u64> = parts.collect();
            let shown = joined(parts.iter().map(|part| shown(*part, unit)), " + ");
            Column {
                label: epoch.to_string(),
                title: format!("epoch {epoch}: {shown}"),
                parts,
                is_bad: false,
            }
        };
        column_chart(name, &inputs.iter().map(column).collect::<Vec<_>>(), unit)
    };
    let of_each = Vec::from_iter(inputs.iter().map(|it| it.overview.tables()));
    let has = |table: &AnyTable| of_each.iter().any(|it| it.get(*table).is_some());
    let tables: Vec<_> = AnyTable::all().filter(has).map(AnyTable::name).collect();
    // Comparing the rows of unrelated snapshots is pointless.
    let is_related = |pair: &&PairComparison| {
        let mut causes = pair.causes.causes.iter();
        causes.all(|cause| !matches!(cause.cause, Cause::Unrelated { .. }))
    };
    html! {
        h2 { "Changes between epochs" }
        @for pair in series.steps.iter().filter(is_related) {
            @if !pair.suspicious.first.is_empty() {
                @let names = paths(pair.of, &findings.inputs);
                h3 { "From " (Plain(names.a)) " to " (Plain(names.b)) }
                (rows(pair, names))
            }
        }
        (growth(&inputs))
        h3 { "Rows" }
        (legend(&tables))
        (chart("Rows by epoch", Unit::Rows))
        h3 { "Bytes" }
        (chart("Bytes by epoch", Unit::Bytes))
    }
}

fn growth(inputs: &[&InputFindings]) -> Markup {
    let rows = inputs.iter().map(|input| input.snapshot.rows);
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
                        (
                            before.map_or_else(
                                String::new,
                                |before| change(before, input.snapshot.rows)
                            )
                        )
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
