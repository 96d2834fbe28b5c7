//! Tests that a bucket gets checksums only if it asks for them, as it does with Object Lock.

use snapshot_format::Epoch;
use test_support::scripted::Request;

use super::common::Sample;
use super::faulty_bucket::{Fault, FaultyBucket};
use super::passing_faults::{IsChosen, epochs_in, is_part, publish_to, writes_catalog};
use crate::server::Files;

fn has_checksum(request: &Request) -> bool {
    request.header("x-amz-checksum-sha256").is_some()
}

#[test]
fn object_lock_makes_publish_send_checksums() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    // The first refusal may come in any write.
    let cases: [IsChosen; 3] = [|request| request.method == "PUT", is_part, writes_catalog];
    for is_locked in cases {
        let bucket = FaultyBucket::start(Files::new(), move |request, _| {
            match is_locked(request) && !has_checksum(request) {
                true => Fault::WantsChecksum,
                false => Fault::Nothing,
            }
        });

        let output = publish_to(&bucket, &sample, 8);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(epochs_in(&bucket, &sample), [Epoch(8)]);

        // The refusal must not be taken for a lack of conditional writes.
        let is_conditional = |request: &Request| {
            request.header("if-match").is_some() || request.header("if-none-match").is_some()
        };
        assert_eq!(
            bucket.count(|it| writes_catalog(it) && !is_conditional(it)),
            0
        );
    }
}

#[test]
fn object_lock_makes_publish_abort_the_refused_upload_and_start_another() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let bucket = FaultyBucket::with_one_fault(Files::new(), Fault::WantsChecksum, is_part);
    let output = publish_to(&bucket, &sample, 8);
    assert!(output.status.success(), "{output:?}");

    // Amazon accepts a part's checksum only if the start of the upload has announced it.
    let state = bucket.state();
    let of_uploads = state
        .requests
        .iter()
        .filter(|it| it.query.contains("upload"));
    let steps: Vec<_> = of_uploads
        .map(|it| (it.method.as_str(), it.head.contains("x-amz-checksum-")))
        .collect();
    let refused = [("POST", false), ("PUT", false), ("DELETE", false)];
    assert_eq!(steps[..3], refused);
    assert_eq!(steps[3..5], [("POST", true), ("PUT", true)]);
}

#[test]
fn object_lock_fails_publish_if_the_bucket_refuses_checksums_too() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let bucket = FaultyBucket::start(Files::new(), |request, _| match is_part(request) {
        true => Fault::WantsChecksum,
        false => Fault::Nothing,
    });

    let output = publish_to(&bucket, &sample, 8);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("Object Lock"),
        "{error}"
    );
    assert_eq!(bucket.count(is_part), 2);
}

#[test]
fn checksums_are_not_sent_to_a_bucket_that_does_not_ask_for_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    // Another failure with the same status does not ask for them.
    for (fault, is_published) in [
        (Fault::Nothing, true),
        (Fault::Rejects(400, "InvalidRequest"), false),
    ] {
        let bucket = FaultyBucket::with_one_fault(Files::new(), fault, is_part);
        let output = publish_to(&bucket, &sample, 8);
        assert_eq!(output.status.success(), is_published, "{output:?}");
        assert_eq!(bucket.count(|it| it.head.contains("checksum")), 0);
    }
}
