//! `attest`, `certify`, and `verify` with a certificate: what a quorum signed is proven, and
//! nothing else is.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::{
    TempDir, cleaned, command, counted_digest, fixture, fixture_bytes, run_unjudged, temp_dir,
};

/// The blob ID of the counted fixture for 10 shards.
pub(crate) const BLOB_ID: &str = "T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U";

/// The private key and the number of shards of each committee member. A quorum is 7 of the 10
/// shards: the first two members reach it, and the last three are one shard short.
const MEMBERS: [(&str, u16); 4] = [
    ("BACsXeIZ7a5i+f3uoPw/OvSP2DLyL6xQggrBEXTW4Gi9", 4),
    ("BAB7pfLGyRCf5cRKBpbzkzeWB0k6N39SLuJ9mnrjIn2J", 3),
    ("BADyJf4I6UpbHaLaQHn80adkfTdcyVYkpsbWWm/ISzJD", 2),
    ("BAA+4Rwvv39qax5qoWw4JjHsXx+/xQyjulqJ02bSLurv", 1),
];

fn read(dir: &Path, name: &str) -> Value {
    let text = fs::read(dir.join(name)).expect("a document");
    serde_json::from_slice(&text).expect("JSON")
}

fn write(dir: &Path, name: &str, document: &Value) {
    fs::write(dir.join(name), document.to_string()).expect("written");
}

/// Writes a committee of four members and their attestations (signed statements) into `dir`:
/// - `c.bin`: the counted fixture.
/// - `k0` to `k3`: the members' private keys.
/// - `a0.json` to `a3.json`: each member's attestation of `c.bin`.
/// - `committee.json`: the committee.
/// - `other.json`: member 3's attestation of a different snapshot, `other.bin`.
/// - `forged.json`: member 1's attestation with member 0's signature.
/// - `strangers.json`: a committee without member 2's key.
pub(crate) fn attested(dir: &Path) {
    fs::copy(fixture("counted.bin"), dir.join("c.bin")).expect("copied");
    let mut members = Vec::new();
    for (index, (key, weight)) in MEMBERS.into_iter().enumerate() {
        let path = dir.join(format!("k{index}"));
        fs::write(&path, key).expect("written");
        fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("closed");
        attest(dir, "c.bin", index, &format!("a{index}.json"));
        let key = read(dir, &format!("a{index}.json"))["public_key"].take();
        members.push(json!({"name": format!("node {index}"), "public_key": key, "weight": weight}));
    }
    let committee = json!({"network": "testnet", "epoch": 11, "n_shards": 10, "members": members});
    write(dir, "committee.json", &committee);

    let mut other = fixture_bytes("counted.bin");
    // The lowest byte of the first object's `registered_epoch`.
    other[4 + 4 + 1 + 54 + 1 + 8 + 1 + 32 + 1 + 1 + 32] ^= 1;
    fs::write(dir.join("other.bin"), other).expect("written");
    attest(dir, "other.bin", 3, "other.json");

    let mut forged = read(dir, "a1.json");
    forged["signature"] = read(dir, "a0.json")["signature"].take();
    write(dir, "forged.json", &forged);

    let mut strangers = committee;
    strangers["members"][2]["public_key"] = strangers["members"][3]["public_key"].take();
    strangers["members"][2]["weight"] = 3.into();
    strangers["members"].as_array_mut().expect("members").pop();
    write(dir, "strangers.json", &strangers);
}

fn attest(dir: &Path, file: &str, key: usize, output: &str) {
    let line = format!("attest {file} --key k{key} --network testnet --n-shards 10 -o {output}");
    command(dir, &line).exits(0);
}

fn prepared() -> TempDir {
    let dir = temp_dir();
    attested(dir.path());
    dir
}

#[test]
fn creating_or_verifying_a_certificate_requires_signatures_from_a_quorum_of_shards() {
    let dir = prepared();
    let dir = dir.path();
    let outcome = command(
        dir,
        "certify a0.json a1.json --committee committee.json -o ok.json",
    );
    let text = outcome.exits(0).text();
    for part in [
        BLOB_ID,
        "7 shards",
        "node 0 (4)",
        "node 1 (3)",
        "wrote ok.json",
    ] {
        assert!(text.contains(part), "{part} in {text}");
    }
    command(
        dir,
        "certify a1.json a2.json a3.json --committee committee.json -o no.json",
    )
    .refused(
        1,
        &[
            "6 of 10 shards",
            "7 required",
            "missing signatures: node 0 (4)",
        ],
    );
    assert!(!dir.join("no.json").exists());
    let json = command(
        dir,
        "certify a1.json --committee committee.json -o no.json --json",
    );
    let json = json.exits(1).json();
    assert_eq!(
        (&json["certified"], &json["missing"][0]["name"]),
        (&false.into(), &"node 0".into())
    );
    // More signatures are added to a certificate.
    command(
        dir,
        "certify ok.json a2.json --committee committee.json -o more.json",
    )
    .exits(0);
    let signatures = read(dir, "more.json")["signatures"]
        .as_array()
        .map(Vec::len);
    assert_eq!(signatures, Some(3));
    let few = "certify a1.json a2.json --committee committee.json --threshold 5 -o few.json";
    let warned = command(dir, few).exits(0).stderr;
    assert!(warned.contains("pass --threshold 6 or more"), "{warned}");
    for threshold in [0, 3, 11] {
        let line = format!("certify a0.json --committee committee.json --threshold {threshold}");
        command(dir, &line).refused(2, &["4 to 10"]);
    }

    let verify = "verify c.bin --committee committee.json --certificate";
    let outcome = command(dir, &format!("{verify} ok.json")).exits(0);
    assert!(
        outcome.text().starts_with("c.bin: ok (certified), "),
        "{}",
        outcome.text()
    );
    assert!(
        outcome.stderr.contains("7 of 10 shards"),
        "{}",
        outcome.stderr
    );
    command(dir, &format!("{verify} few.json")).refused(1, &["5 of 10"]);
    command(dir, &format!("{verify} a0.json")).refused(1, &["4 of 10"]);
    command(dir, "verify c.bin --certificate ok.json").refused(2, &["--committee"]);
    // A document of somebody else's cannot write lines of its own.
    fs::write(dir.join("forged.json"), r#"{"x\nhint: y": 1}"#).expect("written");
    let outcome = command(dir, &format!("{verify} forged.json")).exits(3);
    assert!(outcome.stderr.contains("x\\nhint: y"), "{}", outcome.stderr);
    fs::copy(fixture("sealed.bin"), dir.join("s.bin")).expect("copied");
    let line = "verify s.bin --committee committee.json --certificate ok.json";
    command(dir, line).refused(
        1,
        &["s.bin is not the certified file", "`framing` is sealed"],
    );
}

#[test]
fn verify_rejects_a_snapshot_if_the_certificate_is_for_a_different_framing() {
    let dir = prepared();
    let dir = dir.path();
    fs::copy(fixture("sealed.bin"), dir.join("s.bin")).expect("copied");
    for key in [0, 1] {
        attest(dir, "s.bin", key, &format!("s{key}.json"));
    }
    let committee = "--committee committee.json";
    command(
        dir,
        &format!("certify s0.json s1.json {committee} -o s.json"),
    )
    .exits(0);
    command(
        dir,
        &format!("verify s.bin --certificate s.json {committee}"),
    )
    .exits(0);
    command(
        dir,
        &format!("verify c.bin --certificate s.json {committee}"),
    )
    .refused(
        1,
        &[
            "c.bin is not the certified file",
            "`framing` is counted, expected sealed",
        ],
    );
    // Signatures of both do not add up either.
    command(dir, &format!("certify s0.json a1.json {committee}")).refused(1, &["`framing`"]);
}

#[test]
fn certify_prints_certificate_to_stdout_and_summary_to_stderr() {
    let dir = prepared();
    let line = "certify a0.json a1.json --committee committee.json";
    let outcome = command(dir.path(), line).exits(0);
    let certificate: Value = serde_json::from_slice(&outcome.stdout).expect("JSON");
    assert_eq!(certificate["statement"]["blob_id"], BLOB_ID);
    assert!(outcome.stderr.contains("7 shards"), "{}", outcome.stderr);
}

#[test]
fn certify_rejects_conflicting_attestations_even_if_one_snapshot_has_a_quorum() {
    let dir = prepared();
    let dir = dir.path();
    let line = "certify a0.json a1.json a2.json other.json --committee committee.json -o no.json";
    let words = [
        "2 different statements",
        BLOB_ID,
        "node 2 (2)",
        "signed by node 3 (1)",
    ];
    let outcome = command(dir, line).refused(1, &words);
    for word in [
        "blob-snapshot fingerprint",
        "blob-snapshot compare *.fingerprint.json",
        "do not restore",
        "certify without the wrong statement",
    ] {
        assert!(outcome.stderr.contains(word), "{word}: {}", outcome.stderr);
    }
    assert!(!dir.join("no.json").exists());
    let json = command(dir, &format!("{line} --json")).exits(1).json();
    assert_eq!(json["statements"].as_array().map(Vec::len), Some(2));
    assert_eq!(json["statements"][1]["signed"][0]["name"], "node 3");
}

#[test]
fn certify_explains_the_error_if_an_attestation_has_the_wrong_number_of_shards() {
    let dir = prepared();
    let dir = dir.path();
    let line = "attest c.bin --key k0 --network testnet -o a1000.json";
    command(dir, line).exits(0);
    let outcome = command(dir, "certify a1000.json --committee committee.json");
    outcome.refused(
        1,
        &[
            "`n_shards` is 1000, expected 10",
            "attest --n-shards 10",
            "pass --threshold",
        ],
    );
    let line = "certify a1000.json a1.json a2.json --committee committee.json --threshold 5";
    command(dir, line).refused(
        1,
        &["2 different statements", "different numbers of shards"],
    );
}

#[test]
fn attest_warns_if_the_snapshot_has_no_event_cursor() {
    let dir = prepared();
    let dir = dir.path();
    fs::copy(fixture("sealed.bin"), dir.join("s.bin")).expect("copied");
    for (file, is_warned) in [("s.bin", true), ("c.bin", false)] {
        let line = format!("attest {file} --key k0 --network testnet --n-shards 10 -o new.json -f");
        let outcome = command(dir, &line).exits(0);
        assert_eq!(outcome.stderr.contains("no event cursor"), is_warned);
    }
}

#[test]
fn verify_rejects_a_truncated_or_altered_certificate_or_committee() {
    let dir = prepared();
    let dir = dir.path();
    command(
        dir,
        "certify a0.json a1.json --committee committee.json -o ok.json",
    )
    .exits(0);
    let verify = |certificate: &str, committee: &str| {
        let line = format!("verify c.bin --certificate {certificate} --committee {committee}");
        command(dir, &line)
    };
    for name in ["ok.json", "committee.json"] {
        let whole = fs::read(dir.join(name)).expect("read");
        let (certificate, committee) = match name {
            "ok.json" => ("bad.json", "committee.json"),
            _ => ("ok.json", "bad.json"),
        };
        for length in [0, 1, whole.len() / 2, whole.len() - 3] {
            fs::write(dir.join("bad.json"), &whole[..length]).expect("written");
            let message = match length {
                0 => "bad.json is empty",
                _ => "cannot use bad.json",
            };
            verify(certificate, committee).refused(3, &[message]);
        }
        // In each part of the document. What is no JSON any more, or no such document, is refused
        // as that.
        for place in (0..whole.len()).step_by(whole.len() / 24) {
            let mut changed = whole.clone();
            // Another digit or letter, mostly.
            changed[place] ^= 1;
            fs::write(dir.join("bad.json"), &changed).expect("written");
            let outcome = verify(certificate, committee);
            // A name proves nothing, so it may change.
            let is_name = name == "committee.json" && {
                let mut read: Value = serde_json::from_slice(&changed).unwrap_or_default();
                let mut before: Value = serde_json::from_slice(&whole).expect("JSON");
                for document in [&mut read, &mut before] {
                    for member in document["members"].as_array_mut().into_iter().flatten() {
                        member["name"].take();
                    }
                }
                read == before
            };
            let is_space = whole[place].is_ascii_whitespace() && outcome.code == Some(0);
            assert!(
                is_name || is_space || outcome.code != Some(0),
                "byte {place} of {name}"
            );
        }
    }
}

#[test]
fn certificate_counts_only_signatures_by_members_of_a_valid_committee() {
    let dir = prepared();
    let dir = dir.path();
    command(
        dir,
        "certify a0.json a1.json --committee committee.json -o ok.json",
    )
    .exits(0);
    let committee = read(dir, "committee.json");
    let changed = |change: &dyn Fn(&mut Value)| {
        let mut document = committee.clone();
        change(&mut document);
        write(dir, "changed.json", &document);
        command(
            dir,
            "verify c.bin --certificate ok.json --committee changed.json",
        )
    };
    // Members with one key count together.
    changed(&|it| it["members"][1]["public_key"] = it["members"][0]["public_key"].clone()).exits(0);
    changed(&|it| it["members"][1]["weight"] = 4.into()).refused(3, &["add up to 11", "is 10"]);
    changed(&|it| it["members"][1]["weight"] = 0.into()).refused(3, &["weight"]);
    changed(&|it| it["epoch"] = 12.into()).refused(1, &["ok.json", "`epoch` is 11, expected 12"]);
    changed(&|it| it["network"] = "mainnet".into()).refused(1, &["`network`"]);
    changed(&|it| it["more"] = 1.into()).refused(3, &["unknown field"]);
    // Node 2 is a stranger to this committee.
    let line = "certify a0.json a2.json --committee strangers.json";
    command(dir, line).refused(1, &["4 of 10", "1 signing key not in the committee"]);
    let line = "certify a0.json a1.json a2.json --committee strangers.json -o new.json";
    let outcome = command(dir, line).exits(0);
    assert!(
        outcome
            .stderr
            .contains("1 signing key not in the committee"),
        "{}",
        outcome.stderr
    );
    assert_eq!(
        read(dir, "new.json")["signatures"].as_array().map(Vec::len),
        Some(2)
    );
}

#[test]
fn certify_rejects_a_committee_file_that_does_not_name_the_network_and_epoch() {
    let dir = prepared();
    let dir = dir.path();
    let committee = read(dir, "committee.json");
    let node = |(index, member): (usize, &Value)| {
        json!(
            {"name": member["name"], "publicKey": member["public_key"], "shardIds": [index]}
        )
    };
    let members = committee["members"].as_array().expect("members");
    let nodes: Vec<_> = members.iter().enumerate().map(node).collect();
    let info = json!({"nShards": nodes.len(), "currentStorageNodes": nodes});
    write(dir, "info.json", &info);
    command(dir, "certify a0.json --committee info.json").refused(
        3,
        &["info.json", "network and epoch", "docs/certificates.md"],
    );
}

#[test]
fn certify_names_the_file_with_an_invalid_signature() {
    let dir = prepared();
    let dir = dir.path();
    let line = "certify a0.json forged.json a2.json a3.json --committee committee.json";
    command(dir, line).refused(1, &["forged.json", "invalid signature from node 1 (3)"]);
}

#[test]
fn attest_only_warns_about_a_world_readable_key_on_a_read_only_file_system() {
    let dir = prepared();
    fs::set_permissions(dir.path().join("k0"), Permissions::from_mode(0o644)).expect("opened");
    let script = "mount --bind . . && mount -o remount,bind,ro . && cd \"$PWD\" || exit 77; \
                  \"$0\" attest c.bin --key k0 --network mainnet";
    let mut command = cleaned(Command::new("unshare"));
    command.args([
        "--mount",
        "--map-root-user",
        "sh",
        "-c",
        script,
        env!("CARGO_BIN_EXE_blob-snapshot"),
    ]);
    let outcome = run_unjudged(command.current_dir(dir.path()));
    if outcome.code == Some(77) || outcome.stderr.contains("unshare") {
        test_support::skip(&format!("mounting is not permitted: {}", outcome.stderr));
        return;
    }
    let outcome = outcome.exits(0);
    assert!(
        outcome.stderr.contains("mounted read-only"),
        "{}",
        outcome.stderr
    );
}

#[test]
fn attest_only_warns_about_a_world_readable_key_that_has_the_default_walrus_file_name() {
    let dir = prepared();
    // `walrus-node setup` calls it like that.
    let key = dir.path().join("protocol.key");
    fs::copy(dir.path().join("k0"), &key).expect("copied");
    let attest = |mode| {
        fs::set_permissions(&key, Permissions::from_mode(mode)).expect("changed");
        command(
            dir.path(),
            "attest c.bin --key protocol.key --network mainnet --n-shards 10",
        )
    };
    let told = attest(0o644).exits(0).stderr;
    assert!(told.contains("run `chmod 600 protocol.key`"), "{told}");
    attest(0o666).refused(3, &["chmod 600 protocol.key"]);
    assert!(!attest(0o600).exits(0).stderr.contains("chmod"));
}

#[test]
fn attest_refuses_to_sign_with_an_unprotected_key_file_or_invalid_input() {
    let dir = prepared();
    let dir = dir.path();
    let attest = |file: &str, key: &str, more: &str| {
        let line = format!("attest {file} --key {key} --network mainnet -o new.json{more}");
        command(dir, &line)
    };
    for mode in [0o644, 0o640, 0o602] {
        fs::set_permissions(dir.join("k0"), Permissions::from_mode(mode)).expect("opened");
        let outcome = attest("c.bin", "k0", "").refused(3, &["k0", "chmod 600 k0"]);
        assert!(!outcome.stderr.contains(MEMBERS[0].0));
    }
    fs::set_permissions(dir.join("k0"), Permissions::from_mode(0o600)).expect("closed");
    for (contents, word) in [
        ("", "is empty"),
        ("AAB7pfLGyRCf5cRKBpbzkzeWB0k6N39SLuJ9mnrjIn2J", "Ed25519"),
        (&"BAB7".repeat(1000), "limit of 256 bytes"),
    ] {
        fs::write(dir.join("k1"), contents).expect("written");
        attest("c.bin", "k1", "").refused(3, &["k1", word]);
    }
    attest("c.bin", "missing", "").refused(3, &["missing"]);
    attest("k2", "k0", "").refused(3, &["k2"]);
    attest("c.bin", "k0", " --expect-digest 0123456789abcdef").refused(1, &["file digest is"]);
    attest("c.bin", "k0", " --n-shards 3").refused(2, &["--n-shards"]);
    command(dir, "attest c.bin --key k0 --network devnet").refused(2, &["mainnet"]);
    command(dir, "attest c.bin --key k0 --network mainnet -o k0 -f").refused(2, &["k0"]);
    assert!(!dir.join("new.json").exists());
    let outcome = attest(
        "c.bin",
        "k0",
        &format!(" --expect-digest {}", counted_digest()),
    );
    assert!(
        outcome
            .exits(0)
            .text()
            .contains("signed the counted snapshot of epoch 11")
    );
}
