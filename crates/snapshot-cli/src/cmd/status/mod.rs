//! `status`: compares the node's snapshot with the chain, with peers and with a reference file.
//!
//! `gather` collects the `facts`, and `verdict` decides. The textfile and `report` publish the verdict. Only then does
//! `explain` download the other snapshot.

mod args;
mod explain;
mod facts;
mod gather;
mod node;
mod other;
mod record;
mod reference;
mod report;
mod sources;
mod state_dir;
mod textfile;
mod verdict;
mod watch;

use std::{env, fs, mem};

pub(crate) use self::args::{HELP, StatusArgs};
use self::explain::Explanation;
use self::facts::Facts;
use self::gather::Check;
use self::other::DOWNLOAD;
use self::report::Report;
use self::textfile::{Gauges, Textfile};
use self::verdict::{Status, Verdict, verdict};
use crate::error::{Exit, Result};
use crate::interrupt::signal_behind;
use crate::output::{Output, require_outside_database};

pub(crate) fn run(mut args: StatusArgs, out: &mut Output) -> Result<()> {
    if args.snapshot_dir.is_none() {
        args.chain = args.chain.or_default_config();
    }
    if args.as_watch {
        return watch::run(Check::open(&args, out)?, out);
    }
    let open = |path| Textfile::open(path, args.node_name.as_deref(), out);
    let textfile = args.textfile.as_deref().map(open).transpose()?;
    (args.state.iter()).try_for_each(|dir| require_outside_database(dir, "--state"))?;

    let mut check = match Check::open(&args, out) {
        Ok(check) => check,
        Err(error) if error.exit == Exit::Usage => return Err(error),
        Err(error) => {
            let (facts, verdict) = (Facts::default(), Verdict::default());
            let written = write_metrics(textfile.as_ref(), verdict.status, &facts, out);
            let report = Report::new(&facts, &verdict, None, vec![error], out);
            return out.result(&report).and(written);
        }
    };
    let compared = check.compare(out);
    let mut errors = mem::take(&mut check.sources.errors);
    let saved = check.node.save(out);
    check.facts.is_state_lost = saved.is_err();
    let verdict = match compared {
        Ok(()) => verdict(&check.facts),
        Err(error) if signal_behind(&error).is_some() => return Err(error),
        Err(error) => {
            errors.push(error);
            Verdict::default()
        }
    };
    errors.extend(saved.err());

    let written = write_metrics(textfile.as_ref(), verdict.status, &check.facts, out);
    let mut report = Report::new(&check.facts, &verdict, Some(&check.node), errors, out);
    out.line(&report)?;
    if verdict.status == Status::Agrees {
        // The download explained a difference that no longer exists.
        let _ = check.node.state_dir.file(DOWNLOAD).map(fs::remove_file);
    }
    report.explanation = Explanation::new(&mut check, &verdict, out);
    out.line(&report.explanation)?;
    out.json_result(&report).and(written)
}

fn write_metrics(
    file: Option<&Textfile>,
    status: Status,
    facts: &Facts,
    out: &mut Output,
) -> Result<()> {
    let Some(file) = file else { return Ok(()) };
    let chain = facts.chain.as_ref();
    let certified = chain.and_then(|chain| chain.last_certified_epoch);
    let gauges = Gauges {
        epochs: [facts.epoch, chain.map(|chain| chain.epoch), certified],
        is_repaired: status == Status::Pending && facts.epoch.is_none(),
    };
    file.warn_of_duplicate(out);
    file.write(&format!("{status:?}").to_lowercase(), &gauges, out)
}

/// Withdraws the last verdict from the textfile of a `status` command line that cannot be parsed.
pub(crate) fn withdraw_verdict(out: &mut Output) {
    let words = Vec::from_iter(env::args_os().map(|it| it.to_string_lossy().into_owned()));
    let value = |option: &str| {
        let is_other = |word: &&String| word.split('=').next() != Some(option);
        let mut words = words.iter().skip_while(is_other);
        let attached = words.next()?.split_once('=').map(|(_, value)| value);
        attached.or(words.next().map(String::as_str))
    };
    // The mistake may be the path itself, so no other kind of file is replaced.
    let textfile = value("--textfile").filter(|it| it.ends_with(".prom"));
    if let Some(path) = textfile.filter(|_| words.iter().any(|it| it == "status")) {
        let _ = Textfile::open(path.as_ref(), value("--node-name"), out);
    }
}
