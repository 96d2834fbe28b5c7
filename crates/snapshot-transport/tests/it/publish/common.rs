//! Sample files to publish, a check of a store against its catalog, and a minimal HTTP client.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use snapshot_file::publish::Replace;
use snapshot_file::{Progress, encode_blob};
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_transport::{CATALOG, Catalog, DirectoryStore, Enclosures, Files, Options, Parcel};
use snapshot_trust::{BlobMetadata, ShardCount};

/// Options to publish without replacing anything.
pub(crate) const NO_REPLACE: Options = Options {
    replace: Replace::Refuse,
    dry_run: false,
};

/// Creates the directory `root`, and opens it as a store.
pub(crate) fn empty_store(root: PathBuf, progress: &Progress) -> DirectoryStore<'_> {
    fs::create_dir(&root).expect("created");
    DirectoryStore::open(root, progress).expect("a store")
}

/// The argument for `publish_with` that adds `list`.
pub(crate) fn with_list(list: &InvalidBlobs) -> Enclosures<'_> {
    let mut enclosures = Enclosures::default();
    enclosures.list = Some(list);
    enclosures
}

/// A file with its blob metadata for 100 shards. Stores do not care whether it is a snapshot.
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

    /// The argument for `publish` that presents this file as the uncertified snapshot of `epoch`.
    pub(crate) fn parcel(&self, epoch: u32) -> Parcel<'_> {
        Parcel {
            epoch: Epoch(epoch),
            snapshot: &self.file,
            metadata: &self.metadata,
            certificate: None,
        }
    }
}

/// A function that reads a file of a store by name. It returns `None` if the file is missing.
pub(crate) type Read = dyn Fn(&str) -> Option<Vec<u8>>;

/// Asserts that a store has every file that its catalog lists, and that each snapshot is one of
/// `samples`. `get` reads a file of the store. Returns the listed epochs.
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
        let sample = samples
            .iter()
            .find(|sample| sample.metadata.blob_id() == entry.blob_id);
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

/// Sends a request, and returns the head (status line and headers) and body of the answer.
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
    let head_end = answer
        .windows(4)
        .position(|window| window == b"\r\n\r\n")
        .expect("a head");
    let body = answer.split_off(head_end + 4);
    (String::from_utf8_lossy(&answer).into_owned(), body)
}

/// Downloads a file. Returns `None` if the server does not have it.
pub(crate) fn get(address: &str, path: &str) -> Option<Vec<u8>> {
    match request("GET", address, path) {
        (200, body) => Some(body),
        (404, _) => None,
        (status, _) => panic!("{path}: {status}"),
    }
}
