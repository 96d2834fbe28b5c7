//! What an operator sees in a terminal: the demo's commands, both recovery procedures, and the
//! likeliest mistakes.

mod session;

use std::fs;
use std::path::Path;

use snapshot_format::InvalidBlobs;

use self::session::Session;
use crate::support::real_node::real_fixture;
use crate::support::{command, fixture};

fn unpack_database(name: &str, to: &Path) {
    let unpacked = to.with_extension("unpacked");
    test_support::unpack(&real_fixture(&format!("{name}.tar.zst")), &unpacked);
    let entry = fs::read_dir(unpacked)
        .expect("listed")
        .next()
        .expect("a database");
    fs::rename(entry.expect("an entry").path(), to).expect("moved");
}

/// Plays a session twice. The wide terminal also shows the styles.
fn assert_screens(name: &str, play: impl Fn(&mut Session)) {
    for (width, mut session) in [
        (80, Session::new(80)),
        (120, Session::new(120).with_styles()),
    ] {
        play(&mut session);
        insta::assert_snapshot!(format!("{name}_{width}"), session.transcript());
    }
}

/// Writes the counted snapshot `from` without its first row.
fn lose_first_row(from: &Path, to: &Path) {
    let mut bytes = fs::read(from).expect("read");
    let row = 18 + usize::from(bytes[8]);
    let row_length = 34 + usize::from(bytes[row + 33]);
    // The table's row count is big-endian, and ends where the row starts.
    bytes[row - 1] -= 1;
    bytes.drain(row..row + row_length);
    fs::write(to, bytes).expect("written");
}

#[test]
fn terminal_output_of_commands_on_a_checkpoint_matches_the_saved_transcript() {
    assert_screens("checkpoints", |session| {
        let dir = session.dir();
        test_support::unpack(
            &fixture("../private-network/checkpoint-mode-boundary.tar.zst"),
            dir,
        );
        lose_first_row(&dir.join("snapshot_epoch_7.bin"), &dir.join("wrong.bin"));
        fs::copy(dir.join("snapshot_epoch_7.bin"), dir.join("node-b.bin")).expect("copied");

        session.show("blob-id checkpoint_epoch_7 wrong.bin --n-shards 13");
        session.show("compare checkpoint_epoch_7 snapshot_epoch_7.bin");
        session.show("compare checkpoint_epoch_7 snapshot_epoch_7.bin wrong.bin");
        session.show_suggested();
        session.show("compare checkpoint_epoch_7 node-b.bin wrong.bin");
        session.show_suggested();
        session.show("create checkpoint_epoch_7 --framing counted --output node.bin");
        session.show("inspect checkpoint_epoch_7");
    });
}

const STATUS: &str = "status --config node.yaml --n-shards 10";

/// Creates a healthy node whose peers, `store-b` and `store-c`, have its snapshot.
fn set_up_node(session: &Session) {
    unpack_database("healthy", &session.dir().join("db"));
    session.quietly(
        "mkdir store-a store-b store-c db/blob_info_snapshots
        cp s.bin db/blob_info_snapshots/snapshot_epoch_6.bin
        printf 'store-b\nstore-c\n' > blob-snapshot-peers
        chmod 644 blob-snapshot-peers",
    );
    session.quietly(
        "blob-snapshot invalid-blobs db -o list
        blob-snapshot publish s.bin --invalid-blobs list --to store-b --to store-c --n-shards 10",
    );
}

#[test]
fn terminal_output_of_repair_and_lost_disk_recovery_matches_the_saved_transcript() {
    assert_screens("recoveries", |session| {
        set_up_node(session);
        let dir = session.dir();
        lose_first_row(&dir.join("s.bin"), &dir.join("wrong.bin"));
        session.quietly(
            "digest=$(blob-snapshot digest --files wrong.bin | cut -c1-16)
            blob-snapshot restore wrong.bin --db db --replace-tables --expect-digest $digest
            rm db/TABLES_ORIGIN db/blob_info_snapshots/*
            cp wrong.bin db/blob_info_snapshots/snapshot_epoch_6.bin",
        );

        let blocked = session.quietly(&format!(
            "mkdir db.old; ! blob-snapshot {STATUS}; rm -r db.old state"
        ));
        let (_, below_rows) = blocked.split_once("likely cause").expect("a cause");
        assert!(below_rows.contains("db.old before the repair"), "{blocked}");

        session.show("bootstrap --config node.yaml --replace-tables --keep-old --dry-run");
        // The suggested repair is only tried here, because `status` must still find the difference.
        session.follow(&[("--keep-old", "--keep-old --dry-run")], 0);
        session.show(STATUS);
        session.show_suggested();
        session.show("publish --config node.yaml --to store-a --n-shards 10");
        session.show("inspect store-a");

        session.quietly("rm -r db/* db.old");
        session.show(STATUS);
        session.show_suggested();

        session.quietly("rm db/TABLES_ORIGIN db/blob_info_snapshots/*");
        session.show(STATUS);
        session.follow(&[], 0);
    });
}

#[test]
fn terminal_output_of_repairing_a_corrupt_wal_matches_the_saved_transcript() {
    assert_screens("wal", |session| {
        set_up_node(session);
        let corrupt = [b'X'; 40_000];
        fs::write(session.dir().join("db/000112.log"), corrupt).expect("written");

        session.show("bootstrap --config node.yaml --replace-tables --dry-run");
        session.follow(&[], 0);
        session.show("bootstrap --config node.yaml --replace-tables");
        session.follow(&[], 0);

        let kept = fs::read(session.dir().join("db.old/000112.log")).expect("kept");
        assert!(kept == corrupt);
    });
}

#[test]
fn terminal_output_for_unreachable_peers_matches_the_saved_transcript() {
    assert_screens("peers", |session| {
        set_up_node(session);
        session.show(STATUS);
        session.show(&format!("{STATUS} --peer down-d --peer down-e"));

        // The header's epoch starts at byte 9.
        let mut next = fs::read(session.dir().join("s.bin")).expect("read");
        next[9] = 7;
        fs::create_dir(session.dir().join("copies")).expect("created");
        fs::write(session.dir().join("copies/snapshot_epoch_7.bin"), next).expect("written");
        session.show("status --snapshot-dir copies --n-shards 10 --peer store-b --peer store-c");

        session.quietly("rm -r db/*");
        session.show("bootstrap --config node.yaml --peer store-b --peer down-d --peer down-e");
        // The safe step works once a peer is back, and the last resort works without it.
        session.quietly("mv store-c down-d");
        session.follow(&[], 0);
        session.quietly("rm -r db/* down-d");
        session.follow(&[], 0);
    });
}

#[test]
fn terminal_output_for_common_operator_mistakes_matches_the_saved_transcript() {
    assert_screens("mistakes", |session| {
        unpack_database("behind", &session.dir().join("stopped"));
        unpack_database("healthy", &session.dir().join("healthy"));
        session.quietly(
            "head -c 999 s.bin > cut.bin
            mkdir copies
            cp s.bin copies/snapshot_epoch_6.bin",
        );
        let of_healthy_node = [("/path/to/db", "healthy")];

        session.show("restore s.bin --db new");
        session.follow(&of_healthy_node, 0);
        let list = "snapshot_epoch_6.invalid-blobs";
        let bytes = fs::read(session.dir().join(list)).expect("read");
        let digest = InvalidBlobs::decode(&bytes).expect("a list").digest();
        session.follow(&[("LIST", list), ("DIGEST", &digest.to_string())], 0);

        session.show("restore s.bin --db stopped");
        session.show("verify cut.bin");
        session.show("verify stopped");
        session.follow(&[], 0);
        session.follow(&[], 0);
        session.show("verify s.bin --expect-content 12");

        session.show("blob-id stopped");
        let transaction = "1".repeat(32);
        session.follow(
            &[
                ("EPOCH", "4"),
                ("TX", &transaction),
                ("SEQ", "0"),
                ("NEXT", "156"),
            ],
            0,
        );

        session.show("digest stopped s.bin");
        session.show("status --snapshot-dir copies --n-shards 10");
        session.show("bootstrap --config node.yaml");
        session.show("publish s.bin --to 'a disk that is not mounted/my store' --n-shards 10");
        session.follow(&of_healthy_node, 0);
    });
}

#[test]
fn terminal_output_is_styled_unless_no_color_is_set() {
    let session = Session::new(80);
    set_up_node(&session);
    let status = |variable: &str, rest: &str| {
        session.quietly(&format!(
            "TERM=xterm {variable} blob-snapshot -q {STATUS} {rest}"
        ))
    };

    let verdict = "epoch 6: this node agrees with both peers";
    assert!(status("", "").starts_with(&format!("<bold><green>{verdict}</>\n\n")));
    assert!(status("NO_COLOR=1", "").starts_with(&format!("{verdict}\n\n")));
    assert!(status("", "--color always | cat").starts_with(&format!("{verdict}\nblob ID")));

    let unchecked = "--peer down-d --peer down-e --json";
    assert_eq!(
        status("", &format!("{unchecked} || true")),
        status("", &format!("{unchecked} 2>&1 | cat || true"))
    );
}

#[test]
fn help_wraps_to_terminal_width_except_for_examples() {
    let session = Session::new(60);
    for line in [
        "--help",
        "-h",
        "status --help",
        "blob-id --help",
        "bootstrap -h",
    ] {
        let shown = session.quietly(&format!("blob-snapshot {line}"));
        let piped = command(session.dir(), line).exits(0).text();

        let is_example = |line: &&str| line.starts_with("  blob-snapshot ");
        assert!(
            shown
                .lines()
                .filter(is_example)
                .eq(piped.lines().filter(is_example)),
            "{shown}"
        );
        assert!(
            shown
                .lines()
                .all(|line| line.len() <= 60 || is_example(&line)),
            "{shown}"
        );
        let words = shown.split_whitespace();
        assert!(words.eq(piped.split_whitespace()), "{shown}");
    }
}

#[test]
fn piped_and_json_output_is_not_wrapped() {
    let session = Session::new(30);
    let script = "
        export COLUMNS=30
        ! blob-snapshot verify missing 2> piped > /dev/null
        ! blob-snapshot verify missing --json";
    let shown = session.quietly(script);

    let piped = fs::read_to_string(session.dir().join("piped")).expect("read");
    assert_eq!(piped.lines().count(), 2, "an error and its hint: {piped}");
    let is_json = |line: &&str| serde_json::from_str::<serde_json::Value>(line).is_ok();
    assert_eq!(shown.lines().filter(is_json).count(), 2, "{shown}");
}
