//! A bucket's endpoint that can be forged, or that has the bucket's name in its host or path.
//!
//! The servers here are proxies, which see the complete URL, so no name is resolved.

use std::fs;

use super::{FETCH, KEYS, answer_as_bucket, bucket, published, shell};
use crate::scripted::{Answer, Scripted, answer, listen, with_header};
use crate::support::TempDir;

const FETCH_FROM_PEER: &str = "fetch -o out.bin --n-shards 10 --dry-run --peer";

/// Serves the files of `store` as `http://HOST/bucket`. If there is a `listing_error`, that is the
/// status and the code with which a listing fails.
fn bucket_at(dir: &TempDir, host: &str, listing_error: Option<(u16, &'static str)>) -> Scripted {
    let root = dir.path().join("store");
    let start = format!("http://{host}/bucket");
    Scripted::start(move |request| {
        if let Some((status, code)) = listing_error
            && request.query.contains("list-type")
        {
            return s3_error(status, code);
        }
        match request.path.strip_prefix(&start) {
            Some(key) => answer_as_bucket(&root, key.trim_start_matches('/'), request),
            None => answer(403, ""),
        }
    })
}

fn s3_error(status: u16, code: &str) -> Answer {
    answer(status, &format!("<Error><Code>{code}</Code></Error>"))
}

#[test]
fn bucket_is_no_proof_if_its_endpoint_is_plain_http_on_another_machine() {
    let dir = published();
    let profile = "[default]\nendpoint_url = http://far.test\n";
    fs::write(dir.path().join("config"), profile).expect("written");
    let proxy = bucket_at(&dir, "far.test", None);
    let common = format!(
        "all_proxy={} {KEYS} AZURE_STORAGE_ACCOUNT=a AZURE_SKIP_SIGNATURE=true \
         GOOGLE_SKIP_SIGNATURE=true",
        proxy.url()
    );

    for (scheme, setting) in [
        ("s3", "AWS_ENDPOINT_URL=http://far.test"),
        ("s3", "AWS_ENDPOINT=http://far.test"),
        ("s3", "AWS_CONFIG_FILE=config"),
        (
            "s3",
            "AWS_ENDPOINT_URL=https://far.test AWS_ENDPOINT_URL_S3=http://far.test",
        ),
        ("az", "AZURE_STORAGE_ENDPOINT=http://far.test"),
        ("az", "AZURE_ENDPOINT=http://far.test"),
        ("gs", "GOOGLE_BASE_URL=http://far.test"),
    ] {
        let line = format!("{common} {setting} {FETCH_FROM_PEER} {scheme}://bucket");
        shell(&dir, &line).refused(2, &["cannot be a proof", "in its endpoint"]);
    }
    assert_eq!(proxy.heads(), [""; 0]);

    // A mirror proves nothing, so it may use plain HTTP.
    let line = format!("{common} AWS_ENDPOINT_URL=http://far.test {FETCH} s3://bucket");
    shell(&dir, &line).exits(0);
}

/// Asserts that `peer` is refused with these `settings`, before any request.
#[track_caller]
fn assert_no_proof(dir: &TempDir, settings: &str, peer: &str) {
    let proxy = Scripted::start(|_| answer(403, ""));
    let line = format!(
        "all_proxy={} {settings} {FETCH_FROM_PEER} {peer}",
        proxy.url()
    );
    shell(dir, &line).refused(2, &["cannot be a proof"]);
    assert_eq!(proxy.heads(), [""; 0]);
}

#[test]
fn bucket_is_no_proof_if_its_certificate_is_not_checked() {
    let dir = published();
    let s3 =
        format!("{KEYS} AWS_ALLOW_INVALID_CERTIFICATES=true AWS_ENDPOINT_URL=https://far.test");
    assert_no_proof(&dir, &s3, "s3://bucket");
    let azure = "AZURE_STORAGE_ACCOUNT=a AZURE_SKIP_SIGNATURE=true \
        AZURE_ALLOW_INVALID_CERTIFICATES=1 AZURE_STORAGE_ENDPOINT=https://far.test";
    assert_no_proof(&dir, azure, "az://bucket");
}

#[test]
fn bucket_on_this_machine_needs_a_checked_certificate_only_behind_a_proxy() {
    let dir = published();
    // This server does not speak TLS, so an accepted peer fails with exit code 3.
    let host = listen(drop);
    let settings =
        format!("{KEYS} AWS_ALLOW_INVALID_CERTIFICATES=true AWS_ENDPOINT_URL=https://{host}");

    assert_no_proof(&dir, &settings, "s3://bucket");
    shell(&dir, &format!("{settings} {FETCH_FROM_PEER} s3://bucket")).exits(3);
}

#[test]
fn bucket_is_no_proof_if_the_azure_emulator_is_plain_http_on_another_machine() {
    let dir = published();
    let emulator = "AZURE_STORAGE_USE_EMULATOR=true AZURITE_BLOB_STORAGE_URL";
    assert_no_proof(&dir, &format!("{emulator}=http://far.test"), "az://bucket");

    let root = dir.path().join("store");
    let local = Scripted::start(move |request| {
        let key = request.path.trim_start_matches("devstoreaccount1/bucket/");
        answer_as_bucket(&root, key, request)
    });
    let line = format!("{emulator}={} {FETCH_FROM_PEER} az://bucket", local.url());
    shell(&dir, &line).exits(0);
}

#[test]
fn bucket_is_no_proof_if_a_key_file_names_plain_http_on_another_machine() {
    let dir = published();
    let key = r#"{"private_key": "", "private_key_id": "", "client_email": "",
        "disable_oauth": true, "gcs_base_url": "http://far.test"}"#;
    fs::write(dir.path().join("key.json"), key).expect("written");
    let settings = "GOOGLE_SERVICE_ACCOUNT=key.json GOOGLE_ALLOW_HTTP=true";
    assert_no_proof(&dir, settings, "gs://bucket");
}

#[test]
fn bucket_is_no_proof_if_it_redirects_to_where_its_answer_can_be_forged() {
    let dir = published();
    let target = bucket(&dir, |_| None);
    // This address leads to the same server, but does not count as loopback.
    let remote = target.host.replace("127.0.0.1", "0.0.0.0");
    let run_redirected_to = |url: String, line: &str| {
        let endpoint = Scripted::start(move |request| {
            with_header(307, &format!("Location: {url}/{}", request.path))
        });
        let variables = format!(
            "AWS_SKIP_SIGNATURE=true AWS_ENDPOINT_URL={}",
            endpoint.url()
        );
        shell(&dir, &format!("{variables} {line} s3://bucket"))
    };

    run_redirected_to(format!("http://{remote}"), FETCH_FROM_PEER)
        .refused(3, &["redirects to http://, where the answer can be forged"]);
    let unchecked = format!("AWS_ALLOW_INVALID_CERTIFICATES=true {FETCH_FROM_PEER}");
    run_redirected_to(format!("https://{remote}"), &unchecked).refused(
        3,
        &["redirects to a server whose certificate is not checked"],
    );
    assert_eq!(target.heads(), [""; 0]);

    run_redirected_to(target.url(), FETCH_FROM_PEER).exits(0);
    // A mirror's files are verified, so it may redirect anywhere.
    run_redirected_to(format!("http://{remote}"), FETCH).exits(0);
}

#[test]
fn bucket_is_a_proof_if_its_own_endpoint_is_on_this_machine_or_uses_https() {
    let dir = published();
    let local = bucket(&dir, |_| None).url();
    let proxy = Scripted::start(|_| answer(403, ""));
    let common = format!("all_proxy={} no_proxy=127.0.0.1 {KEYS}", proxy.url());
    let fetch = |settings: &str| {
        let line = format!("{common} {settings} {FETCH_FROM_PEER} s3://bucket");
        shell(&dir, &line)
    };

    for settings in [
        format!("AWS_ENDPOINT_URL={local}"),
        // The S3 client does not use `far.test` for objects, so plain HTTP is allowed there.
        format!("AWS_ENDPOINT_URL=http://far.test AWS_ENDPOINT_URL_S3={local}"),
        format!("AWS_ENDPOINT_URL={local} AWS_METADATA_ENDPOINT=http://far.test"),
        format!("AWS_ENDPOINT_URL={local} AZURE_ENDPOINT=http://far.test"),
    ] {
        fetch(&settings).exits(0);
    }
    assert_eq!(proxy.heads(), [""; 0]);

    // The peer is accepted and asked. Only the proxy refuses.
    fetch("AWS_ENDPOINT_URL=https://far.test").exits(3);
    assert!(proxy.heads()[0].starts_with("CONNECT far.test:443"));
}

#[test]
fn publish_fails_if_the_server_takes_the_bucket_from_the_host_of_the_endpoint() {
    let dir = published();
    // To such a server, a listing of `/bucket` is a request for a file of that name.
    let proxy = bucket_at(&dir, "bucket.s3.test", Some((404, "NoSuchKey")));
    let line = format!(
        "http_proxy={} {KEYS} AWS_ENDPOINT_URL=http://bucket.s3.test publish 11.bin --to \
         s3://bucket",
        proxy.url()
    );
    shell(&dir, &line).refused(3, &["s3://bucket", "remove that name from the endpoint"]);
    assert_eq!(proxy.heads().len(), 1);
}

#[test]
fn publish_works_if_the_host_of_the_endpoint_only_happens_to_start_with_the_bucket() {
    let dir = published();
    for listing_error in [None, Some((403, "AccessDenied"))] {
        let proxy = bucket_at(&dir, "bucket.s3.test", listing_error);
        let line = format!(
            "http_proxy={} {KEYS} AWS_ENDPOINT_URL=http://bucket.s3.test publish 11.bin --to \
             s3://bucket",
            proxy.url()
        );
        shell(&dir, &line).exits(0);
    }
}

#[test]
fn publish_fails_if_the_server_takes_the_bucket_from_the_path_of_the_endpoint() {
    let dir = published();
    for (setting, endpoint) in [
        ("", "s3.test/bucket"),
        ("", "s3.test/other-bucket"),
        (
            "AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true",
            "bucket.s3.test/bucket",
        ),
    ] {
        let proxy = Scripted::start(|_| s3_error(404, "NoSuchKey"));
        let line = format!(
            "http_proxy={} {KEYS} {setting} AWS_ENDPOINT_URL=http://{endpoint} publish 11.bin \
             --to s3://bucket/prefix",
            proxy.url()
        );
        shell(&dir, &line).refused(3, &["s3://bucket", "remove that name from the endpoint"]);
        assert_eq!(proxy.heads().len(), 1);
    }
}

#[test]
fn publish_works_if_the_path_of_the_endpoint_belongs_to_a_gateway() {
    let dir = published();
    for listing_error in [None, Some((403, "AccessDenied")), Some((503, "SlowDown"))] {
        let proxy = bucket_at(&dir, "s3.test/gateway", listing_error);
        let line = format!(
            "http_proxy={} {KEYS} AWS_ENDPOINT_URL=http://s3.test/gateway publish 11.bin --to \
             s3://bucket",
            proxy.url()
        );
        shell(&dir, &line).exits(0);
        assert_eq!(proxy.heads().concat().matches("list-type").count(), 1);
    }
}

#[test]
fn publish_does_not_test_an_endpoint_whose_requests_name_the_bucket_once() {
    let dir = published();
    for (setting, host) in [
        ("", "s3.test"),
        ("", "buckets.s3.test"),
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true", "bucket.s3.test"),
    ] {
        let proxy = Scripted::start(|_| answer(403, ""));
        let line = format!(
            "http_proxy={} {KEYS} {setting} AWS_ENDPOINT_URL=http://{host} publish 11.bin --to \
             s3://bucket",
            proxy.url()
        );
        shell(&dir, &line).refused(3, &["403"]);
        let heads = proxy.heads().concat();
        assert!(!heads.contains("list-type"), "{heads}");
    }
}
