//! The machine on which measurements run: its description, its other load, and its preparation for the next measurement.

use std::hint::black_box;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;

/// The type of `tmpfs` as the kernel numbers file systems.
const TMPFS: i64 = 0x0102_1994;

/// The load by others, in processors, above which times are not to be trusted. The kernel's own work for this program, which
/// writes to a disk, stays below it.
const NOISE: f64 = 0.2;

/// The time after which a virtual machine has handed freed memory back to its host. Linux hands back a part every two seconds.
const REST: Duration = Duration::from_millis(4500);

/// The most bytes that [`rest`] occupies. A machine that has run for long may have all its free memory in small pieces.
const MAX_OCCUPIED: u64 = 1 << 30;

/// Measurements with fewer rows than this are trial runs, and rest for less time.
const ROWS_FOR_REST: u64 = 1_000_000;

/// Units of processor time in `/proc` per second. Linux reports this value to programs on every machine.
const TICKS_PER_SECOND: f64 = 100.0;

/// The machine. Facts that cannot be read are left empty.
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

/// What else the processors did while the measurements ran.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Noise {
    /// Processors busy with other programs and with the kernel, on average.
    pub others: f64,
    /// Processors that the machine wanted and its host gave to others, on average.
    pub stolen: f64,
}

impl Noise {
    /// Whether the noise was so high that times are not to be trusted.
    pub fn spoils(self) -> bool {
        self.others + self.stolen > NOISE
    }
}

/// Returns a function that gives the noise since this call.
pub(super) fn watch() -> impl FnOnce() -> Noise {
    let now = || times(&read("/proc/stat"), &read("/proc/self/stat"));
    let (before, start) = (now(), Instant::now());
    move || {
        let (after, passed) = (now(), start.elapsed().as_secs_f64());
        Noise {
            others: ((after.others - before.others) / passed).max(0.0),
            stolen: (after.stolen - before.stolen) / passed,
        }
    }
}

/// The noise since the machine started, in seconds and not as an average. This process and its ended children are not
/// among the others.
fn times(all: &str, own: &str) -> Noise {
    let seconds = |text: &str, fields: &[usize]| -> f64 {
        let ticks: Vec<&str> = text.split_ascii_whitespace().collect();
        let ticks = fields.iter().filter_map(|&field| ticks.get(field));
        let ticks = ticks.filter_map(|ticks| ticks.parse::<f64>().ok());
        ticks.sum::<f64>() / TICKS_PER_SECOND
    };
    // User, nice, system, and both kinds of interrupts.
    let busy = seconds(all, &[1, 2, 3, 6, 7]);
    // The fields 14 to 17 of a process; the second one, its name, may hold blanks.
    let (_, own) = own.rsplit_once(") ").unwrap_or_default();
    Noise {
        others: busy - seconds(own, &[11, 12, 13, 14]),
        stolen: seconds(all, &[8]),
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Refuses a directory in memory, where syncing costs nothing.
pub fn require_disk(dir: &Path) -> Result<()> {
    let stat =
        rustix::fs::statfs(dir).with_context(|| format!("cannot look at {}", dir.display()))?;
    ensure!(
        stat.f_type != TMPFS,
        "{} is in memory (tmpfs), where syncing costs nothing; give --dir on a disk",
        dir.display()
    );
    Ok(())
}

/// Waits until all writes are on the disk of `dir`, so that they do not slow down the next measurement.
pub fn settle(dir: &Path) -> Result<()> {
    Ok(rustix::fs::syncfs(fs::File::open(dir)?)?)
}

/// Brings the machine's memory to the state that it has after a long idle time, until the result is dropped.
///
/// A virtual machine may hand free memory back to its host, and writing a file then takes five times as long as writing it into
/// memory that was just freed. Without this function, the tasks before decide which of the two a task meets. Only large blocks
/// of free memory are handed back. The small ones would favour the task with the smaller writes, so the returned vector holds them.
#[expect(
    clippy::disallowed_methods,
    reason = "the kernel has no event for this"
)]
pub fn rest(rows: u64) -> Vec<u8> {
    let share = rows.min(ROWS_FOR_REST) as f64 / ROWS_FOR_REST as f64;
    thread::sleep(REST.mul_f64(share));
    let small = small_free_pieces(&read("/proc/buddyinfo")).min(MAX_OCCUPIED);
    occupy((small as f64 * share) as u64)
}

/// Uses this many bytes of memory until the result is dropped, but leaves a quarter of the memory that is available.
pub fn occupy(bytes: u64) -> Vec<u8> {
    let most = kib(&read("/proc/meminfo"), "MemAvailable:").unwrap_or(0) * 1024 / 4 * 3;
    black_box(vec![1; bytes.min(most) as usize])
}

/// The size that follows `label` in a file of `/proc`, in KiB.
pub(super) fn kib(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.strip_suffix(" kB")?.trim().parse().ok()
}

/// Bytes of free memory in pieces of less than 2 MiB. A line of `buddyinfo` names a zone in four words, and then counts its free
/// pieces of 4 KiB, 8 KiB, and so on.
fn small_free_pieces(buddyinfo: &str) -> u64 {
    let counts = buddyinfo
        .lines()
        .flat_map(|zone| zone.split_whitespace().skip(4).zip(12..21));
    counts
        .map(|(count, bits)| count.parse().unwrap_or(0_u64) << bits)
        .sum()
}

/// Reads the file `path`, or all files in the directory `path`, so that the page cache has them: some machines, above all
/// virtual ones, evict pages after a few seconds without use.
pub fn warm(path: &Path) -> Result<()> {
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
    fn times_are_found_where_the_kernel_writes_them() {
        let all = "cpu  1000 200 300 4000 5000 600 700 800 0 0\ncpu0 1 2 3 4 5 6 7 8 0 0\n";
        let own = "12 (a (b) c) R 1 2 3 4 5 6 7 8 9 10 100 200 300 400 20 0 1";
        let Noise { others, stolen } = times(all, own);
        assert_eq!((others, stolen), (28.0 - 10.0, 8.0));
        assert!(times(&read("/proc/stat"), &read("/proc/self/stat")).others >= 0.0);
    }

    #[test]
    fn only_pieces_below_two_mib_are_small() {
        let zones =
            "Node 0, zone DMA 3 0 0 0 0 0 0 0 1 7 7\nNode 0, zone Normal 0 5 0 0 0 0 0 0 0 7 7\n";
        assert_eq!(small_free_pieces(zones), (3 * 4 + 1024 + 5 * 8) << 10);
    }

    #[test]
    fn available_memory_is_found_where_the_kernel_writes_it() {
        let meminfo = "MemFree:  1 kB\nMemAvailable:    3 kB\n";
        assert_eq!(kib(meminfo, "MemAvailable:"), Some(3));
        assert_eq!(occupy(5000).len(), 5000);
    }

    #[test]
    fn noise_is_what_others_do_and_what_the_host_takes() {
        let noise = |others, stolen| Noise { others, stolen }.spoils();
        assert!(!noise(0.1, 0.05));
        assert!(noise(0.5, 0.0) && noise(0.0, 0.5));
    }
}
