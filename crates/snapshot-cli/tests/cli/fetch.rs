//! `fetch` from servers on loopback, and killed at any moment: under the final name is the right
//! file or nothing.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, thread};

use serde_json::json;
use test_support::fast_clock;
use test_support::sweep;

use crate::server::{Fault, Request, Server};
use crate::support::stores::{Made, made};
use crate::support::{blob_snapshot, names, run, temp_dir};

fn fetch(from: &[&Server], made: &Made, output: &Path) -> Command {
    let mut command = blob_snapshot();
    command.arg("fetch").arg("--output").arg(output);
    for server in from {
        command.args(["--from", &server.url()]);
    }
    command.args(["--expect-blob-id", &made.blob_id.to_string()]);
    command
}

#[test]
fn fetch_never_accepts_wrong_snapshot_bytes_from_a_mirror() {
    let (made, dir) = (made(), temp_dir());
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    let liar = Server::start(made.files.clone(), |request: &Request| {
        match request.path.ends_with(".bin") {
            true => Fault::WrongByte,
            false => Fault::Nothing,
        }
    });
    let output = dir.path().join("a.bin");
    let outcome = run(&mut fetch(&[&liar, &good], made, &output)).exits(0);
    assert!(
        outcome.text().contains("(as expected)"),
        "{}",
        outcome.text()
    );
    assert!(fs::read(&output).expect("there") == made.bytes);
    // Done already.
    let mut again = fetch(&[&good], made, &output);
    let json = run(again.arg("--json")).exits(0).json();
    assert_eq!(json["resumed_bytes"], made.bytes.len());
    fs::remove_file(&output).expect("removed");
    run(&mut fetch(&[&liar], made, &output)).refused(1, &[&liar.address, "wrong bytes"]);
    let gone = Server::start(made.files.clone(), |_| Fault::Missing);
    run(&mut fetch(&[&gone], made, &output)).refused(3, &[&gone.address, "--from"]);
    assert!(!output.exists());
}

#[test]
fn fetch_suggests_a_signature_threshold_if_the_given_committee_has_too_few_shards() {
    let (made, dir) = (made(), temp_dir());
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    let mut friends: serde_json::Value = serde_json::from_str(&committee(made)).expect("JSON");
    friends["n_shards"] = 1.into();
    friends["members"][0]["weight"] = 1.into();
    fs::write(dir.path().join("friends.json"), friends.to_string()).expect("written");
    let mut command = blob_snapshot();
    command.current_dir(dir.path());
    command.args(["fetch", "--from", &good.url(), "-o", "a.bin"]);
    command.args(["--committee", "friends.json"]);
    run(&mut command).refused(1, &["`n_shards` is 100, expected 1", "pass --threshold"]);
    run(command.args(["--threshold", "1"])).exits(0);
}

/// Returns the JSON for `--committee` that describes the committee of the test snapshot `made`.
pub(crate) fn committee(made: &Made) -> String {
    let members = made.committee.members().iter().map(|member| {
        json!({
            "name": member.name,
            "public_key": member.public_key.to_string(),
            "weight": member.weight,
        })
    });
    let document = json!({
        "network": made.committee.network().to_string(),
        "epoch": made.committee.epoch().0,
        "n_shards": made.committee.n_shards(),
        "members": members.collect::<Vec<_>>(),
    });
    document.to_string()
}

#[test]
fn fetch_accepts_a_quoted_blob_id_and_a_mirror_path_that_is_not_utf8() {
    let (made, dir) = (made(), temp_dir());
    // A path that is no text.
    let mirror = dir.path().join(OsStr::from_bytes(b"m\xfcnchen"));
    for (name, bytes) in &made.files {
        let path = mirror.join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("made");
        fs::write(path, bytes).expect("written");
    }
    let output = dir.path().join("a.bin");
    let fetching = |blob_id: &str| {
        let mut command = blob_snapshot();
        command.current_dir(dir.path());
        command.arg("fetch").arg("--from").arg(&mirror);
        command.args(["--expect-blob-id", blob_id]);
        command
    };
    // As a spreadsheet has it, which keeps the cell as text, and as it is copied from a line.
    for copied in [
        format!("'{}", made.blob_id),
        format!(" \"{}\" ", made.blob_id),
    ] {
        run(fetching(&copied).args(["-o", "a.bin"])).exits(0);
    }
    assert!(fs::read(&output).expect("there") == made.bytes);
    // One blob ID in 64 begins with a hyphen, and one in 4096 with two.
    for blob_id in [
        "-hu80Bix80IBWclUJ_7ogfMQo-8djeB2sJB5OldBkKg",
        "--u80Bix80IBWclUJ_7ogfMQo-8djeB2sJB5OldBkKg",
    ] {
        let mut command = fetching(blob_id);
        run(command.args(["-o", "b.bin"])).refused(3, &[blob_id]);
    }
    let mut command = fetching(&made.blob_id.to_string());
    run(command.arg("--output=~/b.bin")).refused(2, &["write --output=\"$HOME/b.bin\""]);
}

#[test]
fn fetch_hint_matches_the_cause_of_a_failed_certificate_download() {
    if fast_clock::ran_in_child() {
        return;
    }

    let (made, dir) = (made(), temp_dir());
    fs::write(dir.path().join("committee.json"), committee(made)).expect("written");
    let fetching = |from: &str| {
        let mut command = blob_snapshot();
        command.current_dir(dir.path());
        command.args([
            "fetch",
            "-o",
            "a.bin",
            "--committee",
            "committee.json",
            "--from",
            from,
        ]);
        run(&mut command).exits(3).stderr
    };
    let forbidden = Server::start(made.files.clone(), |_| Fault::Busy(403));
    let page = Server::start(made.files.clone(), |_| Fault::Page);
    let uncertified = Server::start(made.files.clone(), |request: &Request| {
        match request.path.ends_with(".cert.json") {
            true => Fault::Missing,
            false => Fault::Nothing,
        }
    });
    let empty = Server::start(BTreeMap::new(), |_| Fault::Nothing);
    for from in [forbidden.url(), page.url()] {
        let told = fetching(&from);
        assert!(told.contains("check the mirror URLs"), "{told}");
        assert!(!told.contains("--committee"), "{told}");
    }
    let told = fetching(&uncertified.url());
    assert!(told.contains("the mirrors have no certificate"), "{told}");
    // As with a wrong path.
    let told = fetching(&empty.url());
    assert!(told.contains("hint: check the mirror URLs"), "{told}");
    assert!(!told.contains("--expect-blob-id"), "{told}");
    assert!(told.contains("prefix an aggregator with walrus+"), "{told}");
    let told = fetching(&format!("{}/aggregator", empty.url()));
    assert!(told.contains("with --expect-blob-id"), "{told}");
    let told = fetching(&format!("walrus+{}", empty.url()));
    assert!(told.contains("remove walrus+"), "{told}");
    let mut by_id = blob_snapshot();
    by_id.args([
        "fetch",
        "-o",
        "a.bin",
        "--expect-blob-id",
        &made.blob_id.to_string(),
    ]);
    by_id.args(["--from", &format!("walrus+{}", empty.url())]);
    run(by_id.current_dir(dir.path())).refused(3, &["Walrus does not have this blob"]);
    // As a browser shows the address of one epoch.
    fs::create_dir(dir.path().join("9")).expect("created");
    for from in ["9/", &format!("{}/9", empty.url())] {
        let told = fetching(from);
        assert!(told.contains("remove the last number"), "{told}");
    }
    // The message has the remedy.
    let told = fetching("http://127.0.0.1:1");
    assert!(
        told.contains("connection refused by 127.0.0.1:1: check the host and port"),
        "{told}"
    );
    assert!(!told.contains("hint"), "{told}");
    let told = fetching("127.0.0.1:8080");
    assert!(told.contains("use http://127.0.0.1:8080"), "{told}");
    assert!(!told.contains("certificate"), "{told}");
}

#[test]
fn fetch_suggests_https_if_an_http_url_points_to_a_tls_port() {
    let (made, dir) = (made(), temp_dir());
    let page = "<center>The plain HTTP request was sent to HTTPS port</center>";
    let encrypted = Server::start(BTreeMap::new(), move |_| {
        Fault::Says("400 Bad Request", page)
    });
    let expected = format!("use https://{}", encrypted.address);
    let mut command = fetch(&[&encrypted], made, &dir.path().join("a.bin"));
    run(&mut command).refused(3, &[&expected]);
}

#[test]
fn fetch_reports_a_truncated_snapshot_as_an_incomplete_copy() {
    let (made, dir) = (made(), temp_dir());
    fs::write(dir.path().join("committee.json"), committee(made)).expect("written");
    let mut files = made.files.clone();
    let snapshot = files.get_mut("9/snapshot_epoch_9.bin").expect("a snapshot");
    snapshot.truncate(snapshot.len() / 2);
    let mirror = Server::start(files, |_| Fault::Nothing);
    let mut command = blob_snapshot();
    command.current_dir(dir.path());
    command.args(["fetch", "--from", &mirror.url(), "-o", "a.bin"]);
    command.args(["--committee", "committee.json"]);
    let expected = ["copy is incomplete", "add the --committee of epoch 8"];
    let told = run(&mut command).refused(3, &expected).stderr;
    assert!(!told.contains('&'), "{told}");
}

#[test]
fn fetch_fails_if_the_given_committee_is_older_than_the_requested_epoch() {
    let (made, dir) = (made(), temp_dir());
    fs::write(dir.path().join("committee.json"), committee(made)).expect("written");
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    for option in ["--epoch", "--min-epoch"] {
        let mut command = blob_snapshot();
        command.current_dir(dir.path());
        command.args(["fetch", "--from", &good.url(), "-o", "a.bin"]);
        command.args(["--committee", "committee.json", option, "12"]);
        let expected = "epoch 12 is required, but the newest one given is for epoch 9";
        let told = run(&mut command).refused(3, &[expected]).stderr;
        assert!(!told.contains("blob ID"), "{told}");
    }
}

#[test]
fn fetch_names_an_unreachable_proxy_and_its_environment_variable() {
    let (made, dir) = (made(), temp_dir());
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    let mut command = fetch(&[], made, &dir.path().join("a.bin"));
    // Plain HTTP to `127.0.0.1` would use no proxy. This address leads to the same server.
    let address = good.address.replace("127.0.0.1", "0.0.0.0");
    command.args(["--from", &format!("http://{address}")]);
    for name in ["no_proxy", "NO_PROXY", "HTTP_PROXY"] {
        command.env_remove(name);
    }
    command.env("http_proxy", "http://me:s3cret@127.0.0.1:1");
    let expected = "the proxy 127.0.0.1:1, which is set in http_proxy";
    let told = run(&mut command).refused(3, &[expected]).stderr;
    assert!(!told.contains("s3cret"), "{told}");
    run(command.env("no_proxy", "0.0.0.0")).exits(0);
}

#[test]
fn fetch_explains_how_to_pass_a_password_if_the_proxy_requires_one() {
    let (made, dir) = (made(), temp_dir());
    let proxy = Server::start(made.files.clone(), |_| Fault::Nothing);
    let strict = Server::start(BTreeMap::new(), |_| {
        Fault::Says("407 Proxy Authentication Required", "")
    });
    let through = |proxy: String, from: &str| {
        let mut command = blob_snapshot();
        for name in ["no_proxy", "NO_PROXY", "HTTP_PROXY", "HTTPS_PROXY"] {
            command.env_remove(name);
        }
        command.env("http_proxy", &proxy).env("https_proxy", &proxy);
        command.current_dir(dir.path());
        command.args(["fetch", "-o", "a.bin", "--from", from]);
        run(command.args(["--expect-blob-id", &made.blob_id.to_string()]))
    };
    // Only the proxy gets this name, so it is not looked up.
    let mirror = "http://mirror.invalid";
    through(format!("socks5h://{}", proxy.address), mirror).exits(0);
    fs::remove_file(dir.path().join("a.bin")).expect("fetched");
    for from in [mirror, "https://mirror.invalid"] {
        let expected = "http://USER:PASSWORD@HOST:PORT";
        let told = through(strict.url(), from).refused(3, &[expected]).stderr;
        assert!(!told.contains("hint"), "{told}");
    }
    // The # makes the user and the start of the password look like a host and a port.
    let cut = "http://127.0.0.1:3#s3cret@127.0.0.1:1".to_owned();
    let told = through(cut, mirror).refused(3, &["set in http_proxy https_proxy"]);
    assert!(!told.stderr.contains("127.0.0.1:3"), "{}", told.stderr);
    let down = "socks5h://127.0.0.1:1".to_owned();
    through(down, mirror).refused(3, &["password in http_proxy https_proxy"]);

    // A publisher and a bucket behind the proxy.
    let snapshot = dir.path().join("snapshot_epoch_9.bin");
    fs::write(&snapshot, &made.bytes).expect("written");
    for place in ["walrus+http://publisher.invalid", "s3://bucket/a"] {
        let mut command = blob_snapshot();
        command.env_remove("no_proxy").env_remove("NO_PROXY");
        command.env("http_proxy", strict.url());
        command.env("AWS_ENDPOINT_URL", "http://storage.invalid");
        command.env("AWS_SKIP_SIGNATURE", "true");
        command
            .args(["publish", "--n-shards", "100", "--to", place])
            .arg(&snapshot);
        run(&mut command).refused(3, &["http://USER:PASSWORD@HOST:PORT"]);
    }
}

#[test]
fn fetch_redacts_secrets_in_an_invalid_url() {
    let fetching = |from: &str| {
        let mut command = blob_snapshot();
        run(command.args(["fetch", "-o", "a.bin", "--from", from])).refused(2, &["--from"])
    };
    let told = fetching("http://anna:s3#cret@127.0.0.1:1/a").stderr;
    assert!(
        told.contains("'http://***@127.0.0.1:1/a'") && told.contains("%23"),
        "{told}"
    );
    let told = fetching("http://127.0.0.1:190000/a?sig=s3cret").stderr;
    assert!(told.contains("'http://127.0.0.1:190000/a'"), "{told}");
}

#[test]
fn fetch_explains_that_a_file_or_node_directory_is_not_a_store() {
    let (made, dir) = (made(), temp_dir());
    let own = dir.path().join("blob_info_snapshots");
    fs::create_dir(&own).expect("created");
    let file = own.join("snapshot_epoch_9.bin");
    fs::write(&file, &made.bytes).expect("written");
    let empty = Server::start(BTreeMap::new(), |_| Fault::Nothing);
    let signing = Server::start(BTreeMap::new(), |_| {
        Fault::Says("403 Forbidden", "<Error/>")
    });
    let signed = "/9/snapshot_epoch_9.bin?X-Amz-Date=1&X-Amz-Signature=s3cret";
    for (from, expected) in [
        (signing.url() + signed, "signed for one file"),
        (empty.url() + "/any.bin", "/any.bin` is one file"),
        (file.display().to_string(), "` is one file"),
        (
            empty.url() + "/blob_info_snapshots/",
            "a node's snapshot directory",
        ),
        (own.display().to_string(), "a node's snapshot directory"),
    ] {
        let mut command = blob_snapshot();
        command.args(["fetch", "--from", &from, "--n-shards", "100", "-o"]);
        command.arg(dir.path().join("a.bin"));
        command.args(["--expect-blob-id", &made.blob_id.to_string()]);
        let told = run(&mut command).refused(3, &[expected]).stderr;
        assert!(
            !told.contains("s3cret") && !told.contains("--epoch"),
            "{told}"
        );
        // The command in the hint does what it says.
        let (_, advice) = told.split_once("`blob-snapshot ").expect("a command");
        let (advice, _) = advice.split_once('`').expect("its end");
        let mut check = blob_snapshot();
        for word in advice.split_whitespace() {
            check.arg(if word == "FILE" {
                file.as_os_str()
            } else {
                word.as_ref()
            });
        }
        assert!(
            run(&mut check)
                .exits(0)
                .text()
                .contains("blob ID as expected")
        );
    }
}

#[test]
fn fetch_shows_how_to_pass_a_password_after_http_401() {
    let (made, dir) = (made(), temp_dir());
    let closed = Server::start(BTreeMap::new(), |_| Fault::Says("401 Unauthorized", ""));
    let expected = format!("`http://USER:PASSWORD@{}/a`", closed.address);
    for user in ["", "me:s3cret@"] {
        let mut command = blob_snapshot();
        command.current_dir(dir.path());
        let from = format!("http://{user}{}/a", closed.address);
        command.args(["fetch", "--from", &from, "-o", "a.bin"]);
        command.args(["--expect-blob-id", &made.blob_id.to_string()]);
        let hints = [expected.as_str(), "blob-snapshot-peers"];
        let told = run(&mut command).refused(3, &hints).stderr;
        assert!(!told.contains("s3cret"), "{told}");
    }
}

#[test]
fn fetch_does_not_blame_the_mirror_if_the_user_gives_a_wrong_shard_count() {
    let (made, dir) = (made(), temp_dir());
    let mut files = made.files.clone();
    // With the metadata, the number is not needed.
    files.remove("9/snapshot_epoch_9.meta").expect("metadata");
    let good = Server::start(files, |_| Fault::Nothing);
    let output = dir.path().join("a.bin");
    let fetching = |shards| run(fetch(&[&good], made, &output).args(["--n-shards", shards]));
    let told = fetching("50")
        .refused(1, &["--n-shards 50 may be wrong"])
        .stderr;
    assert!(!told.contains("wrong bytes"), "{told}");
    fetching("100").exits(0);
}

#[test]
fn fetch_reports_each_failing_mirror_only_once() {
    let (made, dir) = (made(), temp_dir());
    let busy = Server::start(made.files.clone(), |request: &Request| {
        match request.before {
            0 => Fault::Busy(503),
            _ => Fault::Nothing,
        }
    });
    let missing = dir.path().join("missing");
    let mut command = fetch(&[&busy], made, &dir.path().join("a.bin"));
    let told = run(command.arg("--from").arg(&missing)).exits(0).stderr;
    let missing = format!("gave up on {}", missing.display());
    for expected in [missing, format!("trying again: {}", busy.url())] {
        assert_eq!(told.matches(&expected).count(), 1, "{told}");
    }
}

#[test]
fn fetch_reports_that_the_given_committee_belongs_to_another_network() {
    let (made, dir) = (made(), temp_dir());
    let mut other: serde_json::Value = serde_json::from_str(&committee(made)).expect("JSON");
    let own = made.committee.network().to_string();
    let foreign = if own == "mainnet" {
        "testnet"
    } else {
        "mainnet"
    };
    other["network"] = foreign.into();
    fs::write(dir.path().join("committee.json"), other.to_string()).expect("written");
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    let mut command = blob_snapshot();
    command.current_dir(dir.path());
    command.args(["fetch", "--from", &good.url(), "-o", "a.bin"]);
    let expected = format!("the committee is for {foreign}, but the snapshot is for {own}");
    let outcome = run(command.args(["--committee", "committee.json"])).refused(1, &[&expected]);
    assert!(
        !outcome.stderr.contains("sent wrong bytes"),
        "{}",
        outcome.stderr
    );
}

#[test]
fn fetch_prints_one_message_for_all_epochs_that_fail_for_the_same_reason() {
    let (made, dir) = (made(), temp_dir());
    let forbidden = Server::start(made.files.clone(), |_| Fault::Busy(403));
    let mut command = blob_snapshot();
    command.current_dir(dir.path());
    command.args(["fetch", "--from", &forbidden.url(), "-o", "a.bin"]);
    for epoch in 7..=9 {
        let mut committee: serde_json::Value =
            serde_json::from_str(&committee(made)).expect("JSON");
        committee["epoch"] = epoch.into();
        let name = format!("{epoch}.json");
        fs::write(dir.path().join(&name), committee.to_string()).expect("written");
        command.args(["--committee", &name]);
    }
    // The store has no files of the other two.
    let told = run(&mut command).refused(3, &["epoch 9: ", "HTTP status 403", "epochs 8, 7: "]);
    let told = told.stderr;
    assert_eq!(told.matches("does not have").count(), 1, "{told}");
}

#[test]
fn fetch_dry_run_reports_the_certified_snapshot_without_writing_a_file() {
    let (made, dir) = (made(), temp_dir());
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    // As an editor on Windows saves it.
    let document = format!("\u{feff}{}\r\n", committee(made));
    fs::write(dir.path().join("committee.json"), document).expect("written");
    let mut command = blob_snapshot();
    command.current_dir(dir.path());
    command.args(["fetch", "--from", &good.url(), "-o", "a.bin"]);
    command.args(["--committee", "committee.json"]);
    let text = run(command.arg("--dry-run")).exits(0).text();
    assert!(
        text.starts_with("would fetch the snapshot of epoch 9, "),
        "{text}"
    );
    assert!(
        text.contains("certified by the nodes of 100 shards"),
        "{text}"
    );
    assert_eq!(names(dir.path()), ["committee.json"]);
}

#[test]
fn fetch_refuses_to_write_to_stdout_or_to_a_device_or_to_a_compressed_file() {
    for output in ["-", "/dev/null", "a.bin.zst"] {
        let mut command = blob_snapshot();
        command.args([
            "fetch",
            "--from",
            "mirror",
            "-o",
            output,
            "--expect-blob-id",
        ]);
        run(command.arg("3GPQL3HZNnFhN_F7l5Aa-X1VOtAKwIsg9zuWk8R81v4")).refused(2, &[output]);
    }
}

#[test]
fn fetch_prints_progress_as_json_lines_on_request() {
    let (made, dir) = (made(), temp_dir());
    let slow = Server::start(made.files.clone(), |request: &Request| {
        match request.path.ends_with(".bin") {
            true => Fault::Drip(3000),
            false => Fault::Nothing,
        }
    });
    let mut command = fetch(&[&slow], made, &dir.path().join("a.bin"));
    let outcome = run(command.args(["--progress", "json", "--json"])).exits(0);
    let lines = outcome.stderr.lines();
    let mut lines = lines.map(|line| serde_json::from_str(line).expect("JSON"));
    // A slow machine is in an earlier stage when the first line is printed.
    let is_fetching = |line: &serde_json::Value| line["progress"]["stage"] == "fetching";
    let line = lines
        .find(is_fetching)
        .expect("it takes more than a second");
    let progress = &line["progress"];
    assert_eq!(
        (&progress["unit"], &progress["total"]),
        (&"bytes".into(), &made.bytes.len().into())
    );
}

/// A number that depends on `what` alone.
fn random(what: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    hasher.finish()
}

/// Kills a run once it has written a part that the seed says, or lets it end before that. Tells
/// whether it was killed.
fn kill_in_the_middle(mut command: Command, part: &Path, random: u64, length: u64) -> bool {
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = command.spawn().expect("the binary starts");
    let enough = random % length;
    loop {
        if child.try_wait().expect("a child").is_some() {
            return false;
        }
        if fs::metadata(part).is_ok_and(|part| part.len() > enough) {
            child.kill().expect("killed");
            child.wait().expect("a child");
            return true;
        }
        thread::yield_now();
    }
}

/// Fetches with the faults and kills of a seed, and tells how that went.
fn campaign(seed: u64) -> String {
    let (made, dir) = (made(), temp_dir());
    const FAULTS: [Fault; 10] = [
        Fault::Cut,
        Fault::Drip(20_000),
        Fault::WrongByte,
        Fault::Whole,
        Fault::WrongRange,
        Fault::Missing,
        Fault::Busy(503),
        Fault::Redirect,
        Fault::EndlessBody,
        Fault::Replaced,
    ];
    let faulty = Server::start(made.files.clone(), move |request: &Request| {
        let random = random((seed, &request.path, request.range, request.before));
        match random % 3 {
            0 => FAULTS[(random / 3) as usize % FAULTS.len()],
            _ => Fault::Drip(100_000),
        }
    });
    let good = Server::start(made.files.clone(), |_| Fault::Drip(100_000));
    let has_good = seed.is_multiple_of(2);
    let servers: &[&Server] = if has_good {
        &[&faulty, &good]
    } else {
        &[&faulty]
    };
    let (output, part) = (dir.path().join("a.bin"), dir.path().join("a.bin.part"));
    let is_whole = || match fs::read(&output) {
        Ok(bytes) => {
            assert!(
                bytes == made.bytes,
                "seed {seed}: a wrong file under the final name"
            );
            true
        }
        Err(_) => false,
    };
    let mut kills = 0;
    for round in 0..3 {
        let command = fetch(servers, made, &output);
        let length = made.bytes.len() as u64;
        kills += u32::from(kill_in_the_middle(
            command,
            &part,
            random((seed, round)),
            length,
        ));
        is_whole();
    }
    let outcome = run(&mut fetch(servers, made, &output));
    let code = outcome.code;
    assert_eq!(
        is_whole(),
        code == Some(0),
        "seed {seed}: {}",
        outcome.stderr
    );
    assert!(
        !has_good || code == Some(0),
        "seed {seed}: {}",
        outcome.stderr
    );
    assert!(
        code != Some(0) || names(dir.path()) == ["a.bin"],
        "seed {seed}"
    );
    let end = match code {
        Some(0) => "the right file",
        Some(1) => "refused as wrong",
        _ => "did not arrive",
    };
    format!("{end} after {kills} kills")
}

#[test]
fn fetch_never_leaves_a_wrong_output_when_killed_and_rerun() {
    let seeds = sweep::seeds("FETCH_SEEDS", 4, 12);
    let (next, outcomes) = (
        AtomicU64::new(0),
        Mutex::new(BTreeMap::<String, u32>::new()),
    );
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds {
                        break;
                    }
                    let outcome = campaign(seed);
                    *outcomes
                        .lock()
                        .expect("no panic")
                        .entry(outcome)
                        .or_default() += 1;
                }
            });
        }
    });
    for (outcome, count) in outcomes.into_inner().expect("no panic") {
        println!("{count:>5} {outcome}");
    }
}
