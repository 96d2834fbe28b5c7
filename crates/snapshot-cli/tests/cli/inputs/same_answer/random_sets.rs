//! Seeded sets of three to six inputs, whose truth is known from how they were built. No command
//! blames a right node unless most of the nodes that are comparable with it are wrong.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;
use test_support::sweep;

use super::fleet::{CHECKPOINT, FILE, Fleet, State};
use crate::support::{Numbers, Outcome};

/// The files that one node can contribute, if it is at the boundary. A name that ends in `.json`
/// is the fingerprint of the file without that ending.
const FORMS: [&[&str]; 13] = [
    &[FILE],
    &["counted.zst"],
    &["sealed"],
    &["version-2"],
    &["without-cursor"],
    &[CHECKPOINT],
    &["plain/checkpoint_epoch_6"],
    &["db"],
    &["counted.zst.json"],
    &[CHECKPOINT, FILE],
    &[CHECKPOINT, FILE],
    &["db", FILE],
    &[
        "db/blob_info_snapshots/checkpoint_epoch_6.json",
        "db/blob_info_snapshots/snapshot_epoch_6.bin.json",
    ],
];
/// The same for a node that is at another event.
const FORMS_APART: [&[&str]; 4] = [&["db"], &["db"], &["sealed"], &["sealed.json"]];

struct Input {
    node: usize,
    path: String,
}

struct Set {
    nodes: Vec<State>,
    inputs: Vec<Input>,
}

/// The inputs that a command shows as a majority, and those that it shows as outvoted.
#[derive(Debug, Default, PartialEq, Eq)]
struct Shown {
    winners: BTreeSet<usize>,
    outvoted: BTreeSet<usize>,
}

impl Set {
    fn random(fleet: &Fleet, seed: u64) -> Self {
        let mut numbers = Numbers(seed);
        let size = 3 + numbers.below(4);
        // A few states in each set make it likely that two nodes share a fault.
        let others = [State::LostRow, State::OtherLostRow, State::Old, State::Late];
        let states = [
            State::Right,
            State::Right,
            others[numbers.below(4)],
            others[numbers.below(4)],
        ];

        let mut set = Self {
            nodes: Vec::new(),
            inputs: Vec::new(),
        };
        while set.inputs.len() < size {
            let state = states[numbers.below(states.len())];
            let forms: &[&[&str]] = if state.is_at_boundary() {
                &FORMS
            } else {
                &FORMS_APART
            };
            let node = set.nodes.len();
            set.nodes.push(state);
            for form in forms[numbers.below(forms.len())] {
                let path = fleet.add(&format!("{seed}/node-{node}"), state, form);
                set.inputs.push(Input { node, path });
            }
        }
        set.inputs.truncate(size);
        set
    }

    fn state_of(&self, input: usize) -> State {
        self.nodes[self.inputs[input].node]
    }

    fn has(&self, part_of_path: &str) -> bool {
        let mut paths = self.inputs.iter().map(|input| &input.path);
        paths.any(|path| path.contains(part_of_path))
    }

    fn index_of(&self, path: &str) -> usize {
        let mut paths = self.inputs.iter().map(|input| &input.path);
        let index = paths.position(|other| other.trim_end_matches(".json") == path);
        index.unwrap_or_else(|| panic!("{path} is not an input"))
    }

    /// The numbers of right and of wrong nodes at the boundary.
    fn at_boundary(&self) -> (usize, usize) {
        let nodes = || self.nodes.iter();
        let right = nodes().filter(|state| **state == State::Right).count();
        (right, nodes().filter(|state| state.is_wrong()).count())
    }

    /// Whether a snapshot from a later event claims to start the epoch, and no other event cursor
    /// contradicts it. Its node then counts as comparable, and as wrong.
    fn is_misled(&self) -> bool {
        let has_cursor = |input: &&Input| {
            let without = ["/db", "/without-cursor", "/plain/checkpoint_epoch_6"];
            !without.iter().any(|form| input.path.ends_with(form))
        };
        let with_cursor = self.inputs.iter().filter(has_cursor);
        let states: Vec<State> = with_cursor.map(|input| self.nodes[input.node]).collect();
        states.contains(&State::Late) && !states.iter().any(|state| state.is_at_boundary())
    }

    /// Runs `command`. Only `compare` reads fingerprints, so the others get the original files.
    fn run(&self, fleet: &Fleet, command: &str) -> Outcome {
        let mut line = command.to_owned();
        for Input { path, .. } in &self.inputs {
            line.push(' ');
            line += if command.starts_with("compare") {
                path
            } else {
                path.trim_end_matches(".json")
            };
        }
        fleet.host.run(&line)
    }

    fn assert_blames_no_right_node(&self, shown: &Shown, outcome: &Outcome, context: &str) {
        let printed = outcome.text() + &outcome.stderr;
        let (right, wrong) = self.at_boundary();
        let late = self.nodes.iter().filter(|state| **state == State::Late);
        let misleading = if self.is_misled() { late.count() } else { 0 };
        for &input in &shown.outvoted {
            let state = self.state_of(input);
            let is_at_fault = state.is_wrong() || (state == State::Late && self.is_misled());
            let is_in_minority = state == State::Right && wrong + misleading > right;
            assert!(
                is_at_fault || is_in_minority,
                "input {input} is blamed: {context}\n{printed}"
            );
        }
    }
}

fn indices(array: &Value) -> Vec<usize> {
    serde_json::from_value(array.clone()).expect("indices")
}

impl Shown {
    fn add(&mut self, groups: &[Vec<usize>]) {
        if let [first, others @ ..] = groups
            && !others.is_empty()
        {
            self.winners.extend(first);
            self.outvoted.extend(others.iter().flatten());
        }
    }

    fn by_compare(result: &Value, set: &Set) -> Self {
        let index_of = |listed: usize| {
            let path = result["inputs"][listed]["path"].as_str().expect("a path");
            set.index_of(path.trim_end_matches(".json"))
        };
        let mut shown = Self::default();
        for vote in result["epochs"].as_array().expect("votes") {
            let groups = vote["groups"].as_array().expect("groups").iter();
            let groups: Vec<Vec<usize>> = groups
                .map(|group| indices(&group["members"]))
                .map(|members| members.into_iter().map(index_of).collect())
                .collect();
            if vote["has_majority"] == true {
                shown.add(&groups);
            }
        }
        shown
    }

    fn by_report(result: &Value) -> Self {
        let mut shown = Self::default();
        for vote in result["comparisons"].as_array().expect("votes") {
            let members = indices(&vote["members"]);
            let groups = vote["divergence"]["groups"].as_array().expect("groups");
            let groups: Vec<Vec<usize>> = groups
                .iter()
                .map(|group| indices(group).iter().map(|index| members[*index]).collect())
                .collect();
            if vote["majority"] == true {
                shown.add(&groups);
            }
        }
        shown
    }

    /// Reads the lists of `digest` as an operator does: by counting the nodes on each line.
    fn by_digest(stderr: &str, set: &Set) -> Self {
        let mut shown = Self::default();
        for error in stderr.split("error: ").skip(1) {
            let (headline, _) = error.split_once('\n').expect("a line");
            if headline.contains("format versions") || headline.contains("epochs differ") {
                continue;
            }
            if headline.contains("in their headers") && !headline.contains("number of rows") {
                continue;
            }

            let lists = error.lines().filter_map(|line| line.strip_prefix("  "));
            let lists: Vec<&str> = lists
                .filter_map(|line| Some(line.split_once(": ")?.1))
                .collect();
            let nodes: Vec<usize> = lists.iter().map(|list| list.split(", ").count()).collect();
            let groups: Vec<Vec<usize>> = lists
                .iter()
                .map(|list| {
                    let paths = list.split([' ', ',']).filter(|word| word.contains('/'));
                    paths.map(|path| set.index_of(path)).collect()
                })
                .collect();

            let is_doubted = |input: &usize| {
                let path = set.inputs[*input].path.trim_end_matches(".json");
                stderr.contains(&format!("may be at another event than {path}"))
            };
            if !nodes.is_empty()
                && 2 * nodes[0] > nodes.iter().sum()
                && !groups.iter().flatten().any(is_doubted)
            {
                shown.add(&groups);
            }
        }
        shown
    }
}

#[test]
fn comparison_commands_blame_only_faulty_or_outvoted_nodes_in_random_sets_of_nodes() {
    let fleet = Fleet::new();
    let seeds = sweep::seeds("SET_SEEDS", 12, 40);
    let mut found_majorities = 0;
    for seed in 0..seeds {
        let set = Set::random(&fleet, seed);
        let paths: Vec<&str> = set.inputs.iter().map(|input| &*input.path).collect();
        let context = format!("seed {seed}: {:?} {paths:?}", set.nodes);

        let compare = set.run(&fleet, "compare --json");
        let report = set.run(&fleet, "report --json -f -o page.html");
        let digest = set.run(&fleet, "digest");
        let files = set.run(&fleet, "digest --files");
        let by_compare = Shown::by_compare(&compare.json(), &set);
        let by_report = Shown::by_report(&report.json());
        let by_digest = Shown::by_digest(&digest.stderr, &set);
        let by_files = Shown::by_digest(&files.stderr, &set);
        set.assert_blames_no_right_node(&by_compare, &compare, &context);
        set.assert_blames_no_right_node(&by_report, &report, &context);
        set.assert_blames_no_right_node(&by_digest, &digest, &context);
        set.assert_blames_no_right_node(&by_files, &files, &context);

        assert_eq!(by_digest, by_report, "{context}");
        if !set.has(".json") {
            assert_eq!(by_compare, by_report, "{context}");
        }
        assert!(
            by_files.winners.is_disjoint(&by_report.outvoted),
            "{context}"
        );

        // Caution must not hide a fault.
        let (right, wrong) = set.at_boundary();
        if right > 0 && wrong > 0 {
            for outcome in [&compare, &report, &digest, &files] {
                assert_eq!(outcome.code, Some(1), "{context}\n{outcome:?}");
            }
        }
        if right > wrong && wrong > 0 && !set.has("without-cursor") && !set.is_misled() {
            let inputs = 0..set.inputs.len();
            let faulty = inputs.filter(|input| set.state_of(*input).is_wrong());
            assert_eq!(by_report.outvoted, faulty.collect(), "{context}");
            found_majorities += 1;
        }
        if right == set.nodes.len() && !set.has("version-2") && !set.has("without-cursor") {
            for outcome in [&compare, &report, &digest, &files] {
                assert_eq!(outcome.code, Some(0), "{context}\n{outcome:?}");
                assert!(
                    !outcome.stderr.contains("warning"),
                    "{context}\n{outcome:?}"
                );
            }
        }
        fs::remove_dir_all(fleet.host.path(&seed.to_string())).expect("removed");
    }
    assert!(found_majorities >= seeds / 10, "{found_majorities}");
}
