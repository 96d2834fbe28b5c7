//! Reads the golden vectors: fixed files in `golden-vectors/` that a decoder must accept or reject.
//! Each format version has a directory, whose `MANIFEST` lists the expected results.

use std::path::{Path, PathBuf};

/// One file's bytes, and the columns of its line in the manifest.
#[derive(Clone, Debug)]
pub(crate) struct Vector {
    /// The path below `golden-vectors/`, such as `v1/accept/sealed-empty.bin`.
    pub(crate) file: String,
    pub(crate) bytes: Vec<u8>,
    /// The file's xxhash64 with `0x` in front.
    pub(crate) xxh64: String,
    /// The file digest if the file is valid, or else the name of the expected error.
    pub(crate) outcome: String,
    /// The section of the expected error, or `-` if the file is valid.
    pub(crate) section: String,
    /// The byte offset of the expected error, or `-` if the file is valid.
    pub(crate) offset: String,
    /// The IDs of the requirements in `docs/format.md` that the file tests, such as `SF-030`.
    pub(crate) requirements: Vec<String>,
}

impl Vector {
    /// Whether the file is valid. This uses the manifest and not the path, because a later format
    /// version can make a file in `reject/` valid.
    pub(crate) fn is_accepted(&self) -> bool {
        self.offset == "-"
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.file.contains("/sealed-")
    }
}

pub(crate) fn directory() -> PathBuf {
    test_support::golden::path("")
}

/// All vectors, in the order of the manifests.
pub(crate) fn all() -> Vec<Vector> {
    let versions = std::fs::read_dir(directory()).unwrap();
    let mut versions: Vec<_> = versions.map(|entry| entry.unwrap().path()).collect();
    // Only the directories `v1`, `v2` and so on contain snapshots.
    versions.retain(|path| {
        let name = path.file_name().unwrap().as_encoded_bytes();
        path.is_dir() && name.starts_with(b"v")
    });
    versions.sort();
    assert!(!versions.is_empty(), "there are no golden vectors");
    versions
        .iter()
        .flat_map(|path| read_manifest(path))
        .collect()
}

pub(crate) fn accepted() -> Vec<Vector> {
    let mut vectors = all();
    vectors.retain(Vector::is_accepted);
    vectors
}

pub(crate) fn rejected() -> Vec<Vector> {
    let mut vectors = all();
    vectors.retain(|vector| !vector.is_accepted());
    vectors
}

/// The bytes of one vector of version 1.
pub(crate) fn bytes(file: &str) -> Vec<u8> {
    std::fs::read(directory().join("v1").join(file)).unwrap()
}

/// The bytes of one vector of version 2.
pub(crate) fn bytes_v2(file: &str) -> Vec<u8> {
    std::fs::read(directory().join("v2").join(file)).unwrap()
}

/// The vectors that the manifest in `directory` lists.
pub(crate) fn read_manifest(directory: &Path) -> Vec<Vector> {
    let manifest = std::fs::read_to_string(directory.join("MANIFEST")).unwrap();
    manifest
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| {
            let columns: Vec<&str> = line.split('\t').collect();
            let &[file, size, xxh64, outcome, section, offset, requirements] = &columns[..] else {
                panic!("{line} does not have 7 columns");
            };
            let bytes = std::fs::read(directory.join(file)).unwrap();
            assert_eq!(bytes.len().to_string(), size, "{file}");
            Vector {
                file: format!("{}/{file}", directory.file_name().unwrap().display()),
                bytes,
                xxh64: xxh64.to_owned(),
                outcome: outcome.to_owned(),
                section: section.to_owned(),
                offset: offset.to_owned(),
                requirements: requirements.split(',').map(str::to_owned).collect(),
            }
        })
        .collect()
}
