//! Commands that count nodes: a file with several names is one node, and advice fits the number of
//! nodes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use snapshot_format::{Epoch, PerObjectBlobInfo, Record};

use crate::report::{altered, variant};
use crate::support::ten_shards::command;
use crate::support::{TempDir, temp_dir};

/// `a.bin` and `b.bin` agree. `bad.bin` has a corrupt row, and `less.bin` lacks one.
fn nodes() -> TempDir {
    let dir = temp_dir();
    let corrupt = altered(11, |index, row| match *row {
        Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(mut info)) if index == 100 => {
            info.registered_epoch = Epoch(info.registered_epoch.0 ^ 1);
            Some(Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(info)))
        }
        row => Some(row),
    });
    for (name, bytes) in [
        ("a.bin", variant(11, None)),
        ("b.bin", variant(11, None)),
        ("less.bin", variant(11, Some(7))),
        ("bad.bin", corrupt),
    ] {
        fs::write(dir.path().join(name), bytes).expect("written");
    }
    dir
}

#[test]
fn comparison_commands_count_several_paths_to_one_snapshot_file_as_one_vote() {
    let dir = nodes();
    let dir = dir.path();
    symlink("bad.bin", dir.join("symlink")).expect("linked");
    fs::hard_link(dir.join("bad.bin"), dir.join("hardlink")).expect("linked");
    for name in ["bad.bin", "./bad.bin", "symlink", "hardlink"] {
        let warning = format!("{name} is the same file as bad.bin");
        for tool in ["compare", "report --output page.html --force"] {
            let outcome = command(dir, &format!("{tool} a.bin bad.bin {name}")).exits(1);
            assert!(outcome.text().contains("no majority"), "{}", outcome.text());
            assert!(outcome.stderr.contains(&warning), "{}", outcome.stderr);
        }
        let line = format!("digest bad.bin {name} {name} a.bin b.bin");
        let outcome = command(dir, &line).refused(1, &[&warning]);
        assert_eq!(outcome.text().lines().count(), 5);
        assert!(
            outcome.stderr.ends_with(": bad.bin\n"),
            "{}",
            outcome.stderr
        );
    }
}

#[test]
fn status_counts_a_peer_once_even_if_it_is_given_under_two_paths() {
    let dir = nodes();
    let dir = dir.path();
    fs::create_dir(dir.join("node")).expect("created");
    fs::create_dir(dir.join("peer")).expect("created");
    fs::copy(dir.join("a.bin"), dir.join("node/snapshot_epoch_11.bin")).expect("copied");
    symlink("peer", dir.join("link")).expect("linked");
    command(dir, "publish bad.bin --to peer").exits(0);
    let line =
        "status --json --snapshot-dir node --state state --peer peer --peer link --peer peer";
    let report = command(dir, line).exits(1).json();
    assert_eq!(report["comparisons"].as_array().map(Vec::len), Some(1));
    let diff = report["diff"].to_string();
    assert!(
        diff.contains("likely cause") && !diff.contains("third node"),
        "{diff}"
    );
}

#[test]
fn report_suggests_comparing_with_a_third_node_only_if_it_has_exactly_two_inputs() {
    let dir = nodes();
    for (inputs, advice) in [
        ("a.bin bad.bin", "third node"),
        ("a.bin bad.bin b.bin", "replace the tables of bad.bin"),
        ("a.bin bad.bin less.bin", "compare with more nodes"),
    ] {
        let line = format!("report {inputs} --output page.html --force");
        let text = command(dir.path(), &line).exits(1).text();
        assert!(text.contains(advice), "{text}");
        let page = fs::read_to_string(dir.path().join("page.html")).expect("a page");
        assert_eq!(
            (text + &page).contains("third node"),
            advice == "third node"
        );
    }
}

#[test]
fn compare_counts_a_snapshot_and_its_fingerprint_as_one_vote() {
    let dir = nodes();
    let dir = dir.path();
    let fingerprint = |of: &str| {
        let document = command(dir, &format!("fingerprint {of}")).exits(0).text();
        fs::write(dir.join("own.json"), document).expect("written");
    };
    fingerprint("./bad.bin");
    for inputs in ["bad.bin own.json a.bin", "own.json a.bin bad.bin"] {
        let outcome = command(dir, &format!("compare {inputs}")).exits(1);
        assert!(
            outcome.text().contains("2 inputs differ, with no majority"),
            "{}",
            outcome.text()
        );
        assert!(
            outcome.stderr.contains("count as one node"),
            "{}",
            outcome.stderr
        );
    }
    // Another node uses the same path for other rows.
    fs::copy(dir.join("b.bin"), dir.join("bad.bin")).expect("copied");
    let text = command(dir, "compare bad.bin own.json a.bin")
        .exits(1)
        .text();
    assert!(text.contains("2 of 3 inputs"), "{text}");
}

/// Gives `own.bin` the bytes of `file`, and returns its fingerprint.
fn fingerprint_at_common_path(dir: &Path, file: &str) -> Vec<u8> {
    fs::copy(dir.join(file), dir.join("own.bin")).expect("copied");
    command(dir, "fingerprint own.bin").exits(0).stdout
}

#[test]
fn compare_finds_no_false_majority_if_all_nodes_use_the_same_snapshot_path() {
    let dir = nodes();
    let dir = dir.path();
    let other = fingerprint_at_common_path(dir, "bad.bin");
    let own = fingerprint_at_common_path(dir, "a.bin");

    for size in 3..=6 {
        for with_us in 1..=size {
            let mut line = "compare --json own.bin".to_owned();
            for node in 1..size {
                let document = if node < with_us { &own } else { &other };
                fs::write(dir.join(format!("{node}.json")), document).expect("written");
                line += &format!(" {node}.json");
            }
            let against_us = size - with_us;
            let result = command(dir, &line).exits(i32::from(against_us > 0)).json();

            // One of the fingerprints with our rows may be our own.
            let certainly_with_us = (with_us - 1).max(1);
            let we_win = certainly_with_us > against_us;
            let they_win = against_us > with_us;
            let vote = &result["epochs"][0];
            let context = format!("{with_us} of {size}: {result}");
            let counted = result["inputs"].as_array().map(Vec::len);
            assert_eq!(counted, Some(certainly_with_us + against_us), "{context}");
            assert_eq!(vote["has_majority"], we_win || they_win, "{context}");
            if we_win || they_win {
                assert_eq!(vote["groups"][0]["members"][0] == 0, we_win, "{context}");
            }
        }
    }
}

#[test]
fn compare_tells_apart_inputs_from_different_nodes_that_use_the_same_path() {
    let dir = nodes();
    let dir = dir.path();
    for index in [5, 6] {
        let line = format!("convert a.bin --framing sealed --next-event-index {index} -o {index}");
        command(dir, &line).exits(0);
    }
    fs::write(dir.join("other.json"), fingerprint_at_common_path(dir, "5")).expect("written");
    fs::rename(dir.join("6"), dir.join("own.bin")).expect("renamed");

    let text = command(dir, "compare own.bin other.json").exits(1).text();
    assert!(text.contains("header: next event index"), "{text}");
}
