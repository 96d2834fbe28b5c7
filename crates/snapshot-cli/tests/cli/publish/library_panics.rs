//! Settings on which the library `object_store` panics give an ordinary error.

use std::fs;
use std::path::Path;

use serde_json::json;

use crate::scripted::{Answer, Request, Scripted, answer};
use crate::support::{Outcome, blob_snapshot, fixture, run, temp_dir, words};

const SECRET: &str = "s3cr3t";

/// Runs `line` in `home`, where `server` is the bucket and every service with credentials.
fn run_with(home: &Path, server: &Scripted, variables: &[(&str, &str)], line: &str) -> Outcome {
    let mut command = blob_snapshot();
    command.current_dir(home).env_clear().env("HOME", home);
    command.env("AWS_EC2_METADATA_DISABLED", "true");
    command.env("AWS_ENDPOINT_URL", server.url());
    command.env("GCE_METADATA_HOST", &server.host);
    command.env("GCE_METADATA_IP", &server.host);
    run(command.envs(variables.iter().copied()).args(words(line)))
}

#[track_caller]
fn assert_is_error_about_settings(outcome: Outcome) {
    let outcome = outcome.refused(3, &["cannot build a request from the bucket's settings"]);
    for hidden in ["panicked", SECRET] {
        assert!(!outcome.stderr.contains(hidden), "{outcome:?}");
    }
}

#[test]
fn bucket_key_file_with_an_endpoint_without_a_scheme_gets_an_error() {
    let home = temp_dir();
    let server = Scripted::start(|_| answer(403, ""));
    let key = json!({
        "gcs_base_url": server.host,
        "disable_oauth": true,
        "client_email": "",
        "private_key": "",
        "private_key_id": SECRET,
    });
    fs::write(home.path().join("key.json"), key.to_string()).expect("written");

    let variables = [("GOOGLE_SERVICE_ACCOUNT", "key.json")];
    let outcome = run_with(home.path(), &server, &variables, "inspect gs://bucket/p");
    assert_is_error_about_settings(outcome);
}

/// An empty bucket that also serves a container's credentials. When an upload starts, it appends a
/// line end to the file `token`, as `echo` would.
fn serve_and_spoil_token(request: &Request, token: &Path) -> Answer {
    if request.path == "role" {
        // These have expired, so the library reads the token again for each request.
        let credentials = json!({
            "AccessKeyId": "a",
            "SecretAccessKey": "b",
            "Token": "c",
            "Expiration": "2020-01-01T00:00:00Z",
        });
        return answer(200, &credentials.to_string());
    }
    if request.query.contains("list-type") {
        return answer(200, "<ListBucketResult></ListBucketResult>");
    }
    if request.query.starts_with("uploads") {
        fs::write(token, format!("{SECRET}\n")).expect("written");
        return answer(200, "<Result><UploadId>1</UploadId></Result>");
    }
    if request.method == "PUT" {
        return Answer(200, "ETag: \"1\"\r\n".to_owned(), Vec::new());
    }
    answer(404, "")
}

#[test]
fn bucket_token_that_becomes_invalid_during_an_upload_gets_an_error() {
    let home = temp_dir();
    fs::copy(fixture("counted.bin"), home.path().join("s.bin")).expect("copied");
    let token = home.path().join("token");
    fs::write(&token, SECRET).expect("written");
    let server = Scripted::start(move |request| serve_and_spoil_token(request, &token));

    // The upload fails, and so does the request that aborts it.
    let role = format!("{}/role", server.url());
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token"),
    ];
    let line = "publish s.bin --n-shards 10 --to s3://bucket";
    assert_is_error_about_settings(run_with(home.path(), &server, &variables, line));
    assert!(server.heads().iter().any(|head| head.contains("?uploads")));
}
