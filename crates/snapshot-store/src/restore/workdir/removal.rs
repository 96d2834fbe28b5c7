//! Removes a working directory, also on a file system that is slow to release closed files.

use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use snapshot_file::filesystem;

/// Removes a directory whose files were just closed, with retries. FUSE releases a closed file
/// after a short delay, and until then keeps it in the directory under a hidden name.
#[expect(
    clippy::disallowed_methods,
    reason = "no event tells when FUSE has released a file"
)]
pub(super) fn remove_closed_tree(path: &Path) -> io::Result<()> {
    const RETRIES: u32 = 10;

    for _ in 0..RETRIES {
        match filesystem::remove_tree(path) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                thread::sleep(Duration::from_millis(20));
            }
            result => return result,
        }
    }
    filesystem::remove_tree(path)
}
