//! `cargo xtask compare-walrus`: compares blob IDs with those of Walrus's released encoder.
//!
//! The encoder is a package for Node.js, which is downloaded into the target directory. The project
//! never depends on it.
//!
//! Erasure coding cuts a blob into a matrix of equally long pieces, the *symbols*. The number of
//! shards determines the matrix's rows and columns, and the blob's length then determines the size
//! of a symbol, which is always even.

use anyhow::{Context as _, Result, ensure};
use rand::{Rng as _, SeedableRng as _, seq::IndexedRandom as _};
use rand_chacha::ChaCha8Rng;
use xshell::{Shell, cmd};

use super::second_opinion::{Case, matrix_dimensions};
use crate::{cargo, print, repo};

/// The released encoder. Blob IDs never change, so a newer release must compute the same ones.
const PACKAGE: &str = "@mysten/walrus-wasm@0.3.0";

const SCRIPT: &str = include_str!("walrus_encoder.js");

/// With this limit in bytes, all blobs together are encoded in a minute or two.
const MAX_BLOB_LENGTH: usize = 2 << 20;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// How many blobs to compare
    #[arg(long, value_name = "N", default_value_t = 200)]
    count: usize,
    /// What the blobs are made from; the same seed gives the same ones
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
}

/// Checks that both encoders give random blobs the same IDs.
pub(crate) fn run(options: &Options) -> Result<()> {
    let sh = repo::shell()?;
    install(&sh)?;
    print::note("encoding, which takes about a second for each blob");
    let mut random = ChaCha8Rng::seed_from_u64(options.seed);
    let cases: Vec<Case> = (0..options.count)
        .map(|_| random_case(&mut random))
        .collect();
    let their_ids = encode(&sh, &cases)?;
    let id_count = their_ids.lines().count();
    let count = cases.len();
    ensure!(
        id_count == count,
        "the released encoder gave {id_count} IDs for {count} blobs"
    );

    for (index, (case, theirs)) in cases.iter().zip(their_ids.lines()).enumerate() {
        let ours = case.blob_id()?;
        let length = case.blob.len();
        let shards = case.shards;
        ensure!(
            ours.to_string() == theirs,
            "blob {index} of seed {}, {length} bytes for {shards} shards, has the ID {ours}, but \
             {theirs} by {PACKAGE}",
            options.seed
        );
    }

    let longest = cases.iter().map(|case| case.blob.len()).max();
    let mainnet = cases.iter().filter(|case| case.shards == 1000).count();
    print::note(&format!(
        "{count} blobs of up to {} bytes have the same IDs, {mainnet} of them for 1000 shards",
        longest.unwrap_or_default()
    ));
    Ok(())
}

/// Downloads the encoder unless that was done, and changes to its directory.
fn install(sh: &Shell) -> Result<()> {
    let directory = cargo::metadata(sh)?.target_directory.join("walrus-encoder");
    sh.create_dir(&directory)?;
    sh.change_dir(directory);
    // Without this file, npm would look for a project in the directories above.
    sh.write_file("package.json", "{ \"private\": true }\n")?;
    let flags = ["--ignore-scripts", "--no-audit", "--no-fund"];
    cmd!(sh, "npm install --silent {flags...} --save-exact {PACKAGE}")
        .run()
        .context("this needs Node.js with npm, and the registry of npm")
}

/// Computes the blob IDs with the released encoder. Returns one on each line.
fn encode(sh: &Shell, cases: &[Case]) -> Result<String> {
    let mut bytes = Vec::new();
    for Case { shards, blob } in cases {
        bytes.extend(shards.to_le_bytes());
        bytes.extend(u32::try_from(blob.len())?.to_le_bytes());
        bytes.extend(blob);
    }
    sh.write_file("cases.bin", bytes)?;
    let printed = cmd!(sh, "node --eval {SCRIPT} cases.bin").read();
    sh.remove_path("cases.bin")?;
    Ok(printed?)
}

/// Makes a blob that ends at the border of a symbol or row, or a byte before or after it.
fn random_case(random: &mut ChaCha8Rng) -> Case {
    let mut pick = |choices: &[usize]| *choices.choose(random).expect("there are choices");
    let shards = pick(&[4, 5, 6, 7, 10, 13, 64, 100, 333, 1000, 1000]) as u16;
    let (rows, columns) = matrix_dimensions(shards);
    let symbols = rows * columns;
    let mut symbol_size = pick(&[2, 4, 6, 8, 62, 64, 66, 128, 1430, 4098]);
    while symbols * symbol_size > MAX_BLOB_LENGTH {
        symbol_size = pick(&[2, 4, 6, 8]);
    }

    // The blob must be too long for the next smaller symbol size, or the encoder would choose that.
    let smaller_capacity = symbols * (symbol_size - 2);
    let min_filled_symbols = smaller_capacity / symbol_size + 1;
    let mut filled_symbols = random.random_range(min_filled_symbols..=symbols);
    let fills_last_row: bool = random.random();
    if fills_last_row {
        filled_symbols = filled_symbols.next_multiple_of(columns);
    }

    let border = filled_symbols * symbol_size;
    let length = (border + random.random_range(0..=2)).saturating_sub(1);
    Case::new(shards, length, random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_test_blob_generator_gives_the_same_blob_sizes_for_the_same_seed() {
        let cases = |seed| {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let cases = (0..100).map(|_| random_case(&mut random));
            let shapes = cases.map(|case| (case.shards, case.blob.len()));
            shapes.collect::<Vec<_>>()
        };
        let shapes = cases(1);
        assert_eq!(shapes, cases(1));
        assert_ne!(shapes, cases(2));
        let ends_with_a_row = |(shards, length): &&(u16, usize)| {
            let (rows, columns) = matrix_dimensions(*shards);
            let size = length.div_ceil(rows * columns).next_multiple_of(2);
            length % (columns * size) == 0
        };
        let count = shapes.iter().filter(ends_with_a_row).count();
        assert!((10..50).contains(&count), "{count}");
        assert!(shapes.iter().any(|(shards, _)| *shards == 1000));
        assert!(
            shapes
                .iter()
                .all(|(_, length)| *length <= MAX_BLOB_LENGTH + 1)
        );
    }
}
