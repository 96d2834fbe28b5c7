//! `publish` and `prune` lose no snapshot or signature that is needed, and work on full disks and
//! for several users.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::certify::attested;
use crate::support::{Outcome, TempDir, cleaned, command, fixture_bytes, names, run, temp_dir};

/// With this option, a published file gets another blob ID, and so counts as a different snapshot.
const OTHER_ID: &str = "--n-shards 13";

/// Writes the counted fixture with another epoch to `<epoch>.bin`.
pub(crate) fn of_epoch(dir: &Path, epoch: u32) {
    let mut bytes = fixture_bytes("counted.bin");
    bytes[9..13].copy_from_slice(&epoch.to_le_bytes());
    fs::write(dir.join(format!("{epoch}.bin")), bytes).expect("written");
}

fn with_store(epochs: &[u32]) -> TempDir {
    let dir = temp_dir();
    fs::create_dir(dir.path().join("store")).expect("created");
    for epoch in epochs {
        publish(dir.path(), *epoch);
    }
    dir
}

fn publish(dir: &Path, epoch: u32) -> Outcome {
    of_epoch(dir, epoch);
    command(
        dir,
        &format!("publish {epoch}.bin --to store --n-shards 10"),
    )
    .exits(0)
}

fn read(dir: &Path, name: &str) -> Value {
    serde_json::from_slice(&fs::read(dir.join(name)).expect("a file")).expect("JSON")
}

/// Writes `cert.json` with the signatures of these attestations, as if `certify` had accepted them.
fn combine(dir: &Path, attestations: &[&str]) {
    let documents: Vec<Value> = attestations.iter().map(|name| read(dir, name)).collect();
    let signatures = documents
        .iter()
        .map(|it| json!({"public_key": it["public_key"], "signature": it["signature"]}));
    let certificate = json!(
        {"statement": documents[0]["statement"], "signatures": signatures.collect::<Vec<_>>()}
    );
    fs::write(dir.join("cert.json"), certificate.to_string()).expect("written");
}

/// Runs a script in `dir`, in which `blob-snapshot` is the binary.
fn script(dir: &Path, wrapper: &[&str], script: &str) -> Outcome {
    let mut command = cleaned(Command::new("env"));
    let script = format!("blob-snapshot() {{ \"$0\" \"$@\"; }}; {script}");
    command
        .current_dir(dir)
        .args(wrapper)
        .args(["bash", "-ec", &script]);
    run(command.arg(env!("CARGO_BIN_EXE_blob-snapshot")))
}

#[test]
fn publish_merges_new_signatures_into_the_certificate_in_the_store() {
    let dir = with_store(&[]);
    let dir = dir.path();
    attested(dir);
    let line = "publish c.bin --to store --certificate cert.json";
    let signatures = || {
        read(dir, "store/11/snapshot_epoch_11.cert.json")["signatures"]
            .as_array()
            .map(Vec::len)
    };
    command(dir, "publish c.bin --to store --certificate a0.json")
        .refused(1, &["attestation", "certify"]);
    combine(dir, &["a0.json", "forged.json"]);
    command(dir, line).refused(1, &["signature", "invalid"]);
    assert!(names(&dir.join("store")).is_empty());
    for (attestations, expected) in [
        (&["a0.json", "a1.json"][..], 2),
        (&["a0.json"], 2),
        (&["a2.json", "a3.json"], 4),
    ] {
        combine(dir, attestations);
        command(dir, &format!("{line} --force")).exits(0);
        assert_eq!(signatures(), Some(expected));
    }
    command(
        dir,
        "attest c.bin --key k0 --network mainnet --n-shards 10 -o m.json",
    )
    .exits(0);
    combine(dir, &["m.json"]);
    command(dir, line).refused(1, &["different statement", "--force"]);
    assert_eq!(signatures(), Some(4));
}

#[test]
fn prune_keeps_a_certified_snapshot_if_the_next_certificate_is_forged_or_incomplete() {
    for kind in ["attestation", "one signature", "two signatures", "forged"] {
        let dir = with_store(&[11, 12, 13]);
        let dir = dir.path();
        attested(dir);
        combine(dir, &["a0.json", "a1.json", "a2.json"]);
        command(dir, "publish 11.bin --to store --certificate cert.json").exits(0);
        command(
            dir,
            "attest 12.bin --key k0 --network testnet --n-shards 10 -o mine.json",
        )
        .exits(0);
        let second = "attest 12.bin --key k1 --network testnet --n-shards 10 -o second.json";
        command(dir, second).exits(0);
        let signers: &[&str] = match kind {
            "forged" => &["mine.json", "a1.json", "a2.json"],
            "two signatures" => &["mine.json", "second.json"],
            _ => &["mine.json"],
        };
        combine(dir, signers);
        let name = if kind == "attestation" {
            "mine.json"
        } else {
            "cert.json"
        };
        fs::copy(
            dir.join(name),
            dir.join("store/12/snapshot_epoch_12.cert.json"),
        )
        .expect("copied");
        let pruned = command(dir, "prune store --keep 1 --json").exits(0).json();
        assert_eq!(pruned["kept"], json!([11, 12, 13]), "{kind}");
        publish(dir, 12);
        assert_eq!(
            read(dir, "store/catalog.json")["snapshots"][1]["certified"],
            kind != "attestation"
        );
    }
}

#[test]
fn prune_keeps_a_snapshot_with_a_certificate_until_its_signers_sign_a_newer_one() {
    for (network, signers, kept) in [
        ("testnet", &[2, 3][..], json!([11, 12, 13])),
        ("testnet", &[1, 2, 3], json!([11, 12, 13])),
        ("mainnet", &[0, 1], json!([11, 12, 13])),
        ("testnet", &[0, 1], json!([12, 13])),
        ("testnet", &[0, 1, 3], json!([12, 13])),
    ] {
        let dir = with_store(&[10, 11, 12, 13]);
        let dir = dir.path();
        attested(dir);
        combine(dir, &["a0.json", "a1.json"]);
        command(dir, "publish 11.bin --to store --certificate cert.json").exits(0);
        let names: Vec<String> = signers.iter().map(|key| format!("n{key}.json")).collect();
        for (key, name) in signers.iter().zip(&names) {
            let line =
                format!("attest 12.bin --key k{key} --network {network} --n-shards 10 -o {name}");
            command(dir, &line).exits(0);
        }
        combine(dir, &names.iter().map(String::as_str).collect::<Vec<_>>());
        command(dir, "publish 12.bin --to store --certificate cert.json").exits(0);
        let pruned = command(dir, "prune store --keep 1 --json").exits(0);
        assert_eq!(pruned.json()["kept"], kept, "{network} {signers:?}");

        // With nothing to remove, an hourly run does not verify a snapshot, and so does not notice
        // this.
        let newest = dir.join("store/13/snapshot_epoch_13.bin");
        fs::write(&newest, vec![0; fixture_bytes("counted.bin").len()]).expect("written");
        assert_eq!(command(dir, "prune store --keep 1").exits(0).stderr, "");
    }
}

#[test]
fn prune_does_not_delete_new_snapshots_after_the_network_resets_its_epoch_numbers() {
    let dir = with_store(&[500, 501, 502]);
    let dir = dir.path();
    // Publishing an epoch again, as for its certificate, is no sign of a reset.
    assert!(!publish(dir, 501).stderr.contains("reset"));
    for (epoch, kept) in [
        (1, json!([1, 501, 502])),
        (2, json!([1, 2, 501, 502])),
        (3, json!([1, 2, 3, 501, 502])),
    ] {
        assert!(publish(dir, epoch).stderr.contains("higher epoch 502"));
        let pruned = command(dir, "prune store --keep 2 --json").exits(0);
        assert!(pruned.stderr.contains("reset"), "{}", pruned.stderr);
        assert_eq!(pruned.json()["kept"], kept);
    }
    // The marks survive a repeated publication of the highest epoch, a repair, and a second reset.
    publish(dir, 502);
    fs::write(dir.join("store/1/snapshot_epoch_1.bin"), "truncated").expect("written");
    publish(dir, 1);
    publish(dir, 0);
    let pruned = command(dir, "prune store --keep 2 --json").exits(0);
    assert_eq!(pruned.json()["kept"], json!([0, 1, 2, 3, 501, 502]));
    // A higher epoch shows that the low ones were only published late.
    publish(dir, 503);
    command(dir, "prune store --keep 2").exits(0);
    assert_eq!(names(&dir.join("store")), ["502", "503", "catalog.json"]);
}

#[test]
fn prune_keeps_epochs_published_after_a_network_reset_even_if_the_catalog_is_lost() {
    for event in [
        "lost",
        "blank",
        "rebuilt by publish",
        "highest replaced",
        "lost, then replaced",
        "replacement resumed",
    ] {
        let dir = with_store(&[100, 101, 11, 12]);
        let dir = dir.path();
        let catalog = dir.join("store/catalog.json");
        match event {
            "blank" => fs::write(catalog, "").expect("written"),
            "highest replaced" => {}
            _ => fs::remove_file(catalog).expect("removed"),
        }
        if event == "replacement resumed" {
            fs::remove_file(dir.join("store/101/snapshot_epoch_101.meta")).expect("removed");
        }
        if event == "rebuilt by publish" {
            publish(dir, 12);
        } else if event.contains("replace") {
            command(
                dir,
                &format!("publish 101.bin --to store --force {OTHER_ID}"),
            )
            .exits(0);
        }
        let pruned = command(dir, "prune store --keep 2 --json").exits(0);
        assert_eq!(pruned.json()["kept"], json!([11, 12, 100, 101]), "{event}");
        assert!(pruned.stderr.contains("reset"), "{event}");
    }
}

#[test]
fn prune_keeps_the_last_valid_snapshot_if_the_newest_snapshot_is_corrupt() {
    // The valid certified snapshot of epoch 11 does not stand in for the newer one.
    let dir = with_certified();
    let dir = dir.path();
    for epoch in 12..=14 {
        publish(dir, epoch);
    }
    let newest = dir.join("store/14/snapshot_epoch_14.bin");
    let mut bytes = fs::read(&newest).expect("published");
    bytes[9000] ^= 1;
    fs::write(newest, bytes).expect("written");
    let pruned = command(dir, "prune store --keep 1 --json").exits(0);
    assert_eq!(pruned.json()["kept"], json!([11, 13, 14]));
    assert!(pruned.stderr.contains("epoch 14 in store is corrupt"));
}

#[test]
fn prune_continues_after_an_unreadable_file() {
    for (kind, has_catalog) in [
        ("cert.json", true),
        ("cert.json", false),
        ("meta", false),
        ("invalid-blobs", true),
    ] {
        let dir = with_store(&[11, 12, 13]);
        let dir = dir.path();
        // Reading a directory fails for every user.
        let name = format!("store/11/snapshot_epoch_11.{kind}");
        let _ = fs::remove_file(dir.join(&name));
        fs::create_dir(dir.join(&name)).expect("created");
        if !has_catalog {
            fs::remove_file(dir.join("store/catalog.json")).expect("removed");
        }
        let stderr = command(dir, "prune store --keep 1").exits(3).stderr;
        assert_eq!(stderr.matches(&name).count(), 1, "{stderr}");
        assert_eq!(names(&dir.join("store")), ["11", "13", "catalog.json"]);
        assert!(dir.join("store/11/snapshot_epoch_11.bin").exists());
    }
}

/// A store with the certified snapshot of epoch 11, whose blob ID for the default number of shards
/// is another one.
fn with_certified() -> TempDir {
    let dir = with_store(&[]);
    attested(dir.path());
    combine(dir.path(), &["a0.json", "a1.json", "a2.json"]);
    let line = "publish c.bin --to store --certificate cert.json";
    command(dir.path(), line).exits(0);
    dir
}

#[test]
fn publish_refuses_to_overwrite_a_certified_snapshot_even_if_the_catalog_is_lost() {
    let dir = with_certified();
    let dir = dir.path();
    for name in ["store/catalog.json", "store/11/snapshot_epoch_11.meta"] {
        fs::remove_file(dir.join(name)).expect("removed");
    }
    let publish = format!("publish c.bin --to store {OTHER_ID}");
    command(dir, &publish).refused(1, &["different snapshot"]);
    command(dir, &format!("{publish} --force")).exits(0);
    assert!(!dir.join("store/11/snapshot_epoch_11.cert.json").exists());
}

fn can_mount() -> bool {
    let status = Command::new("unshare").args(["-rm", "true"]).status();
    status.is_ok_and(|it| it.success())
}

#[test]
fn publish_leaves_the_store_unchanged_if_the_disk_is_too_full_to_replace_a_snapshot() {
    let dir = with_certified();
    if !can_mount() {
        return test_support::skip("no file system can be mounted");
    }
    let lines = &format!(
        "mkdir full; mount -t tmpfs -o size=1m none full; cp -r store/* full
        ! cat /dev/zero >full/other; truncate -s -12k full/other
        for how in --dry-run --quiet; do
            blob-snapshot publish c.bin {OTHER_ID} --to full --force $how && exit 9
        done
        diff -r -x other store full"
    );
    let stderr = script(dir.path(), &["unshare", "-rm"], lines)
        .exits(0)
        .stderr;
    assert_eq!(stderr.matches("its file system has").count(), 2, "{stderr}");
}

#[test]
fn prune_removes_old_snapshots_even_if_the_disk_is_full() {
    let dir = with_store(&[11, 12, 13]);
    if !can_mount() {
        return test_support::skip("no file system can be mounted");
    }
    let lines = "mkdir full; mount -t tmpfs -o size=1m none full; cp -r store/* full; ! cat \
        /dev/zero >full/other; blob-snapshot prune full --keep 1; cp -r full after";
    script(dir.path(), &["unshare", "-rm"], lines).exits(0);
    assert_eq!(
        names(&dir.path().join("after")),
        ["13", "catalog.json", "other"]
    );
    assert_eq!(
        read(dir.path(), "after/catalog.json")["snapshots"][0]["epoch"],
        13
    );
}

#[test]
fn publish_suggests_a_working_command_to_create_a_missing_list_of_invalid_blobs() {
    let dir = with_store(&[]);
    let dir = dir.path();
    let db = crate::support::checkpoint(dir);
    fs::create_dir(db.join("blob_info_snapshots")).expect("created");
    let snapshot = db.join("blob_info_snapshots/snapshot_epoch_11.bin");
    fs::write(&snapshot, fixture_bytes("counted.bin")).expect("written");
    let line = format!("publish {} --to store --n-shards 10", snapshot.display());
    let note = command(dir, &line).exits(0).stderr;
    let (_, option) = note.split_once("publish again with ").expect("an option");
    let printed = note.split('`').nth(1).expect("a command");
    assert!(
        printed.ends_with("-o snapshot_epoch_11.invalid-blobs")
            && printed.contains(db.to_str().expect("UTF-8")),
        "{note}"
    );
    if cfg!(feature = "database") {
        script(dir, &[], printed).exits(0);
        command(
            dir,
            &format!("{line} {}", option.split(';').next().expect("a clause")),
        )
        .exits(0);
        assert!(
            dir.join("store/11/snapshot_epoch_11.invalid-blobs")
                .exists()
        );
    }
}

#[test]
fn publish_from_stdin_suggests_the_invalid_blobs_option() {
    let dir = with_store(&[]);
    of_epoch(dir.path(), 11);
    let outcome = script(
        dir.path(),
        &[],
        "blob-snapshot publish - --n-shards 10 --to store <11.bin",
    )
    .exits(0);
    let advice = "publish again with --invalid-blobs snapshot_epoch_11.invalid-blobs";
    assert!(outcome.stderr.contains(advice), "{outcome:?}");
}

#[test]
fn store_commands_suggest_chown_for_files_owned_by_root() {
    let dir = with_store(&[]);
    let dir = dir.path();
    if !test_support::is_root_or_skip() {
        return;
    }
    for epoch in 11..=15 {
        of_epoch(dir, epoch);
    }
    let setup = "cp \"$0\" tool; chmod -R a+rX .; chown -R 4321:4321 .; umask 077; \
                 for e in 11 12 13 14 15; do ./tool publish $e.bin --n-shards 10 --to store; done; \
                 chown -R 0:0 store/11 store/12; chmod 700 store/12; touch out.bin.part";
    script(dir, &[], setup).exits(0);
    let user = ["setpriv", "--reuid=4321", "--regid=4321", "--clear-groups"];
    let id = &read(dir, "store/catalog.json")["snapshots"][4]["blob_id"];
    let fetch = format!("./tool fetch --from store --expect-blob-id={id} --n-shards 10 -o out.bin");
    for (line, errors) in [("./tool prune store --keep 1", 2), (&fetch, 1)] {
        script(dir, &user, &format!("{line} --dry-run")).refused(3, &["sudo chown"]);
        let stderr = script(dir, &user, line).exits(3).stderr;
        assert_eq!(
            names(&dir.join("store")).contains(&"11".to_owned()),
            errors == 2
        );
        assert!(!dir.join("store/13").exists() && !dir.join("store/14").exists());
        let hints: Vec<_> = stderr
            .split('`')
            .filter_map(|it| it.strip_prefix("sudo "))
            .collect();
        assert_eq!(hints.len(), errors, "{stderr}");
        script(dir, &[], &hints.join("; ")).exits(0);
        script(dir, &user, line).exits(0);
    }
    assert_eq!(names(&dir.join("store")), ["15", "catalog.json"]);
    script(dir, &[], "touch store/.catalog.json.tmp").exits(0);
    script(
        dir,
        &user,
        "./tool publish 14.bin --n-shards 10 --to store --dry-run",
    )
    .refused(3, &[".catalog.json.tmp", "sudo chown"]);
}
