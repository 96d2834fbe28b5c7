//! `cargo xtask regen-golden`: writes and checks the reference files in `golden-vectors/`.
//!
//! A *vector* is a `.bin` file that a decoder must accept or reject. Its *dump* is a `.txt` file
//! that explains its bytes, and each directory's *manifest* lists the expected results. Once a
//! vector is released, it must keep its bytes and its meaning.
//!
//! The accepted vectors are the input: the encoder must reproduce each from its decoded content.
//! The rejected vectors, the dumps and the manifests are generated from them.
//! `golden-vectors/README.md` has the details.

mod accept;
mod dump;
mod meaning;
mod reject;
mod vector;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context as _, Result, anyhow, ensure};
use test_support::golden::RELEASED;
use xshell::{Shell, cmd};

use self::vector::{Format, MANIFEST, Unimplemented, Vector, manifest};
use crate::{print, repo};

/// The files in `trust/` that get a dump, as `NAME | DESCRIPTION`. The tests of `snapshot-trust`
/// generate the files themselves.
const TRUST: &str = "\
counted-metadata | accept/counted-typical.bin as a blob for 10 shards
counted-statement | what is signed about accept/counted-typical.bin
sealed-metadata | accept/sealed-typical.bin as a blob for 10 shards
sealed-statement | what is signed about accept/sealed-typical.bin
invalid-blobs-statement | what is signed about invalid-blobs/accept/typical.bin";

/// Files by their path below `golden-vectors/`.
type Files = BTreeMap<String, Vec<u8>>;

/// The error for files that belong to no listed vector. They may be written by hand, and the task
/// could not generate them again, so it never deletes them.
#[derive(Debug)]
struct Unlisted(Vec<String>);

impl fmt::Display for Unlisted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "these files in golden-vectors/ are not listed: {}; list a new vector in \
             xtask/src/golden/accept.rs or rejected.txt, and move any other file away unless it \
             was released",
            self.0.join(", ")
        )
    }
}

/// Writes the vectors of all format versions or, with `check`, only compares them with the files.
///
/// Unless `allow_break` is given, nothing is written if a vector would change or disappear. Nothing
/// is ever written if `snapshot-format` and the Python decoder disagree about a vector.
pub(crate) fn run(check: bool, allow_break: bool) -> Result<()> {
    regenerate(check, allow_break).map_err(|error| {
        // `RELEASED` tells the developer to undo a change to the format. That is the wrong advice
        // if a new vector merely needs code or a line that does not exist yet.
        if error.is::<Unimplemented>() || error.is::<Unlisted>() {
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
    let on_disk = read_generated_files(&sh)?;

    let unlisted: Vec<String> = on_disk
        .keys()
        .filter(|name| !wanted.contains_key(*name))
        .cloned()
        .collect();
    ensure!(unlisted.is_empty(), Unlisted(unlisted));

    let differences = differences(&on_disk, &wanted);
    if check {
        let summary = "golden-vectors/ is not what `cargo xtask regen-golden` writes";
        fail_if_any(&differences, summary)?;
    } else {
        if !allow_break {
            let summary = "vectors would change or disappear; use --allow-break only for a vector \
                that was never released";
            fail_if_any(&breaking_changes(&on_disk, &wanted), summary)?;
        }
        update_files(&sh, &on_disk, &wanted)?;
        print::note(&format!("{} files written", differences.len()));
    }
    print::note(&format!("vectors: {counts}"));
    Ok(())
}

/// Writes the files that are missing or differ.
fn update_files(sh: &Shell, on_disk: &Files, wanted: &Files) -> Result<()> {
    for (name, bytes) in wanted {
        if on_disk.get(name) != Some(bytes) {
            sh.write_file(name, bytes)?;
        }
    }
    Ok(())
}

/// Makes the files of all vectors with their dumps, and the manifests.
fn render(vectors: &[Vector]) -> Result<Files> {
    let mut files = Files::new();
    for (vector, dump) in vectors.iter().zip(dump::dumps(vectors)?) {
        let path = format!("{}/{}", vector.format.directory(), vector.path);
        files.insert(format!("{path}.txt"), dump.into_bytes());
        let duplicate = files.insert(format!("{path}.bin"), vector.bytes.clone());
        ensure!(duplicate.is_none(), "two vectors are called {path}");
    }

    for directory in Format::directories() {
        let in_directory: Vec<&Vector> = vectors
            .iter()
            .filter(|vector| vector.format.directory() == directory)
            .collect();
        ensure!(
            !in_directory.is_empty(),
            "{directory} has no vectors; add them as docs/format-changes.md describes"
        );
        files.insert(
            format!("{directory}/{MANIFEST}"),
            manifest(&in_directory).into_bytes(),
        );
    }
    Ok(files)
}

fn trust_dumps(sh: &Shell) -> Result<Files> {
    let dump = |line: &str| {
        let (name, about) = line.split_once(" | ").context("no description")?;
        let path = format!("trust/{name}");
        let bytes = sh.read_binary_file(format!("{path}.bin"))?;
        let annotation = dump::annotate([bytes.as_slice()])?.concat();
        let len = bytes.len();
        let dump = format!("{path}\n\nshows     {about}\nfile      {len} bytes\n\n{annotation}");
        Ok((format!("{path}.txt"), dump.into_bytes()))
    };
    TRUST.lines().map(dump).collect()
}

/// Reads the files that this task writes, as they are on disk.
fn read_generated_files(sh: &Shell) -> Result<Files> {
    let directories = Format::directories();
    let listed = cmd!(
        sh,
        "find {directories...} trust -type f -not -path */by-hand/*"
    )
    .quiet()
    .read()?;
    // In `trust/`, this task writes only the dumps.
    let is_generated = |name: &&str| !name.starts_with("trust/") || name.ends_with(".txt");
    listed
        .lines()
        .filter(is_generated)
        .map(|name| Ok((name.to_owned(), sh.read_binary_file(name)?)))
        .collect()
}

/// Lists the differences between the files on disk and the wanted ones, one line for each file.
fn differences(on_disk: &Files, wanted: &Files) -> Vec<String> {
    let differences = wanted.iter().filter_map(|(name, new)| {
        let word = match on_disk.get(name) {
            Some(old) if old == new => return None,
            Some(_) => "differs",
            None => "is missing",
        };
        Some(format!("{name} {word}"))
    });
    differences.collect()
}

/// Lists the released vectors that `wanted` would change or remove. Dumps may change.
///
/// The manifests are compared too. They still list a vector whose file was deleted by hand, so that
/// vector cannot come back with other bytes.
fn breaking_changes(on_disk: &Files, wanted: &Files) -> Vec<String> {
    let mut changes = Vec::new();
    for (name, old_bytes) in on_disk {
        if name.ends_with(MANIFEST) {
            let old_entries = manifest_entries(on_disk, name);
            let new_entries = manifest_entries(wanted, name);
            for entry in old_entries.difference(&new_entries) {
                changes.push(format!("{name}: {entry}"));
            }
        } else if !name.ends_with(".txt") && wanted.get(name) != Some(old_bytes) {
            changes.push(name.clone());
        }
    }
    changes
}

/// Returns the first three columns of each line in a manifest: a file's name, length and hash.
fn manifest_entries(files: &Files, manifest_path: &str) -> BTreeSet<String> {
    let Some(bytes) = files.get(manifest_path) else {
        return BTreeSet::new();
    };
    String::from_utf8_lossy(bytes)
        .lines()
        .map(|line| line.split('\t').take(3).collect::<Vec<_>>().join(" "))
        .collect()
}

fn fail_if_any(findings: &[String], summary: &str) -> Result<()> {
    findings.iter().for_each(|finding| print::note(finding));
    ensure!(
        findings.is_empty(),
        "{summary}: {} findings, listed above",
        findings.len()
    );
    Ok(())
}
