//! An answer that could be forged on the way proves nothing.

use serde_json::json;
use test_support::fast_clock;

use super::Network;
use crate::scripted::{Scripted, answer};
use crate::support::stand_in::StandIn;
use crate::support::{blob_snapshot, run, words};

/// The URL of the same local server, with an address that does not count as loopback.
fn as_remote(url: &str) -> String {
    url.replace("127.0.0.1", "0.0.0.0")
}

#[test]
fn verify_never_falls_back_to_a_remote_sui_full_node_without_tls() {
    if fast_clock::ran_in_child() {
        return;
    }

    let network = Network::new();
    let lagging = StandIn::start(network.path(), json!({ "epoch": 1, "age_seconds": 3600 }));
    let verify_with = |fallback: &str| {
        network.run(&format!(
            "verify good.bin --certified --sui-rpc {} --sui-rpc {fallback}",
            lagging.url
        ))
    };

    verify_with(&network.servers.url).exits(0);
    let outcome = verify_with(&as_remote(&network.servers.url)).exits(3);
    assert_eq!(outcome.text(), "");
}

#[test]
fn requests_to_a_sui_full_node_on_localhost_bypass_the_http_proxy() {
    let network = Network::new();
    let proxy = Scripted::start(|_| answer(403, ""));

    let mut verify = blob_snapshot();
    verify
        .current_dir(network.path())
        .args(words("verify good.bin --certified --config node.yaml"))
        .env_clear()
        .env("http_proxy", proxy.url());
    run(&mut verify).exits(0);
    assert_eq!(proxy.heads(), [""; 0]);
}
