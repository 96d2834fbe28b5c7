//! Who votes in `compare`, `report` and `digest`, and what they say about the other inputs.

use std::fs;

use super::fleet::{CHECKPOINT, FILE, Fleet, State};

const REPORT: &str = "report -f -o page.html";

impl Fleet {
    /// Adds a node for each entry, and returns the paths as arguments.
    fn arguments(&self, nodes: &[(&str, State, &str)]) -> String {
        let paths: Vec<String> = nodes
            .iter()
            .map(|(node, state, form)| self.add(node, *state, form))
            .collect();
        paths.join(" ")
    }

    #[track_caller]
    fn printed(&self, command: &str, inputs: &str, code: i32) -> String {
        let outcome = self.host.run(&format!("{command} {inputs}")).exits(code);
        outcome.text() + &outcome.stderr
    }
}

#[test]
fn comparison_commands_do_not_let_inputs_from_the_wrong_event_outvote_a_correct_node() {
    let fleet = Fleet::new();
    for (case, right, state, form, reason) in [
        (1, "without-cursor", State::Old, "db", "in epoch 4"),
        (2, FILE, State::Late, "db", "is at event 240"),
        (3, FILE, State::Late, "sealed", "next event index 241"),
        (4, "without-cursor", State::Late, "db", "may be at another"),
        (5, FILE, State::Old, "db.json", "may be at another"),
    ] {
        let inputs = fleet.arguments(&[
            (&format!("{case}a"), State::Right, right),
            (&format!("{case}b"), state, form),
            (&format!("{case}c"), state, form),
        ]);
        for command in ["compare", "digest", REPORT] {
            if inputs.contains(".json") && command != "compare" {
                continue;
            }
            let printed = fleet.printed(command, &inputs, 1);
            assert!(printed.contains(reason), "{printed}");
            for blame in ["2 of 3", "from the other 2", "replace the tables"] {
                assert!(!printed.contains(blame), "{printed}");
            }
        }
    }
}

#[test]
fn report_compares_a_database_only_with_snapshots_taken_at_its_event_cursor() {
    let fleet = Fleet::new();
    let series = fleet.arguments(&[
        ("old", State::Old, "sealed"),
        ("a", State::Right, FILE),
        ("b", State::Right, "sealed"),
    ]);
    let wrong = fleet.add("wrong", State::LostRow, "db");
    let printed = fleet.printed(REPORT, &format!("{series} {wrong}"), 1);
    assert!(
        printed.contains("wrong/db differs from the other 2"),
        "{printed}"
    );
    fleet.printed("digest --files", &format!("{series} {wrong}"), 1);

    // A node's database moves on from its last snapshot.
    let late = fleet.add("late", State::Late, "db");
    let without_cursor = fleet.add("c", State::Right, "without-cursor");
    for snapshots in [series, format!("old/sealed {without_cursor}")] {
        // The snapshot of epoch 4 has problems of its own, because it is from within that epoch.
        let printed = fleet.printed(REPORT, &format!("{snapshots} {late}"), 1);
        let mut problems = printed.lines().filter(|line| line.starts_with("problem"));
        assert!(!problems.any(|line| line.contains(&late)), "{printed}");
    }
}

#[test]
fn report_warns_if_a_database_is_at_a_different_event_than_all_given_snapshots() {
    let fleet = Fleet::new();
    let series = fleet.arguments(&[("old", State::Old, "sealed"), ("a", State::Right, FILE)]);
    let warning = "votes only with snapshots of the same event";

    let late = fleet.add("late", State::Late, "db");
    let printed = fleet.printed(REPORT, &format!("{series} {late}"), 1);
    assert!(printed.contains(warning), "{printed}");
    assert!(printed.contains("late/db is at event 240"), "{printed}");

    let at_boundary = fleet.add("right", State::Right, "db");
    let printed = fleet.printed(REPORT, &format!("{series} {at_boundary}"), 1);
    assert!(!printed.contains(warning), "{printed}");
}

#[test]
fn comparison_commands_count_several_inputs_from_one_node_as_one_vote() {
    let fleet = Fleet::new();
    let right = fleet.add("right", State::Right, FILE);
    let checkpoint = fleet.add("wrong", State::LostRow, CHECKPOINT);
    let file = fleet.add("wrong", State::LostRow, FILE);
    let db = fleet.add("wrong", State::LostRow, "db");
    let compressed = format!("{file}.zst");
    fs::copy(
        fleet.host.path("LostRow/counted.zst"),
        fleet.host.path(&compressed),
    )
    .expect("copied");

    for second in [&file, &db, &compressed] {
        let inputs = format!("{checkpoint} {second} {right}");
        for command in ["compare", REPORT] {
            let printed = fleet.printed(command, &inputs, 1);
            assert!(printed.contains("no majority"), "{printed}");
            assert!(printed.contains("are from one node"), "{printed}");
        }
        assert!(
            fleet
                .printed("digest", &inputs, 1)
                .contains(" (one node)\n")
        );
    }

    let third = fleet.add("third", State::Right, "sealed");
    let inputs = format!("{checkpoint} {file} {right} {third}");
    let printed = fleet.printed("compare", &inputs, 1);
    assert!(
        printed.contains("2 of 3 nodes have the same rows"),
        "{printed}"
    );

    // A copied file does not speak for the tables beside it.
    fleet.add("wrong", State::Right, FILE);
    for command in ["compare", REPORT] {
        let printed = fleet.printed(command, &format!("{checkpoint} {file} {right}"), 1);
        assert!(printed.contains("no majority"), "{printed}");
        assert!(printed.contains("from one node, but differ"), "{printed}");
    }
}

#[test]
fn comparison_commands_print_no_warning_for_a_checkpoint_and_its_matching_snapshot() {
    let fleet = Fleet::new();
    let inputs = fleet.arguments(&[("a", State::Right, CHECKPOINT), ("a", State::Right, FILE)]);
    for command in ["compare", "digest", "digest --files", REPORT] {
        let printed = fleet.printed(command, &inputs, 0);
        assert!(!printed.contains("warning"), "{printed}");
        assert!(!printed.contains("verdict: healthy"), "{printed}");
    }
}

#[test]
fn compare_finds_no_majority_if_two_agreeing_fingerprints_may_be_from_one_node() {
    let fleet = Fleet::new();
    let inputs = fleet.arguments(&[
        ("a", State::LostRow, &format!("{CHECKPOINT}.json")),
        ("a", State::LostRow, &format!("{FILE}.json")),
        ("b", State::Right, FILE),
    ]);
    let printed = fleet.printed("compare", &inputs, 1);
    assert!(printed.contains("with no majority"), "{printed}");
    assert!(printed.contains("may be from one node"), "{printed}");
}

#[test]
fn digest_finds_the_majority_among_snapshots_of_mixed_format_versions_or_framings() {
    let fleet = Fleet::new();
    for (command, form) in [("digest", "version-2"), ("digest --files", "sealed")] {
        let inputs = fleet.arguments(&[
            ("v", State::LostRow, form),
            ("w", State::LostRow, form),
            ("a", State::Right, form),
            ("b", State::Right, "counted.zst"),
            ("c", State::Right, "counted.zst"),
        ]);
        let printed = fleet.printed(command, &inputs, 1);
        let winners = format!(": a/{form}, b/counted.zst, c/counted.zst\n");
        assert!(printed.contains(&winners), "{printed}");
        assert!(!printed.contains(&format!(": a/{form}\n")), "{printed}");
    }
}

#[test]
fn digest_warns_if_two_snapshots_differ_only_in_their_previous_snapshot_blob_id() {
    let fleet = Fleet::new();
    for (name, previous) in [("a", super::LOGGED_BLOB_ID), ("b", crate::certify::BLOB_ID)] {
        let line =
            format!("create Right/{CHECKPOINT} -o {name} --prev-snapshot-blob-id={previous}");
        fleet.host.run(&line).exits(0);
    }
    fleet.printed("compare", "a b", 1);
    let printed = fleet.printed("digest", "a b", 0);
    assert!(
        printed.contains("warning: the rows of epoch 6 are equal"),
        "{printed}"
    );
    assert!(printed.contains("prev_snapshot_blob_id is "), "{printed}");
}

#[test]
fn report_advises_repairing_the_node_whose_checkpoint_differs_from_the_majority() {
    let fleet = Fleet::new();
    let inputs = fleet.arguments(&[
        ("a", State::Right, FILE),
        ("b", State::Right, FILE),
        ("c", State::OtherLostRow, CHECKPOINT),
    ]);
    let printed = fleet.printed(REPORT, &inputs, 1);
    let advice = format!("replace the tables of the node that took c/{CHECKPOINT}");
    assert!(printed.contains(&advice), "{printed}");
}
