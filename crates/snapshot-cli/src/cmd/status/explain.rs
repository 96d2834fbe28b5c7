//! Explains a verdict: shows the rows that differ, and suggests the repair.

use std::env;
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use super::facts::{Claim, Id, Rows, Source};
use super::gather::Check;
use super::other::Other;
use super::record::Diff;
use super::verdict::{Status, Verdict, is_trusted};
use crate::input::{HEADER_VARIABLE, location_options, peers};
use crate::output::{Escaped, Output};

const TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// The textfile of `blob-snapshot-status.service`.
const SERVICE_TEXTFILE: &str = "/var/lib/blob-snapshot/blob-snapshot.prom";

/// The words of a repair that the operator must replace.
const GAPS: [&str; 3] = ["***", " URL ", " MIRROR"];

const NO_SNAPSHOT: &str =
    "a running node writes one at the next epoch boundary, unless it is catching up";
const SAME_ROWS: &str = "the three tables are equal, and only the framings or format versions differ, so no repair is needed";
const REPAIR: &str = "to repair the node and keep its slivers, run:";
const REPAIR_IF_ROWS: &str = "the rows were not compared. If both snapshots have the same format version, \
     run these commands to repair the node and keep its slivers:";
const NO_MAJORITY: &str = "either side may be wrong: add more operators with --peer (an http:// peer cannot justify a repair), or compare \
                           fingerprints with them (docs/divergence.md, \"Find the wrong node\")";

#[derive(Default, Serialize)]
pub(super) struct Explanation {
    diff: Option<Diff>,
    advice: Option<&'static str>,
    repair: Vec<String>,
}

impl Explanation {
    pub(super) fn new(check: &mut Check<'_>, verdict: &Verdict, out: &mut Output) -> Self {
        let mut it = Self::default();
        let Some((epoch, id)) = verdict.compared.zip(verdict.other) else {
            let has_none = verdict.status == Status::Behind && check.facts.epoch.is_none();
            it.advice = has_none.then_some(NO_SNAPSHOT);
            return it;
        };
        let other = check.other(epoch, id);
        if !check.args.no_diff {
            other.diff(&mut check.node, TIMEOUT, out);
            // A state that cannot be saved was reported with the verdict.
            let _ = check.node.save(out);
        }
        let own = &check.node.kept[&epoch].record;
        let has_same_rows = own.rows_of(id) == Rows::Equal || id == Id::Content(own.tables);
        it.diff = own.diff(id).cloned();
        if verdict.can_repair && !has_same_rows {
            it.repair = repair(check, &other);
        }
        it.advice = Some(match &it.diff {
            _ if has_same_rows => SAME_ROWS,
            _ if it.repair.is_empty() => NO_MAJORITY,
            Some(_) => REPAIR,
            None => REPAIR_IF_ROWS,
        });
        if let Some(gap) = GAPS.iter().find(|gap| it.repair.concat().contains(*gap)) {
            out.warn(format_args!(
                "the repair command hides a secret, or lacks a URL: replace {} before you run it",
                gap.trim()
            ));
        }
        #[cfg(feature = "database")]
        if let Some(db) = check.args.db().ok().and_then(|it| it.canonicalize().ok())
            && let kept = snapshot_store::restore::kept(&db)
            && kept.exists()
            && !it.repair.is_empty()
        {
            out.warn(format_args!(
                "delete or rename {} before the repair: an earlier --keep-old left it",
                Escaped(kept.display())
            ));
        }
        it
    }
}

/// The commands that install `other`; none if `bootstrap` would not believe two of the peers that have it.
fn repair(check: &Check<'_>, other: &Other) -> Vec<String> {
    let (args, claims) = (check.args, &check.facts.claims);
    let has_it =
        |source: Source| (claims.iter()).any(|it| it.id == other.id && it.source == source);
    // The peers also supply the list of invalid blobs.
    let mut peers = peers::distinct(&args.peer, drop);
    peers.retain(|it| it.is_authenticated() && has_it(Source::Peer(it.to_string())));
    let mut mirrors = location_options("--peer", &peers) + &location_options("--from", &args.from);
    if !other.certified && peers.len() < 2 {
        return Vec::new();
    } else if mirrors.is_empty() && check.aggregator().is_none() {
        mirrors += " --from MIRROR";
    }
    // `bootstrap` takes the newest epoch on which these peers agree, where the other peers may outvote them.
    let is_doubtful = |it: &Claim| it.epoch > other.epoch && !is_trusted(&check.facts, it);
    let proof = match other.certified {
        true => " --certified".to_owned(),
        false if claims.iter().any(is_doubtful) => format!(" --epoch {}", other.epoch),
        false => String::new(),
    };
    let keep = env::var_os(HEADER_VARIABLE).map(|_| format!(" --preserve-env={HEADER_VARIABLE}"));
    let (keep, chain) = (keep.unwrap_or_default(), args.chain.as_options());
    let (db, same) = (args.db_option(), args.as_options());
    let bootstrap = format!(
        "sudo{keep} -u walrus blob-snapshot bootstrap{chain} --replace-tables --keep-old{proof}{db}{mirrors}"
    );
    let service = |verb| format!("sudo systemctl {verb} walrus-node");
    // Only the service can clear its own failure and its metrics.
    let textfile = Path::new(SERVICE_TEXTFILE);
    let refresh = if textfile.exists() && args.textfile.as_ref().is_none_or(|it| it == textfile) {
        "sudo systemctl restart blob-snapshot-status".to_owned()
    } else {
        format!("sudo{keep} -u walrus blob-snapshot status{chain}{same}")
    };
    vec![service("stop"), bootstrap, service("start"), refresh]
}

impl Display for Explanation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let lines = self.diff.iter().flat_map(|diff| &diff.lines);
        for line in lines.map(String::as_str).chain(self.advice) {
            writeln!(f, "{}", Escaped(line))?;
        }
        (self.repair.iter()).try_for_each(|command| writeln!(f, "  {command}"))
    }
}
