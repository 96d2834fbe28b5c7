//! A store in Google Cloud Storage, against a scripted server that speaks its XML interface.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;

use serde_json::json;

use crate::scripted::{Answer, Request, Scripted, answer};
use crate::support::{Outcome, TempDir, blob_snapshot, fixture, fixture_bytes, run, temp_dir};

const PUBLISH: &str = "publish s.bin --n-shards 10 --to gs://bucket/p";

/// A directory with a snapshot, and a key file that leads to `server`.
fn account(server: &Scripted) -> TempDir {
    let dir = temp_dir();
    fs::copy(fixture("counted.bin"), dir.path().join("s.bin")).expect("copied");
    let key = json!({
        "gcs_base_url": server.url(),
        "disable_oauth": true,
        "client_email": "",
        "private_key": "",
        "private_key_id": "",
    });
    fs::write(dir.path().join("key.json"), key.to_string()).expect("written");
    dir
}

fn command(dir: &TempDir, key: &str, line: &str) -> Outcome {
    let mut command = blob_snapshot();
    command.current_dir(dir).env_clear().env("HOME", dir.path());
    run(command
        .env("GOOGLE_SERVICE_ACCOUNT", key)
        .args(line.split(' ')))
}

/// A bucket whose objects have a generation, which a conditional write must name.
#[derive(Default)]
struct Bucket(BTreeMap<String, (usize, Vec<u8>)>);

impl Bucket {
    fn serve(&mut self, request: &Request) -> Answer {
        const MODIFIED: &str = "Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT";

        let path = request
            .path
            .replace("%2F", "/")
            .replace("%2E", ".")
            .replace("%5F", "_");
        let Some(name) = path.strip_prefix("bucket/").filter(|name| !name.is_empty()) else {
            return self.list();
        };
        let generation = self.0.get(name).map_or(0, |(generation, _)| *generation);
        let headers = |generation| {
            format!("ETag: \"{generation}\"\r\nx-goog-generation: {generation}\r\n{MODIFIED}\r\n")
        };

        // A snapshot is uploaded in parts, and this one has only one.
        if request.method == "POST" && request.query.starts_with("uploads") {
            return answer(200, "<Result><UploadId>1</UploadId></Result>");
        }
        if request.method == "POST" {
            return answer(200, "<Result><ETag>1</ETag></Result>");
        }
        if request.method == "PUT" {
            let expected = request.header("x-goog-if-generation-match");
            if expected.is_some_and(|expected| expected != generation.to_string()) {
                return answer(412, "<Error><Code>PreconditionFailed</Code></Error>");
            }
            self.0
                .insert(name.to_owned(), (generation + 1, request.body.clone()));
            return Answer(200, headers(generation + 1), Vec::new());
        }
        let Some((_, bytes)) = self.0.get(name) else {
            return answer(404, "<Error><Code>NoSuchKey</Code></Error>");
        };
        if request.method == "DELETE" {
            self.0.remove(name);
            return answer(204, "");
        }

        let Some((start, end)) = request.range else {
            return Answer(200, headers(generation), bytes.clone());
        };
        let end = end.min(bytes.len());
        let range = format!(
            "Content-Range: bytes {start}-{}/{}\r\n",
            end - 1,
            bytes.len()
        );
        Answer(
            206,
            headers(generation) + &range,
            bytes[start..end].to_vec(),
        )
    }

    fn list(&self) -> Answer {
        let mut xml = String::from("<ListBucketResult>");
        for (name, (_, bytes)) in &self.0 {
            xml += &format!(
                "<Contents><Key>{name}</Key><Size>{}</Size>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                bytes.len()
            );
        }
        answer(200, &(xml + "</ListBucketResult>"))
    }
}

#[test]
fn google_store_works_with_publish_and_fetch() {
    let bucket = Mutex::new(Bucket::default());
    let server = Scripted::start(move |request| bucket.lock().expect("no panic").serve(request));
    let dir = account(&server);

    command(&dir, "key.json", PUBLISH).exits(0);
    command(&dir, "key.json", "fetch --peer gs://bucket/p -o out.bin").exits(0);
    let fetched = fs::read(dir.path().join("out.bin")).expect("written");
    assert!(fetched == fixture_bytes("counted.bin"));

    let heads = server.heads();
    let mut catalog_writes = heads
        .iter()
        .filter(|head| head.starts_with("PUT") && head.contains("catalog"));
    assert!(catalog_writes.clone().count() > 0);
    assert!(catalog_writes.all(|head| head.contains("x-goog-if-generation-match")));
}

#[test]
fn google_cloud_storage_errors_name_the_missing_permission_or_the_key_file() {
    let server = Scripted::start(|_| {
        answer(
            403,
            "<Error><Code>AccessDenied</Code><Message>Access denied.</Message>\
             <Details>The account lacks storage.objects.get.</Details></Error>",
        )
    });
    let dir = account(&server);

    let denied =
        command(&dir, "key.json", PUBLISH).refused(3, &["storage.objects.get", "key.json"]);
    assert!(!denied.stderr.contains("SKIP_SIGNATURE"), "{denied:?}");
    command(&dir, "absent.json", PUBLISH).refused(3, &["absent.json", "GOOGLE_SERVICE_ACCOUNT"]);
    command(&dir, "s.bin", PUBLISH).refused(3, &["the key in s.bin"]);

    let pasted =
        command(&dir, r#"{"private_key": "s3cr3t"}"#, PUBLISH).refused(3, &["path of a key"]);
    assert!(!pasted.stderr.contains("s3cr3t"), "{pasted:?}");
}
