//! The chain as the proof, against a stand-in full node and aggregator on loopback.

mod channel;
#[cfg(feature = "database")]
mod contradiction;
#[cfg(feature = "database")]
mod parameters;
mod reasons;
mod recorded;

use std::fs;
use std::path::Path;
use std::thread;

use serde_json::{Value, json};
use test_support::fast_clock;

use crate::support::stand_in::StandIn;
use crate::support::{
    Outcome, TempDir, blob_snapshot, command, fixture_bytes, run, run_with_input, temp_dir,
};

/// The ID of Testnet's system object, which identifies the network.
const TESTNET: &str = "0x6c2547cbbc38025cf3adac45f63cb0a8d12ecf777cdc75a4971612bf97fdf6af";

/// A network of 10 shards in epoch 11, which has certified `older.bin` and `good.bin`, but not
/// `wrong.bin`.
struct Network {
    dir: TempDir,
    servers: StandIn,
    /// The blob ID of `good.bin`, the snapshot of epoch 11.
    good: String,
    /// The blob ID of `older.bin`, the snapshot of epoch 10.
    older: String,
}

impl Network {
    fn new() -> Self {
        let dir = temp_dir();
        let good = fixture_bytes("counted-v2.bin");
        let mut older = good.clone();
        let mut wrong = good.clone();
        // The epoch is the first field of the header, and the file ends with the event number of a
        // mark.
        older[9] = 10;
        *wrong.last_mut().expect("bytes") ^= 1;
        for (name, bytes) in [
            ("good.bin", good),
            ("older.bin", older),
            ("wrong.bin", wrong),
        ] {
            fs::write(dir.path().join(name), bytes).expect("written");
        }
        let blob_id = |name| {
            command(dir.path(), &format!("-q blob-id {name} --n-shards 10"))
                .exits(0)
                .text()[..43]
                .to_owned()
        };
        let good = blob_id("good.bin");
        let older = blob_id("older.bin");
        let servers = StandIn::start(dir.path(), json!({}));
        let network = Self {
            dir,
            servers,
            good,
            older,
        };
        network.describe(&json!({}));
        network.configure("db", "");
        network
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Resets the state that the servers report, and overrides its top-level keys with `changes`.
    fn describe(&self, changes: &Value) {
        let mut chain = json!({
            "epoch": 11,
            "shards": [4, 3, 3],
            "certified": [
                { "epoch": 10, "blob_id": self.older, "end_epoch": 63 },
                { "epoch": 11, "blob_id": self.good, "end_epoch": 64 },
            ],
            "blobs": { &self.older: "older.bin", &self.good: "good.bin" },
        });
        for (key, value) in changes.as_object().expect("an object") {
            chain[key] = value.clone();
        }
        self.servers.describe(chain);
    }

    /// Writes `node.yaml` with `db` as the storage path, and appends the text `more`.
    fn configure(&self, db: &str, more: &str) {
        let rpc = &self.servers.url;
        let db = match db.starts_with('~') {
            true => db.to_owned(),
            false => self.path().join(db).display().to_string(),
        };
        let text = format!(
            "storage_path: {db}\nprotocol_key_pair: SECRET\nsui:\n  rpc: {rpc}\n  system_object: \
             {TESTNET}\n{more}"
        );
        fs::write(self.path().join("node.yaml"), text).expect("written");
    }

    /// Runs the command `line` with `node.yaml`, and asserts that stderr does not leak its key.
    #[track_caller]
    fn run(&self, line: &str) -> Outcome {
        let outcome = command(self.path(), &format!("{line} --config node.yaml"));
        assert!(!outcome.stderr.contains("SECRET"), "{}", outcome.stderr);
        outcome
    }

    /// Like `run`, but downloads from the stand-in aggregator.
    #[track_caller]
    fn fetching(&self, line: &str) -> Outcome {
        self.run(&format!("{line} --from {}", self.servers.aggregator))
    }

    #[track_caller]
    fn assert_same(&self, a: &str, b: &str) {
        let [a, b] = [a, b].map(|name| fs::read(self.path().join(name)).expect("a file"));
        assert!(a == b, "the files differ");
    }
}

#[test]
fn verify_with_the_certified_option_accepts_only_snapshots_certified_on_chain() {
    let network = Network::new();
    let json = network
        .run("verify good.bin older.bin --certified --json")
        .exits(0)
        .json();
    assert_eq!(json["files"][0]["proof"], "chain");
    network
        .run("verify wrong.bin --certified")
        .refused(1, &["is not certified", &network.good]);
    network.describe(
        &json!({ "certified": [{ "epoch": 10, "blob_id": network.older, "end_epoch": 11 }] }),
    );
    // An expired snapshot was certified all the same.
    network.run("verify older.bin --certified").exits(0);
    network
        .run("verify good.bin --certified")
        .refused(1, &["no snapshot of epoch 11"]);
    network
        .run("verify good.bin")
        .refused(2, &["no effect without --certified: remove them"]);
}

#[test]
fn verify_does_not_call_a_snapshot_invalid_if_the_sui_full_node_is_faulty() {
    if fast_clock::ran_in_child() {
        return;
    }

    let network = Network::new();
    for (change, cause) in [
        (json!({ "age_seconds": 3600 }), "the node lags"),
        (json!({ "age_seconds": -3600 }), "check the clock"),
        (json!({ "chain_id": "other" }), "another chain"),
        (json!({ "trailing": 1 }), "unknown layout"),
        (json!({ "fail": 14 }), "unavailable"),
        (
            json!({ "missing": ["system"] }),
            "does not have the system object",
        ),
        (
            json!({ "missing": ["package"] }),
            "does not have the package",
        ),
        (
            json!({ "missing": ["inner"] }),
            "does not have the system state",
        ),
        (
            json!({ "missing": ["snapshots"] }),
            "does not have the snapshot state",
        ),
    ] {
        network.describe(&change);
        network
            .run("verify good.bin --certified")
            .refused(3, &[&network.servers.url, cause]);
    }
}

#[test]
fn chain_calls_are_retried_after_temporary_failures() {
    for status in [4, 8, 13, 14] {
        let network = Network::new();
        network.describe(&json!({ "turns": [{}, {}, { "fail": status }] }));
        network.run("verify good.bin --certified").exits(0);
    }
}

#[test]
fn chain_calls_are_retried_after_stale_answers_from_a_load_balancer() {
    for stale in [
        json!({ "age_seconds": 259_200, "epoch": 8, "certified": [] }),
        json!({ "age_seconds": 259_200, "missing": ["system", "package", "snapshots", "inner"] }),
    ] {
        let network = Network::new();
        network.describe(&json!({ "turns": [{}, stale] }));
        network.run("verify good.bin --certified").exits(0);
    }
}

#[test]
fn error_for_a_failed_chain_request_gives_only_advice_that_fits_the_cause() {
    let [key, address, clock, later] =
        ["SUI_HEADER", "gRPC endpoint", "timedatectl", "retry later"];
    let cases = [
        (
            json!({ "fail": 16 }),
            "API key is missing or wrong",
            vec![key],
        ),
        (
            json!({ "fail": 5 }),
            "or requires an API key",
            vec![key, address],
        ),
        (json!({ "fail": 8 }), "rate limit", vec![later]),
        (
            json!({ "age_seconds": -3600 }),
            "minutes behind",
            vec![clock],
        ),
        (
            json!({ "age_seconds": 3600, "date_age_seconds": 3600 }),
            "minutes ahead",
            vec![clock],
        ),
        (
            json!({ "age_seconds": 3600, "date_age_seconds": 0 }),
            "the node lags:",
            vec![later],
        ),
        (
            json!({ "age_seconds": 3600, "date_age_seconds": null }),
            "or the clock of this machine",
            vec![later],
        ),
    ];
    thread::scope(|scope| {
        for (change, cause, advice) in &cases {
            scope.spawn(move || {
                let network = Network::new();
                network.describe(change);
                let outcome = network.run("verify good.bin --certified");
                let stderr = outcome.refused(3, &[cause]).stderr;
                for word in [key, address, clock, later] {
                    assert_eq!(stderr.contains(word), advice.contains(&word), "{stderr}");
                }
            });
        }
    });
}

#[test]
fn verify_refuses_to_trust_a_remote_sui_full_node_without_tls() {
    let network = Network::new();
    // This is not a loopback address, but a connection to it reaches the stand-in.
    let remote = &network.servers.url.replace("127.0.0.1", "0.0.0.0");
    let verify = format!("verify good.bin --certified --sui-rpc {remote}");
    network.run(&verify).refused(2, &[remote, "can be forged"]);
    let beside = network.run(&format!("{verify} --sui-rpc {}", network.servers.url));
    assert!(beside.exits(0).stderr.contains("is not used"));
    let status = network.run(&format!(
        "status --state state --snapshot-dir . --sui-rpc {remote}"
    ));
    let warning = format!("warning: the full node {remote}");
    assert!(status.stderr.contains(&warning), "{}", status.stderr);
}

#[test]
fn verify_tries_the_second_sui_full_node_if_the_first_lags_behind() {
    if fast_clock::ran_in_child() {
        return;
    }

    let network = Network::new();
    let lagging = StandIn::start(network.path(), json!({ "epoch": 1, "age_seconds": 3600 }));
    let endpoints = format!(
        "--sui-rpc {} --sui-rpc {}",
        lagging.url, network.servers.url
    );
    command(
        network.path(),
        &format!("verify good.bin --certified --network testnet {endpoints}"),
    )
    .exits(0);
}

#[test]
fn verify_suggests_a_blob_id_or_certificate_if_the_chain_has_certified_no_snapshot() {
    let network = Network::new();
    for (certified, cause) in [
        (json!(null), "does not certify"),
        (json!([]), "not certified any"),
    ] {
        network.describe(&json!({ "certified": certified }));
        network
            .run("verify good.bin --certified")
            .refused(3, &[cause, "--expect-blob-id", "--committee"]);
    }
}

#[test]
fn node_config_parser_accepts_windows_encodings_and_line_endings() {
    let network = Network::new();
    let path = network.path().join("node.yaml");
    let text = fs::read_to_string(&path).expect("written");
    let utf16 = format!("\u{feff}{text}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let quoted = text.replace(TESTNET, &format!("'{TESTNET}'"));
    let windows = format!("\u{feff}---\n{text}tls: !Path {{ key: [1] }}\n").replace('\n', "\r\n");
    for bytes in [utf16, quoted.into_bytes(), windows.into_bytes()] {
        fs::write(&path, bytes).expect("written");
        network.run("verify good.bin --certified").exits(0);
    }
}

#[test]
fn node_config_parser_accepts_unusual_yaml_syntax() {
    let network = Network::new();
    let (rpc, id) = (&network.servers.url, TESTNET);
    let sui = format!("sui:\n  system_object: {id}\n  rpc: {rpc}\n");
    // The aliases would expand to 40 GB.
    let (long, aliases) = ("x".repeat(400_000), "*long,".repeat(100_000));
    let laughs = (1..40).map(|it| format!("a{it}: &a{it} [*a{0}, *a{0}]\n", it - 1));
    for text in [
        sui.clone(),
        format!("name: 'Z\u{fc}rich'#a\nports: [1]#b\n{sui}"),
        format!("storage_path: relative\n{sui}"),
        format!("{sui}  wallet_config:\n    path: /sui.yaml\n    active_env: testnet\n"),
        format!("{sui}  additional_rpc_endpoints: null\nprotocol_key_pair: SECRET\n"),
        format!("{sui}  additional_rpc_endpoints: [\n'127.0.0.1:9', '', SECRET,\n]\n"),
        format!("{sui}  additional_rpc_endpoints:\n# {}\n", "[".repeat(2000)),
        format!(
            "sui: {{system_object: !!str {id}, rpc: SECRET, additional_rpc_endpoints: ['{rpc}']}}"
        ),
        format!("url: &url {rpc}\nbase: &base {{rpc: *url, system_object: {id}}}\nsui: *base\n"),
        format!("name: &long {long}\n{sui}  additional_rpc_endpoints: [{aliases}]\n"),
        format!("a0: &a0 x\n{}{sui}", laughs.collect::<String>()),
    ] {
        fs::write(network.path().join("node.yaml"), text).expect("written");
        network.run("verify good.bin --certified").exits(0);
    }
}

#[test]
fn status_can_read_the_node_config_from_a_pipe() {
    let network = Network::new();
    fs::create_dir_all(network.path().join("db/blob_info_snapshots")).expect("created");
    let own = network
        .path()
        .join("db/blob_info_snapshots/snapshot_epoch_11.bin");
    fs::copy(network.path().join("good.bin"), own).expect("copied");
    let config = fs::read(network.path().join("node.yaml")).expect("written");
    let mut status = blob_snapshot();
    status.args(["status", "--state", "state", "--config", "/dev/stdin"]);
    let outcome = run_with_input(status.current_dir(network.path()), config);
    assert!(outcome.exits(0).text().contains("agrees"));
}

#[test]
fn network_option_is_rejected_if_it_contradicts_the_node_config() {
    let network = Network::new();
    let other = format!("--system-object 0x{}", "1".repeat(64));
    for option in ["--network mainnet", &other] {
        for line in ["verify good.bin --certified", "status --state state"] {
            let outcome = network.run(&format!("{line} {option}"));
            outcome.refused(2, &["node.yaml is for testnet"]);
        }
    }
    network
        .run("verify good.bin --certified --network testnet")
        .exits(0);
}

#[cfg(feature = "database")]
#[test]
fn commands_ask_for_an_explicit_directory_if_the_configured_storage_path_is_relative() {
    let network = Network::new();
    let path = network.path().join("node.yaml");
    let text = fs::read_to_string(&path).expect("written");
    let (_, rest) = text.split_once('\n').expect("lines");
    fs::write(&path, format!("storage_path: db\n{rest}")).expect("written");
    network
        .fetching("bootstrap")
        .refused(3, &["is relative", "--db"]);
    network
        .run("status --state state")
        .refused(3, &["is relative", "--snapshot-dir"]);
    assert!(!network.path().join("db").exists());
    network.fetching("bootstrap --db db").exits(0);
}

#[test]
fn error_for_a_missing_node_config_file_suggests_the_config_option() {
    let network = Network::new();
    let line = "verify good.bin --certified --config missing.yaml";
    let hint = "hint: pass the node's walrus-node.yaml with --config";
    command(network.path(), line).refused(3, &["missing.yaml", hint]);
}

#[test]
fn fetch_suggests_the_peer_option_if_the_node_config_names_no_walrus_network() {
    let network = Network::new();
    fs::write(network.path().join("node.yaml"), "storage_path: db\n").expect("written");
    network
        .run("fetch --certified --output out.bin")
        .refused(2, &["the network is unknown", "pass --peer"]);
}

#[test]
fn node_config_errors_never_quote_the_file() {
    let network = Network::new();
    for (text, code, cause) in [
        ("storage_path: db\nsui: SECRET\n", 3, "line 2"),
        ("SECRET", 3, "line 1"),
        ("key: SECRET\n", 3, "no storage_path"),
        (
            "storage_path: db\nsui:\n  system_object: SECRET\n",
            3,
            "sui.system_object",
        ),
        (
            "storage_path: db\nsui:\n  rpc: SECRET\n  system_object: ID\n",
            3,
            "full node 1",
        ),
        ("storage_path: db\n", 2, "the network is unknown"),
        (
            &"# SECRET\n".repeat(1 << 17),
            3,
            "larger than 1 MiB, the limit",
        ),
    ] {
        fs::write(
            network.path().join("node.yaml"),
            text.replace("ID", TESTNET),
        )
        .expect("written");
        network
            .run("verify good.bin --certified")
            .refused(code, &[cause]);
    }
    network.configure("db", "");
    let mut verify = blob_snapshot();
    verify
        .current_dir(network.path())
        .env("BLOB_SNAPSHOT_SUI_HEADER", "SECRET");
    let outcome = run(verify.args(["verify", "good.bin", "--certified", "--config", "node.yaml"]));
    assert!(
        !outcome
            .refused(2, &["NAME: VALUE"])
            .stderr
            .contains("SECRET")
    );
}

#[test]
fn fetch_downloads_the_newest_certified_snapshot_that_is_available_and_intact() {
    if fast_clock::ran_in_child() {
        return;
    }

    let network = Network::new();
    let json = network
        .fetching("fetch --certified --json -o 1.bin")
        .exits(0)
        .json();
    assert_eq!(json["proof"], "chain");
    network.assert_same("1.bin", "good.bin");

    for served in [json!("wrong.bin"), json!(null)] {
        network
            .describe(&json!({ "blobs": { &network.older: "older.bin", &network.good: served } }));
        let outcome = network.fetching("fetch --certified -f -o 2.bin").exits(0);
        assert!(outcome.stderr.contains("epoch 11"), "{}", outcome.stderr);
        network.assert_same("2.bin", "older.bin");
    }
    network.describe(&json!({ "blobs": { &network.good: "wrong.bin" } }));
    network
        .fetching("fetch --certified --no-fallback -o 3.bin")
        .exits(1);
    assert!(!network.path().join("3.bin").exists());

    network.describe(&json!({ "epoch": 64 }));
    network
        .fetching("fetch --certified -o 4.bin")
        .refused(3, &["no unexpired certified snapshot"]);
}

#[test]
fn fetch_advises_an_upgrade_if_the_certified_snapshot_has_an_unknown_format_version() {
    let network = Network::new();
    let mut newer = fixture_bytes("counted-v2.bin");
    newer[7] = 127;
    fs::write(network.path().join("newer.bin"), newer).expect("written");
    let id = command(network.path(), "-q blob-id newer.bin --n-shards 10").text()[..43].to_owned();
    let blobs =
        json!({ &network.older: "older.bin", &network.good: "newer.bin", &id: "newer.bin" });
    let certified = json!([
        { "epoch": 10, "blob_id": network.older, "end_epoch": 63 },
        { "epoch": 11, "blob_id": id, "end_epoch": 64 },
    ]);
    network.describe(&json!({ "blobs": blobs, "certified": certified }));
    let mut lines = vec!["fetch -o 1.bin"];
    if cfg!(feature = "database") {
        lines.extend(["bootstrap --dry-run", "bootstrap"]);
    }
    for line in lines {
        let stderr = network.fetching(line).refused(1, &["upgrade"]).stderr;
        assert!(!stderr.contains("mirror"), "{stderr}");
    }
    assert!(!network.path().join("1.bin").exists());

    network.describe(&json!({ "blobs": blobs }));
    let stderr = network.fetching("fetch -o 2.bin").exits(0).stderr;
    assert!(
        stderr.contains("a different blob") && !stderr.contains("upgrade"),
        "{stderr}"
    );
}

#[test]
fn fetch_downloads_a_certified_snapshot_from_a_store_directory() {
    let network = Network::new();
    fs::create_dir(network.path().join("store")).expect("created");
    command(network.path(), "publish older.bin --to store --n-shards 10").exits(0);
    network.run("fetch --from store -o fetched.bin").exits(0);
    network.assert_same("fetched.bin", "older.bin");
}

#[cfg(feature = "database")]
impl Network {
    #[track_caller]
    fn assert_holds(&self, db: &str, file: &str) {
        command(self.path(), &format!("digest {db} {file}")).exits(0);
    }
}

#[cfg(feature = "database")]
#[test]
fn restore_with_the_certified_option_rejects_a_snapshot_not_certified_on_chain() {
    let network = Network::new();
    network
        .run("restore wrong.bin --db db --certified")
        .exits(1);
    assert!(!network.path().join("db").exists());
    let restored = network.run("restore good.bin --db db --certified").exits(0);
    assert!(!restored.stderr.contains("warning"), "{}", restored.stderr);
}

#[cfg(feature = "database")]
#[test]
fn bootstrap_takes_the_database_path_and_the_chain_settings_from_the_node_config() {
    let network = Network::new();
    let outcome = network.fetching("bootstrap --if-absent").exits(0);
    assert!(!outcome.stderr.contains("warning"), "{}", outcome.stderr);
    network.assert_holds("db", "good.bin");

    network.describe(&json!({ "fail": 14 }));
    let json = network
        .fetching("bootstrap --if-absent --json")
        .exits(0)
        .json();
    assert_eq!(json["exists"], true);
    fs::write(network.path().join("db/RESTORE-UNFINISHED"), "").expect("written");
    network
        .fetching("bootstrap --if-absent")
        .refused(3, &["is not complete"]);
}

#[cfg(feature = "database")]
#[test]
fn bootstrap_expands_a_tilde_in_the_configured_storage_path() {
    let network = Network::new();
    network.configure("~/storage", "");
    let mut bootstrap = blob_snapshot();
    bootstrap
        .current_dir(network.path())
        .env("HOME", network.path());
    run(bootstrap.args([
        "bootstrap",
        "--config",
        "node.yaml",
        "--from",
        &network.servers.aggregator,
    ]))
    .exits(0);
    network.assert_holds("storage", "good.bin");
}

#[cfg(feature = "database")]
#[test]
fn bootstrap_falls_back_to_an_older_certified_snapshot() {
    let network = Network::new();
    network
        .describe(&json!({ "blobs": { &network.older: "older.bin", &network.good: "wrong.bin" } }));
    // The fixture has marks of epoch 10, which `check` may report for a snapshot of that epoch.
    let json = network.fetching("bootstrap --json").json();
    assert_eq!(json["blob_id"], network.older);
}

#[cfg(feature = "database")]
#[test]
fn bootstrap_changes_an_existing_database_only_with_the_replace_tables_option() {
    let network = Network::new();
    command(network.path(), "restore wrong.bin --db db").exits(0);
    fs::create_dir(network.path().join("db/events")).expect("created");
    network
        .fetching("bootstrap")
        .refused(3, &["--replace-tables"]);
    network
        .fetching("bootstrap --replace-tables --dry-run")
        .exits(0);
    network.assert_holds("db", "wrong.bin");

    network
        .fetching("bootstrap --replace-tables --keep-old")
        .exits(0);
    network.assert_holds("db", "good.bin");
    network.assert_holds("db.old", "wrong.bin");
    assert!(network.path().join("db/events").is_dir());
}
