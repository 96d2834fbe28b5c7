//! A seeded property: sources that deliver nothing do not change which snapshot is fetched.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use snapshot_format::Epoch;
use snapshot_transport::{CATALOG, Catalog, FetchError, FetchOptions, Refusal};
use test_support::sweep;
use tokio::net::TcpSocket;

use crate::server::{Fault, Files, Request, Server};
use crate::snapshots::{Made, NEXT_EVENT, make};
use crate::{fetch_to, for_each_parallel, options};

const OLDER: u32 = 7;
const NEWEST: u32 = 8;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Store,
    StoreWithoutMetadata,
    Aggregator,
    /// Its URL lacks `walrus+`.
    UnmarkedAggregator,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Healthy,
    LacksNewest,
    /// As a gateway may, it answers 502 for the snapshot that its catalog does not list.
    LacksNewestBehindGateway,
    BusyWithNewest,
    RefusesConnections,
    FailsAlways(Fault),
    FailsForSnapshots(Fault),
    FailsAfterHeader(Fault),
}

#[derive(Clone, Copy, Debug)]
struct Source {
    kind: Kind,
    has_ranges: bool,
    state: State,
}

fn source(state: impl Strategy<Value = State>) -> impl Strategy<Value = Source> {
    let kind = prop_oneof![
        3 => Just(Kind::Store),
        1 => Just(Kind::StoreWithoutMetadata),
        1 => Just(Kind::Aggregator),
        1 => Just(Kind::UnmarkedAggregator),
    ];
    (kind, any::<bool>(), state).prop_map(|(kind, has_ranges, state)| Source {
        kind,
        has_ranges,
        state,
    })
}

/// One or two sources that have a snapshot, and one or two that fail, in any order.
fn mix() -> impl Strategy<Value = Vec<Source>> {
    let working = select(&[State::Healthy, State::LacksNewest, State::BusyWithNewest]);
    let fault = || {
        select(&[
            Fault::Missing,
            Fault::Busy(503),
            Fault::Says("403 Forbidden", ""),
            Fault::Says("451 Unavailable For Legal Reasons", "blocked"),
            Fault::Replaced,
            Fault::Page,
        ])
    };
    let failing = prop_oneof![
        Just(State::RefusesConnections),
        fault().prop_map(State::FailsAlways),
        fault().prop_map(State::FailsForSnapshots),
        fault().prop_map(State::FailsAfterHeader),
    ];
    (vec(source(working), 1..=2), vec(source(failing), 1..=2))
        .prop_map(|(working, failing)| [working, failing].concat())
        .prop_shuffle()
}

/// Mixes that need each rule, because the default sample is small.
fn known_mixes() -> [Vec<Source>; 3] {
    let busy = Fault::Busy(503);
    [
        (State::Healthy, State::FailsAlways(busy)),
        (State::Healthy, State::FailsAfterHeader(busy)),
        (State::LacksNewest, State::RefusesConnections),
    ]
    .map(|(store, aggregator)| {
        vec![
            Source {
                kind: Kind::Store,
                has_ranges: false,
                state: store,
            },
            Source {
                kind: Kind::Aggregator,
                has_ranges: true,
                state: aggregator,
            },
        ]
    })
}

impl Source {
    /// The epoch that a fetch from this source alone must give.
    const fn delivers(&self) -> Option<u32> {
        match self.state {
            State::Healthy => Some(NEWEST),
            State::LacksNewest | State::LacksNewestBehindGateway => Some(OLDER),
            _ => None,
        }
    }

    fn files(&self, snapshots: &[&Made]) -> Files {
        if matches!(self.kind, Kind::Aggregator | Kind::UnmarkedAggregator) {
            let blob = |made: &&Made| (format!("v1/blobs/{}", made.blob_id), made.bytes.clone());
            return snapshots.iter().map(blob).collect();
        }

        let mut files = Files::new();
        let mut catalog = Catalog::default();
        for made in snapshots {
            files.extend(made.files.clone());
            let own = Catalog::from_json(&made.files[CATALOG]).expect("a catalog");
            catalog.insert(*own.entries().next().expect("an entry"));
        }
        files.insert(CATALOG.to_owned(), catalog.to_json());
        files.retain(|name, _| self.kind == Kind::Store || !name.ends_with(".meta"));
        files
    }

    fn start(self, older: &Made, newest: &Made) -> Server {
        let files = match self.state {
            State::LacksNewest | State::LacksNewestBehindGateway => self.files(&[older]),
            _ => self.files(&[older, newest]),
        };
        let names_of_newest = [newest.blob_id.to_string(), format!("{NEWEST}.bin")];
        let half = newest.bytes.len() / 2;

        Server::start(files, move |Request { path, range, .. }| {
            let is_snapshot = path.starts_with("v1/") || path.ends_with(".bin");
            let is_newest = names_of_newest.iter().any(|name| path.ends_with(name));
            let is_bulk = is_snapshot && range.is_none_or(|(_, end)| end > half);
            match self.state {
                State::BusyWithNewest if is_newest => Fault::Busy(503),
                State::LacksNewestBehindGateway if is_newest => Fault::Busy(502),
                State::FailsAlways(fault) => fault,
                State::FailsForSnapshots(fault) if is_snapshot => fault,
                State::FailsAfterHeader(fault) if is_bulk => fault,
                _ if self.has_ranges => Fault::Nothing,
                _ => Fault::Whole,
            }
        })
    }

    fn url(&self, server: &Server, refusing: SocketAddr) -> String {
        let prefix = if self.kind == Kind::Aggregator {
            "walrus+"
        } else {
            ""
        };
        match self.state {
            State::RefusesConnections => format!("{prefix}http://{refusing}"),
            _ => format!("{prefix}{}", server.url()),
        }
    }
}

fn certified_options(urls: &[String], older: &Made, newest: &Made) -> FetchOptions {
    let mut options = options(urls, newest.pinned());
    options.certified = vec![
        (Epoch(OLDER), older.blob_id),
        (Epoch(NEWEST), newest.blob_id),
    ];
    options.retries = 0;
    options
}

#[test]
fn fetch_gets_the_newest_available_snapshot_from_any_mix_of_good_and_failing_sources() {
    // Each snapshot takes two range requests.
    let older = make(OLDER, 400);
    let newest = make(NEWEST, 400);
    let mut runner = TestRunner::deterministic();
    let mixes: Vec<Vec<Source>> = (0..sweep::size(10, 200))
        .map(|_| mix().new_tree(&mut runner).expect("a mix").current())
        .chain(known_mixes())
        .collect();
    let mixes: Vec<&[Source]> = mixes.iter().map(Vec::as_slice).collect();

    // The port stays reserved, and nothing listens on it.
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("bound");
    let refusing = socket.local_addr().expect("an address");

    for_each_parallel(&mixes, |mix| {
        let mut servers = Vec::new();
        let mut urls = Vec::new();
        for source in mix {
            let server = source.start(&older, &newest);
            urls.push(source.url(&server, refusing));
            servers.push(server);
        }
        let options = certified_options(&urls, &older, &newest);

        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("s.bin");
        let (fetched, _) = fetch_to(&options, &path);

        let expected = mix.iter().filter_map(Source::delivers).max();
        let bytes = expected.map(|epoch| {
            if epoch == NEWEST {
                &newest.bytes
            } else {
                &older.bytes
            }
        });
        assert!(
            fs::read(&path).ok().as_ref() == bytes,
            "expected the epoch {expected:?} from {mix:?}: {fetched:?}"
        );
    });
}

/// Starts sources with ranges. Returns the options for a fetch from them, and their servers.
fn start_all(sources: &[(Kind, State)]) -> (FetchOptions, Vec<Server>) {
    let older = make(OLDER, 400);
    let newest = make(NEWEST, 400);
    let unused = (Ipv4Addr::LOCALHOST, 0).into();

    let mut servers = Vec::new();
    let mut urls = Vec::new();
    for &(kind, state) in sources {
        let source = Source {
            kind,
            has_ranges: true,
            state,
        };
        let server = source.start(&older, &newest);
        urls.push(source.url(&server, unused));
        servers.push(server);
    }
    (certified_options(&urls, &older, &newest), servers)
}

#[test]
fn fetch_keeps_its_partial_download_if_falling_back_to_an_older_snapshot_fails() {
    let (options, _servers) = start_all(&[
        (Kind::Store, State::FailsAfterHeader(Fault::Busy(503))),
        (Kind::Store, State::FailsForSnapshots(Fault::Missing)),
    ]);
    let dir = tempfile::tempdir().expect("a directory");
    let (fetched, _) = fetch_to(&options, &dir.path().join("s.bin"));
    assert!(fetched.is_err());

    let partial = fs::read(dir.path().join("s.bin.part")).expect("kept");
    assert!(!partial.is_empty() && make(NEWEST, 400).bytes.starts_with(&partial));
}

#[test]
fn fetch_falls_back_to_an_older_snapshot_if_no_store_has_the_newest() {
    let (options, _servers) = start_all(&[
        (Kind::Store, State::LacksNewestBehindGateway),
        (Kind::Store, State::FailsForSnapshots(Fault::Missing)),
    ]);
    let dir = tempfile::tempdir().expect("a directory");
    let (fetched, _) = fetch_to(&options, &dir.path().join("s.bin"));
    assert_eq!(fetched.expect("fetched").found.header.epoch(), Epoch(OLDER));
}

#[test]
fn fetch_finds_a_blob_in_a_directory_despite_a_failing_aggregator() {
    let (mut options, _servers) =
        start_all(&[(Kind::Aggregator, State::FailsAlways(Fault::Missing))]);
    let dir = tempfile::tempdir().expect("a directory");
    let newest = make(NEWEST, 400);
    let blobs = dir.path().join("v1/blobs");
    fs::create_dir_all(&blobs).expect("created");
    fs::write(blobs.join(newest.blob_id.to_string()), &newest.bytes).expect("written");
    let location = dir.path().to_string_lossy().parse().expect("a location");
    options.sources.push(location);

    let (fetched, _) = fetch_to(&options, &dir.path().join("s.bin"));
    assert_eq!(fetched.expect("fetched").found.blob_id, newest.blob_id);
}

#[test]
fn fetch_reports_an_outdated_snapshot_as_too_old_even_if_one_source_lacks_the_file() {
    let (mut options, _servers) = start_all(&[
        (Kind::UnmarkedAggregator, State::Healthy),
        (Kind::Aggregator, State::FailsAlways(Fault::Missing)),
    ]);
    options.certified.clear();
    options.first_available_event = Some(NEXT_EVENT);

    let dir = tempfile::tempdir().expect("a directory");
    let (fetched, _) = fetch_to(&options, &dir.path().join("s.bin"));
    assert!(
        matches!(fetched, Err(FetchError::Unfit(Refusal::EventsGone { .. }))),
        "{fetched:?}"
    );
}

#[test]
fn fetch_error_names_the_size_setting_if_an_aggregator_refuses_a_large_blob() {
    let too_large = State::FailsForSnapshots(Fault::Says("403 Forbidden", "BLOB_TOO_LARGE"));
    let (options, _servers) = start_all(&[(Kind::UnmarkedAggregator, too_large)]);

    let dir = tempfile::tempdir().expect("a directory");
    let (fetched, _) = fetch_to(&options, &dir.path().join("s.bin"));
    let message = fetched.expect_err("refused").to_string();
    assert!(message.contains("max-blob-size"), "{message}");
}
