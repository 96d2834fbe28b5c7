//! Tests lists of invalid blobs: published beside snapshots, and fetched with or without a proof.

use std::fs;
use std::io::Write as _;
use std::num::NonZeroUsize;

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_format::{
    BlobId, Encoder, Epoch, InvalidBlob, InvalidBlobs, InvalidBlobsDigest, ObjectId,
    PerObjectBlobInfo, PerObjectBlobInfoV1, PerTable, Record, Table,
};
use snapshot_transport::{
    CATALOG, Catalog, DirectoryStore, Event, FetchError, FetchedInvalidBlobs, Files as Names,
    Options, Proof, StoreError, fetch_invalid_blobs, foreign_blobs, prune, publish, publish_with,
};
use snapshot_trust::{InvalidBlobsCertificate, InvalidBlobsStatement, SecretKey};
use test_support::rows;
use test_support::rows::counts_v1;

use crate::options;
use crate::publish::common::{NO_REPLACE, Sample, with_list};
use crate::server::{Fault, Files, Server};
use crate::snapshots::{EVENT, header, made};

/// The epoch of the snapshot in `snapshots`.
const EPOCH: Epoch = Epoch(9);

/// A list with one invalid blob, whose ID repeats `byte`.
pub(crate) fn list(byte: u8) -> InvalidBlobs {
    let blob = InvalidBlob {
        blob_id: BlobId::new([byte; 32]),
        epoch: Epoch(1),
        event_id: EVENT,
    };
    InvalidBlobs::new(EPOCH, vec![blob]).expect("a list")
}

/// A certificate of `list` by the only member of the committee.
fn certificate(list: &InvalidBlobs) -> InvalidBlobsCertificate {
    let key =
        SecretKey::from_key_file(b"BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj").expect("a key");
    let statement = InvalidBlobsStatement::of(made().committee.network(), list);
    let Ok(certificate) = InvalidBlobsCertificate::sign(statement, &key);
    certificate
}

/// A server with a list, and a certificate beside it.
fn store(list: &InvalidBlobs, certificate: Option<&InvalidBlobsCertificate>) -> Server {
    let names = Names::of(EPOCH);
    let mut files = Files::from([(names.list, list.encode())]);
    files.extend(certificate.map(|certificate| (names.list_certificate, certificate.to_json())));
    Server::start(files, |_| Fault::Nothing)
}

fn fetch(
    from: &[&Server],
    proof: Proof,
    expected: Option<InvalidBlobsDigest>,
) -> Result<Option<FetchedInvalidBlobs>, FetchError> {
    let urls: Vec<String> = from.iter().map(|server| server.url()).collect();
    let options = options(&urls, proof);
    fetch_invalid_blobs(&options, EPOCH, expected, &Progress::new(), &|_| {})
}

#[test]
fn fetch_prefers_the_invalid_blob_list_that_matches_a_certificate_or_expected_digest() {
    let (right, wrong) = (list(1), list(2));
    let good = store(&right, Some(&certificate(&right)));
    let liar = store(&wrong, Some(&certificate(&right)));
    let found = fetch(&[&liar, &good], made().certified(), None).expect("fetched");
    let found = found.expect("a list");
    assert_eq!((&found.list, found.signed), (&right, Some(100)));
    // A certificate of another list proves nothing.
    let found = fetch(&[&liar], made().certified(), None).expect("fetched");
    assert_eq!(found.expect("a list").signed, None);
    // Without a committee, the expected digest decides.
    let found = fetch(&[&liar, &good], made().pinned(), Some(right.digest()));
    assert_eq!(found.expect("fetched").expect("a list").list, right);
    let none = fetch(&[&liar], made().pinned(), Some(right.digest()));
    assert_eq!(none.expect("asked"), None);
    let error = fetch(&[&liar, &good], made().pinned(), None).expect_err("two lists");
    assert!(
        matches!(error, FetchError::InvalidBlobs { epoch: EPOCH }),
        "{error}"
    );
}

#[test]
fn fetch_ignores_an_invalid_blob_list_that_is_missing_corrupt_or_of_the_wrong_epoch() {
    let without = Server::start(made().files.clone(), |_| Fault::Nothing);
    assert_eq!(
        fetch(&[&without], made().certified(), None).expect("asked"),
        None
    );
    let damaged = Files::from([(Names::of(EPOCH).list, b"x".to_vec())]);
    let damaged = Server::start(damaged, |_| Fault::Nothing);
    assert_eq!(
        fetch(&[&damaged], made().certified(), None).expect("asked"),
        None
    );
    let other = InvalidBlobs::new(Epoch(8), Vec::new()).expect("a list");
    let other = store(&other, None);
    assert_eq!(
        fetch(&[&other], made().certified(), None).expect("asked"),
        None
    );
}

#[test]
fn fetch_treats_the_invalid_blob_list_as_missing_if_access_to_it_is_denied() {
    let closed = Server::start(Files::new(), |_| {
        Fault::Says("403 Forbidden", "<Error><Code>AccessDenied</Code></Error>")
    });
    let options = options(&[closed.url()], made().certified());
    let is_silent = |event: Event<'_>| panic!("{event:?}");
    let found = fetch_invalid_blobs(&options, EPOCH, None, &Progress::new(), &is_silent);
    assert_eq!(found.expect("asked"), None);
}

#[test]
fn fetch_needs_no_certificate_for_an_invalid_blob_list_that_has_the_expected_digest() {
    let list = list(1);
    let files = Files::from([(Names::of(EPOCH).list, list.encode())]);
    let server = Server::start(files, |request| {
        if request.path == Names::of(EPOCH).list_certificate {
            return Fault::Says("500 Internal Server Error", "");
        }
        Fault::Nothing
    });

    let found = fetch(&[&server], made().pinned(), Some(list.digest()));
    assert_eq!(found.expect("fetched").expect("a list").list, list);
}

#[test]
fn invalid_blob_list_check_reports_blobs_that_are_not_certified_in_the_snapshot() {
    let mut counts = PerTable::default();
    counts[Table::PerObjectBlobInfo] = 2;
    let mut encoder = Encoder::counted_versioned(Vec::new(), &header(EPOCH), counts_v1(counts))
        .expect("a header");
    for (byte, certified_epoch) in [(1, Some(Epoch(1))), (2, None)] {
        let object = PerObjectBlobInfo::V1(PerObjectBlobInfoV1 {
            certified_epoch,
            end_epoch: Epoch(20),
            ..rows::object_row(byte)
        });
        let record = Record::PerObjectBlobInfo(object);
        let added = encoder.record(&ObjectId::new([byte; 32]), &record);
        added.expect("in order");
    }
    let mut file = tempfile::tempfile().expect("a file");
    let snapshot = encoder.finish_versioned().expect("all rows").base.sink;
    file.write_all(&snapshot).expect("written");
    let foreign = |byte| foreign_blobs(&list(byte), &file, &Progress::new()).expect("a snapshot");
    assert_eq!(foreign(1), []);
    // A blob without a certified object is as foreign as one without any.
    assert_eq!(foreign(2), [BlobId::new([2; 32])]);
    assert_eq!(foreign(3), [BlobId::new([3; 32])]);
}

#[test]
fn invalid_blob_list_is_published_once_and_pruned_with_its_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let read = |name: &str| fs::read(dir.path().join(name)).ok();
    let progress = Progress::new();
    let store = DirectoryStore::open(dir.path().to_path_buf(), &progress).expect("a store");
    let (refuse, names) = (Replace::Refuse, Names::of(EPOCH));
    let sample = Sample::new(dir.path(), 1000, 1);
    let parcel = sample.parcel(EPOCH.0);
    publish(&store, &parcel, NO_REPLACE).expect("published");
    let without_list = read(CATALOG);

    let publish = |list: &InvalidBlobs, certificate: Option<&_>, replace, dry_run| {
        let options = Options { replace, dry_run };
        let mut enclosures = with_list(list);
        enclosures.list_certificate = certificate;
        let sent = publish_with(&store, &parcel, enclosures, options)?.sent;
        Ok::<_, StoreError>(sent.into_iter().map(|sent| sent.name).collect::<Vec<_>>())
    };
    let one = list(1);
    let planned = publish(&one, None, refuse, true).expect("planned");
    assert_eq!(read(CATALOG), without_list);
    let sent = publish(&one, None, refuse, false).expect("sent");
    assert_eq!(sent, [names.list.as_str(), CATALOG]);
    assert_eq!(sent, planned);
    assert_eq!(read(&names.list), Some(one.encode()));
    let catalog = Catalog::from_json(&read(CATALOG).expect("there")).expect("a catalog");
    assert_eq!(catalog.invalid_blobs(EPOCH), Some(one.digest()));
    assert_eq!(publish(&one, None, refuse, false).expect("sent"), [""; 0]);
    // A certificate can be added later.
    let signed = certificate(&one);
    let sent = publish(&one, Some(&signed), refuse, false).expect("sent");
    assert_eq!(sent, [names.list_certificate.as_str()]);

    let two = list(2);
    let error = publish(&two, None, refuse, false).expect_err("another list");
    assert!(
        matches!(error, StoreError::OtherInvalidBlobs { epoch: EPOCH }),
        "{error}"
    );
    publish(&two, None, Replace::Allow, false).expect("replaced");
    assert_eq!(read(&names.list), Some(two.encode()));
    assert_eq!(read(&names.list_certificate), None);

    // A damaged list is sent again, and other lists are not.
    let damaged = &two.encode()[..40];
    fs::write(dir.path().join(&names.list), damaged).expect("written");
    let sent = publish(&two, None, refuse, false).expect("sent");
    assert_eq!(sent, [names.list.as_str()]);
    assert_eq!(read(&names.list), Some(two.encode()));

    // A later snapshot with a list makes this one old.
    let later = InvalidBlobs::new(Epoch(10), Vec::new()).expect("a list");
    publish_with(&store, &sample.parcel(10), with_list(&later), NO_REPLACE).expect("published");
    let pruned = prune(&store, NonZeroUsize::MIN, false).expect("pruned");
    assert!(pruned.removed[&EPOCH].contains(&names.list), "{pruned:?}");
    assert_eq!(read(&names.list), None);
}
