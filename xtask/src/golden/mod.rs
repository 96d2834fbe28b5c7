//! `cargo xtask regen-golden`: writes and checks `golden-vectors/`. Released vectors neither change
//! nor disappear, and keep their meaning.
//!
//! Accepted files are kept as data, and the encoder must write the same bytes again from their
//! content. Rejected files, dumps and manifests are generated from them. `golden-vectors/README.md`
//! says what the files are for.

mod accept;
mod dump;
mod meaning;
mod reject;
mod vector;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, ensure};
use test_support::golden::RELEASED;
use xshell::{Shell, cmd};

use self::vector::{Format, MANIFEST, Unimplemented, Vector, manifest};
use crate::{print, repo};

/// The files in `trust/` that have a dump, with a description: signed statements, and the metadata
/// of blobs. The tests of `snapshot-trust` generate these files.
const TRUST: &str = "\
counted-metadata | accept/counted-typical.bin as a blob for 10 shards
counted-statement | what is signed about accept/counted-typical.bin
sealed-metadata | accept/sealed-typical.bin as a blob for 10 shards
sealed-statement | what is signed about accept/sealed-typical.bin
invalid-blobs-statement | what is signed about invalid-blobs/accept/typical.bin";

/// Files by their path below `golden-vectors/`.
type Files = BTreeMap<String, Vec<u8>>;

/// Writes the vectors of all format versions, or checks them. Unless `allow_break` is given,
/// nothing is written if a vector would change or disappear. Nothing is ever written if the two
/// decoders disagree about a vector.
pub(crate) fn run(check: bool, allow_break: bool) -> Result<()> {
    regenerate(check, allow_break).map_err(|error| {
        if error.is::<Unimplemented>() {
            return error;
        }
        anyhow!("{error:#}\n\n{RELEASED}")
    })
}

fn regenerate(check: bool, allow_break: bool) -> Result<()> {
    let sh = repo::shell()?;
    sh.change_dir("golden-vectors");
    let accepted = accept::vectors(&sh)?;
    let rejected = reject::vectors(reject::LIST, &accepted)?;
    let counts = format!("{} to accept, {} to reject", accepted.len(), rejected.len());
    let mut wanted = render(&[accepted, rejected].concat())?;
    wanted.extend(trust_dumps(&sh)?);
    let on_disk = read(&sh)?;

    let differences = differences(&on_disk, &wanted);
    if check {
        let what = "golden-vectors/ is not what `cargo xtask regen-golden` writes";
        fail_if_any(&differences, what)?;
    } else {
        let what = "vectors would change or disappear; use --allow-break only for a vector that \
            was never released";
        let breaks = if allow_break {
            Vec::new()
        } else {
            breaks(&on_disk, &wanted)
        };
        fail_if_any(&breaks, what)?;
        for (name, bytes) in &wanted {
            if on_disk.get(name) != Some(bytes) {
                sh.write_file(name, bytes)?;
            }
        }
        for name in on_disk.keys().filter(|name| !wanted.contains_key(*name)) {
            sh.remove_path(name)?;
        }
        print::note(&format!("{} files written or removed", differences.len()));
    }
    print::note(&format!("vectors: {counts}"));
    Ok(())
}

/// Makes the files of all vectors with their dumps, and the manifests.
fn render(vectors: &[Vector]) -> Result<Files> {
    let mut files = Files::new();
    for (vector, dump) in vectors.iter().zip(dump::dumps(vectors)?) {
        let path = format!("{}/{}", vector.format.directory(), vector.path);
        files.insert(format!("{path}.txt"), dump.into_bytes());
        let other = files.insert(format!("{path}.bin"), vector.bytes.clone());
        ensure!(other.is_none(), "two vectors are called {path}");
    }
    for directory in Format::directories() {
        let listed = vectors
            .iter()
            .filter(|vector| vector.format.directory() == directory);
        ensure!(
            listed.clone().next().is_some(),
            "{directory} has no vectors; add them as docs/format-changes.md describes"
        );
        files.insert(
            format!("{directory}/{MANIFEST}"),
            manifest(listed).into_bytes(),
        );
    }
    Ok(files)
}

fn trust_dumps(sh: &Shell) -> Result<Files> {
    let dump = |line: &str| {
        let (name, about) = line.split_once(" | ").context("no description")?;
        let path = format!("trust/{name}");
        let bytes = sh.read_binary_file(format!("{path}.bin"))?;
        let (annotation, len) = (dump::annotate([&*bytes])?.concat(), bytes.len());
        let dump = format!("{path}\n\nshows     {about}\nfile      {len} bytes\n\n{annotation}");
        Ok((format!("{path}.txt"), dump.into_bytes()))
    };
    TRUST.lines().map(dump).collect()
}

/// Reads the files that this task writes, as they are on disk.
fn read(sh: &Shell) -> Result<Files> {
    let directories = Format::directories();
    let listed = cmd!(
        sh,
        "find {directories...} trust -type f -not -path */by-hand/*"
    )
    .quiet()
    .read()?;
    let is_written = |name: &&str| !name.starts_with("trust/") || name.ends_with(".txt");
    let names = listed.lines().filter(is_written);
    names
        .map(|name| Ok((name.to_owned(), sh.read_binary_file(name)?)))
        .collect()
}

/// Lists the differences between the files on disk and the wanted ones, one line for each file.
fn differences(on_disk: &Files, wanted: &Files) -> Vec<String> {
    let names: BTreeSet<&String> = on_disk.keys().chain(wanted.keys()).collect();
    let differences = names.into_iter().filter_map(|name| {
        let word = match (on_disk.get(name), wanted.get(name)) {
            (Some(old), Some(new)) if old == new => return None,
            (Some(_), Some(_)) => "differs",
            (None, _) => "is missing",
            (_, None) => "is not wanted",
        };
        Some(format!("{name} {word}"))
    });
    differences.collect()
}

/// Lists the released vectors that `wanted` would change or remove. Dumps may change.
///
/// The manifests also name vectors whose files were deleted by hand, so that these cannot come back
/// with other bytes.
fn breaks(on_disk: &Files, wanted: &Files) -> Vec<String> {
    let mut breaks = Vec::new();
    for (name, old) in on_disk {
        if name.ends_with(MANIFEST) {
            // The first three columns are the name of a file, its length and its hash.
            let lines = |files: &Files| -> BTreeSet<String> {
                let text = files.get(name).map(|text| String::from_utf8_lossy(text));
                let text = text.unwrap_or_default();
                let columns = text.lines().map(|line| line.split('\t').take(3));
                columns
                    .map(|columns| columns.collect::<Vec<_>>().join(" "))
                    .collect()
            };
            let (old, new) = (lines(on_disk), lines(wanted));
            let gone = old.difference(&new).map(|line| format!("{name}: {line}"));
            breaks.extend(gone);
        } else if !name.ends_with(".txt") && wanted.get(name) != Some(old) {
            breaks.push(name.clone());
        }
    }
    breaks
}

fn fail_if_any(findings: &[String], what: &str) -> Result<()> {
    findings.iter().for_each(|finding| print::note(finding));
    ensure!(
        findings.is_empty(),
        "{what}: {} findings, listed above",
        findings.len()
    );
    Ok(())
}
