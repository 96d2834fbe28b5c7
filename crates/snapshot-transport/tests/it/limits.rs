//! Tests the size limits for a mirror's small files (`docs/troubleshooting.md`, "Input limits").

use std::cell::RefCell;

use snapshot_file::Progress;
use snapshot_format::Epoch;
use snapshot_transport::{CATALOG, Event, Files, fetch_invalid_blobs, find};

use crate::invalid_blobs::list;
use crate::options;
use crate::server::{Fault, Server};
use crate::snapshots::{Made, make};

const EPOCH: Epoch = Epoch(9);

/// A mirror of `made` whose file `name` is padded with spaces to `size` bytes.
fn mirror_with_padded(made: &Made, name: &str, size: usize) -> Server {
    let mut files = made.files.clone();
    files.insert(Files::of(EPOCH).list, list(1).encode());
    files.entry(name.to_owned()).or_default().resize(size, b' ');
    Server::start(files, |_| Fault::Nothing)
}

#[test]
fn fetch_rejects_a_catalog_or_certificate_larger_than_4_mib() {
    let made = make(EPOCH.0, 10);
    let certificate = Files::of(EPOCH).certificate;
    for (name, proof) in [(CATALOG, made.pinned()), (&certificate, made.certified())] {
        let find_with = |size| {
            let mirror = mirror_with_padded(&made, name, size);
            let options = options(&[mirror.url()], proof.clone());
            find(&options, &Progress::new(), &|_| {})
        };
        if test_support::sweep::is_full() {
            find_with(4 << 20).expect(name);
        }

        // This is the error of the download, which ends before the file is in memory.
        let error = format!("{:?}", find_with((4 << 20) + 1).expect_err(name));
        assert!(error.contains("more than 4194304 bytes"), "{error}");
    }
}

#[test]
fn fetch_ignores_a_blob_metadata_file_larger_than_5_mib() {
    let made = make(EPOCH.0, 10);
    let find_with = |size| {
        let mirror = mirror_with_padded(&made, &Files::of(EPOCH).metadata, size);
        let options = options(&[mirror.url()], made.pinned());
        find(&options, &Progress::new(), &|_| {})
    };

    find_with(5 << 20).expect_err("the padding is read, and makes the metadata wrong");
    let found = find_with((5 << 20) + 1).expect("the metadata is left out");
    assert!(!found.rows);
}

#[test]
fn fetch_limits_an_invalid_blob_list_to_16_mib_and_its_certificate_to_4_mib() {
    let made = make(EPOCH.0, 10);
    let names = Files::of(EPOCH);
    for (name, limit) in [(names.list, 16 << 20), (names.list_certificate, 4 << 20)] {
        let mirror = mirror_with_padded(&made, &name, limit + 1);
        let options = options(&[mirror.url()], made.certified());
        let events = RefCell::new(String::new());
        let on_event = |event: Event<'_>| *events.borrow_mut() += &format!("{event:?}");

        let fetched = fetch_invalid_blobs(&options, EPOCH, None, &Progress::new(), &on_event);
        assert_eq!(fetched.expect("asked"), None);
        let events = events.into_inner();
        assert!(
            events.contains(&format!("more than {limit} bytes")),
            "{events}"
        );
    }
}
