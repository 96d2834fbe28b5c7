//! What a build without databases and Parquet says of them.

use crate::support::{blob_snapshot, fixture, run, temp_dir};

#[test]
fn commands_print_an_install_hint_if_the_binary_lacks_a_required_cargo_feature() {
    let dir = temp_dir();
    let install = ["cargo install --path crates/snapshot-cli"];
    for args in [
        &["create", "db", "--output", "a.bin"][..],
        &["restore", "--help"],
        &["check"],
        &["bench-blob-info-snapshot", "--db-path=db"],
        &["digest", "."],
    ] {
        run(blob_snapshot().current_dir(dir.path()).args(args)).refused(3, &install);
    }
    let mut dump = blob_snapshot();
    dump.arg("dump").arg(fixture("sealed.bin"));
    run(dump.args(["--output", "-", "--format", "parquet"])).refused(3, &install);
    let help = run(blob_snapshot().arg("--help")).exits(0).text();
    assert!(help.contains("\n  verify "), "{help}");
    assert!(!help.contains("\n  restore "), "{help}");
}
