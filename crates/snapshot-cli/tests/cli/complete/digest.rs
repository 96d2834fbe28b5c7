//! `digest`: one line each, and whether they agree.

use std::fs;

use crate::common::{
    checkpoint, content_digest, counted_digest, cursor, fixture, sealed_digest, temp_dir,
};
use crate::complete::support::{database_with_wal, make_large_database};
use crate::digest::digest_in;

#[test]
fn whatever_holds_the_same_rows_has_one_content_digest() {
    let dir = temp_dir();
    checkpoint(dir.path());
    database_with_wal(dir.path());
    fs::copy(fixture("sealed.bin"), dir.path().join("s.bin")).expect("copy");
    fs::copy(fixture("counted.bin"), dir.path().join("c.bin")).expect("copy");
    let args = [
        "s.bin",
        "c.bin",
        "checkpoint_epoch_11",
        "db_boundary_unflushed",
    ];
    let outcome = digest_in(dir.path(), &args).exits(0);
    let (content, sealed, counted) = (content_digest(), sealed_digest(), counted_digest());
    let expected = format!(
        "{content}  {sealed}  11  s.bin\n{content}  {counted}  11  c.bin\n\
         {content}  -  11  checkpoint_epoch_11\n{content}  -  -  db_boundary_unflushed\n"
    );
    assert_eq!(outcome.text(), expected);
}

#[test]
fn files_are_compared_where_it_is_asked_for() {
    let dir = temp_dir();
    checkpoint(dir.path());
    fs::copy(fixture("sealed.bin"), dir.path().join("s.bin")).expect("copy");
    fs::copy(fixture("counted.bin"), dir.path().join("c.bin")).expect("copy");
    let files = |args: &[&str]| digest_in(dir.path(), &[&["--files"], args].concat());
    let outcome = files(&["s.bin", "c.bin", "checkpoint_epoch_11", "--quiet"]).exits(0);
    let (sealed, counted) = (sealed_digest(), counted_digest());
    assert_eq!(
        outcome.text(),
        format!("{sealed}  s.bin\n{counted}  c.bin\n{sealed}  checkpoint_epoch_11\n")
    );
    // What was not compared is said, however quiet it is to be.
    assert!(
        outcome.stderr.contains("same framing and epoch"),
        "{}",
        outcome.stderr
    );

    let cursor = cursor();
    let mut args = vec!["checkpoint_epoch_11", "c.bin", "--framing", "counted"];
    args.extend(cursor.iter().map(String::as_str));
    let outcome = files(&args).exits(0);
    assert_eq!(
        outcome.text(),
        format!("{counted}  checkpoint_epoch_11\n{counted}  c.bin\n")
    );
    let args = ["checkpoint_epoch_11", "s.bin", "--next-event-index", "5"];
    files(&args).refused(1, &["in their headers"]);
    digest_in(dir.path(), &args).exits(0);
    files(&["s.bin", "--expect-content", &content_digest()]).exits(2);
}

#[test]
fn json_has_all_inputs_and_the_answer() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let json = digest_in(dir.path(), &["checkpoint_epoch_11", "none", "--json"])
        .exits(3)
        .json();
    assert_eq!(json["agree"], false);
    assert_eq!(json["inputs"][0]["content"], content_digest());
    assert_eq!(json["inputs"][0]["digest"], sealed_digest());
    assert_eq!(json["inputs"][0]["kind"], "database");
    assert_eq!(json["inputs"][0]["error"], serde_json::Value::Null);
    assert!(
        json["inputs"][1]["error"]
            .as_str()
            .is_some_and(|it| it.contains("none")),
        "{json}"
    );
    assert_eq!(json["inputs"][1]["digest"], serde_json::Value::Null);
}

#[test]
fn inputs_that_differ_are_told_apart() {
    let dir = temp_dir();
    checkpoint(dir.path());
    make_large_database(&dir.path().join("other"), 3);
    fs::copy(fixture("sealed.bin"), dir.path().join("s.bin")).expect("copy");
    for epoch in [&["--epoch", "11"][..], &[]] {
        let args = [&["checkpoint_epoch_11", "other", "s.bin"], epoch].concat();
        let outcome = digest_in(dir.path(), &args).refused(
            1,
            &[
                "the rows of epoch 11 differ",
                "per_object_blob_info: 3 or 234",
                "other",
            ],
        );
        assert_eq!(outcome.text().lines().count(), 3);
        let majority = format!("{}: checkpoint_epoch_11, s.bin", content_digest());
        assert!(outcome.stderr.contains(&majority), "{}", outcome.stderr);
    }

    let args = ["s.bin", "checkpoint_epoch_11", "--epoch", "12"];
    let words = ["the epochs differ", "epoch 11: s.bin", "epoch 12: "];
    let outcome = digest_in(dir.path(), &args).refused(1, &words);
    assert!(
        !outcome.stderr.contains("the rows of"),
        "{}",
        outcome.stderr
    );
}

#[test]
fn expected_digests_are_checked() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let (content, sealed, counted) = (content_digest(), sealed_digest(), counted_digest());
    let expect = |args: &[&str]| digest_in(dir.path(), &[&["checkpoint_epoch_11"], args].concat());
    expect(&["--expect-content", &content, "--expect-epoch", "11"]).exits(0);
    // The name it had before.
    expect(&["--expect", &sealed]).exits(0);
    expect(&["--expect-digest", &counted])
        .refused(1, &["checkpoint_epoch_11: file digest is", &counted]);
    let other = "00".repeat(32);
    expect(&["--expect-content", &other])
        .refused(1, &["checkpoint_epoch_11: content digest is", &other]);
}
