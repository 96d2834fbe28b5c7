//! Tests which snapshot is taken, and why others are not.

use std::cell::RefCell;
use std::fs;

use snapshot_file::Progress;
use snapshot_format::Epoch;
use snapshot_transport::{CATALOG, Catalog, Event, FetchError, Files, Proof, Refusal, find};
use snapshot_trust::Threshold;

use crate::server::{Fault, Request, Server};
use crate::snapshots::{NEXT_EVENT, made, make, shards};
use crate::{fetch_to, options};

#[test]
fn snapshot_search_selects_the_newest_epoch_with_a_valid_certificate() {
    let (old, new) = (make(7, 100), make(8, 100));
    let mut files = old.files.clone();
    files.extend(new.files.clone());
    let mut catalog = Catalog::default();
    for made in [&old, &new] {
        let one = Catalog::from_json(&made.files[CATALOG]).expect("a catalog");
        catalog.insert(*one.entries().next().expect("an entry"));
    }
    let mut newest = *catalog.entries().last().expect("an entry");
    newest.epoch = Epoch(9);
    catalog.insert(newest);
    files.insert(CATALOG.to_owned(), catalog.to_json());
    let both = Proof::Certificate {
        committees: vec![old.committee.clone(), new.committee.clone()],
        threshold: Threshold::Quorum,
    };
    let refused = RefCell::new(Vec::new());
    let on_event = |event: Event<'_>| {
        if let Event::Refused { epoch, reason } = event {
            refused.borrow_mut().push((epoch, reason.to_string()));
        }
    };
    let find = |files, change: &dyn Fn(&mut snapshot_transport::FetchOptions)| {
        let server = Server::start(files, |_| Fault::Nothing);
        let mut options = options(&[server.url()], both.clone());
        change(&mut options);
        let found = find(&options, &Progress::new(), &on_event);
        (found.map(|found| found.header.epoch()), refused.take())
    };
    let (found, refused) = find(files.clone(), &|_| {});
    assert_eq!(found.expect("found"), Epoch(8));
    assert_eq!(refused.len(), 1);
    assert!(
        refused[0].0 == Epoch(9) && refused[0].1.contains("committee"),
        "{refused:?}"
    );

    // The newest certificate is of another snapshot.
    let wrong = files[&Files::of(Epoch(7)).certificate].clone();
    files.insert(Files::of(Epoch(8)).certificate, wrong);
    let (found, refused) = find(files.clone(), &|_| {});
    assert_eq!(found.expect("found"), Epoch(7));
    assert!(
        refused[1].0 == Epoch(8) && refused[1].1.contains("epoch"),
        "{refused:?}"
    );
    let (found, _) = find(files.clone(), &|options| options.min_epoch = Some(Epoch(8)));
    assert!(matches!(found, Err(FetchError::Refused(refused)) if refused.len() == 2));
    let (found, _) = find(files.clone(), &|options| options.fallback = false);
    assert!(matches!(found, Err(FetchError::Refused(refused)) if refused.len() == 1));
    let (found, _) = find(files, &|options| options.epoch = Some(Epoch(7)));
    assert_eq!(found.expect("found"), Epoch(7));
}

#[test]
fn fetch_refuses_to_download_a_snapshot_if_the_events_that_follow_it_have_expired() {
    let made = made();
    let server = Server::start(made.files.clone(), |_| Fault::Nothing);
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    let mut options = options(&[server.url()], made.pinned());
    options.first_available_event = Some(NEXT_EVENT);
    let (fetched, _) = fetch_to(&options, &path);
    let error = fetched.expect_err("events are gone");
    assert!(error.is_verdict(), "{error:?}");
    assert!(
        matches!(error, FetchError::Unfit(Refusal::EventsGone { .. })),
        "{error:?}"
    );
    let ranges = server
        .requests()
        .into_iter()
        .filter_map(|request| request.range);
    assert!(ranges.map(|(start, end)| end - start).sum::<usize>() < made.bytes.len() / 10);
    options.first_available_event = Some(NEXT_EVENT - 1);
    fetch_to(&options, &path)
        .0
        .expect("the next event is there");
}

#[test]
fn fetch_gets_a_snapshot_from_a_local_directory_or_from_an_aggregator() {
    let made = made();
    let dir = tempfile::tempdir().expect("a directory");
    for (name, bytes) in &made.files {
        let path = dir.path().join("store").join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("made");
        fs::write(path, bytes).expect("written");
    }
    let store = dir.path().join("store").display().to_string();
    let from_store = dir.path().join("a.bin");
    let (fetched, _) = fetch_to(&options(&[store], made.certified()), &from_store);
    assert_eq!(fetched.expect("fetched").found.signed, Some(shards().get()));
    assert!(fs::read(&from_store).expect("there") == made.bytes);

    let place = format!("v1/blobs/{}", made.blob_id);
    let mut blobs = crate::server::Files::new();
    blobs.insert(place, made.bytes.clone());
    // An aggregator may lack a blob for a moment after that was certified.
    let aggregator = Server::start(blobs, |request: &Request| match request.before {
        0 => Fault::Missing,
        _ => Fault::Nothing,
    });
    let from_walrus = dir.path().join("b.bin");
    let source = format!("walrus+{}", aggregator.url());
    let (fetched, _) = fetch_to(&options(&[source], made.pinned()), &from_walrus);
    assert!(!fetched.expect("fetched").found.rows);
    assert!(fs::read(&from_walrus).expect("there") == made.bytes);
}

#[test]
fn fetch_fails_without_leaving_a_file_if_no_catalog_lists_the_requested_blob_id() {
    let made = made();
    let server = Server::start(made.files.clone(), |_| Fault::Nothing);
    let dir = tempfile::tempdir().expect("a directory");
    let proof = Proof::BlobId {
        blob_id: make(8, 10).blob_id,
        shards: shards(),
    };
    let path = dir.path().join("a.bin");
    let (fetched, _) = fetch_to(&options(&[server.url()], proof), &path);
    let error = fetched.expect_err("it is not there");
    assert!(
        matches!(error, FetchError::Nothing { .. }) && !error.is_verdict(),
        "{error:?}"
    );
    assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 0);
}

#[test]
fn fetch_takes_the_epoch_from_the_snapshot_header_and_not_from_the_catalog() {
    // The store lists the snapshot of epoch 7 as epoch 9.
    let old = make(7, 100);
    let mut catalog = Catalog::from_json(&old.files[CATALOG]).expect("a catalog");
    let mut entry = catalog.remove(Epoch(7)).expect("listed");
    entry.epoch = Epoch(9);
    catalog.insert(entry);
    let mut files = old.files.clone();
    files.insert(CATALOG.to_owned(), catalog.to_json());
    files.insert(Files::of(Epoch(9)).snapshot, old.bytes.clone());

    // With metadata, a download is verified row by row, and without it as a whole.
    let mut with_metadata = files.clone();
    let metadata = old.files[&Files::of(Epoch(7)).metadata].clone();
    with_metadata.insert(Files::of(Epoch(9)).metadata, metadata);

    for files in [files, with_metadata] {
        let server = Server::start(files, |_| Fault::Nothing);
        for (epoch, min_epoch, is_written) in [
            (Some(9), None, false),
            (None, Some(8), false),
            (None, Some(7), true),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join("a.bin");
            let mut options = options(&[server.url()], old.pinned());
            options.epoch = epoch.map(Epoch);
            options.min_epoch = min_epoch.map(Epoch);

            let (fetched, _) = fetch_to(&options, &path);
            assert_eq!(path.exists(), is_written, "{fetched:?}");
        }
    }
}

#[test]
fn snapshot_search_error_names_a_mirror_that_became_unreachable_during_the_search() {
    let made = make(9, 10);
    let unreachable = Server::start(made.files.clone(), |request| match request.path.as_str() {
        CATALOG => Fault::Nothing,
        _ => Fault::Says("407 Proxy Authentication Required", ""),
    });
    let corrupt = Server::start(made.files.clone(), |request| match request.path.as_str() {
        CATALOG => Fault::Nothing,
        _ => Fault::Replaced,
    });

    let options = options(&[unreachable.url(), corrupt.url()], made.certified());
    let error = find(&options, &Progress::new(), &|_| {}).expect_err("no valid certificate");
    assert!(error.to_string().contains(&unreachable.address), "{error}");
    assert!(!error.is_verdict(), "{error}");
}
