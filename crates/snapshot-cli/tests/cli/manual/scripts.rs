//! The scripts in `ops/`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::{
    blob_snapshot, cleaned, content_digest, fixture, names, run, sealed_digest, temp_dir, unpack,
};

#[test]
fn monitoring_script_checks_a_checkpoint_against_the_reference_file_on_every_run() {
    let dir = temp_dir();
    let snapshots = dir.path().join("snapshots");
    fs::create_dir_all(snapshots.join("checkpoint_epoch_12.tmp")).expect("made");
    let (state, reference) = (dir.path().join("state"), dir.path().join("reference"));
    let script_named = |name: &str| {
        let ops = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ops");
        let mut command = cleaned(Command::new(ops.join(name)));
        command.env("BLOB_SNAPSHOT", env!("CARGO_BIN_EXE_blob-snapshot"));
        command.env("BLOB_SNAPSHOT_DIR", &snapshots);
        command.env("BLOB_SNAPSHOT_STATE", &state);
        command.env("BLOB_SNAPSHOT_REFERENCE", &reference);
        run(&mut command)
    };
    let script = || script_named("blob-snapshot-watch");
    fs::write(&reference, "").expect("written");
    for name in ["blob-snapshot-watch", "blob-snapshot-verify"] {
        let outcome = script_named(name).exits(0);
        assert!(outcome.text().starts_with("nothing in "), "{name}");
    }
    unpack("checkpoint_epoch_11", &snapshots);
    let (content, other) = (content_digest(), "0123456789abcdef".repeat(4));
    fs::write(&reference, format!("11 {other}\n")).expect("written");
    for _ in 0..2 {
        let outcome = script().exits(1);
        let expected = format!("has the content digest {content}, expected {other}");
        assert!(outcome.stderr.contains(&expected), "{}", outcome.stderr);
    }
    fs::write(&reference, format!("10 {other}\n11 {content}\n")).expect("written");
    let derived = format!("epoch 11: {content}, as expected (derived before)\n");
    assert_eq!(script().exits(0).text(), derived);
    // A state file that a full disk left empty is no verdict, nor is the digest of a file.
    let kept = state.join("digest_epoch_11");
    for useless in ["", "5d8b87a0090c796d\n"] {
        fs::write(&kept, useless).expect("written");
        let derived = derived.replace(" (derived before)", "");
        assert_eq!(script().exits(0).text(), derived);
    }
    // Without the file that is named, nothing is compared, which is a failure.
    fs::remove_file(&reference).expect("there");
    script().refused(3, &["there is no file", "BLOB_SNAPSHOT_REFERENCE"]);
    fs::create_dir(&reference).expect("made");
    script().refused(3, &["there is no file", "BLOB_SNAPSHOT_REFERENCE"]);
    fs::remove_dir(&reference).expect("there");
    // A reference that is published later is compared all the same.
    fs::write(&reference, "").expect("written");
    script().exits(0);
    fs::write(&reference, format!("11 {other}\n")).expect("written");
    assert!(
        script()
            .exits(1)
            .stderr
            .contains("expected 0123456789abcdef")
    );
    // References of earlier versions have digests of files, each of which is derived once.
    let former = format!("11 {}\n", sealed_digest());
    fs::write(&reference, &former).expect("written");
    for _ in 0..2 {
        assert_eq!(script().exits(0).text(), derived);
    }
    let lines = fs::read_to_string(&kept).expect("kept");
    assert_eq!(lines, format!("{content}\n{}", &former[3..]));
    fs::write(&reference, "11 0123456789abcdef\n").expect("written");
    assert!(
        script()
            .exits(1)
            .stderr
            .contains("expected 0123456789abcdef")
    );
    // However the reference was written and saved.
    let of = |digest: &str| {
        let line = format!("11 {digest}");
        let utf_16 = format!("\u{feff}{line}\r\n");
        let utf_16: Vec<u8> = utf_16.encode_utf16().flat_map(u16::to_le_bytes).collect();
        [
            format!("\u{feff}{line}\r\n").into_bytes(),
            format!("# mine\n\n11 {}", digest.to_uppercase()).into_bytes(),
            format!("{digest}  0123456789abcdef  11  my node/snapshot 12.bin\n").into_bytes(),
            format!("\"11\";\"{digest}\"\r\n").into_bytes(),
            format!("epoch 11: {digest}, as expected (derived before)\n").into_bytes(),
            format!("11 0x{digest}\n").into_bytes(),
            format!("epoch,digest\r10,{other}\r11,{digest}\r").into_bytes(),
            utf_16,
        ]
    };
    for (right, wrong) in of(&content).into_iter().zip(of(&other)) {
        fs::write(&reference, right).expect("written");
        assert_eq!(script().exits(0).text(), derived);
        fs::write(&reference, wrong).expect("written");
        assert!(script().exits(1).stderr.contains(&other));
    }
    fs::write(&reference, format!("11 {content}\nepoch: {other}\n")).expect("written");
    let outcome = script().exits(2);
    assert!(
        outcome.stderr.contains("reference, line 2: "),
        "{}",
        outcome.stderr
    );
    // As a failed export leaves it.
    fs::write(&reference, "epoch;digest\r\n").expect("written");
    let outcome = script().exits(0);
    let warning = "reference has no digest, so nothing is compared";
    assert!(outcome.stderr.contains(warning), "{}", outcome.stderr);
    fs::write(&reference, "11 0123\n").expect("written");
    let outcome = script().exits(2);
    let advice = "a blob ID or the first digest from `blob-snapshot digest`";
    assert!(outcome.stderr.contains(advice), "{}", outcome.stderr);
    // A file of another epoch than its name says is not compared with that epoch's.
    fs::remove_dir_all(snapshots.join("checkpoint_epoch_11")).expect("removed");
    fs::copy(
        fixture("sealed.bin"),
        snapshots.join("snapshot_epoch_9.bin"),
    )
    .expect("copied");
    script().exits(1);
    assert!(!state.join("digest_epoch_9").exists());
}

#[test]
fn operator_scripts_do_not_share_a_name_with_the_manual_page_of_a_command() {
    let pages = temp_dir();
    run(blob_snapshot().arg("man").arg("--out").arg(pages.path())).exits(0);
    let pages = names(pages.path());
    let ops = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ops");
    let is_former = |name: &String| ops.join(name).is_symlink();
    for script in names(&ops).into_iter().filter(|name| !is_former(name)) {
        let page = format!("{script}.1");
        assert!(!pages.contains(&page), "{page} is of a command");
    }
}
