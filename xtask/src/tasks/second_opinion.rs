//! Tests the second decoder, `tools/snapshot_decoder.py`, and compares its digests and blob IDs
//! with ours.
//!
//! That decoder is written in Python, from the specification alone. If it disagrees with the golden
//! vectors, then the decoder, the vectors or the specification are wrong. Invalid files are left to
//! `golden/dump.rs`, which checks that both decoders reject them for the same reason.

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

/// Checks that the second decoder gives each valid golden vector the digest that the `MANIFEST` of
/// its format version lists.
fn compare_digests(sh: &Shell) -> Result<()> {
    const FILE_COLUMN: usize = 0;
    const DIGEST_COLUMN: usize = 3;

    let manifests = cmd!(sh, "git ls-files golden-vectors/*/MANIFEST").read()?;
    let mut count = 0;
    for manifest in manifests.lines() {
        let directory = manifest.trim_end_matches("MANIFEST");
        let text = sh.read_file(manifest)?;
        let mut expected = Vec::new();
        for line in text.lines().filter(|line| line.starts_with("accept/")) {
            let columns: Vec<&str> = line.split('\t').collect();
            let digest = columns
                .get(DIGEST_COLUMN)
                .with_context(|| format!("{manifest}: `{line}`"))?;
            expected.push((format!("{directory}{}", columns[FILE_COLUMN]), *digest));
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

/// Checks that the second decoder and the library give random blobs the same IDs.
fn compare_blob_ids(sh: &Shell) -> Result<()> {
    let decoder = sh.current_dir().join(DECODER);
    let directory = sh.create_temp_dir()?;
    let _inside = sh.push_dir(directory.path());
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut count = 0;

    // The variant of the Reed-Solomon code depends on the number of shards. These cover them all.
    for shards in [4, 5, 6, 7, 10, 13] {
        let mut names = Vec::new();
        let mut expected = Vec::new();
        for length in edge_case_lengths(shards) {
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

/// The blob lengths to test. Erasure coding cuts a blob into a matrix of equally long pieces, the
/// *symbols*, and processes each symbol in blocks of 64 bytes. So the symbol sizes here are the
/// minimum of 2 bytes, and the sizes around one block.
fn edge_case_lengths(shards: u16) -> impl Iterator<Item = usize> {
    let (rows, columns) = matrix_dimensions(shards);
    let full_matrices = [2, 62, 64, 66].map(|symbol_size| rows * columns * symbol_size);
    let one_row = 2 * columns;
    full_matrices
        .into_iter()
        .chain([1, one_row])
        .flat_map(|length| [length - 1, length, length + 1])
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
        let length = self.blob.len() as u64;
        let scratch_space = Mutex::new(Vec::new());
        let metadata = encoder.encode(&self.blob.as_slice(), length, &scratch_space)?;
        Ok(metadata.blob_id())
    }
}

/// Rows and columns of the matrix that a blob fills (`docs/trust.md`, "Parameters").
pub(super) fn matrix_dimensions(shards: u16) -> (usize, usize) {
    let shards = usize::from(shards);
    let faulty = shards.saturating_sub(1) / 3;
    (shards - 2 * faulty, shards - faulty)
}
