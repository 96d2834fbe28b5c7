//! Places that snapshots are published to and fetched from, and the options for fetching.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{ArgGroup, Args, ValueHint};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use snapshot_file::{Progress, with_causes};
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::{
    BucketStore, DirectoryStore, Event, FetchError, FetchOptions, FetchedInvalidBlobs, Found,
    Location, Proof, Refusal, SourceFailure, Store, StoreError, fetch_invalid_blobs, find,
    ignored_settings,
};
use snapshot_trust::{Committee, ShardCount, Threshold};

use crate::args::{ByteSize, threads};
use crate::error::{CliError, Result};
use crate::hint::advice_on_access;
use crate::input::{
    ChainArgs, Signers, parse_expected_blob_id, read_committee, shards, warn_of_low_threshold,
    writing_command_of,
};
use crate::output::{Escaped, Meter, Output};
use crate::{decimal, input, interrupt};

/// Parses a location. What is not UTF-8 can only be a directory.
pub(crate) fn location() -> impl TypedValueParser<Value = Location> {
    OsStringValueParser::new().try_map(|text| match text.into_string() {
        Ok(text) => text.parse(),
        Err(path) => Ok(Location::Directory(path.into())),
    })
}

/// Runs `work` with the store at `location`, and shows its progress. A signal cancels it.
pub(crate) fn with_store<T>(
    location: &Location,
    out: &mut Output,
    work: impl FnOnce(&dyn Store) -> Result<T, StoreError>,
) -> Result<T> {
    ignored_settings(location)
        .into_iter()
        .for_each(|it| out.warn(it));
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

/// Fails if the partial download of `output` exists and this user may not continue it, as after a run with sudo.
pub(crate) fn require_resumable(output: &Path) -> Result<()> {
    let mut part = output.as_os_str().to_owned();
    part.push(".part");
    let Err(errno @ (Errno::ACCESS | Errno::ROFS)) =
        access(&part, Access::READ_OK | Access::WRITE_OK)
    else {
        return Ok(());
    };
    let error = CliError::new("transport", io::Error::from(errno));
    let error = error.context(format_args!("cannot resume {}", part.display()));
    Err(error.advise(advice_on_access(part.as_ref(), errno.kind())))
}

pub(crate) fn note_delay(out: &Output) -> impl Fn(&str) {
    move |reason| {
        out.meter().make_room();
        out.note(format_args!("trying again: {}", Escaped(reason)));
    }
}

/// Options for fetching a snapshot. Flatten them last: clap puts the options that follow under the last heading.
#[derive(Debug, Args)]
#[command(group(
    ArgGroup::new("proof").args(["certified", "expect_blob_id", "expect_blob_id_decimal", "committee"])
))]
pub(crate) struct FetchingArgs {
    /// Directory, web server, bucket or Walrus aggregator (walrus+https://HOST) to fetch from; repeat for more mirrors
    /// [default with --certified: the network's public aggregator]
    #[arg(long, value_name = "URL", value_parser = location(), value_hint = ValueHint::Url, help_heading = SOURCE)]
    from: Vec<Location>,
    /// Fetch the snapshot of this epoch only
    #[arg(long, value_name = "N", help_heading = SOURCE)]
    epoch: Option<Epoch>,
    /// Oldest epoch to accept
    #[arg(long, value_name = "N", conflicts_with = "epoch", help_heading = SOURCE)]
    min_epoch: Option<Epoch>,
    /// Fail if the newest epoch's snapshot cannot be used; do not try an older one
    #[arg(long, help_heading = SOURCE)]
    no_fallback: bool,
    /// Use the newest snapshot that the chain has certified; implied by --config without another proof
    #[arg(long, conflicts_with = "n_shards", help_heading = PROOF)]
    certified: bool,
    /// Walrus blob ID of the snapshot, 43 characters, from a source you trust
    #[arg(long, value_name = "BLOB_ID", allow_hyphen_values = true, value_parser = parse_expected_blob_id, help_heading = PROOF)]
    expect_blob_id: Option<BlobId>,
    /// Expected Walrus blob ID as a decimal number, as chain explorers show it
    #[arg(long, value_name = "NUMBER", value_parser = decimal::parse, help_heading = PROOF)]
    expect_blob_id_decimal: Option<BlobId>,
    /// Number of shards that the expected blob ID is for
    #[arg(long, value_name = "N", default_value = "1000", value_parser = shards(), help_heading = PROOF)]
    n_shards: ShardCount,
    /// Committee whose signatures count, from a source you trust; repeat for more epochs
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = PROOF)]
    committee: Vec<PathBuf>,
    /// Number of shards that must have signed [default: more than two thirds]
    #[arg(long, value_name = "K", requires = "committee", help_heading = PROOF)]
    threshold: Option<u16>,
    #[command(flatten)]
    pub(crate) chain: ChainArgs,
    /// Concurrent requests per mirror
    #[arg(long, value_name = "N", default_value = "4", value_parser = threads(), help_heading = TRANSFER)]
    parallel: NonZeroUsize,
    /// Minimum bytes per second; a slower mirror's ranges are reassigned to other mirrors
    #[arg(long, value_name = "SIZE", default_value = "64KiB", help_heading = TRANSFER)]
    min_speed: ByteSize,
    /// Give up after this time; run the same command again to resume
    #[arg(long, value_name = "SECONDS", help_heading = TRANSFER)]
    timeout: Option<u64>,
    /// Progress on standard error: a bar on a terminal, a line of JSON each second, or nothing
    #[arg(long, value_name = "HOW", default_value = "auto", help_heading = TRANSFER)]
    progress: Meter,
    /// The kinds of warnings that were printed, each with its mirror. `bootstrap` fetches several times.
    #[arg(skip)]
    printed_warnings: Mutex<BTreeSet<String>>,
    /// The mirrors, once the default for `from` is known.
    #[arg(skip)]
    sources: OnceLock<Vec<Location>>,
}

const SOURCE: &str = "Source options";
const PROOF: &str = "Proof of origin (one is required)";
const TRANSFER: &str = "Transfer options";

impl FetchingArgs {
    /// The options of the library, for a node that can get events from `first_available_event` on.
    pub(crate) fn options(
        &self,
        first_available_event: Option<u64>,
        out: &mut Output,
    ) -> Result<FetchOptions> {
        let mut certified = Vec::new();
        let proof = match self.expect_blob_id.or(self.expect_blob_id_decimal) {
            Some(blob_id) => Proof::BlobId {
                blob_id,
                shards: self.n_shards,
            },
            None if self.is_certified() => {
                let (_, state, snapshots) = self.chain.certified(out)?;
                let stored = snapshots
                    .certified
                    .iter()
                    .filter(|snapshot| snapshot.end_epoch > state.epoch);
                certified.extend(stored.map(|snapshot| (snapshot.epoch, snapshot.blob_id)));
                let &(_, blob_id) = certified
                    .last()
                    .ok_or_else(|| CliError::new("chain", FetchError::NotCertified))?;
                Proof::BlobId {
                    blob_id,
                    shards: state.shards,
                }
            }
            None if self.committee.is_empty() => {
                return Err(CliError::usage(
                    "a proof is required: pass --certified, --config, --expect-blob-id or --committee",
                ));
            }
            None => {
                let documents = self.committee.iter().map(|path| read_committee(path));
                let committees: Vec<Committee> = documents.collect::<Result<_, _>>()?;
                if let (Some(threshold), Some(committee)) = (self.threshold, committees.first()) {
                    warn_of_low_threshold(threshold, committee.n_shards(), out);
                }
                Proof::Certificate {
                    committees,
                    threshold: self.threshold.map_or(Threshold::Quorum, Threshold::AtLeast),
                }
            }
        };
        let mut options = FetchOptions::new(self.sources()?, proof);
        let ignored: BTreeSet<_> = options.sources.iter().flat_map(ignored_settings).collect();
        ignored.into_iter().for_each(|it| out.warn(it));
        options.certified = certified;
        options.epoch = self.epoch;
        options.min_epoch = self.min_epoch;
        options.fallback = !self.no_fallback;
        options.first_available_event = first_available_event;
        options.parallel = self.parallel;
        options.min_speed = self.min_speed.0;
        options.timeout = self.timeout.map(Duration::from_secs);
        Ok(options)
    }

    /// Whether the chain is the proof.
    fn is_certified(&self) -> bool {
        let has_other = self
            .expect_blob_id
            .or(self.expect_blob_id_decimal)
            .is_some()
            || !self.committee.is_empty();
        self.certified || (self.chain.config_path().is_some() && !has_other)
    }

    /// The mirrors that were given, or else the network's public aggregator.
    fn sources(&self) -> Result<Vec<Location>> {
        let mut sources = self.from.clone();
        if sources.is_empty() && (self.certified || self.chain.is_given()) {
            sources.extend(
                self.chain
                    .or_default_config()
                    .chain()?
                    .and_then(|chain| chain.aggregator()),
            );
        }
        if sources.is_empty() {
            return Err(CliError::usage(
                "no mirror was given: pass --from; only Mainnet and Testnet have a public aggregator",
            ));
        }
        Ok(self.sources.get_or_init(|| sources).clone())
    }

    /// The kind of proof of the snapshot `found`, for results.
    pub(crate) fn proof_of(&self, found: &Found) -> input::Proof {
        match found.signed {
            Some(_) => input::Proof::Certificate,
            None if self.is_certified() => input::Proof::Chain,
            None => input::Proof::ExpectedBlobId,
        }
    }

    pub(crate) fn signers(&self) -> Signers<'_> {
        Signers {
            committees: &self.committee,
            threshold: self.threshold,
        }
    }

    pub(crate) fn find(&self, options: &FetchOptions, out: &mut Output) -> Result<Found> {
        self.run(out, |progress, on_event| find(options, progress, on_event))
    }

    /// Fetches the list of invalid blobs of `epoch`. If there is none, that is an error if a digest is `expected`.
    pub(crate) fn list(
        &self,
        options: &FetchOptions,
        epoch: Epoch,
        expected: Option<InvalidBlobsDigest>,
        out: &mut Output,
    ) -> Result<Option<FetchedInvalidBlobs>> {
        let fetched = self.run(out, |progress, on_event| {
            fetch_invalid_blobs(options, epoch, expected, progress, on_event)
        })?;
        if fetched.is_none() {
            if expected.is_some() {
                let message =
                    format!("no mirror has the expected list of invalid blobs for epoch {epoch}");
                return Err(CliError::new("transport", message));
            }
            out.warn(format_args!(
                "no mirror has the list of invalid blobs for epoch {epoch}, and a restored node may never become active without it: \
                 create it on a healthy node with `{}`",
                writing_command_of(epoch)
            ));
        }
        Ok(fetched)
    }

    /// Runs a job that fetches, and shows its progress and warnings. A signal cancels it.
    pub(crate) fn run<T>(
        &self,
        out: &mut Output,
        job: impl FnOnce(&Progress, &dyn Fn(Event<'_>)) -> Result<T, FetchError>,
    ) -> Result<T> {
        interrupt::clean_up_on_signals();
        let meter = out.meter_as(self.progress);
        let warnings = FetchWarnings {
            args: self,
            meter,
            out: RefCell::new(&mut *out),
            refused: RefCell::default(),
            lost: RefCell::default(),
        };
        let has_found = Cell::new(false);
        let on_event = |event: Event<'_>| match &event {
            Event::Refused { epoch, reason } => {
                let reason = refusal(*epoch, reason);
                warnings.refused.borrow_mut().push(reason);
            }
            Event::Lost(failure) => {
                if warnings.is_new("lost", failure) {
                    warnings.lost.borrow_mut().push(with_causes(*failure));
                }
                if has_found.get() && self.from.len() > 1 {
                    warnings.print_waiting();
                }
            }
            Event::Delayed(failure) => {
                if warnings.is_new("delayed", failure) {
                    warnings.print(format!("trying again: {}", with_causes(*failure)));
                }
            }
            _ => {
                has_found.set(true);
                warnings.print_waiting();
            }
        };
        let done = meter.stages(|progress| job(progress, &on_event));
        if let Err(error) = &done {
            warnings.drop_listed(error);
        }
        warnings.print_waiting();
        done.map_err(|error| {
            let proof = match self.expect_blob_id.or(self.expect_blob_id_decimal) {
                Some(blob_id) => format!("--expect-blob-id={blob_id} --n-shards {}", self.n_shards),
                None if self.is_certified() => "--certified".to_owned(),
                None => "--certificate CERTIFICATE --committee COMMITTEE".to_owned(),
            };
            CliError::fetch(error, self.sources.get().unwrap_or(&self.from), &proof)
        })
    }
}

/// The warnings of a job that fetches. Those that its error would list again wait until the job goes on.
struct FetchWarnings<'a> {
    args: &'a FetchingArgs,
    meter: Meter,
    out: RefCell<&'a mut Output>,
    refused: RefCell<Vec<String>>,
    lost: RefCell<Vec<String>>,
}

impl FetchWarnings<'_> {
    fn print(&self, warning: String) {
        self.meter.make_room();
        self.out.borrow_mut().warn(Escaped(warning));
    }

    fn print_waiting(&self) {
        for warning in self.refused.take() {
            self.print(warning);
        }
        for reason in self.lost.take() {
            self.print(format!("gave up on {reason}"));
        }
    }

    /// Whether no such warning was printed about the mirror. Each time that a mirror sends wrong bytes is worth a warning.
    fn is_new(&self, kind: &str, failure: &SourceFailure) -> bool {
        let warning = format!("{kind} {}", failure.source_name);
        let lock = self.args.printed_warnings.lock();
        let mut printed = lock.unwrap_or_else(PoisonError::into_inner);
        printed.insert(warning) || failure.reason.is_wrong()
    }

    fn drop_listed(&self, error: &FetchError) {
        if matches!(error, FetchError::Refused(_)) {
            self.refused.take();
        }
        let listed = with_causes(error);
        let mut lost = self.lost.borrow_mut();
        lost.retain(|reason| !listed.contains(reason));
    }
}

pub(crate) fn refusal(epoch: Epoch, reason: &Refusal) -> String {
    format!(
        "the snapshot of epoch {epoch} is unusable: {}",
        with_causes(reason)
    )
}
