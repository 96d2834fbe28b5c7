//! Reports what `publish` has sent to one location, such as a directory or a bucket. It also warns
//! if the permissions of a directory keep a web server from serving it.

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

/// The JSON result for one location.
#[derive(Debug, Default, Serialize)]
pub(super) struct LocationReport {
    location: String,
    /// The files that were sent, because the location lacked them; `null` if publishing failed.
    sent: Option<Vec<Sent>>,
    /// The snapshot of the same epoch that was replaced, if any.
    replaced: Option<BlobId>,
    error: Option<String>,
}

/// What the command has done, which decides the wording of its result.
#[derive(Clone, Copy)]
pub(super) enum Activity {
    Sending,
    DryRun,
    /// The node has no snapshot. Nothing is sent, but "already up to date" would be wrong.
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

/// Prints the result for one location. A failure to publish is printed and recorded instead of
/// returned, so that the caller continues with the other locations. An interruption is returned.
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
                && let Some(problem) = find_permission_problem(directory)
            {
                out.warn(format_args!(
                    "only its owner can read {}, so a web server cannot serve it: run {}",
                    Escaped(problem.outermost_directory.display()),
                    suggested(&problem.fix_command)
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

/// Directories whose permissions keep a web server from reading a store.
struct PermissionProblem {
    outermost_directory: PathBuf,
    /// A shell command that corrects the permissions of all these directories.
    fix_command: String,
}

/// Checks that other users can read `store`, and can pass through its parent directories. A strict
/// umask prevents that, for example.
fn find_permission_problem(store: &Path) -> Option<PermissionProblem> {
    const READ: u32 = 0o4;
    const SEARCH: u32 = 0o1;

    let store = store.canonicalize().ok()?;
    let mut outermost = None;
    let mut commands = Vec::new();
    for directory in store.ancestors() {
        let (needed, chmod_args) = if directory == store {
            (READ | SEARCH, "-R a+rX")
        } else {
            (SEARCH, "o+x")
        };
        if fs::metadata(directory).is_ok_and(|metadata| !grants_to_non_owner(&metadata, needed)) {
            commands.push(format!("chmod {chmod_args} {}", quoted_path(directory)));
            outermost = Some(directory.to_path_buf());
        }
    }
    Some(PermissionProblem {
        outermost_directory: outermost?,
        fix_command: commands.join(" && "),
    })
}

/// Whether a user other than the owner may have the `needed` permission bits.
fn grants_to_non_owner(directory: &fs::Metadata, needed: u32) -> bool {
    let others_have_it = directory.mode() & needed == needed;
    let group_has_it = (directory.mode() >> 3) & needed == needed;
    // Debian gives each user a private group whose ID equals the user ID. Any other group may
    // include the web server.
    let is_shared_group = directory.gid() != directory.uid();
    others_have_it || (is_shared_group && group_has_it)
}
