//! Programs that test and measure the project; no other crate depends on this one.
//!
//! - `reference-node` runs simulated storage nodes. [`node`] is a small node with a real database,
//!   [`workload`] generates its events, and [`simulation`] runs clusters with seeded faults.
//! - `fault-injection` makes each file operation of a command fail, or kills the command there. Its
//!   code is in `faults`.
//! - `snapshot-bench` measures the commands and the hook, and compares them with reimplementations
//!   of Walrus's code. Its code is in [`mod@bench`].
//!
//! If `cargo doc --open` brought you here, see the sidebar for the main crates: nodes link
//! `node_hook`, and `snapshot_format` defines the file format.

#![expect(
    missing_docs,
    clippy::missing_errors_doc,
    reason = "a tool of this repository, where names are enough for most items"
)]

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, io, thread};

use anyhow::{Context as _, Result, ensure};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

pub mod bench;
pub mod event;
// Fault injection depends on the registers and system calls of x86-64.
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
pub mod faults;
pub mod follow;
pub mod node;
pub mod simulation;
pub mod workload;

/// Turns a result into an exit code: 0 for `true`, 1 for `false` and for an error, which is
/// printed.
pub fn end(succeeded: Result<bool>) -> ExitCode {
    match succeeded {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a program to its end and returns what it prints on standard output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.output();
    let output = output.with_context(|| format!("cannot run {command:?}"))?;
    let status = output.status;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(status.success(), "{command:?}: {status}: {}", stderr.trim());
    Ok(String::from_utf8(output.stdout)?)
}

/// Removes a file, or a directory with its contents. A missing path is not an error.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Writes everything that is cached for the file system of `path` to its disk.
#[cfg(target_os = "linux")]
pub(crate) fn sync_file_system(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(fs::File::open(path)?)?)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn sync_file_system(_path: &Path) -> io::Result<()> {
    rustix::fs::sync();
    Ok(())
}

/// Copies a file or directory recursively, but hard-links the files that `should_link` selects.
pub(crate) fn copy(from: &Path, to: &Path, should_link: fn(&Path) -> bool) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir_all(to)?;
        fs::read_dir(from)?.try_for_each(|entry| {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name), should_link)
        })
    } else if should_link(from) {
        fs::hard_link(from, to)
    } else {
        fs::copy(from, to).map(drop)
    }
}

/// Whether RocksDB never changes this file, so that a hard link is as good as a copy.
pub(crate) fn is_immutable(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension == "sst" || extension == "blob")
}

/// Returns a random number generator. For one `seed`, each `stream` gives an independent sequence.
pub(crate) fn random(seed: u64, stream: u64) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(stream);
    rng
}

/// Runs the jobs `0..count` on `threads` threads, by calling `work(thread_index, job)`. After a job
/// fails, no more jobs start.
///
/// Returns the results in the order of the jobs, or the first error in that order.
pub(crate) fn in_parallel<T: Send, E: Send>(
    threads: usize,
    count: usize,
    work: impl Fn(usize, usize) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let next_job = AtomicUsize::new(0);
    let run_jobs = |thread_index| {
        let mut results = Vec::new();
        loop {
            let job = next_job.fetch_add(1, Ordering::Relaxed);
            if job >= count {
                return results;
            }
            let result = work(thread_index, job);
            if result.is_err() {
                // Make all threads skip the remaining jobs.
                next_job.store(count, Ordering::Relaxed);
            }
            results.push((job, result));
        }
    };

    let results: BTreeMap<_, _> = thread::scope(|scope| {
        let workers: Vec<_> = (0..threads.max(1))
            .map(|thread_index| scope.spawn(move || run_jobs(thread_index)))
            .collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().expect("no panic"))
            .collect()
    });
    results.into_values().collect()
}

/// Formats lines of cells as a text table, in which each column is as wide as its widest cell.
pub fn table(lines: &[Vec<String>]) -> String {
    let mut widths = Vec::new();
    for line in lines {
        widths.resize(widths.len().max(line.len()), 0);
        for (width, cell) in widths.iter_mut().zip(line) {
            *width = cell.len().max(*width);
        }
    }

    let mut text = String::new();
    for line in lines {
        let cells = line.iter().zip(&widths);
        let line: String = cells
            .map(|(cell, &width)| format!("{cell:width$}  "))
            .collect();
        text += line.trim_end();
        text += "\n";
    }
    text
}
