//! Temporary files for the encoder, and the memory use of the process.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;

use snapshot_trust::{ReadAt, Spill};

/// A file that serves as the blob encoder's temporary space.
pub(crate) struct Disk(File);

impl Disk {
    /// Creates an empty temporary file and unlinks it at once, so it disappears when it is closed.
    pub(crate) fn unnamed(name: &str) -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("{name}.{}", std::process::id()));
        let mut options = File::options();
        options.read(true).write(true).create_new(true);
        let file = options.open(&path)?;
        fs::remove_file(path)?;
        Ok(Self(file))
    }
}

impl ReadAt for Disk {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }
}

impl Spill for Disk {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }
}

/// The highest memory use of the process so far, in KiB.
pub(crate) fn peak_kib() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let mut lines = status.lines();
    let peak = lines.find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim().trim_end_matches(" kB").parse().unwrap()
}
