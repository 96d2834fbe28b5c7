//! Tests the second decoder, `tools/snapshot_decoder.py`, and compares its digests and blob IDs
//! with ours.
//!
//! It is written in Python, from the document alone. If it disagrees with the golden vectors, then
//! the decoder, the vectors or the document are wrong. `golden/dump.rs` checks that both decoders
//! reject the same vectors for the same rules.

use std::sync::Mutex;

use anyhow::{Context as _, Result, ensure};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use snapshot_format::BlobId;
use snapshot_trust::{BlobEncoder, ShardCount};
use xshell::{Shell, cmd};

use crate::print;
use crate::repo::DECODER;

pub(crate) fn run(sh: &Shell) -> Result<()> {
    cmd!(sh, "python3 -B -m unittest discover -s tools").run()?;
    compare_digests(sh)?;
    compare_blob_ids(sh)
}

/// Compares the digests of accepted vectors with those in the manifests, of all versions.
fn compare_digests(sh: &Shell) -> Result<()> {
    let mut count = 0;
    for manifest in cmd!(sh, "git ls-files golden-vectors/*/MANIFEST")
        .read()?
        .lines()
    {
        let directory = manifest.trim_end_matches("MANIFEST");
        let text = sh.read_file(manifest)?;
        let mut expected = Vec::new();
        for line in text.lines().filter(|line| line.starts_with("accept/")) {
            let columns: Vec<&str> = line.split('\t').collect();
            let digest = columns
                .get(3)
                .with_context(|| format!("{manifest}: `{line}`"))?;
            expected.push((format!("{directory}{}", columns[0]), *digest));
        }
        let files = expected.iter().map(|(file, _)| file);
        let printed = cmd!(sh, "python3 -B {DECODER} {files...}").quiet().read()?;
        let mut printed = printed.lines();
        for (file, digest) in &expected {
            let line = printed.next().unwrap_or_default();
            ensure!(
                line.starts_with(&format!("{digest}  ")) && line.ends_with(file),
                "the digest of {file} must be {digest}, but the second decoder says `{line}`"
            );
            count += 1;
        }
    }
    ensure!(
        count > 0,
        "there are no golden vectors; run `cargo xtask regen-golden`"
    );
    print::note(&format!("it gives {count} golden vectors the same digests"));
    Ok(())
}

/// Compares blob IDs for numbers of shards that lead to all variants of the code, and for symbols
/// that fill blocks of 64 bytes and those that do not.
fn compare_blob_ids(sh: &Shell) -> Result<()> {
    let decoder = sh.current_dir().join(DECODER);
    let directory = sh.create_temp_dir()?;
    let _inside = sh.push_dir(directory.path());
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut count = 0;
    for shards in [4, 5, 6, 7, 10, 13] {
        let (rows, columns) = matrix(shards);
        let borders = [2, 62, 64, 66].map(|symbol| rows * columns * symbol);
        let around = |border: usize| [border - 1, border, border + 1];
        let lengths = borders.into_iter().chain([1, 2 * columns]).flat_map(around);
        let (mut names, mut expected) = (Vec::new(), Vec::new());
        for length in lengths {
            let case = Case::new(shards, length, &mut random);
            let name = format!("{length}-bytes");
            expected.push(format!("{}  {name}", case.blob_id()?));
            sh.write_file(&name, case.blob)?;
            names.push(name);
        }
        let shards = shards.to_string();
        let options = ["--blob-id", "--n-shards", &shards];
        let printed = cmd!(sh, "python3 -B {decoder} {options...} {names...}").read()?;
        let printed: Vec<&str> = printed.lines().collect();
        ensure!(
            printed == expected,
            "for {shards} shards the second decoder says {printed:#?}, not {expected:#?}"
        );
        count += expected.len();
    }
    print::note(&format!("it gives {count} blobs the same IDs"));
    Ok(())
}

/// A blob, and the number of shards that it is encoded for.
pub(super) struct Case {
    pub(super) shards: u16,
    pub(super) blob: Vec<u8>,
}

impl Case {
    /// A blob of `length` random bytes.
    pub(super) fn new(shards: u16, length: usize, random: &mut ChaCha8Rng) -> Self {
        let mut blob = vec![0; length];
        random.fill(blob.as_mut_slice());
        Self { shards, blob }
    }

    /// The blob ID that the library computes.
    pub(super) fn blob_id(&self) -> Result<BlobId> {
        let encoder = BlobEncoder::new(ShardCount::new(self.shards)?);
        let (length, spill) = (self.blob.len() as u64, Mutex::new(Vec::new()));
        let metadata = encoder.encode(&self.blob.as_slice(), length, &spill)?;
        Ok(metadata.blob_id())
    }
}

/// Rows and columns of the matrix that a blob fills (`docs/trust.md`, "Parameters").
pub(super) fn matrix(shards: u16) -> (usize, usize) {
    let shards = usize::from(shards);
    let faulty = shards.saturating_sub(1) / 3;
    (shards - 2 * faulty, shards - faulty)
}
