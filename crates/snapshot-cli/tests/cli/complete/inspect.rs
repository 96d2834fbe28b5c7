//! `inspect`: what is shown of a snapshot.

use crate::common::{checkpoint, cursor, temp_dir};
use crate::complete::support::make_large_database;
use crate::inspect::inspect;

#[test]
fn a_checkpoint_shows_what_its_snapshot_would() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let path = db.to_str().expect("UTF-8");
    let cursor = cursor();
    let mut args = vec![path, "--framing", "counted"];
    args.extend(cursor.iter().map(String::as_str));
    let from_database = inspect(&args).exits(0).text();
    let from_file = inspect(&["counted.bin"]).exits(0).text();
    let without_input = |text: &str| {
        let lines = text.lines().filter(|line| !line.starts_with("input "));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(without_input(&from_database), without_input(&from_file));
    assert!(from_database.contains(&format!("input          database {path}")));
}

#[test]
fn rows_that_should_be_gone_are_pointed_out() {
    let dir = temp_dir();
    let db = dir.path().join("checkpoint_epoch_60");
    make_large_database(&db, 5);
    let outcome = inspect(&[db.to_str().expect("UTF-8")]).exits(0);
    let warning = "warning: per_object_blob_info has 5 expired rows";
    assert!(outcome.stderr.contains(warning), "{}", outcome.stderr);
}
