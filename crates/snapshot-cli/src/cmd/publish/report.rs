//! Reports what `publish` has sent to a location.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::Serialize;
use snapshot_format::BlobId;
use snapshot_transport::{Location, Published, Sent};

use crate::error::Result;
use crate::hint::quoted_path;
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

/// Prints the result for one location. A failure there does not stop the others.
pub(super) fn report(
    location: &Location,
    published: Result<Published>,
    dry_run: bool,
    out: &mut Output,
) -> Result<LocationReport> {
    let mut report = LocationReport {
        location: location.to_string(),
        ..LocationReport::default()
    };
    match published {
        Ok(published) => {
            if let Location::Directory(directory) = location
                && let Some((closed, command)) = closed(directory)
            {
                out.warn(format_args!(
                    "only its owner can read {}, so a web server cannot serve it: run `{command}`",
                    Escaped(closed.display())
                ));
            }
            let sent = describe_sent(&published.sent, dry_run);
            out.line(format_args!("{}: {sent}", Escaped(location)))?;
            report.sent = Some(published.sent);
            report.replaced = published.replaced;
        }
        Err(error) if interrupt::signal_behind(&error).is_some() => return Err(error),
        Err(error) => report.error = Some(out.failed(&error)),
    }
    Ok(report)
}

fn describe_sent(sent: &[Sent], dry_run: bool) -> String {
    if sent.is_empty() {
        return "already up to date".to_owned();
    }
    let names = joined(sent.iter().map(|file| &file.name), ", ");
    let size = sent.iter().filter_map(|file| file.size).sum();
    let verb = if dry_run { "would send" } else { "sent" };
    format!("{verb} {names} ({})", bytes(size))
}

/// The first directory on the way to a store that is closed to all but its owner, as if it was made under a strict umask,
/// and the commands that open the whole way.
fn closed(store: &Path) -> Option<(PathBuf, String)> {
    let (store, mut first, mut commands) = (store.canonicalize().ok()?, None, Vec::new());
    for directory in store.ancestors() {
        let (change, needed) = match directory == store {
            true => ("-R a+rX", 0o5),
            false => ("o+x", 0o1),
        };
        let Ok(metadata) = fs::metadata(directory) else {
            continue;
        };
        // A group with the number of the owner is his own, as Debian makes them. Any other may be that of the web server.
        let is_shared = metadata.gid() != metadata.uid();
        let group = if is_shared { metadata.mode() >> 3 } else { 0 };
        if group & needed != needed && metadata.mode() & needed != needed {
            commands.push(format!("chmod {change} {}", quoted_path(directory)));
            first = Some(directory.to_path_buf());
        }
    }
    Some((first?, commands.join(" && ")))
}
