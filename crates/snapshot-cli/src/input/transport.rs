//! The locations that snapshots are published to and fetched from.

use clap::builder::{OsStringValueParser, TypedValueParser};
use snapshot_transport::{
    BucketStore, DirectoryStore, Location, Store, StoreError, ignored_settings,
};

use crate::error::{CliError, Result};
use crate::output::{Escaped, Output, quoted};

/// Parses a location. What is not UTF-8 can only be a directory.
pub(crate) fn location() -> impl TypedValueParser<Value = Location> {
    OsStringValueParser::new().try_map(|text| match text.into_string() {
        Ok(text) => text.parse(),
        Err(path) => Ok(Location::Directory(path.into())),
    })
}

/// The option `name` for each of `locations`. A password is shown as ***, and a query is not shown at all.
pub(crate) fn location_options(name: &str, locations: &[Location]) -> String {
    let option = |location: &Location| {
        let query = match location {
            Location::Http(url) | Location::Walrus(url) if url.query().is_some() => "?***",
            _ => "",
        };
        format!(" {name} {}", quoted(&format!("{location}{query}")))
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
        let done = match location {
            Location::Directory(path) => {
                DirectoryStore::open(path.clone(), progress).and_then(|store| work(&store))
            }
            Location::Bucket(address) => {
                BucketStore::open(address, progress, &on_delay).and_then(|store| work(&store))
            }
            _ => return Err(read_only(location)),
        };
        done.map_err(|error| CliError::store(location, error))
    })
}

fn read_only(location: &Location) -> CliError {
    let message = format!("{location} is read-only: use the directory or bucket that it serves");
    let advice = match location {
        Location::Walrus(_) => "",
        _ => "a Walrus publisher's URL starts with walrus+https://",
    };
    CliError::new("transport", message).advise(advice)
}

pub(crate) fn note_delay(out: &Output) -> impl Fn(&str) {
    move |reason| {
        out.meter().make_room();
        out.note(format_args!("trying again: {}", Escaped(reason)));
    }
}
