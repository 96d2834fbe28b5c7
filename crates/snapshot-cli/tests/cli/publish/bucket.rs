//! A scripted S3 bucket with conditional writes and multipart uploads, whose requests a test can
//! intercept.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use serde_json::Value;

use crate::scripted::{Answer, Request, Scripted, answer};
use crate::support::ten_shards::with_ten_shards;
use crate::support::{Outcome, blob_snapshot, run};

pub(super) const URL: &str = "s3://bucket";

pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// Clones share their files.
#[derive(Clone, Default)]
pub(super) struct Bucket(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    files: Files,
    /// The only part of each unfinished upload, by the upload's ID.
    uploads: BTreeMap<String, Vec<u8>>,
    started_uploads: usize,
    /// The ETag of the catalog.
    catalog_version: usize,
}

impl Bucket {
    pub(super) fn files(&self) -> Files {
        self.0.lock().expect("no panic").files.clone()
    }

    pub(super) fn catalog(&self) -> Value {
        serde_json::from_slice(&self.files()["catalog.json"]).expect("JSON")
    }

    pub(super) fn has_unfinished_upload(&self) -> bool {
        !self.0.lock().expect("no panic").uploads.is_empty()
    }

    /// Runs the command `line` in `dir`, with this bucket as [`URL`].
    #[track_caller]
    pub(super) fn run(&self, dir: &Path, line: &str) -> Outcome {
        self.run_intercepted(dir, line, |_| None)
    }

    /// Like [`Self::run`], but `intercept` sees each request first, and may answer it.
    #[track_caller]
    pub(super) fn run_intercepted(
        &self,
        dir: &Path,
        line: &str,
        intercept: impl Fn(&Request) -> Option<Answer> + Send + Sync + 'static,
    ) -> Outcome {
        let state = Arc::clone(&self.0);
        let server = Scripted::start(move |request| {
            intercept(request).unwrap_or_else(|| state.lock().expect("no panic").serve(request))
        });

        let mut command = blob_snapshot();
        command.current_dir(dir).env_clear().env("HOME", dir);
        command.env("AWS_ENDPOINT_URL", server.url());
        command.envs([
            ("AWS_ACCESS_KEY_ID", "a"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ]);
        run(command.args(with_ten_shards(line).split(' ')))
    }
}

/// Whether `request` completes a multipart upload.
pub(super) fn completes_upload(request: &Request) -> bool {
    request.method == "POST" && request.query.contains("uploadId")
}

impl State {
    fn serve(&mut self, request: &Request) -> Answer {
        let name = request.path.trim_start_matches("bucket/");
        if request.query.contains("list-type") {
            return self.list();
        }
        if request.query.starts_with("uploads") {
            self.started_uploads += 1;
            let id = self.started_uploads;
            return answer(200, &format!("<Result><UploadId>{id}</UploadId></Result>"));
        }
        let mut parameters = request.query.split('&');
        if let Some(id) = parameters.find_map(|pair| pair.strip_prefix("uploadId=")) {
            return self.serve_upload(request, name, id);
        }

        match request.method.as_str() {
            "PUT" => self.put(request, name),
            "DELETE" => {
                self.files.remove(name);
                answer(204, "")
            }
            _ => self.get(request, name),
        }
    }

    fn serve_upload(&mut self, request: &Request, name: &str, id: &str) -> Answer {
        if request.method == "PUT" {
            self.uploads.insert(id.to_owned(), request.body.clone());
            return Answer(200, self.headers(), Vec::new());
        }
        let part = self.uploads.remove(id);
        if !completes_upload(request) {
            return answer(204, "");
        }
        self.files.insert(name.to_owned(), part.expect("a part"));
        answer(200, "<Result><ETag>1</ETag></Result>")
    }

    fn put(&mut self, request: &Request, name: &str) -> Answer {
        let is_taken = request.header("if-none-match").is_some() && self.files.contains_key(name);
        let is_outdated = request
            .header("if-match")
            .is_some_and(|tag| tag != self.tag());
        if is_taken || is_outdated {
            return answer(412, "<Error><Code>PreconditionFailed</Code></Error>");
        }
        if name == "catalog.json" {
            self.catalog_version += 1;
        }
        self.files.insert(name.to_owned(), request.body.clone());
        Answer(200, self.headers(), Vec::new())
    }

    fn get(&self, request: &Request, name: &str) -> Answer {
        let Some(bytes) = self.files.get(name) else {
            return answer(404, "<Error><Code>NoSuchKey</Code></Error>");
        };
        let Some((start, end)) = request.range else {
            return Answer(200, self.headers(), bytes.clone());
        };
        let last = end.min(bytes.len()) - 1;
        let range = format!("Content-Range: bytes {start}-{last}/{}\r\n", bytes.len());
        Answer(206, self.headers() + &range, bytes[start..=last].to_vec())
    }

    fn list(&self) -> Answer {
        let mut xml = "<ListBucketResult>".to_owned();
        for (name, bytes) in &self.files {
            xml += &format!(
                "<Contents><Key>{name}</Key><Size>{}</Size>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                bytes.len()
            );
        }
        answer(200, &(xml + "</ListBucketResult>"))
    }

    fn tag(&self) -> String {
        format!("\"{}\"", self.catalog_version)
    }

    fn headers(&self) -> String {
        let tag = self.tag();
        format!("ETag: {tag}\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n")
    }
}
