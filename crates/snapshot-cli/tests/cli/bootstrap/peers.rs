//! `bootstrap` and `fetch` with peers as the proof.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use serde_json::json;

use crate::outputs::unwritable::{as_nobody, set_mode};
use crate::scripted::{Scripted, file, with_header};
use crate::support::real_node::{Host, SNAPSHOT};
use crate::support::stand_in::StandIn;
use crate::support::{Outcome, TempDir, blob_snapshot, command, fixture, run, temp_dir};

const TESTNET: &str = "0x6c2547cbbc38025cf3adac45f63cb0a8d12ecf777cdc75a4971612bf97fdf6af";

/// The stores `b` and `c` have the real node's snapshot of epoch 6 with its list. `liar` and
/// `liar-2` have another snapshot with that list, `ahead` also has epoch 7, and `unlisted` has no
/// list.
fn stores() -> TempDir {
    let dir = temp_dir();
    let path = dir.path();
    test_support::unpack(&fixture("../real-node/healthy.tar.zst"), path);
    fs::copy(fixture("../real-node/counted-v2.bin"), path.join("v2.bin")).expect("copied");
    let good = fs::read(fixture("../real-node/snapshot.bin")).expect("a fixture");
    let (mut wrong, mut later) = (good.clone(), good.clone());
    // The header has the epoch, and then the event's transaction digest.
    (wrong[20], later[9]) = (!good[20], 7);
    for (name, bytes) in [("good", good), ("wrong", wrong), ("later", later)] {
        fs::write(path.join(format!("{name}.bin")), bytes).expect("written");
    }
    command(path, "invalid-blobs healthy --snapshot good.bin -o list").exits(0);
    for (store, files) in [
        ("b", "good.bin --invalid-blobs list"),
        ("c", "good.bin --invalid-blobs list"),
        ("ahead", "good.bin --invalid-blobs list"),
        ("ahead", "later.bin"),
        ("liar", "wrong.bin --invalid-blobs list"),
        ("liar-2", "wrong.bin --invalid-blobs list"),
        ("unlisted", "good.bin"),
    ] {
        fs::create_dir_all(path.join(store)).expect("created");
        command(path, &format!("publish {files} --n-shards 10 --to {store}")).exits(0);
    }
    dir
}

/// Bootstraps a new database `db` from `peers`, which are separated by spaces and may be followed
/// by options.
fn bootstrap(dir: &Path, peers: &str, options: &str) -> Outcome {
    let _ = fs::remove_dir_all(dir.join("db"));
    let peers = peers.replace(' ', " --peer ");
    let outcome = command(dir, &format!("bootstrap --db db --peer {peers}{options}"));
    assert_eq!(
        dir.join("db/CURRENT").exists(),
        outcome.code == Some(0),
        "{outcome:?}"
    );
    outcome
}

#[track_caller]
fn assert_complete(dir: &Path, outcome: Outcome) -> Outcome {
    let outcome = outcome.exits(0);
    command(dir, "digest db v2.bin").exits(0);
    outcome
}

#[test]
fn bootstrap_restores_the_snapshot_and_invalid_blob_list_that_most_peers_have() {
    let dir = &stores();
    for (peers, trusted, warning) in [
        ("b c", "2 of 2 peers: b, c", None),
        ("ahead b c", "3 of 3 peers: ahead, b, c", None),
        (
            "liar b c",
            "2 of 3 peers: b, c",
            Some("the peer liar disagrees"),
        ),
        (
            "gone b c",
            "2 of 3 peers: b, c",
            Some("the peer gone cannot be read"),
        ),
        ("b", "1 of 1 peer: b", Some("one peer")),
    ] {
        let outcome = assert_complete(dir.path(), bootstrap(dir.path(), peers, ""));
        assert!(outcome.text().contains(trusted), "{outcome:?}");
        let warnings: Vec<_> = outcome
            .stderr
            .lines()
            .filter(|it| it.starts_with("warning"))
            .collect();
        assert_eq!(
            warnings.len(),
            usize::from(warning.is_some()),
            "{outcome:?}"
        );
        assert!(
            warning.is_none_or(|it| warnings[0].contains(it)),
            "{outcome:?}"
        );
    }
    let json = bootstrap(dir.path(), "liar b c", " --json").json();
    assert_eq!(
        (&json["peers"], &json["restore"]["proven_by"]),
        (&json!(["b", "c"]), &json!("peers"))
    );
}

#[test]
fn bootstrap_trusts_no_snapshot_or_invalid_blob_list_without_a_majority_of_peers() {
    let dir = &stores();
    std::os::unix::fs::symlink("liar", dir.path().join("link")).expect("linked");
    for peers in ["b liar", "b liar ./liar/ link", "liar gone gone-2"] {
        bootstrap(dir.path(), peers, "").refused(1, &["more than half", "- liar: "]);
    }
    bootstrap(dir.path(), "gone gone-2", "").refused(3, &["no peer can be read"]);
    bootstrap(dir.path(), "b c", " --epoch 5").refused(1, &["in epoch 6", "another epoch"]);
    // One spelling of a URL is as good as another. Nothing listens on this port.
    let spellings = "b http://localhost:9/a http://user:pw@127.0.0.1:9//%61/?x=1";
    let stderr = bootstrap(dir.path(), spellings, "")
        .refused(1, &["named twice"])
        .stderr;
    assert_eq!(stderr.matches("\n  - ").count(), 2, "{stderr}");

    let outcome = bootstrap(dir.path(), "b unlisted", "").exits(0);
    let cause = "has a list of invalid blobs for epoch 6 (only these list one: b)";
    assert!(outcome.stderr.contains(cause), "{outcome:?}");
    assert!(
        outcome.text().contains("next: 1. if the committee"),
        "{outcome:?}"
    );
    assert_complete(dir.path(), follow(dir.path(), &outcome.text()));
}

/// Runs the first command that `advice` quotes in its first step, or else in its last line.
#[track_caller]
pub(super) fn follow(dir: &Path, advice: &str) -> Outcome {
    let first_step = advice.lines().find(|line| line.starts_with("next: 1. "));
    let line = first_step.or(advice.lines().last()).expect("advice");
    let quoted = line.split('`').nth(1).expect("a command");
    command(dir, quoted.strip_prefix("blob-snapshot ").expect("ours"))
}

#[test]
fn bootstrap_advises_trying_again_later_if_too_few_peers_have_voted() {
    let dir = &stores();
    bootstrap(dir.path(), "ahead b", " --min-epoch 7")
        .refused(1, &["not published yet by b", "two hours"]);
    let tie = bootstrap(dir.path(), "b liar", "")
        .refused(1, &["either side may be wrong", "format version"]);
    assert!(!tie.stderr.contains('`'), "{tie:?}");

    let outcome = bootstrap(dir.path(), "b gone", "").refused(1, &["only 1 peer (b)"]);
    let outcome = outcome.refused(
        1,
        &[
            "hint: first try again",
            "gone for good: confirm the blob ID",
        ],
    );
    assert_complete(dir.path(), follow(dir.path(), &outcome.stderr));

    // A node that has its tables can wait.
    let repair = command(
        dir.path(),
        "bootstrap --db db --replace-tables --peer liar --peer gone",
    )
    .refused(1, &["hint: first try again"]);
    assert!(!repair.stderr.contains('`'), "{repair:?}");

    // The command installs nothing but the snapshot that was confirmed.
    fs::remove_dir_all(dir.path().join("db")).expect("removed");
    command(dir.path(), "publish wrong.bin --n-shards 10 --to b --force").exits(0);
    assert_ne!(follow(dir.path(), &outcome.stderr).code, Some(0));
}

#[test]
fn bootstrap_counts_two_peer_urls_as_one_node_if_one_redirects_to_the_other() {
    let dir = &stores();
    let store = dir.path().join("liar");
    let new = Scripted::start(move |request| file(request, &store.join(&request.path)));
    let target = new.url().trim_end_matches('/').to_owned();
    let old = Scripted::start(move |request| {
        with_header(301, &format!("Location: {target}/{}", request.path))
    });
    let peers = format!("{} {} b", old.url(), new.url());
    bootstrap(dir.path(), &peers, "").refused(1, &["count as one node"]);
}

#[test]
fn peer_option_rejects_a_comma_separated_list_with_a_hint_to_repeat_the_option() {
    let dir = &stores();
    for list in [
        "b,c",
        "https://b.invalid,https://c.invalid",
        "https://b.invalid,c.invalid",
    ] {
        bootstrap(dir.path(), list, "").refused(2, &["repeat the option"]);
    }
    fs::rename(dir.path().join("b"), dir.path().join("c,liar")).expect("renamed");
    bootstrap(dir.path(), "c,liar", "").exits(0);
}

#[test]
fn bootstrap_rejects_a_remote_http_url_or_an_aggregator_as_a_peer() {
    let dir = &stores();
    bootstrap(dir.path(), "b c http://peer.invalid", "").refused(2, &["https://"]);
    bootstrap(dir.path(), "walrus+http://localhost:9", "").refused(2, &["--from"]);
}

#[test]
fn bootstrap_succeeds_even_if_one_peer_hangs_and_another_sends_corrupt_files() {
    let dir = &stores();
    for name in ["bin", "invalid-blobs"] {
        let file = dir.path().join(format!("b/6/snapshot_epoch_6.{name}"));
        let mut bytes = fs::read(&file).expect("published");
        *bytes.last_mut().expect("bytes") ^= 1;
        fs::write(file, bytes).expect("written");
    }
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let peers = format!("http://{} b c", silent.local_addr().expect("an address"));
    let outcome = assert_complete(dir.path(), bootstrap(dir.path(), &peers, " --timeout 25"));
    assert!(
        outcome.stderr.contains("no answer within 8.3 s"),
        "{outcome:?}"
    );
    assert!(outcome.stderr.contains("cannot be read"), "{outcome:?}");
}

#[test]
fn bootstrap_prefers_the_snapshot_certified_on_chain_to_the_one_that_most_peers_have() {
    let dir = &stores();
    let path = dir.path();
    let blob_id =
        |name| command(path, &format!("-q blob-id {name} --n-shards 10")).text()[..43].to_owned();
    let chain = StandIn::start(
        path,
        json!({ "epoch": 6, "shards": [10], "certified": null }),
    );
    let options = format!(
        " --system-object {TESTNET} --sui-rpc {} --from b",
        chain.url
    );
    // The chain has not reached the epoch on which these two agree.
    fs::create_dir(path.join("ahead-2")).expect("created");
    command(
        path,
        "publish good.bin --invalid-blobs list --n-shards 10 --to ahead-2",
    )
    .exits(0);
    command(path, "publish later.bin --n-shards 10 --to ahead-2").exits(0);
    let outcome = assert_complete(path, bootstrap(path, "ahead ahead-2", &options));
    assert!(
        outcome.stderr.contains("lists epoch 7, which is ignored"),
        "{outcome:?}"
    );
    bootstrap(path, "b c", &format!("{options} --certified"))
        .refused(3, &["no certified snapshot"]);

    let entry = |epoch, name| json!({ "epoch": epoch, "blob_id": blob_id(name), "end_epoch": 59 });
    let certified = [entry(6, "good.bin"), entry(7, "later.bin")];
    chain.describe(json!({ "epoch": 7, "shards": [10], "certified": certified }));
    // No peer has the list of epoch 7 yet.
    let options = format!("{options} --from ahead --json");
    let json = assert_complete(path, bootstrap(path, "liar liar-2 b", &options)).json();
    assert_eq!(
        (&json["blob_id"], &json["restore"]["proven_by"]),
        (&json!(blob_id("good.bin")), &json!("chain"))
    );
    let json = bootstrap(path, "b", &format!("{options} --no-fallback")).json();
    assert_eq!(json["blob_id"], blob_id("later.bin"));
    // The peers may vouch for the epoch before, unless only the chain is the proof.
    chain.describe(json!({ "epoch": 7, "shards": [10], "certified": [entry(7, "later.bin")] }));
    assert_complete(path, bootstrap(path, "b c", &options));
    let json = bootstrap(path, "liar", &format!("{options} --certified")).json();
    assert_eq!(json["blob_id"], blob_id("later.bin"));

    chain.describe(json!({ "epoch": 6, "shards": [10], "certified": [entry(6, "good.bin")] }));
    let given = format!(
        "{options} --n-shards 10 --expect-blob-id={}",
        blob_id("wrong.bin")
    );
    let stderr = bootstrap(path, "liar", &given).exits(1).stderr;
    assert!(stderr.contains("certified another snapshot"), "{stderr}");

    chain.describe(json!({ "fail": 3 }));
    let outcome = assert_complete(path, bootstrap(path, "b c", &options));
    assert!(
        outcome.stderr.contains("not compared with the chain"),
        "{outcome:?}"
    );
}

#[test]
fn fetch_from_peers_writes_the_snapshot_and_its_verified_list_of_invalid_blobs() {
    let dir = &stores();
    let outcome = command(dir.path(), "fetch --peer b --peer c -o new.bin").exits(0);
    assert!(
        outcome.text().contains("listed by 2 of 2 peers: b, c") && outcome.stderr.is_empty(),
        "{outcome:?}"
    );
    for (fetched, original) in [("new.bin", "good.bin"), ("new.invalid-blobs", "list")] {
        assert_eq!(
            fs::read(dir.path().join(fetched)).ok(),
            fs::read(dir.path().join(original)).ok()
        );
    }
}

#[test]
fn peer_vote_counts_each_node_once_and_excludes_the_local_node() {
    let dir = &stores();
    let path = dir.path();
    let snapshots = path.join("healthy/blob_info_snapshots");
    fs::create_dir_all(&snapshots).expect("created");
    fs::copy(
        path.join("wrong.bin"),
        snapshots.join("snapshot_epoch_6.bin"),
    )
    .expect("copied");
    let config = format!("storage_path: {}/healthy/\n", path.display());
    fs::write(path.join("node.yaml"), config).expect("written");
    for store in ["one", "two"] {
        fs::create_dir(path.join(store)).expect("created");
        command(
            path,
            &format!("publish --config node.yaml --n-shards 10 --to {store}"),
        )
        .exits(0);
    }
    bootstrap(path, "one two b", "").refused(1, &["two and one are stores of the same node"]);

    fs::remove_dir_all(path.join("healthy")).expect("removed");
    for name in ["bootstrap", "fetch -o new.bin"] {
        command(path, &format!("{name} --config node.yaml --peer one")).refused(2, &["own store"]);
    }

    // The own store is not asked for a snapshot that it does not list.
    let id = &command(path, "blob-id good.bin --n-shards 10").text()[..43];
    let line = format!("fetch --config node.yaml --peer one -o new.bin --expect-blob-id={id}");
    command(path, &line).refused(2, &["no mirror"]);
}

#[test]
fn peers_on_loopback_are_not_asked_through_a_proxy() {
    let dir = &stores();
    let [peer, proxy] = ["b", "liar"].map(|store| {
        let store = dir.path().join(store);
        Scripted::start(move |request| {
            let name = request.path.rsplit("/store/").next().unwrap_or_default();
            file(request, &store.join(name.trim_start_matches("store/")))
        })
    });
    let mut fetch = blob_snapshot();
    fetch.args([
        "fetch",
        "-o",
        "new.bin",
        "--from=b",
        "--peer",
        &format!("{}/store", peer.url().trim_end_matches('/')),
    ]);
    run(fetch.env("http_proxy", proxy.url()).current_dir(dir.path())).exits(0);
    let [fetched, good] = ["new.bin", "good.bin"].map(|name| fs::read(dir.path().join(name)).ok());
    assert!(fetched == good);
}

#[test]
fn bootstrap_names_the_lagging_peers_if_the_newest_epoch_has_no_majority() {
    let dir = &stores();
    let mut newest = fs::read(dir.path().join("good.bin")).expect("read");
    newest[9] = 8;
    fs::write(dir.path().join("newest.bin"), newest).expect("written");
    command(dir.path(), "publish newest.bin --n-shards 10 --to ahead").exits(0);

    let outcome = bootstrap(dir.path(), "ahead b", "").exits(0);
    let warning = "epoch 6 is used, because no snapshot of epoch 8 has more than half of the \
                   peers: b has epoch 6 and has stopped publishing;";
    assert!(outcome.stderr.contains(warning), "{outcome:?}");
    let outcome = bootstrap(dir.path(), "ahead b", " --epoch 6").exits(0);
    assert!(!outcome.stderr.contains("warning"), "{outcome:?}");
}

#[test]
fn bootstrap_suggests_trusting_two_agreeing_peers_over_one_with_a_newer_snapshot() {
    let dir = &stores();
    command(dir.path(), "publish later.bin --n-shards 10 --to liar").exits(0);
    let outcome = bootstrap(dir.path(), "liar b c gone gone-2 gone-3", "")
        .refused(1, &["only 2 peers (b, c)"]);
    assert_complete(dir.path(), follow(dir.path(), &outcome.stderr));
}

#[test]
fn bootstrap_advice_has_placeholders_for_secrets_in_peer_urls() {
    let dir = &stores();
    let store = dir.path().join("b");
    let server = Scripted::start(move |request| file(request, &store.join(&request.path)));
    let peer = server.url().replace("//", "//user:SECRET@");
    let outcome =
        bootstrap(dir.path(), &format!("{peer} gone"), "").refused(1, &["(replace *** with"]);
    assert!(!outcome.stderr.contains("SECRET"), "{outcome:?}");
    let text = bootstrap(dir.path(), &format!("{peer} unlisted"), "").text();
    assert!(text.contains("(replace URL with"), "{text}");
}

#[test]
fn bootstrap_fails_if_the_event_cursor_given_by_the_user_is_too_old_to_replay_from() {
    let dir = &stores();
    command(dir.path(), "create healthy --epoch 6 -o bare.bin").exits(0);
    command(
        dir.path(),
        "publish bare.bin --n-shards 10 --to unlisted --force",
    )
    .exits(0);
    let cursor = format!(
        "--event-tx-digest {} --event-seq 0 --next-event-index 100",
        "1".repeat(32)
    );
    let with_first = |first: u32| {
        command(
            dir.path(),
            &format!(
                "bootstrap --db db --peer unlisted --dry-run {cursor} \
                 --first-available-event {first}"
            ),
        )
    };
    with_first(99).exits(0);
    assert_ne!(with_first(100).code, Some(0));
}

#[test]
fn fetch_requires_independent_proof_for_files_from_the_nodes_own_store() {
    let host = Host::new(1);
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    host.run("publish --config node.yaml --to store").exits(0);
    let listed = &host.run("inspect store --json").json()["snapshots"][0];
    let [blob_id, list] = ["blob_id", "invalid_blobs"].map(|key| listed[key].as_str().expect(key));
    let fetch = |options: &str| {
        let line = format!("fetch --config node.yaml --peer store -o new.bin --force {options}");
        command(&host.path(""), &line).exits(0).text()
    };
    let has_list = |result: String| result.contains("wrote new.invalid-blobs");

    // A private network has no aggregator.
    let system = format!("0x{:064}", 7);
    let certified = [json!({ "epoch": 6, "blob_id": blob_id, "end_epoch": 59 })];
    let chain = StandIn::start(
        &host.path(""),
        json!({ "system_object": system, "epoch": 6, "shards": [10], "certified": certified }),
    );
    for proof in [
        format!(
            "--certified --system-object {system} --sui-rpc {}",
            chain.url
        ),
        format!("--expect-blob-id={blob_id} --n-shards 10"),
    ] {
        assert!(!has_list(fetch(&proof)), "nothing proves the list");
        assert!(has_list(fetch(&format!(
            "{proof} --expect-invalid-blobs {list}"
        ))));
    }

    // The peer still votes, but has lost its files.
    fs::remove_dir_all(host.path("peer/6")).expect("removed");
    assert!(has_list(fetch("--peer peer")));
}

#[test]
fn bootstrap_suggests_sudo_only_if_it_was_started_with_sudo() {
    let host = Host::new(2);
    let dir = &host.path("");
    set_mode(dir, 0o777);
    let mut bootstrap = as_nobody(dir);
    bootstrap.args("bootstrap --db db --peer peer --peer gone".split(' '));
    bootstrap.current_dir(dir).env_remove("INVOCATION_ID");

    for (started, advice) in [
        ("/usr/bin/blob-snapshot bootstrap", "`sudo -u "),
        ("/usr/bin/nice blob-snapshot bootstrap", "`sudo -u "),
        ("/bin/bash", "`blob-snapshot bootstrap"),
    ] {
        run(bootstrap.env("SUDO_COMMAND", started)).refused(1, &[advice]);
    }
}
