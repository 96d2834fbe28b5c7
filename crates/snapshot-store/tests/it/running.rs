//! Opening the database of a running node without missing an earlier write.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::{env, fs, io, thread};

use node_tables::{BlobInfo, BlobInfoV1, ColumnFamily};
use snapshot_file::Progress;
use snapshot_format::{Epoch, EventId, TransactionDigest};
use snapshot_store::merge::MergeFailures;
use snapshot_store::rocksdb::ColumnFamilyDescriptor;
use snapshot_store::{Db, OpenStep, Opener, WalRecovery, all_invalid_blobs, options};

const FAMILY: ColumnFamily = ColumnFamily::AggregateBlobInfo;

/// The variable that makes a test act as the node, with its database in that directory.
const NODE: &str = "RUNNING_NODE_DB";

/// A node in another process, because a process does not see its own lock as held.
struct Node {
    child: Child,
    replies: io::Lines<BufReader<std::process::ChildStdout>>,
}

impl Node {
    /// Starts the node. In the node's own process, serves commands and returns `None`.
    fn start(test: &str, path: &Path) -> Option<Self> {
        if let Some(path) = env::var_os(NODE) {
            serve(path.as_ref());
            return None;
        }
        let mut child = test_support::child(&format!("running::{test}"))
            .env(NODE, path)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("started");
        let replies = BufReader::new(child.stdout.take().expect("piped")).lines();
        Some(Self { child, replies })
    }

    /// Sends a command, and returns the number of marks that the node has written afterwards.
    fn send(&mut self, command: &str) -> usize {
        writeln!(self.child.stdin.as_mut().expect("piped"), "{command}").expect("sent");
        let mut lines = self.replies.by_ref().map(|line| line.expect("a line"));
        lines
            .find_map(|line| line.split_once("marks ")?.1.parse().ok())
            .expect("a reply")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        self.child.wait().expect("the node ends with its input");
    }
}

fn serve(path: &Path) {
    let mut db_options = crate::common::db_options();
    db_options.create_if_missing(true);
    db_options.create_missing_column_families(true);
    let family = options::writer_options(FAMILY, &MergeFailures::new());
    let families = [ColumnFamilyDescriptor::new(FAMILY.name(), family)];
    let db = Db::open_cf_descriptors(&db_options, path, families).expect("a database");
    let (marks, done) = (AtomicU32::new(0), AtomicBool::new(false));
    let flush = || {
        db.flush_cf(db.cf_handle(FAMILY.name()).expect("open"))
            .expect("flushed");
    };
    let mark = || {
        let mut key = [0; 32];
        key[..4].copy_from_slice(&marks.load(Ordering::SeqCst).to_be_bytes());
        let event = EventId {
            tx_digest: TransactionDigest::new(key),
            event_seq: 0,
        };
        let row = BlobInfo::V1(BlobInfoV1::Invalid {
            epoch: Epoch(1),
            event,
        });
        db.put_cf(
            db.cf_handle(FAMILY.name()).expect("open"),
            key,
            row.encode(),
        )
        .expect("written");
        marks.fetch_add(1, Ordering::SeqCst);
    };
    thread::scope(|scope| {
        for command in io::stdin().lines() {
            match &*command.expect("a line") {
                "mark" => mark(),
                "flush" => flush(),
                "compact" => {
                    let family = db.cf_handle(FAMILY.name()).expect("open");
                    db.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
                }
                // Marks again the first blob, so that SST files overlap and are rewritten.
                "repeat" => {
                    let family = db.cf_handle(FAMILY.name()).expect("open");
                    let row = db.get_cf(family, [0; 32]).expect("read").expect("a mark");
                    db.put_cf(family, [0; 32], row).expect("written");
                }
                "churn" => drop(scope.spawn(|| {
                    for round in 0..15_000 {
                        if done.load(Ordering::SeqCst) {
                            break;
                        }
                        mark();
                        if round % 3500 == 3499 {
                            flush();
                        }
                    }
                })),
                _ => {}
            }
            println!("marks {}", marks.load(Ordering::SeqCst));
        }
        done.store(true, Ordering::SeqCst);
    });
}

fn count_marks(path: &Path, progress: &Progress, observe: impl FnMut(OpenStep)) -> usize {
    let opener = Opener {
        path,
        column_families: &[FAMILY],
        with_node_state: true,
        spare: None,
        progress,
    };
    let database = opener
        .open_running(WalRecovery::Absolute, observe)
        .expect("opened");
    assert!(database.warnings().is_empty(), "{:?}", database.warnings());
    all_invalid_blobs(&database, Epoch(2), &Progress::new())
        .expect("a list")
        .blobs()
        .len()
}

/// The logs and SST files in `path`.
fn data_files(path: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(path).expect("listed");
    let mut files: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
    files.retain(|file| {
        file.extension()
            .is_some_and(|kind| kind == "log" || kind == "sst")
    });
    files
}

#[test]
fn live_database_opens_without_a_retry_during_compaction() {
    let test = "live_database_opens_without_a_retry_during_compaction";
    let dir = tempfile::tempdir().expect("a directory");
    let Some(mut node) = Node::start(test, dir.path()) else {
        return;
    };
    for command in ["mark", "flush", "mark"] {
        node.send(command);
    }
    let files = data_files(dir.path());

    // The progress is checked after each read of a log.
    let node = Mutex::new(node);
    let progress = Progress::cancelled_when(move || {
        for command in ["mark", "repeat", "flush", "compact"] {
            node.lock().expect("no panic").send(command);
        }
        false
    });
    let mut attempts = 0;
    let marks = count_marks(dir.path(), &progress, |step| {
        attempts += usize::from(step == OpenStep::Examined);
    });

    assert_eq!((marks, attempts), (2, 1));
    assert!(files.iter().all(|file| !file.exists()), "{files:?}");
}

#[test]
fn reader_of_a_live_database_sees_all_earlier_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(mut node) = Node::start(
        "reader_of_a_live_database_sees_all_earlier_writes",
        dir.path(),
    ) else {
        return;
    };
    let mut written = node.send("churn");
    loop {
        let read = count_marks(dir.path(), &Progress::new(), |_| {});
        assert!(read >= written, "{read} of {written} marks were read");
        if written == 15_000 {
            break;
        }
        written = node.send("count");
    }
}

#[test]
fn live_database_is_read_again_if_a_node_starts_and_stops_meanwhile() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(crate::common::create_database(dir.path()));

    let mut attempts = 0;
    count_marks(dir.path(), &Progress::new(), |step| {
        if step == OpenStep::Examined {
            attempts += 1;
            if attempts <= 3 {
                drop(crate::common::create_database(dir.path()));
            }
        }
    });
    assert_eq!(attempts, 4);
}
