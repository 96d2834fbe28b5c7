//! The files that these tests publish, and a check that a store has all that its catalog names.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use snapshot_file::publish::Replace;
use snapshot_file::{Progress, encode_blob};
use snapshot_format::Epoch;
use snapshot_transport::{CATALOG, Catalog, DirectoryStore, Files, Options, Parcel};
use snapshot_trust::{BlobMetadata, ShardCount};

/// Options to publish without replacing anything.
pub(crate) const NEW: Options = Options {
    replace: Replace::Refuse,
    dry_run: false,
};

/// An empty directory at `root`, as a store.
pub(crate) fn empty_store(root: PathBuf, progress: &Progress) -> DirectoryStore<'_> {
    fs::create_dir(&root).expect("created");
    DirectoryStore::open(root, progress).expect("a store")
}

/// A file with its metadata for 100 shards. Stores do not care whether it is a snapshot.
pub(crate) struct Sample {
    pub(crate) path: PathBuf,
    pub(crate) file: File,
    bytes: Vec<u8>,
    pub(crate) metadata: BlobMetadata,
}

impl Sample {
    /// A file in `dir` of `size` bytes, which depend on `seed`.
    pub(crate) fn new(dir: &Path, size: usize, seed: usize) -> Self {
        let bytes: Vec<u8> = (0..size)
            .map(|i| (i * 131 + i / 256 * 17 + seed) as u8)
            .collect();
        let path = dir.join(format!("{size}-{seed}.bin"));
        fs::write(&path, bytes).expect("written");
        Self::of(path)
    }

    /// The file at `path`.
    pub(crate) fn of(path: PathBuf) -> Self {
        let file = File::open(&path).expect("a file");
        let shards = ShardCount::new(100).expect("supported");
        let scratch = std::env::temp_dir();
        let metadata = encode_blob(&file, shards, &scratch, NonZeroUsize::MIN, &Progress::new());
        Self {
            bytes: fs::read(&path).expect("read"),
            path,
            file,
            metadata: metadata.expect("encoded"),
        }
    }

    pub(crate) fn parcel(&self, epoch: u32) -> Parcel<'_> {
        Parcel {
            epoch: Epoch(epoch),
            snapshot: &self.file,
            metadata: &self.metadata,
            certificate: None,
        }
    }
}

/// Reads a file of a store, if it is there.
pub(crate) type Read = dyn Fn(&str) -> Option<Vec<u8>>;

/// Asserts that the store has every file that its catalog names, and that each is one of `samples`.
/// Returns the epochs.
#[track_caller]
pub(crate) fn assert_complete(
    get: &dyn Fn(&str) -> Option<Vec<u8>>,
    samples: &[&Sample],
) -> Vec<Epoch> {
    let Some(catalog) = get(CATALOG) else {
        return Vec::new();
    };
    let catalog = Catalog::from_json(&catalog).expect("a catalog");
    for entry in catalog.entries() {
        let files = Files::of(entry.epoch);
        let metadata = get(&files.metadata).expect("metadata that the catalog names");
        BlobMetadata::from_bytes(&metadata, entry.blob_id).expect("metadata of this blob");
        let snapshot = get(&files.snapshot).expect("a snapshot that the catalog names");
        let mut samples = samples.iter();
        let sample = samples.find(|it| it.metadata.blob_id() == entry.blob_id);
        assert!(
            sample.expect("one of them").bytes == snapshot,
            "epoch {}",
            entry.epoch
        );
        assert!(!entry.certified || get(&files.certificate).is_some());
    }
    catalog.entries().map(|entry| entry.epoch).collect()
}

/// Sends a request, and returns the status and body of the answer.
pub(crate) fn request(method: &str, address: &str, path: &str) -> (u16, Vec<u8>) {
    let (head, body) = exchange(method, address, path);
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok());
    (status.expect("a status"), body)
}

/// As [`request`], with the status line and headers in place of the status.
pub(crate) fn exchange(method: &str, address: &str, path: &str) -> (String, Vec<u8>) {
    let mut connection = TcpStream::connect(address).expect("the server listens");
    // moto demands credentials, and accepts any.
    let head = format!(
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Length: 0\r\n\
         Authorization: AWS4-HMAC-SHA256 Credential=key/20260101/us-east-1/s3/aws4_request\r\n\r\n"
    );
    connection.write_all(head.as_bytes()).expect("sent");
    let mut answer = Vec::new();
    connection.read_to_end(&mut answer).expect("received");
    let end = answer
        .windows(4)
        .position(|four| four == b"\r\n\r\n")
        .expect("a head");
    let body = answer.split_off(end + 4);
    (String::from_utf8_lossy(&answer).into_owned(), body)
}

/// Reads a file from a server, if that has it.
pub(crate) fn get(address: &str, path: &str) -> Option<Vec<u8>> {
    match request("GET", address, path) {
        (200, body) => Some(body),
        (404, _) => None,
        (status, _) => panic!("{path}: {status}"),
    }
}
