//! Tests that an older snapshot is taken if the only mirror has a damaged or incomplete copy of the
//! newest.

use std::cell::RefCell;
use std::{fs, io};

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_format::Epoch;
use snapshot_transport::{
    CATALOG, Catalog, Event, FetchError, Files as Names, Proof, Refusal, fetch,
};
use snapshot_trust::Threshold;
use test_support::fast_clock;

use crate::server::{Fault, Request, Server};
use crate::snapshots::make;
use crate::{fetch_to, options};

#[test]
fn fetch_falls_back_to_an_older_snapshot_if_the_newest_is_corrupt() {
    if fast_clock::ran_in_child() {
        return;
    }

    let (old, new) = (make(7, 90_000), make(8, 90_000));
    let mut files = old.files.clone();
    files.extend(new.files.clone());
    let mut catalog = Catalog::from_json(&old.files[CATALOG]).expect("a catalog");
    let newest = Catalog::from_json(&new.files[CATALOG]).expect("a catalog");
    catalog.insert(*newest.entries().next().expect("an entry"));
    files.insert(CATALOG.to_owned(), catalog.to_json());
    let proof = Proof::Certificate {
        committees: vec![old.committee.clone(), new.committee.clone()],
        threshold: Threshold::Quorum,
    };
    let name = Names::of(Epoch(8)).snapshot;
    let half = new.bytes.len() / 2;
    let mut flipped = new.bytes.clone();
    flipped[half] ^= 1;
    for damaged in [flipped, new.bytes[..half].to_vec()] {
        for has_metadata in [true, false] {
            let mut files = files.clone();
            files.insert(name.clone(), damaged.clone());
            files.retain(|name, _| has_metadata || !name.ends_with(".meta"));
            let server = Server::start(files, |_| Fault::Nothing);
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join("a.bin");
            let mut options = options(&[server.url()], proof.clone());
            let (fetched, _) = fetch_to(&options, &path);
            assert_eq!(fetched.expect("fetched").found.header.epoch(), Epoch(7));
            assert!(fs::read(&path).expect("there") == old.bytes);

            fs::remove_file(&path).expect("there");
            options.fallback = false;
            let error = fetch_to(&options, &path).0.expect_err("no other will do");
            let is_refused = matches!(&error, FetchError::Refused(refused)
                if matches!(refused[..], [(Epoch(8), Refusal::Sources(_))]));
            assert!(is_refused, "{error:?}");
        }
    }
    // A snapshot that is out of reach is not damaged: the next run continues to fetch it.
    let server = Server::start(files, move |request: &Request| {
        match request.path == name && request.range.is_some_and(|(start, _)| start > 100_000) {
            true => Fault::Busy(503),
            false => Fault::Nothing,
        }
    });
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    let error = fetch_to(&options(&[server.url()], proof.clone()), &path).0;
    assert!(
        matches!(error, Err(FetchError::Sources { .. })),
        "{error:?}"
    );
    assert!(dir.path().join("a.bin.part").exists());

    // That mirror does not hold back another one, which has only the older snapshot.
    let other = Server::start(old.files.clone(), |_| Fault::Nothing);
    let mut options = options(&[server.url(), other.url()], proof);
    options.retries = 0;
    let readers = RefCell::new(Vec::new());
    let on_event = |event: Event<'_>| {
        if let Event::Found { prefix, .. } = event {
            readers.borrow_mut().push(prefix.reader());
        }
    };
    fetch(
        &options,
        &path,
        Replace::Refuse,
        &Progress::new(),
        &on_event,
    )
    .expect("fetched");
    assert!(fs::read(&path).expect("there") == old.bytes);

    // A slow reader of the newer snapshot must not take the reused file for a faulty disk.
    let read = io::copy(&mut readers.borrow_mut()[0], &mut io::sink());
    assert_eq!(
        read.expect_err("incomplete").kind(),
        io::ErrorKind::UnexpectedEof
    );
}
