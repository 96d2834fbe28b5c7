//! A power failure can leave a log with its full length, but with zeroes in place of its end.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::real_node::{Host, SNAPSHOT};

const STATUS: &str = "status --config node.yaml --peer peer --state state --n-shards 10";
const CHECK_FILES: &str = "check db --files";
const IF_ABSENT: &str = "bootstrap --config node.yaml --peer peer --if-absent";
const REPAIR: &str = "bootstrap --config node.yaml --peer peer --replace-tables";

const PAGE: usize = 4096;

/// A node that was killed after two large writes, and the path of its log. If `is_flushed`, the
/// node has then started a new log, and flushed these writes.
fn killed_node(is_flushed: bool) -> (Host, PathBuf) {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    let db = host.open("db");
    let log = host.path("db").join(host.newest_log());
    // This write is never flushed, so the log stays.
    let metadata = db.cf_handle("metadata").expect("a column family");
    db.put_cf(metadata, [7; 32], [7]).expect("written");
    db.put("first", vec![7; 10 * PAGE]).expect("written");
    db.put("last", vec![7; 3 * PAGE]).expect("written");
    if is_flushed {
        db.flush().expect("flushed");
    }
    drop(db);

    fs::write(host.path("db/LOG"), "DB pointer 0x1\n").expect("written");
    host.copy_snapshot_to(SNAPSHOT);
    (host, log)
}

/// Zeroes the last `pages` pages of `log`. The very last one is incomplete.
fn zero_last_pages(log: &Path, pages: usize) {
    let mut bytes = fs::read(log).expect("read");
    let start = (bytes.len().div_ceil(PAGE) - pages) * PAGE;
    bytes[start..].fill(0);
    fs::write(log, bytes).expect("written");
}

#[test]
fn zeroes_at_the_end_of_the_newest_wal_stop_no_command() {
    // The zeroes start within the last record, and then in the previous record and block.
    for pages in [1, 10] {
        let (host, log) = killed_node(false);
        zero_last_pages(&log, pages);

        for line in [
            CHECK_FILES,
            IF_ABSENT,
            STATUS,
            "check db",
            "invalid-blobs db -o marks.list",
            "publish --config node.yaml --to store",
            REPAIR,
            CHECK_FILES,
        ] {
            let outcome = host.run(line);
            let context = format!("{pages} pages, {line}: {}", outcome.stderr);
            assert_eq!(outcome.code, Some(0), "{context}");
            assert!(!outcome.stderr.contains("corrupt"), "{context}");
        }

        let db = host.open("db");
        assert_eq!(db.get("first").expect("read").is_some(), pages == 1);
        assert_eq!(db.get("last").expect("read"), None);
    }
}

#[test]
fn zeroes_at_the_end_of_an_older_wal_still_need_consent() {
    let (host, log) = killed_node(true);
    zero_last_pages(&log, 1);
    host.run(CHECK_FILES).exits(1);
    host.run(REPAIR).refused(3, &["--wal-recovery"]);
}
