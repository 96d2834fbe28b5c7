//! The rule that vectors only grow, and that a check finds what is wrong, in directories of their own.

use xshell::TempDir;

use super::*;

const ACCEPTED: &str = "v1/accept/counted-typical.bin";
const REJECTED: &str = "v1/reject/counted-keys-equal-pool.bin";

/// A shell in a copy of the vectors, which is gone when the directory is dropped.
fn copy() -> (Shell, TempDir) {
    let sh = repo::shell().unwrap();
    let copy = sh.create_temp_dir().unwrap();
    let path = copy.path();
    let directories = Format::directories().into_iter().chain(["trust".into()]);
    let directories = directories.map(|name| format!("golden-vectors/{name}"));
    cmd!(sh, "cp -r {directories...} {path}")
        .quiet()
        .run()
        .unwrap();
    sh.change_dir(path);
    (sh, copy)
}

fn flip_a_bit(sh: &Shell, name: &str) {
    let mut bytes = sh.read_binary_file(name).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    sh.write_file(name, bytes).unwrap();
}

#[test]
fn the_check_names_files_that_are_missing_not_wanted_or_different() {
    let (sh, _copy) = copy();
    let wanted = read(&sh).unwrap();
    sh.remove_path(REJECTED).unwrap();
    sh.write_file("v1/accept/sealed-empty.txt", "x").unwrap();
    sh.write_file("trust/stray.txt", "x").unwrap();
    assert_eq!(
        differences(&read(&sh).unwrap(), &wanted),
        [
            "trust/stray.txt is not wanted",
            "v1/accept/sealed-empty.txt differs",
            "v1/reject/counted-keys-equal-pool.bin is missing",
        ]
    );
    assert!(run_in(&sh, true, false).is_err());
    // Whatever is made of accepted files comes back as it was.
    run_in(&sh, false, false).unwrap();
    assert_eq!(read(&sh).unwrap(), wanted);
}

#[test]
fn a_released_vector_neither_changes_nor_disappears() {
    let (sh, _copy) = copy();
    let released = read(&sh).unwrap();
    for name in [ACCEPTED, REJECTED] {
        flip_a_bit(&sh, name);
        let before = read(&sh).unwrap();
        let error = run_in(&sh, false, false).unwrap_err().to_string();
        assert!(error.contains("--allow-break"), "{name}: {error}");
        assert_eq!(read(&sh).unwrap(), before, "something was written");
        flip_a_bit(&sh, name);
    }
    // A manifest still knows a file that is gone.
    let (mut without, mut changed) = (released.clone(), released);
    without.remove(REJECTED);
    assert!(breaks(&without, &changed).is_empty());
    let manifest = changed.get_mut("v1/MANIFEST").unwrap();
    let text = String::from_utf8(manifest.clone()).unwrap();
    let lines = text
        .lines()
        .filter(|line| !line.starts_with(&REJECTED[3..]));
    *manifest = lines.collect::<Vec<_>>().join("\n").into_bytes();
    assert_eq!(breaks(&without, &changed).len(), 1);

    let stray = "v1/reject/sealed-of-old.bin";
    sh.write_file(stray, "x").unwrap();
    assert!(run_in(&sh, false, false).is_err() && sh.path_exists(stray));
    run_in(&sh, false, true).unwrap();
    assert!(!sh.path_exists(stray));
}

#[test]
fn new_version_is_added_without_allow_break() {
    let (sh, _copy) = copy();
    let wanted = read(&sh).unwrap();
    // Only the files that a contributor writes remain.
    for name in wanted.keys().filter(|name| name.starts_with("v2/")) {
        let is_derived = ["by-hand", "empty", "no-marks"].map(|part| name.contains(part));
        if !name.starts_with("v2/accept/") || name.ends_with(".txt") || is_derived.contains(&true) {
            sh.remove_path(name).unwrap();
        }
    }
    run_in(&sh, false, false).unwrap();
    assert_eq!(read(&sh).unwrap(), wanted);

    // Once written, its vectors are protected too.
    flip_a_bit(&sh, "v2/accept/counted-typical.bin");
    let error = run_in(&sh, false, false).unwrap_err().to_string();
    assert!(error.contains("--allow-break"), "{error}");
}

#[test]
fn version_without_vectors_is_an_error() {
    let (sh, _copy) = copy();
    let mut accepted = accept::vectors(&sh).unwrap();
    accepted.retain(|vector| vector.format.directory() != "v2");
    let error = render(&accepted).unwrap_err().to_string();
    assert!(error.starts_with("v2 has no vectors"), "{error}");
}

#[test]
fn both_decoders_must_say_what_a_line_says() {
    let (sh, _copy) = copy();
    let accepted = accept::vectors(&sh).unwrap();
    let make = |line| reject::vectors(line, &accepted);
    let right = "sealed a | object.tag=02 | WrongTag object.tag | SF-074 | x";
    let made = make(right).unwrap();
    assert_eq!(made[0].path, "reject/sealed-a");
    for wrong in [
        "sealed a | object.tag=02 | WrongMagic object.tag | SF-074 | x",
        "sealed a | object.tag=02 | WrongTag object.tag+1 | SF-074 | x",
        "sealed a | object.tag=02 | WrongTag pool@object.tag | SF-074 | x",
        "sealed a | object.tag=01 | WrongTag object.tag | SF-074 | x",
        "sealed a | object.gone=02 | WrongTag object.tag | SF-074 | x",
        "sealed a of gone | object.tag=02 | WrongTag object.tag | SF-074 | x",
        "sealed a | object.tag=02 | WrongTag object.tag | SF-074",
        "sealed a | object.tag=02 | accepted | SF-074 | x",
        "v9/sealed a | object.tag=02 | WrongTag object.tag | SF-074 | x",
        "other a | object.tag=02 | WrongTag object.tag | SF-074 | x",
    ] {
        assert!(make(wrong).is_err(), "{wrong}");
    }

    assert!(dump::dumps(&made).is_ok());
    let other_rule = make("sealed a | object.tag=02 | WrongTag object.tag | SF-075 | x").unwrap();
    assert!(dump::dumps(&other_rule).is_err());
    let mut accepted_too = accepted[0].clone();
    assert!(dump::agree(&accepted_too, "no verdict"));
    accepted_too.outcome = made[0].outcome.clone();
    assert!(!dump::agree(&accepted_too, "no verdict"));
    let agrees = |place| {
        dump::agree(
            &made[0],
            &format!("<== rejected by SF-074: x at byte {place}: y"),
        )
    };
    let vector::Outcome::Rejected { offset, .. } = made[0].outcome else {
        panic!("it is rejected")
    };
    assert!(agrees(offset) && !agrees(offset + 1) && !agrees(offset - 1));
}
