//! Plays "Save the manifest of a running node" in `docs/recovery.md` against a running RocksDB.
//!
//! The test's process is the node. It closes the database when the script calls `systemctl stop`.

use std::path::PathBuf;
use std::{env, thread};

use node_tables::ColumnFamily;
use snapshot_store::Db;
use snapshot_store::rocksdb::{IteratorMode, Options, WaitForCompactOptions};

use super::host::{Host, Layout};
use super::page::Page;
use crate::support::databases::make_database;

const HEADING: &str = "Save the manifest of a running node";
const SLIVERS: &str = "shard-0/primary-slivers";
const METADATA: &str = "metadata";

/// Shell commands that take the manifest `$M` from the node.
const DELETE: &str = "rm $M";
const REPLACE: &str = "cp -p $M copy; mv copy $M";
const ROTATE: &str = "mv $M $M.1; cp $M.1 $M";
const MOVE_AWAY: &str = "mv $M bin/; cp bin/MANIFEST-* $M";

pub(super) fn play(page: &mut Page, layout: Layout) {
    // `MountPoint` runs the script in a user namespace, which hides the node's open files.
    if layout != Layout::MountPoint {
        rescue(page, layout, REPLACE);
    }
}

struct Node {
    db: Db,
    /// Another database of the node, whose manifest has the same name.
    events: Db,
    rows: u32,
}

impl Node {
    /// Starts a node that has slivers in an SST file, in a closed log, and in its newest log.
    fn start(host: &Host) -> Self {
        host.succeeds("rm -r db/events; cp -a db/. events; mv events db/");
        let events = make_database(&db_path(host).join("events"), &ColumnFamily::REQUIRED);
        let mut db = make_database(&db_path(host), &ColumnFamily::REQUIRED);
        host.succeeds("cmp db/CURRENT db/events/CURRENT");
        for name in [SLIVERS, METADATA] {
            if db.cf_handle(name).is_none() {
                db.create_cf(name, &Options::default()).expect("created");
            }
        }

        let mut node = Self {
            db,
            events,
            rows: 0,
        };
        node.write_and_compact();
        node.write();
        let metadata = node.db.cf_handle(METADATA).expect("a column family");
        node.db.put_cf(metadata, [1; 32], "row").expect("written");
        node.db.flush_cf(metadata).expect("flushed");
        node.write();

        // Opening the fixture starts compactions, which would change the files under the test.
        for db in [&node.db, &node.events] {
            db.wait_for_compact(&WaitForCompactOptions::default())
                .expect("compacted");
        }
        node
    }

    fn write(&mut self) {
        let slivers = self.db.cf_handle(SLIVERS).expect("a column family");
        for _ in 0..10 {
            // The keys of all batches interleave, so that a compaction rewrites every file.
            let key = self.rows.reverse_bits().to_be_bytes();
            self.db.put_cf(slivers, key, [7; 200]).expect("written");
            self.rows += 1;
        }
    }

    /// Deletes the SST files and logs that an earlier copy of the manifest lists.
    fn write_and_compact(&mut self) {
        self.write();
        let slivers = self.db.cf_handle(SLIVERS).expect("a column family");
        self.db.flush_cf(slivers).expect("flushed");
        self.db
            .compact_range_cf(slivers, None::<&[u8]>, None::<&[u8]>);
    }

    /// Changes the manifest once more, and closes the databases. Returns the number of slivers.
    fn stop(mut self) -> u32 {
        self.write_and_compact();
        self.write();
        drop(self.events);
        self.rows
    }
}

fn db_path(host: &Host) -> PathBuf {
    host.home().join("db")
}

fn damage(host: &Host, commands: &str) {
    host.succeeds(&format!("M=db/$(cat db/CURRENT); {commands}"));
}

/// Runs `test`, the body of the calling test, in a process of its own. Otherwise, the manifests
/// that other tests have moved or deleted would be among the node's open files.
fn in_own_process(test: impl FnOnce()) {
    const IS_CHILD: &str = "MANIFEST_RESCUE_CHILD";
    if env::var_os(IS_CHILD).is_some() {
        return test();
    }

    let thread = thread::current();
    let name = thread.name().expect("a test's thread has the test's name");
    let child = test_support::child(name).env(IS_CHILD, "1").output();
    let child = child.expect("started");
    let failure = String::from_utf8_lossy(&child.stderr);
    assert!(child.status.success(), "{failure}");
}

/// Runs the script, which must exit with `code`. Calls `on_stop` if the script stops the node.
fn run_script(page: &mut Page, host: &Host, code: i32, on_stop: impl FnOnce()) -> String {
    let stop_request = host.home().join("../../walrus-node.log");
    thread::scope(|scope| {
        let script = scope.spawn(|| page.exits(code, host, HEADING, 0));
        while !script.is_finished() && !stop_request.exists() {
            thread::yield_now();
        }
        if stop_request.exists() {
            on_stop();
        }
        script.join().expect("the expected exit code")
    })
}

/// Follows the procedure, and checks that the node has all its slivers afterwards.
fn assert_rescued(page: &mut Page, host: &Host, node: Node) {
    let mut written = 0;
    let output = run_script(page, host, 0, || written = node.stop());
    assert!(output.ends_with("the manifest is saved\n"), "{output}");
    host.succeeds("node_was stop; test ! -e db/saved-manifest");
    let checked = page.run(host, HEADING, 1);
    assert!(!checked.contains("warning"), "{checked}");

    let db = make_database(&db_path(host), &ColumnFamily::REQUIRED);
    let slivers = db.cf_handle(SLIVERS).expect("a column family");
    let rows = db.iterator_cf(slivers, IteratorMode::Start);
    assert_eq!(rows.map_while(Result::ok).count(), written as usize);
}

fn rescue(page: &mut Page, layout: Layout, loss: &str) {
    let host = &Host::with_ten_shards(layout);
    let mut node = Node::start(host);
    damage(host, loss);
    node.write_and_compact();
    assert_rescued(page, host, node);
}

/// Runs the script, and checks that it leaves the node and its files alone.
fn assert_refused(page: &mut Page, host: &Host, node: Node, situation: &str) -> Node {
    // RocksDB writes its `LOG` at any time.
    let files = "ls -i db/; files_in db | grep -v LOG || true";
    let before = host.succeeds(files);
    let mut node = Some(node);
    let output = run_script(page, host, 1, || node = None);

    assert!(output.contains("was not stopped"), "{situation}: {output}");
    host.succeeds("node_was_left_alone");
    assert_eq!(host.succeeds(files), before, "{situation}");
    node.expect("a running node")
}

#[test]
fn manifest_rescue_keeps_every_row() {
    in_own_process(|| {
        let page = &mut Page::read("docs/recovery.md");
        rescue(page, Layout::Symlink, DELETE);
        rescue(page, Layout::Directory, ROTATE);
        rescue(page, Layout::Directory, MOVE_AWAY);
        rescue(page, Layout::Directory, "rm db/events/MANIFEST-* $M");
    });
}

#[test]
fn manifest_rescue_does_not_stop_a_node_that_it_cannot_save() {
    in_own_process(|| {
        let page = &mut Page::read("docs/recovery.md");
        let closed_log = "$(ls db/*.log | tail -n 2 | sed -n 1p)";
        for situation in [
            // The node's manifest is in place.
            "true",
            "rm db/events/MANIFEST-*",
            "echo corrupt > $M",
            // The node does not have the manifest that `CURRENT` names.
            "cp $M db/MANIFEST-999999; echo MANIFEST-999999 > db/CURRENT; rm $M",
            "mv $M bin/renamed; cp bin/renamed $M",
            // Other files are affected too.
            "rm $M db/CURRENT",
            &format!("rm $M $(grep -l {SLIVERS} db/*.sst)"),
            &format!("{REPLACE}; rm $(grep -l {SLIVERS} db/*.sst)"),
            &format!("rm $M {closed_log}"),
            &format!("rm $M; printf XX | dd of={closed_log} bs=1 seek=300 conv=notrunc"),
            "rm $M; M=$(ls db/*.log | tail -n 1); cp $M copy; mv copy $M",
            "find db/ -mindepth 1 -delete",
            // The copy cannot be written.
            "rm $M; mkdir -p db/saved-manifest/9/9",
        ] {
            let host = &Host::with_ten_shards(Layout::Directory);
            let node = Node::start(host);
            damage(host, situation);
            assert_refused(page, host, node, situation);
        }
    });
}

#[test]
fn manifest_rescue_applies_once_a_damaged_log_is_flushed() {
    let page = &mut Page::read("docs/recovery.md");
    let host = &Host::with_ten_shards(Layout::Directory);
    let node = Node::start(host);
    damage(host, &format!("{REPLACE}; rm db/*.log"));
    let mut node = assert_refused(page, host, node, "without logs");

    node.write_and_compact();
    assert_rescued(page, host, node);
}

#[test]
fn manifest_rescue_changes_nothing_after_the_node_has_stopped() {
    let page = &mut Page::read("docs/recovery.md");
    let host = &Host::with_ten_shards(Layout::Directory);
    let node = Node::start(host);
    damage(host, REPLACE);
    node.stop();

    let before = host.succeeds("files_in db");
    page.exits(1, host, HEADING, 0);
    assert_eq!(host.succeeds("node_was_left_alone; files_in db"), before);
}
