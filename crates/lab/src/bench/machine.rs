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

/// The positions of user, nice, system, irq, softirq and steal time in `/proc/stat`.
const MACHINE_CPU_FIELDS: [usize; 6] = [1, 2, 3, 6, 7, 8];

/// The positions of utime, stime, cutime and cstime in `/proc/self/stat`, after the process's name.
const PROCESS_CPU_FIELDS: [usize; 4] = [11, 12, 13, 14];

#[derive(Clone, Debug, Serialize)]
pub struct Machine {
    pub processor: String,
    pub processors: usize,
    pub kernel: String,
}

impl Machine {
    pub fn detect() -> Self {
        let cpuinfo = read_or_empty("/proc/cpuinfo");
        let mut lines = cpuinfo.lines();
        let name = lines.find_map(|line| line.strip_prefix("model name")?.split_once(": "));
        Self {
            processor: name.map_or("unknown", |(_, name)| name).to_owned(),
            processors: thread::available_parallelism().map_or(1, usize::from),
            kernel: read_or_empty("/proc/sys/kernel/osrelease")
                .trim()
                .to_owned(),
        }
    }
}

/// Starts measuring *noise*: the average number of cores that are busy with other work. The
/// returned function ends the measurement, and returns the result.
pub(super) fn watch_noise() -> impl FnOnce() -> f64 {
    let other_seconds = || {
        other_cpu_seconds(
            &read_or_empty("/proc/stat"),
            &read_or_empty("/proc/self/stat"),
        )
    };
    let before = other_seconds();
    let start = Instant::now();
    move || ((other_seconds() - before) / start.elapsed().as_secs_f64()).max(0.0)
}

/// The CPU time since boot that went to other processes, the kernel or the hypervisor.
fn other_cpu_seconds(machine_stat: &str, process_stat: &str) -> f64 {
    // Skip the name of the process, which may contain spaces.
    let (_, after_name) = process_stat.rsplit_once(") ").unwrap_or_default();
    let machine_ticks = sum_fields(machine_stat, &MACHINE_CPU_FIELDS);
    let process_ticks = sum_fields(after_name, &PROCESS_CPU_FIELDS);
    (machine_ticks - process_ticks) / TICKS_PER_SECOND
}

fn sum_fields(text: &str, positions: &[usize]) -> f64 {
    let fields: Vec<&str> = text.split_ascii_whitespace().collect();
    positions
        .iter()
        .filter_map(|&position| fields.get(position)?.parse::<f64>().ok())
        .sum()
}

fn read_or_empty(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The number that follows `label` at the start of a line of a file in `/proc`.
pub(super) fn proc_value(path: &str, label: &str) -> Result<f64> {
    let text = read_or_empty(path);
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

/// Removes a file from the page cache. The file must be synced. The cache of a virtual machine's
/// host is out of reach.
#[cfg(target_os = "linux")]
pub(super) fn evict(file: &Path) -> Result<()> {
    use rustix::fs::{Advice, fadvise};

    Ok(fadvise(fs::File::open(file)?, 0, None, Advice::DontNeed)?)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn evict(_file: &Path) -> Result<()> {
    anyhow::bail!("the benchmark needs Linux")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn benchmark_does_not_report_its_own_cpu_time_as_background_load() {
        let all = "cpu  1000 200 300 4000 5000 600 700 800 0 0\ncpu0 1 2 3 4 5 6 7 8 0 0\n";
        let own = "12 (a (b) c) R 1 2 3 4 5 6 7 8 9 10 100 200 300 400 20 0 1";
        assert_eq!(other_cpu_seconds(all, own), 28.0 + 8.0 - 10.0);
    }
}
