//! `status`: compares the node's snapshot with the chain, with peers and with a reference file.
//!
//! `sources` collects what others claim, `node` derives and keeps our own values, and `verdict` compares the two.

mod args;
mod claim;
mod explain;
mod node;
mod record;
mod reference;
mod report;
mod sources;
mod verdict;
mod watch;

pub(crate) use self::args::{HELP, StatusArgs};
use self::node::write_atomically;
use self::report::{Report, Status};
use self::verdict::Check;
use crate::error::{Exit, Result};
use crate::interrupt::signal_behind;
use crate::output::{Output, one_line, require_outside};

pub(crate) fn run(mut args: StatusArgs, out: &mut Output) -> Result<()> {
    if args.snapshot_dir.is_none() {
        args.chain = args.chain.or_default_config();
    }
    if args.as_watch {
        return watch::run(Check::open(&args, out)?, out);
    }
    for (path, option) in [(&args.state, "--state"), (&args.textfile, "--textfile")] {
        let mut dirs = path.iter().flat_map(|path| path.ancestors());
        if let (Some(path), Some(dir)) = (path, dirs.find(|dir| dir.join(".").is_dir())) {
            require_outside(path, &dir.join("."), option)?;
        }
    }
    let (mut report, errors) = match Check::open(&args, out) {
        Ok(check) => check.run(out),
        Err(error) if error.exit == Exit::Usage => {
            // The previous verdict must not stay in the metrics. The usage error is the one to report.
            let _ = write_metrics(&args, &Report::default(), out);
            return Err(error);
        }
        Err(error) => (Report::default(), vec![error]),
    };
    out.exit = report.status.exit();
    for error in errors {
        // An error of the chain has one line for each full node.
        let problem = one_line(&error).replace("\\n  ", " ");
        report.problems.push(problem.clone());
        if signal_behind(&error).is_some() {
            return Err(error);
        } else if report.status == Status::Unchecked {
            out.error(&error.exiting(Exit::Unusable));
        } else {
            out.warn_with_hint(&problem, &error);
        }
    }
    let written = write_metrics(&args, &report, out);
    out.result(&report).and(written)
}

fn write_metrics(args: &StatusArgs, report: &Report, out: &mut Output) -> Result<()> {
    args.textfile.clone().map_or(Ok(()), |path| {
        write_atomically(path, &report.metrics(), out)
    })
}
