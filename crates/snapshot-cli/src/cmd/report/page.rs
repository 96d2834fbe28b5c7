//! Renders the findings of `report` as one HTML document, without scripts or external resources.
//!
//! The page has the verdict, then the sections of `comparisons`, then the sections of `snapshot`
//! for each input. Untrusted text is wrapped in `Plain`.

use chrono::{DateTime, Utc};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use snapshot_tools::overview::checks::{Check, Level, worst};

use super::findings::{Findings, InputFindings};
use super::text::sentence;
use super::{comparisons, snapshot};
use crate::output::Plain;

const STYLE: &str = include_str!("style.css");

/// The verdict in words. A wrong snapshot can be valid, so only a comparison shows health.
pub(super) fn verdict(findings: &Findings) -> &'static str {
    let is_compared = |input| {
        findings
            .comparisons
            .iter()
            .any(|epoch| epoch.members.contains(&input) && epoch.votes.nodes > 1)
    };
    match findings.verdict {
        Level::Good if (0..findings.inputs.len()).all(is_compared) => "healthy",
        Level::Good => "valid, but not compared with another node",
        level => word(level),
    }
}

const fn word(level: Level) -> &'static str {
    match level {
        Level::Good => "valid",
        Level::Doubt => "warnings found",
        Level::Bad => "problems found",
    }
}

pub(super) fn render(findings: &Findings, made: DateTime<Utc>) -> String {
    let title = title(findings);
    let has_several = findings.inputs.len() + findings.unusable.len() > 1;
    let series = findings.series.as_ref();
    let newest = series.and_then(|series| series.members.last());
    let page = html! {
        (DOCTYPE) "\n"
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                meta http-equiv="Content-Security-Policy"
                    content="default-src 'none'; style-src 'unsafe-inline'";
                title { (title) }
                style { (PreEscaped(STYLE)) }
            }
            body { main {
                h1 { (title) }
                p.quiet {
                    "Created " (made.format("%Y-%m-%d %H:%M UTC").to_string())
                    @if !has_several {
                        @if let Some(input) = findings.inputs.first() {
                            " from " (Plain(&input.path))
                        }
                    }
                }
                (summary(findings))
                @for unusable in &findings.unusable {
                    section.verdict.bad {
                        p.word { (Plain(&unusable.path)) }
                        p { (sentence(&unusable.error, findings)) }
                        p.quiet { "The rest of this page does not include this file." }
                    }
                }
                @if has_several {
                    @for input in &findings.inputs { (problems(input, findings)) }
                }
                @for compared in &findings.comparisons {
                    (comparisons::within_epoch(compared, findings))
                }
                @if let Some(series) = series { (comparisons::between_epochs(series, findings)) }
                @if has_several { h2 { "Each snapshot" } }
                @for (index, input) in findings.inputs.iter().enumerate() {
                    @if has_several {
                        details open[Some(&index) == newest || findings.inputs.len() == 1] {
                            summary { (mark(worst(&input.checks))) " " (Plain(&input.path)) }
                            (list(&input.checks, findings))
                            (snapshot::sections(input))
                        }
                    } @else {
                        (snapshot::sections(input))
                    }
                }
                footer {
                    "Created by blob-snapshot " (env!("CARGO_PKG_VERSION"))
                    ". This page is self-contained and loads nothing from the network."
                }
            } }
        }
    };
    page.into_string()
}

fn title(findings: &Findings) -> String {
    let count = findings.inputs.len();
    let epochs = findings
        .inputs
        .iter()
        .filter_map(|input| input.overview.base.epoch());
    let (Some(first), Some(last)) = (epochs.clone().min(), epochs.max()) else {
        if count > 1 {
            return format!("{count} snapshots of unknown epochs");
        }
        return "Snapshot of an unknown epoch".to_owned();
    };

    if first != last {
        format!("{count} snapshots, epochs {first} to {last}")
    } else if count > 1 {
        format!("{count} snapshots of epoch {first}")
    } else {
        format!("Snapshot of epoch {first}")
    }
}

/// The verdict and the checks behind it. Problems of a single snapshot among several are in
/// [`problems`].
fn summary(findings: &Findings) -> Markup {
    let inputs = findings.inputs.as_slice();
    let levels = inputs.iter().map(|input| worst(&input.checks));
    let valid = levels.filter(|level| *level == Level::Good).count();
    let class_of_all = if valid == inputs.len() {
        "good"
    } else {
        "doubt"
    };
    html! {
        section class={ "verdict " (class(findings.verdict)) } {
            p.word { (mark(findings.verdict)) " " (verdict(findings)) }
            ul.checks {
                @for unusable in &findings.unusable {
                    li.bad { (Plain(&unusable.path)) " cannot be read" }
                }
                @for check in findings.checks_of_several() { (item(check, findings)) }
                @match (inputs, findings.unusable.as_slice()) {
                    ([input], []) => { @for check in &input.checks { (item(check, findings)) } }
                    ([input], _) => li class=(class_of_all) {
                        (Plain(&input.path)) ": " (word(worst(&input.checks)))
                    },
                    _ => li class=(class_of_all) {
                        (valid) " of " (inputs.len()) " snapshots are valid on their own"
                    },
                }
            }
        }
    }
}

fn problems(input: &InputFindings, findings: &Findings) -> Markup {
    let level = worst(&input.checks);
    let checks = input.checks.iter();
    let found = checks.filter(|check| check.level != Level::Good);
    html! {
        @if level != Level::Good {
            section class={ "verdict " (class(level)) } {
                p.word { (Plain(&input.path)) ": " (word(level)) }
                (list(found, findings))
            }
        }
    }
}

fn list<'a>(checks: impl IntoIterator<Item = &'a Check>, findings: &Findings) -> Markup {
    html! { ul.checks { @for check in checks { (item(check, findings)) } } }
}

fn item(check: &Check, findings: &Findings) -> Markup {
    html! { li class=(class(check.level)) { (sentence(&check.text, findings)) } }
}

const fn class(level: Level) -> &'static str {
    match level {
        Level::Good => "good",
        Level::Doubt => "doubt",
        Level::Bad => "bad",
    }
}

/// A symbol for each level, in addition to its color.
fn mark(level: Level) -> Markup {
    let sign = match level {
        Level::Good => "\u{2713}",
        Level::Doubt => "!",
        Level::Bad => "\u{2717}",
    };
    html! { b class=(class(level)) { (sign) } }
}
