//! Tests that the commands which users are told to run are the ones that get faults.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::commands::{self, Command, Promise};
use super::power_loss;

/// The subcommands that write no file. Any other subcommand counts as writing.
const READERS: [&str; 3] = ["check", "inspect", "blob-id"];

/// The repair from a file, whose options the recovery page names only in its text.
const RESTORE_WITH_PROOF: &str = "restore FILE --db DIR --expect-blob-id=ID --invalid-blobs LIST \
    --expect-invalid-blobs DIGEST --replace-tables --keep-old";

/// A subcommand with the names of its options.
type Usage<'a> = (&'a str, BTreeSet<&'a str>);

fn usage(arguments: &str) -> Usage<'_> {
    let mut words = arguments.split_whitespace();
    let subcommand = words.next().unwrap_or_default();
    let mut options: BTreeSet<&str> = words
        .filter(|word| word.starts_with('-'))
        .filter_map(|word| word.split('=').next())
        .collect();

    // The tests have no chain that knows the number of shards, and nothing at the default path of
    // the configuration.
    options.remove("--n-shards");
    if subcommand == "status" {
        options.remove("--config");
    }
    (subcommand, options)
}

/// The arguments of each call of `blob-snapshot` in `script` that writes files.
fn writing_calls(script: &str) -> Vec<String> {
    let lines = script
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    let script = lines.collect::<Vec<_>>().join("\n").replace("\\\n", " ");
    script
        .split(['\n', ';', '&', '|'])
        .filter_map(|command| Some(command.split_once("blob-snapshot ")?.1.trim()))
        .filter(|arguments| !arguments.is_empty() && !READERS.contains(&usage(arguments).0))
        .map(str::to_owned)
        .collect()
}

/// The writing calls in the code blocks of `recovery.md`, and in the systemd units.
fn printed_calls() -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let page = fs::read_to_string(root.join("docs/recovery.md")).unwrap();
    let code_blocks = page.split("```").skip(1).step_by(2);
    let mut calls: Vec<String> = code_blocks.flat_map(writing_calls).collect();

    // Without peers, the page adds this option to the two procedures. The rehearsal has `--db`.
    let option = "--answers /opt/walrus/answers";
    assert!(page.contains(option));
    let recoveries = calls.iter().filter(|call| {
        let (subcommand, options) = usage(call);
        subcommand == "bootstrap" && !options.contains("--db")
    });
    let with_answers: Vec<String> = recoveries.map(|call| format!("{call} {option}")).collect();
    calls.extend(with_answers);

    for entry in fs::read_dir(root.join("ops")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension() == Some("service".as_ref()) {
            let unit = fs::read_to_string(path).unwrap().replace("\\\n", " ");
            let commands = unit.lines().filter(|line| line.starts_with("Exec"));
            calls.extend(commands.flat_map(writing_calls));
        }
    }
    calls
}

/// The commands that get faults, and have exactly the options of `call`.
fn cases_of(call: &str) -> Vec<Command> {
    let mut cases = commands::all();
    cases.retain(|case| {
        case.promise != Promise::ConsistentRead && usage(&case.arguments) == usage(call)
    });
    cases
}

#[test]
fn faults_reach_every_writing_command_of_the_recovery_page_and_the_units() {
    let mut calls = printed_calls();
    calls.push(RESTORE_WITH_PROOF.to_owned());
    for subcommand in ["bootstrap", "publish", "prune", "status"] {
        let is_found = calls.iter().any(|call| usage(call).0 == subcommand);
        assert!(is_found, "`{subcommand}` is not among {calls:?}");
    }

    for call in calls {
        let cases = cases_of(&call);
        assert!(!cases.is_empty(), "add `{call}` to faults/commands.rs");
        let needs_no_more = |case: &Command| {
            case.promise == Promise::DryRun || power_loss::COMMANDS.contains(&case.name.as_str())
        };
        assert!(
            cases.iter().any(needs_no_more),
            "add `{call}` to faults/power_loss.rs"
        );
    }
}

#[test]
fn faults_do_not_count_for_a_command_with_more_or_fewer_options() {
    let script = "sudo blob-snapshot bootstrap --config c --keep-old\n\
                  blob-snapshot check db && blob-snapshot prune s --keep=5 \\\n --new";
    let calls = writing_calls(script);
    assert_eq!(calls.len(), 2, "{calls:?}");
    assert!(calls.iter().all(|call| cases_of(call).is_empty()));
}
