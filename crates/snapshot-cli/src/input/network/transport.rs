//! Parses, prints and opens *locations*: the directories, buckets and URLs that snapshots are
//! published to and fetched from.

use std::path::Path;

use clap::builder::{OsStringValueParser, TypedValueParser};
use snapshot_format::Epoch;
use snapshot_transport::{
    BucketStore, DirectoryStore, Location, Store, StoreError, ignored_settings,
};

use crate::error::{Cause, CliError, FailureKind, Result};
use crate::output::{Escaped, Output, quoted, without_secrets};

/// A location to download from, which may have been given as a link to one of its files.
#[derive(Clone, Debug)]
pub(crate) struct LinkedLocation {
    pub(crate) location: Location,
    /// The epoch of the linked file.
    pub(crate) epoch: Option<Epoch>,
}

/// Parses a location.
pub(crate) fn location() -> impl TypedValueParser<Value = Location> {
    linked_location().map(|linked| linked.location)
}

/// Parses a location, and the epoch that it links to. A value that is not UTF-8 can only be a
/// directory.
pub(crate) fn linked_location() -> impl TypedValueParser<Value = LinkedLocation> {
    OsStringValueParser::new().try_map(|text| -> Result<LinkedLocation, Cause> {
        let (location, epoch) = match text.into_string() {
            Ok(text) if is_list_of_locations(&text, Path::new(".")) => {
                return Err("it has several locations: repeat the option for each one".into());
            }
            Ok(text) => Location::parse_with_epoch(&text)?,
            Err(path) => (Location::Directory(path.into()), None),
        };
        Ok(LinkedLocation { location, epoch })
    })
}

/// Guesses whether `text` is a list such as `A,B`, rather than a single URL or directory that
/// happens to contain a separator. Relative paths start at `base`.
pub(super) fn is_list_of_locations(text: &str, base: &Path) -> bool {
    let before_query = text.split('?').next().unwrap_or_default();
    let parts: Vec<&str> = before_query
        .split([',', ';', ' '])
        .filter(|part| !part.is_empty())
        .collect();
    if parts.len() < 2 || base.join(text).exists() {
        return false;
    }

    let is_url = |part: &&str| part.contains("://");
    let is_directory = |part: &&str| base.join(part).is_dir();

    // Detect `https://a,b`. In `scheme://user:password@host/path`, the password may contain a
    // comma, but the host cannot.
    let authority = before_query.split('/').nth(2).unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    let has_several_hosts = is_url(&parts[0]) && host.contains(',');
    let has_later_url = parts[1..].iter().any(is_url);
    if has_several_hosts || has_later_url {
        return true;
    }

    parts.iter().all(|part| is_url(part) || is_directory(part))
}

/// Formats `locations` for a suggested command, each as a value of the option `name`. Passwords and
/// URL queries are replaced by `***`.
pub(crate) fn location_options(name: &str, locations: &[Location]) -> String {
    let option = |location: &Location| {
        let query = match location {
            Location::Http(url) | Location::Walrus(url) if url.query().is_some() => "?***",
            _ => "",
        };
        // Mask secrets before quoting. Quoting may change a secret's characters, and the masking of
        // the final output would then miss it.
        let shown = without_secrets(format!("{location}{query}"));
        format!(" {name} {}", quoted(&shown))
    };
    locations.iter().map(option).collect()
}

/// Runs `work` with the store at `location`, and shows its progress. A signal cancels it.
pub(crate) fn with_store<T>(
    location: &Location,
    out: &mut Output,
    work: impl FnOnce(&dyn Store) -> Result<T, StoreError>,
) -> Result<T> {
    out.warn_all(ignored_settings(location));
    let on_delay = note_delay(out);
    out.meter().stages(|progress| {
        let result = match location {
            Location::Directory(path) => {
                DirectoryStore::open(path.clone(), progress).and_then(|store| work(&store))
            }
            Location::Bucket(address) => {
                BucketStore::open(address, progress, &on_delay).and_then(|store| work(&store))
            }
            _ => return Err(read_only(location)),
        };
        result.map_err(|error| CliError::store(location, error))
    })
}

fn read_only(location: &Location) -> CliError {
    let message = format!("{location} is read-only: use the directory or bucket that it serves");
    let advice = match location {
        Location::Walrus(_) => "",
        _ => "a Walrus publisher's URL starts with walrus+https://",
    };
    CliError::new(FailureKind::Transport, message).advise(advice)
}

/// Returns a callback that tells the user why a request is being retried.
pub(crate) fn note_delay(out: &Output) -> impl Fn(&str) {
    move |reason| {
        out.meter().erase_bar();
        out.note(format_args!("trying again: {}", Escaped(reason)));
    }
}
