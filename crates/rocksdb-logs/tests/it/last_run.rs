//! Whether the info logs show that the last process was killed, which excuses a torn WAL.

use std::fs;
use std::os::unix::fs::symlink;

use rocksdb_logs::{Fault, WalError, is_killed_write};

#[test]
fn wal_verifier_blames_a_torn_write_on_a_killed_process_only_if_a_log_file_proves_it() {
    let dir = tempfile::tempdir().unwrap();
    let wal = dir.path().join("000004.log");
    fs::write(&wal, [1; 4096]).unwrap();
    let torn = WalError::TornTail {
        path: wal,
        offset: 100,
        fault: Fault::TruncatedPayload {
            expected: 5000,
            got: 3989,
        },
    };
    let is_excused = || is_killed_write(dir.path(), &torn);

    // A process was killed, and the next one failed to open the database.
    let newest = dir.path().join("LOG");
    fs::write(dir.path().join("LOG.old.7"), "DB pointer 0x1\n").unwrap();
    fs::write(&newest, "Shutdown complete\n").unwrap();
    assert!(is_excused());

    fs::remove_file(&newest).unwrap();
    symlink("missing", &newest).unwrap();
    assert!(!is_excused(), "it cannot be opened");
    fs::remove_file(&newest).unwrap();
    assert!(!is_excused(), "it is missing");
    fs::create_dir(&newest).unwrap();
    assert!(!is_excused(), "it can be opened, but not read");
}
