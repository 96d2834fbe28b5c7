//! What a build without databases and Parquet says of them.

use crate::support::{blob_snapshot, fixture, run, temp_dir};

#[test]
fn build_without_database_and_parquet_features_explains_how_to_install_them() {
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
