//! The machine on which the benchmark runs: its description, its other load, its disk and its page
//! cache.

use std::path::Path;
use std::time::Instant;
use std::{fs, io, thread};

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;

/// `TMPFS_MAGIC` of `statfs(2)`.
const TMPFS: i128 = 0x0102_1994;

/// `USER_HZ`, the unit of CPU time in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Clone, Debug, Serialize)]
pub struct Machine {
    pub processor: String,
    pub processors: usize,
    pub kernel: String,
}

impl Machine {
    pub fn detect() -> Self {
        let cpuinfo = read("/proc/cpuinfo");
        let mut lines = cpuinfo.lines();
        let name = lines.find_map(|line| line.strip_prefix("model name")?.split_once(": "));
        Self {
            processor: name.map_or("unknown", |(_, name)| name).to_owned(),
            processors: thread::available_parallelism().map_or(1, usize::from),
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
        }
    }
}

/// Returns a function that gives the average number of cores that were busy with other work since
/// this call.
pub(super) fn watch() -> impl FnOnce() -> f64 {
    let now = || other_cpu_seconds(&read("/proc/stat"), &read("/proc/self/stat"));
    let before = now();
    let start = Instant::now();
    move || ((now() - before) / start.elapsed().as_secs_f64()).max(0.0)
}

/// The CPU time since boot that went to other processes, the kernel or the hypervisor.
fn other_cpu_seconds(all: &str, own: &str) -> f64 {
    let ticks = |text: &str, wanted: &[usize]| -> f64 {
        let fields: Vec<&str> = text.split_ascii_whitespace().collect();
        let field = |&index: &usize| fields.get(index)?.parse::<f64>().ok();
        wanted.iter().filter_map(field).sum()
    };
    // The name of the process may contain spaces.
    let (_, own) = own.rsplit_once(") ").unwrap_or_default();
    // user, nice, system, irq, softirq and steal, less utime, stime, cutime and cstime.
    (ticks(all, &[1, 2, 3, 6, 7, 8]) - ticks(own, &[11, 12, 13, 14])) / TICKS_PER_SECOND
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The number that follows `label` at the start of a line of a file in `/proc`.
pub(super) fn proc_value(path: &str, label: &str) -> Result<f64> {
    let text = read(path);
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(label)?.split_whitespace().next());
    Ok(value
        .with_context(|| format!("{path} has no {label}"))?
        .parse()?)
}

/// Rejects a directory in memory, where syncing costs nothing.
pub fn require_disk(dir: &Path) -> Result<()> {
    let stat =
        rustix::fs::statfs(dir).with_context(|| format!("cannot access {}", dir.display()))?;
    ensure!(
        i128::from(stat.f_type) != TMPFS,
        "{} is in memory (tmpfs), where syncing costs nothing; give --dir on a disk",
        dir.display()
    );
    Ok(())
}

/// Waits for all writes to the file system of the current directory, so that they do not slow down
/// the next measurement.
pub(super) fn sync() -> Result<()> {
    Ok(crate::sync_file_system(Path::new("."))?)
}

/// Reads a file or directory into the page cache. Some virtual machines evict pages after a few
/// idle seconds.
pub(super) fn warm(path: &Path) -> Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| warm(&entry?.path()));
    }
    io::copy(&mut fs::File::open(path)?, &mut io::sink())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noise_excludes_own_cpu_time() {
        let all = "cpu  1000 200 300 4000 5000 600 700 800 0 0\ncpu0 1 2 3 4 5 6 7 8 0 0\n";
        let own = "12 (a (b) c) R 1 2 3 4 5 6 7 8 9 10 100 200 300 400 20 0 1";
        assert_eq!(other_cpu_seconds(all, own), 28.0 + 8.0 - 10.0);
    }
}
