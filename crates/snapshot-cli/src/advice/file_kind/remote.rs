//! Advice for an operator who passed a URL or a store where a local file is needed: which command
//! downloads the file.
//!
//! This module sends no requests. It guesses from a URL's text whether the URL is a file or a
//! store.

use std::path::Path;

use snapshot_file::compression::{Foreign, is_named_compressed};
use snapshot_file::naming::ArtifactName;
use snapshot_format::Epoch;

use crate::advice::command_line::{printable_value, quoted_command};
use crate::advice::hint::{quoted_path, unused_path};
use crate::advice::verbatim::suggested;

/// The file that lists a store's snapshots. A directory that has this file is a store.
pub(super) const CATALOG: &str = "catalog.json";

/// The endings of the uncompressed files that operators send each other.
const FILE_SUFFIXES: [&str; 4] = [".bin", ".tar", ".json", ".invalid-blobs"];

/// A URL that was given instead of a path.
pub(crate) struct Link<'a> {
    url: &'a str,
    scheme: &'a str,
    /// The part between the host's slash and the query.
    path: &'a str,
}

impl<'a> Link<'a> {
    pub(crate) fn parse(given: &'a Path) -> Option<Self> {
        // Mail programs put brackets around addresses.
        let url = given.to_str()?.trim_matches(['<', '>', ' ']);
        let (scheme, address) = url.split_once("://")?;
        let is_valid_scheme = scheme
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '+');
        if !is_valid_scheme || given.exists() {
            return None;
        }

        let address = address.split(['?', '#']).next()?;
        let (_host, path) = address.split_once('/').unwrap_or_default();
        Some(Self { url, scheme, path })
    }

    fn file_name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Whether this is the URL of one file, or of a blob on an aggregator (a Walrus HTTP server).
    /// The URL of a catalog counts as a store, not as a file.
    pub(crate) fn is_file(&self) -> bool {
        let name = self.file_name();
        let has_suffix = FILE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
            || is_named_compressed(name.as_ref())
            || Foreign::of_name(name.as_ref()).is_some();
        let is_aggregator_blob = self.path.contains("v1/blobs/");
        (has_suffix && name != CATALOG) || is_aggregator_blob
    }

    fn is_bucket(&self) -> bool {
        matches!(self.scheme, "s3" | "gs" | "az")
    }

    /// The epoch, if this is the URL of a snapshot in a store. A store has each snapshot in a
    /// directory that is named after its epoch.
    fn epoch_in_store(&self) -> Option<Epoch> {
        let epoch = ArtifactName::parse(self.file_name())?.epoch;
        let directory = self.path.rsplit('/').nth(1)?;
        (directory == epoch.to_string()).then_some(epoch)
    }

    pub(super) fn advice_on_snapshot(&self) -> String {
        let epoch = self.epoch_in_store();
        if self.is_bucket() && epoch.is_some() {
            return advice_on_store(self.url.as_ref(), epoch);
        }
        if self.is_file() {
            return self.advice_on_file();
        }
        let store_advice = advice_on_store(self.url.as_ref(), None);
        format!("if it is one file, download it first; if it is a store, {store_advice}")
    }

    pub(super) fn advice_on_file(&self) -> String {
        if self.is_bucket() {
            return "download it with the bucket's own client, and pass the file".to_owned();
        }

        // The URL may come from someone else, who must not be able to make the suggested command
        // write a file such as `.profile`.
        let name = match self.file_name().trim_start_matches(['.', '-']) {
            "" => "download",
            name => name,
        };
        let target = quoted_path(&unused_path(name));
        // `curl` does not know the prefix that marks an aggregator's URL.
        let url = printable_location(self.url.trim_start_matches("walrus+"));
        let curl = quoted_command(&format!("curl -fL -o {target} {url}"));
        format!("download it first: {curl}")
    }
}

/// How to get the snapshot of `epoch`, or else the newest one, from `store`.
pub(super) fn advice_on_store(store: &Path, epoch: Option<Epoch>) -> String {
    let is_usable_as_peer = can_be_peer(store);
    let store = printable_location(&store.to_string_lossy());
    let mut options = format!("-o {}", quoted_path(&unused_path("snapshot.bin")));
    if let Some(epoch) = epoch {
        options += &format!(" --epoch {epoch}");
    }

    let fetch = if is_usable_as_peer {
        let command = suggested(&format!("blob-snapshot fetch --peer {store} {options}"));
        format!("fetch a snapshot on this store's word alone with {command}")
    } else {
        let command = suggested(&format!(
            "blob-snapshot fetch --from {store} --expect-blob-id BLOB_ID {options}"
        ));
        format!(
            "fetch a snapshot with {command} (replace BLOB_ID with an ID from a source you trust)"
        )
    };
    let inspect = quoted_command(&format!("blob-snapshot inspect {store}"));
    format!("{fetch}, or list all epochs with {inspect}")
}

/// Quotes a URL or path for a shell, or returns a placeholder if it may contain a secret.
fn printable_location(location: &str) -> String {
    let no_option = "";
    printable_value(location, no_option)
}

fn can_be_peer(store: &Path) -> bool {
    let location = store.to_string_lossy().parse();
    location.is_ok_and(|location| crate::advice::peer_location::can_be_peer(&location))
}
