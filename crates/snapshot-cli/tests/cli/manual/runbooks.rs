//! Runs every command block of the manual in the situation that its page describes, and checks the
//! outcome.

use std::fs;

use node_tables::ColumnFamily;
use serde_json::{Value, json};

use super::host::{Host, Layout, STORE, TESTNET};
use super::page::Page;
use super::{PAGES, lost_metadata, without_peers};
use crate::support::databases::make_database;

const DIST: &str = "needs the release files and root; `cargo xtask dist --test` installs them";

/// Plays `scenario` in each layout, and checks that it covers the page.
fn play(name: &'static str, layouts: Vec<Layout>, scenario: impl Fn(&mut Page, Layout)) {
    let mut page = Page::read(name);
    for layout in layouts {
        scenario(&mut page, layout);
    }
    page.finish();
}

#[test]
fn manual_shows_commands_only_on_pages_that_have_a_test() {
    let source = include_str!("runbooks.rs");
    for name in PAGES {
        if !source.contains(&format!("play({name:?}")) {
            Page::read(name).finish();
        }
    }
}

#[test]
fn commands_in_the_readme_work() {
    play("README.md", Layout::sample(), |page, layout| {
        let top = "Blob info snapshots for Walrus storage nodes";
        page.skip(top, 0, "cargo xtask", "builds and runs this test");
        page.skip("Install", 0, "apt install", DIST);
        for (heading, blocks) in [("Compare checkpoints", 4), ("Find the wrong row", 2)] {
            for block in 0..blocks {
                page.leave_to_demo(heading, block);
            }
        }

        let host = &Host::new(layout);
        host.become_like_mainnet();
        page.run(host, "Operate a node", 0);
        host.succeeds("empty_disk");
        page.run(host, "Operate a node", 1);
        host.succeeds("has_rows_of $V2");
    });
}

#[test]
fn commands_on_the_operations_page_of_the_manual_work() {
    play("docs/operations.md", Layout::sample(), |page, layout| {
        let host = &Host::new(layout);
        page.skip("Install", 0, "apt install", DIST);
        host.succeeds("echo true > blob-snapshot-0.20.0-x86_64-linux");
        page.run(host, "Install", 1);
        host.succeeds("test -x /usr/local/bin/blob-snapshot");

        host.become_like_testnet();
        let _running_node = make_database(&host.home().join("db"), &ColumnFamily::REQUIRED);
        page.run(host, "Check your node", 0);
        page.skip("Monitoring", 0, "apt install", DIST);
        page.run(host, "Monitoring", 1);
        host.succeeds(
            r#"grep -x 'blob_snapshot_status{status="agrees"} 1' \
                $ROOT/var/lib/blob-snapshot/blob-snapshot.prom"#,
        );
        // Debian's file has these keys, in this order.
        host.succeeds(
            r"printf 'rule_files:\n  # - a\nscrape_configs:\n  - job_name: node\n' \
                > /etc/prometheus/prometheus.yml",
        );
        page.run(host, "Monitoring", 2);
        host.succeeds("cd /etc/prometheus; test -s $(grep -o 'blob_info.*' prometheus.yml)");

        host.become_like_mainnet();
        page.run(host, "Check your node", 1);
        host.succeeds("rm config/blob-snapshot-peers");
        host.succeeds(
            "grep -A1 '^epoch,' $REPOSITORY/docs/reference-file.md > reference
            blob-snapshot status --reference reference | grep agrees",
        );
        page.skip(
            "Compare without peers",
            0,
            "journalctl",
            "needs a Walrus node's log",
        );
        host.succeeds("rm reference");
        let verdict = page.run(host, "Compare without peers", 1);
        assert!(verdict.contains("agrees"), "{verdict}");
    });
}

#[test]
fn commands_on_the_divergence_page_of_the_manual_work() {
    play("docs/divergence.md", Layout::sample(), |page, layout| {
        let host = &Host::new(layout);
        host.become_like_mainnet();
        host.miss_an_event();
        host.succeeds("cp $V1 node-b.bin; cp $V1 node-c.bin");
        page.run(host, "Find out why your node differs", 0);
        page.exits(1, host, "See what differs", 0);
        page.run(host, "Find the wrong node", 0);
        page.exits(1, host, "Find the wrong node", 1);
        page.exits(1, host, "Compare two files", 0);
        page.exits(1, host, "Compare two files", 1);
        page.run(host, "Compare two files", 2);
        host.succeeds("grep -q node-a.bin compared.html; test -s rows.parquet");
        page.exits(1, host, "Causes", 0);
    });
}

#[test]
fn commands_on_the_peers_page_of_the_manual_work() {
    const HEADING: &str = "Overrule the votes";

    play("docs/peers.md", Layout::sample(), |page, layout| {
        let host = &Host::with_ten_shards(layout);
        host.become_like_mainnet();
        host.succeeds("rm $ROOT/list");
        without_peers::save_answers(&mut Page::read("docs/recovery.md"), host, "$V1");
        host.vote_for_version_2();
        let restore = page.script(HEADING, 2);

        for (block, proof) in [(0, ""), (1, "--answers answers")] {
            host.succeeds("rm -rf snapshot.* $(realpath db).old db/db.old");
            host.miss_an_event();
            let repair =
                "blob-snapshot bootstrap --config config/walrus-node.yaml --replace-tables";
            let refusal = host.exits(1, &format!("{repair} {proof}"));
            assert!(refusal.contains(HEADING), "{refusal}");

            if !proof.is_empty() {
                host.succeeds("cp $V1 snapshot.bin; cp mail/1 FIRST; cp mail/2 SECOND");
            }
            let printed = page.run(host, HEADING, block);
            let digest = crate::support::counted_digest();
            assert!(printed.contains(&digest), "{printed}");
            host.succeeds(&restore.replace("DIGEST", &digest));
            host.succeeds("has_rows_of $V2; cp $V1 db/blob_info_snapshots/snapshot_epoch_11.bin");
        }
    });
}

#[test]
fn commands_on_the_recovery_page_of_the_manual_work() {
    play("docs/recovery.md", Layout::sample(), |page, layout| {
        wrong_tables_and_back(page, &Host::with_ten_shards(layout));
        damaged_wal(page, &Host::with_ten_shards(layout));
        lost_metadata::play(page, &Host::with_ten_shards(layout));
        lost_database(page, &Host::with_ten_shards(layout));
        rehearsal(page, &Host::with_ten_shards(layout));
        for snapshot in without_peers::SNAPSHOTS {
            without_peers::repair(page, &Host::with_ten_shards(layout), snapshot);
            without_peers::lost_disk(page, &Host::with_ten_shards(layout), snapshot);
        }
        #[cfg(target_os = "linux")]
        super::open_manifest::play(page, layout);
        let heading = "Save the writes of a running node";
        page.skip(heading, 0, "local-admin", "needs a running Walrus node");
        page.skip("Start the node", 1, "curl", "needs a running Walrus node");
    });
}

const REPAIR: &str = "Repair a database";

fn wrong_tables_and_back(page: &mut Page, host: &Host) {
    host.become_like_mainnet();
    host.miss_an_event();
    let before = host.succeeds("files_in db");
    // Nothing was kept yet, so going back must not move the only database.
    page.exits(2, host, "Going back", 0);
    let dry_run = page.run(host, REPAIR, 0);
    assert!(dry_run.contains("preflight passed"), "{dry_run}");
    let promise = "if any table changes, the previous database would be kept as /";
    assert!(dry_run.contains(promise), "{dry_run}");
    assert_eq!(host.succeeds("files_in db"), before);

    page.run(host, REPAIR, 1);
    host.succeeds("node_was_left_alone; has_rows_of $V2; has_events");
    host.succeeds("ls db/blob_info_snapshots/snapshot_epoch_11.bin.before-restore");
    let repaired = host.succeeds("files_in db");
    let again = page.run(host, REPAIR, 0);
    assert!(again.contains(".old already exists"), "{again}");

    // With an older copy in the other possible place, going back must not guess.
    let other =
        "DB=$(realpath db); OTHER=$DB.old; test ! -d $OTHER || OTHER=$DB/$(basename $DB).old";
    let other = host.succeeds(&format!(
        "{other}; mkdir $OTHER; touch $OTHER/CURRENT; echo $OTHER"
    ));
    page.exits(2, host, "Going back", 0);
    assert_eq!(host.succeeds("files_in db"), repaired);
    host.succeeds(&format!("rm -r {other}"));

    // The repaired tables pass a boundary in mode `checkpoint`. An older checkpoint must stay.
    let later = "checkpoint_epoch_12 snapshot_epoch_12.bin snapshot_epoch_12.attestation.json";
    host.succeeds(&format!(
        "cd db/blob_info_snapshots; mkdir checkpoint_epoch_10 checkpoint_epoch_12; \
         touch -d yesterday checkpoint_epoch_10; touch -d tomorrow {later}"
    ));
    let renamed = "checkpoint_epoch_11.before-restore";
    host.succeeds(&format!(
        "cd db/blob_info_snapshots; mkdir {renamed}; touch -d yesterday {renamed}"
    ));
    page.run(host, "Going back", 0);
    host.succeeds(&format!("rmdir db/discarded/{renamed}"));
    host.succeeds(&format!(
        "rmdir db/blob_info_snapshots/checkpoint_epoch_10; cd db/discarded; rm -r {later}"
    ));
    // A second paste must not discard the database again.
    page.exits(2, host, "Going back", 0);
    assert_eq!(host.succeeds("files_in db/discarded"), repaired);
    assert_eq!(host.succeeds("files_in db"), before);
    host.succeeds("has_rows_of db/blob_info_snapshots/*.before-restore; has_events");
    // Going back leaves nothing that prevents another repair.
    page.run(host, REPAIR, 1);
}

/// Plays the steps up to the node's start. `lost_metadata` plays the remaining steps.
fn damaged_wal(page: &mut Page, host: &Host) {
    const OPTION: &str = "--wal-recovery point-in-time";

    host.become_like_mainnet();
    host.succeeds(
        "printf corrupt | dd of=$(ls -S db/*.log | sed -n 1p) bs=1 seek=1000 conv=notrunc",
    );
    host.exits(1, "blob-snapshot check db --files");
    let damaged = host.succeeds("files_in db");

    let refusal = page.exits(3, host, REPAIR, 0);
    assert!(refusal.contains(OPTION), "{refusal}");
    let dry_run = page.run_with_option(host, REPAIR, 0, OPTION);
    assert!(dry_run.contains("preflight passed"), "{dry_run}");
    assert_eq!(host.succeeds("files_in db"), damaged);

    let repair = page.run_with_option(host, REPAIR, 1, OPTION);
    assert!(repair.contains("--missing-metadata"), "{repair}");
    host.succeeds("node_was_left_alone; has_rows_of $V2; has_events");
}

fn lost_database(page: &mut Page, host: &Host) {
    host.become_like_mainnet();
    // The broken database is still on the disk.
    host.succeeds("rm db/MANIFEST-*");
    let broken = host.succeeds("files_in db");
    page.run(host, "A lost database", 0);
    page.run(host, "A lost database", 1);
    assert_eq!(host.succeeds("files_in db/broken-*"), broken);
    page.run(host, "A lost database", 3);
    host.succeeds("node_was stop; has_rows_of $V2; has_events");
    page.run(host, "Start the node", 0);
    let verdict = host.succeeds("blob-snapshot status");
    assert!(verdict.contains("is pending"), "{verdict}");

    // The disk is new, and the old disk is readable.
    host.succeeds("cp -a db/event* /mnt/old; empty_disk; mkdir db/lost+found");
    page.run(host, "A lost database", 2);
    page.run(host, "A lost database", 3);
    host.succeeds("has_rows_of $V2; has_events");

    let restored = host.succeeds("files_in db");
    page.run(host, "If the node does not recover", 0);
    host.succeeds(
        "node_was stop start stop start; test ! -e db/events; test -d db/event_blob_writer",
    );
    assert_eq!(host.succeeds("files_in db"), restored);
}

fn rehearsal(page: &mut Page, host: &Host) {
    host.become_like_mainnet();
    let node = "files_in db; ls -R db/ config";
    let before = host.succeeds(node);

    let restored = page.run(host, "Rehearse a recovery", 0);
    assert!(
        restored.contains("unless this was a rehearsal"),
        "{restored}"
    );
    assert!(!restored.contains("start the node"), "{restored}");
    page.run(host, "Rehearse a recovery", 1);
    host.succeeds("blob-snapshot digest /srv/rehearsal/db $V2");
    page.run(host, "Rehearse a recovery", 2);

    host.succeeds("test ! -e /srv/rehearsal; test ! -e $ROOT/walrus-node.log");
    assert_eq!(host.succeeds(node), before);
}

#[test]
fn commands_on_the_publishing_page_of_the_manual_work() {
    play("docs/publishing.md", Layout::sample(), |page, layout| {
        let host = &Host::new(layout);
        page.skip("A host without a web server", 0, "apt install", DIST);
        page.skip("A host with an nginx site", 0, "apt install", DIST);
        page.skip("Add another site later", 0, "/etc/nginx", DIST);
        page.skip("Start the timers", 0, "systemctl enable", DIST);
        for snapshot in ["$V1", "$V2"] {
            host.succeeds(&format!(
                "cp {snapshot} db/blob_info_snapshots/snapshot_epoch_11.bin; rm -rf {STORE}/*"
            ));
            page.run(host, "What the timer runs", 0);
            let again = page.run(host, "What the timer runs", 0);
            assert!(again.contains("already up to date"), "{again}");
            host.succeeds(&format!("cmp {snapshot} {STORE}/11/snapshot_epoch_11.bin"));
        }
        host.succeeds(&format!("cp -r {STORE}/* $ROOT/node-b"));
        page.run(host, "How a snapshot is fetched", 0);
        host.succeeds("cmp snapshot.bin $V2");
    });
}

#[test]
fn commands_on_the_certificates_page_of_the_manual_work() {
    play("docs/certificates.md", Layout::sample(), |page, layout| {
        let host = &Host::new(layout);
        let mut nodes = Vec::new();
        for (name, shards) in [
            ("node-c", 0..333),
            ("node-b", 333..666),
            ("node-a", 666..1000),
        ] {
            page.run(host, "A group of operators", 1);
            let attestation = host.succeeds(
                "mv group.key config/protocol.key
                blob-snapshot -q attest $V2 --key config/protocol.key --network testnet -o \
                new.json > /dev/null
                cat new.json",
            );
            host.succeeds(&format!("mv new.json {name}.json"));
            let attestation: Value = serde_json::from_str(&attestation).expect("JSON");
            let key = &attestation["public_key"];
            nodes.push(json!({"name": name, "publicKey": key, "shardIds": Vec::from_iter(shards)}));
        }
        nodes.push(json!({"name": "node-d", "publicKey": "", "shardIds": []}));
        install_client(host, &nodes);

        // The recipe must not guess the network of a client that has several.
        host.succeeds(
            "printf 'contexts:\n  mainnet:\n    system_object: 0x2\n' > config/client_config.yaml",
        );
        assert!(
            page.exits(1, host, "The committee", 0)
                .contains("single-network")
        );
        host.succeeds(&format!(
            "echo 'system_object: {TESTNET}' > config/client_config.yaml; rm node-a.json"
        ));
        page.run(host, "The committee", 0);
        host.succeeds(&format!(
            r#"jq -e '.network == "{TESTNET}" and .epoch == 11' committee-11.json"#
        ));

        host.succeeds("cp $V2 snapshot_epoch_11.bin");
        page.run(host, "Sign and certify", 0);
        page.run(host, "Sign and certify", 1);
        host.succeeds(&format!("cp -r {STORE}/* $ROOT/node-b; empty_disk"));
        page.run(host, "Use a certificate", 0);
        host.succeeds("has_rows_of $V2");
        page.run(host, "A group of operators", 0);
    });
}

/// Installs a script with the two answers of the Walrus client that the committee recipe reads.
fn install_client(host: &Host, nodes: &[Value]) {
    let committee = json!({"nShards": 1000, "currentStorageNodes": nodes});
    let script = format!(
        r#"#!/bin/sh
        test "$1" = --config && test -f "$2" && shift 2 || exit 2
        case "$*" in
            "info epoch --json") echo '{{"currentEpoch": 11}}' ;;
            "info committee --json") echo '{committee}' ;;
            *) exit 2 ;;
        esac"#
    );
    fs::write(host.home().join("bin/script"), script).expect("written");
    host.succeeds("install bin/script bin/walrus");
}
