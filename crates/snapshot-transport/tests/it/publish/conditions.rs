//! Tests when the catalog of a bucket is written without a condition.

use std::fs;
use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};

use test_support::scripted::{self, Answer, Scripted};

use super::buckets::BUCKET_URL;
use super::common::Sample;
use super::program::publish_command;

const LISTING: &str = "<ListBucketResult></ListBucketResult>";
const UPLOAD: &str =
    "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>";
const UPLOADED: &str =
    "<CompleteMultipartUploadResult><ETag>\"1\"</ETag></CompleteMultipartUploadResult>";

/// Publishes to an S3 server that answers the first `rejections` conditional writes with the status
/// 400 and this error `code`. Also returns whether the catalog was written without a condition.
fn publish_despite(code: &'static str, rejections: usize) -> (Output, bool) {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let objects = dir.path().to_path_buf();
    let conditional_writes = AtomicUsize::new(0);

    let server = Scripted::start(move |request| {
        let name = request.path.rsplit('/').next().expect("a name");
        let object = objects.join(name);
        let stored = Answer(200, "ETag: \"1\"\r\n".to_owned(), Vec::new());
        match request.method.as_str() {
            // The snapshot is small, so its upload has only one part.
            "PUT" => {
                let condition = request
                    .header("if-none-match")
                    .or(request.header("if-match"));
                let is_conditional = name == "catalog.json" && condition.is_some();
                if is_conditional && conditional_writes.fetch_add(1, Ordering::Relaxed) < rejections
                {
                    return scripted::answer(400, &format!("<Error><Code>{code}</Code></Error>"));
                }
                fs::write(object, &request.body).expect("written");
                stored
            }
            "DELETE" => stored,
            "POST" if request.query.contains("uploadId") => scripted::answer(200, UPLOADED),
            "POST" => scripted::answer(200, UPLOAD),
            _ if request.query.contains("list-type") => scripted::answer(200, LISTING),
            _ => scripted::file(request, &object),
        }
    });

    let output = publish_command(&sample.path, 7, BUCKET_URL, &server.host).output();
    let is_unconditional = |head: &String| {
        let head = head.to_lowercase();
        let has_condition = head.contains("if-none-match") || head.contains("if-match");
        head.starts_with("put") && head.contains("catalog.json") && !has_condition
    };
    let heads = server.heads();
    (output.expect("started"), heads.iter().any(is_unconditional))
}

#[test]
fn publish_retries_writing_the_catalog_after_an_http_400_error() {
    for code in ["RequestTimeout", "UnheardOf"] {
        let (output, was_unconditional) = publish_despite(code, 1);
        assert!(output.status.success(), "{output:?}");
        assert!(!was_unconditional, "{code}");
    }
}

#[test]
fn publish_fails_if_the_conditional_catalog_write_keeps_timing_out() {
    let (output, was_unconditional) = publish_despite("RequestTimeout", usize::MAX);
    assert!(!output.status.success() && !was_unconditional, "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("RequestTimeout"));
}

#[test]
fn publish_writes_the_catalog_unconditionally_if_the_bucket_lacks_conditional_writes() {
    for code in ["InvalidArgument", "NotImplemented", "UnsupportedHeader", ""] {
        let (output, was_unconditional) = publish_despite(code, usize::MAX);
        assert!(output.status.success() && was_unconditional, "{output:?}");
    }
}

#[test]
fn publish_fails_without_forcing_the_catalog_write_if_a_bucket_error_persists() {
    for code in ["ExpiredToken", "KMS.ThrottlingException", "UnheardOf"] {
        let (output, was_unconditional) = publish_despite(code, 3);
        assert!(!output.status.success() && !was_unconditional, "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(code));
    }
}
