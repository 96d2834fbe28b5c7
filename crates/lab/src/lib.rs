//! Programs that test and measure the project; no other crate depends on this one.
//!
//! - [`node`] is a small storage node with real databases, [`workload`] makes its events, and
//!   [`simulation`] runs clusters of such nodes with seeded faults: the program `reference-node`;
//! - `faults` fails or kills every command at each of its file operations: `fault-injection`;
//! - [`mod@bench`] measures the whole job against the way the released node does it:
//!   `snapshot-bench`.
//!
//! `cargo doc --open` starts here. Nodes link the crate `node_hook`, and `snapshot_format` defines
//! the bytes; both are in the sidebar.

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
// The supervisor knows the registers and system calls of x86-64.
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
    let (status, stderr) = (output.status, String::from_utf8_lossy(&output.stderr));
    ensure!(status.success(), "{command:?}: {status}: {}", stderr.trim());
    Ok(String::from_utf8(output.stdout)?)
}

/// Removes a file, a directory with all that is in it, or nothing.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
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

/// Copies a file or directory recursively. The files for which `is_linked` holds become hard links.
pub(crate) fn copy(from: &Path, to: &Path, is_linked: fn(&Path) -> bool) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir_all(to)?;
        fs::read_dir(from)?.try_for_each(|entry| {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name), is_linked)
        })
    } else if is_linked(from) {
        fs::hard_link(from, to)
    } else {
        fs::copy(from, to).map(drop)
    }
}

/// Whether RocksDB never changes this file, so that a hard link is as good as a copy.
pub(crate) fn is_immutable(path: &Path) -> bool {
    path.extension()
        .is_some_and(|it| it == "sst" || it == "blob")
}

/// One of the independent streams of random numbers that a seed has.
pub(crate) fn random(seed: u64, stream: u64) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(stream);
    rng
}

/// Calls `work` with the number of a thread and each number below `count`, until a call fails.
/// Returns the results in order, or the error of the lowest number.
pub(crate) fn in_parallel<T: Send, E: Send>(
    threads: usize,
    count: usize,
    work: impl Fn(usize, usize) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let next = AtomicUsize::new(0);
    let run = |thread| {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let numbers = numbers.take_while(|number| *number < count);
        let stop = |_: &E| next.store(count, Ordering::Relaxed);
        let results = numbers.map(|number| (number, work(thread, number).inspect_err(stop)));
        results.collect::<Vec<_>>()
    };
    let results: BTreeMap<_, _> = thread::scope(|scope| {
        let start = |thread| scope.spawn(move || run(thread));
        let threads = (0..threads.max(1))
            .map(start)
            .collect::<Vec<_>>()
            .into_iter();
        threads
            .flat_map(|it| it.join().expect("no panic"))
            .collect()
    });
    results.into_values().collect()
}

/// Lines of cells as text, each column as wide as its widest cell.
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
