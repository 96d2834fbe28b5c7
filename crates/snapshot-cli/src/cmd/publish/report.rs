//! Reports what `publish` has sent to a location.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::Serialize;
use snapshot_format::BlobId;
use snapshot_transport::{Location, Published, Sent};

use super::args::PublishArgs;
use crate::advice::hint::quoted_path;
use crate::advice::verbatim::suggested;
use crate::error::Result;
use crate::interrupt;
use crate::output::{Escaped, Output, bytes, joined};

#[derive(Debug, Default, Serialize)]
pub(super) struct LocationReport {
    location: String,
    /// What was not there yet; `null` if it could not be published.
    sent: Option<Vec<Sent>>,
    replaced: Option<BlobId>,
    error: Option<String>,
}

/// Decides the wording of a result.
#[derive(Clone, Copy)]
pub(super) enum Activity {
    Sending,
    DryRun,
    /// The node has no snapshot, so the store is not up to date although nothing is sent.
    NothingToSend,
}

impl Activity {
    pub(super) const fn of(args: &PublishArgs) -> Self {
        if args.dry_run {
            Self::DryRun
        } else {
            Self::Sending
        }
    }
}

/// Prints the result for one location. A failure there does not stop the others.
pub(super) fn report(
    location: &Location,
    published: Result<Published>,
    activity: Activity,
    out: &mut Output,
) -> Result<LocationReport> {
    let mut report = LocationReport {
        location: location.to_string(),
        ..LocationReport::default()
    };
    match published {
        Ok(published) => {
            if let Location::Directory(directory) = location
                && let Some((closed, command)) = closed_to_others(directory)
            {
                out.warn(format_args!(
                    "only its owner can read {}, so a web server cannot serve it: run {}",
                    Escaped(closed.display()),
                    suggested(&command)
                ));
            }
            let sent = describe_sent(&published.sent, activity);
            out.sentence(format_args!("{}: {sent}", Escaped(location)))?;
            report.sent = Some(published.sent);
            report.replaced = published.replaced;
        }
        Err(error) if interrupt::causing_signal(&error).is_some() => return Err(error),
        Err(error) => report.error = Some(out.failed(&error)),
    }
    Ok(report)
}

fn describe_sent(sent: &[Sent], activity: Activity) -> String {
    let verb = match activity {
        Activity::Sending => "sent",
        Activity::DryRun => "would send",
        Activity::NothingToSend => return "nothing to send".to_owned(),
    };
    if sent.is_empty() {
        return "already up to date".to_owned();
    }
    let names = joined(sent.iter().map(|file| &file.name), ", ");
    let size = sent.iter().filter_map(|file| file.size).sum();
    format!("{verb} {names} ({})", bytes(size))
}

/// The directories on the way to `store` that a web server cannot pass, as under a strict umask.
/// Returns the outermost one, and the commands that open them all.
fn closed_to_others(store: &Path) -> Option<(PathBuf, String)> {
    const READ: u32 = 0o4;
    const SEARCH: u32 = 0o1;

    let store = store.canonicalize().ok()?;
    let mut outermost = None;
    let mut commands = Vec::new();
    for directory in store.ancestors() {
        let (needed, change) = if directory == store {
            (READ | SEARCH, "-R a+rX")
        } else {
            (SEARCH, "o+x")
        };
        if fs::metadata(directory).is_ok_and(|metadata| !grants(&metadata, needed)) {
            commands.push(format!("chmod {change} {}", quoted_path(directory)));
            outermost = Some(directory.to_path_buf());
        }
    }
    Some((outermost?, commands.join(" && ")))
}

/// Whether a user other than the owner may have the `needed` permission bits.
fn grants(directory: &fs::Metadata, needed: u32) -> bool {
    let others_have_it = directory.mode() & needed == needed;
    let group_has_it = (directory.mode() >> 3) & needed == needed;
    // Debian gives each user a private group with the same number. Any other group may be the web
    // server's.
    let is_shared_group = directory.gid() != directory.uid();
    others_have_it || (is_shared_group && group_has_it)
}
