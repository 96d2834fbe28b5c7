//! A failed transfer gives the server's reason, and a hint that follows from it. The aggregator's
//! answers are recorded (`tests/private-network/ORIGIN.md`).

use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};
use test_support::fast_clock;

use super::Network;
use crate::scripted::{Answer, Scripted, answer};
use crate::support::stand_in::StandIn;
use crate::support::{Outcome, command, temp_dir};

fn exchanges() -> impl Iterator<Item = Value> {
    include_str!("../../private-network/aggregator.jsonl")
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
}

/// A server that answers each request for a blob with the recorded error that has this `reason`.
fn failing_with(reason: &'static str) -> Scripted {
    let exchange = exchanges()
        .find(|exchange| exchange["reason"] == reason)
        .expect("recorded");
    let status = exchange["status"].as_u64().expect("a status") as u16;
    let mut headers = String::new();
    for (name, value) in exchange["headers"].as_object().expect("headers") {
        if name != "content-length" {
            write!(headers, "{name}: {}\r\n", value.as_str().expect("text")).expect("written");
        }
    }

    let body = json!({ "error": { "code": status, "details": [{ "reason": reason }] } });
    Scripted::start(move |request| {
        if !request.path.starts_with("v1/blobs") {
            return answer(404, "");
        }
        Answer(status, headers.clone(), body.to_string().into())
    })
}

fn fetch_from(mirror: &str) -> Outcome {
    let blob_id = "cEGeOcRsDTl0B1nV878MuUb7RTyg0MSRkuDGGH6bRAs";
    let line = format!("fetch --expect-blob-id={blob_id} --from {mirror} -o out.bin");
    command(temp_dir().path(), &line)
}

#[test]
fn fetch_explains_each_error_response_recorded_from_a_real_aggregator() {
    if fast_clock::ran_in_child() {
        return;
    }

    for (prefix, reason, words) in [
        (
            "walrus+",
            "BLOB_UNAVAILABLE",
            ["BLOB_UNAVAILABLE", "retry later"],
        ),
        (
            "walrus+",
            "BLOB_NOT_FOUND",
            ["it does not have", "it has expired"],
        ),
        (
            "walrus+",
            "BLOB_TOO_LARGE",
            ["BLOB_TOO_LARGE", "will not serve"],
        ),
        (
            "walrus+",
            "FORBIDDEN_BLOB",
            ["FORBIDDEN_BLOB", "will not serve"],
        ),
        ("", "FORBIDDEN_BLOB", ["FORBIDDEN_BLOB", "will not serve"]),
    ] {
        let mirror = format!("{prefix}{}", failing_with(reason).url());
        let stderr = fetch_from(&mirror).refused(3, &words).stderr;
        assert!(!stderr.contains("check the mirror URLs"), "{stderr}");
    }
}

#[test]
fn publish_explains_why_an_upload_to_walrus_failed() {
    let network = Network::new();
    let publisher = format!("walrus+{}", failing_with("INTERNAL_ERROR").url());
    for (target, words) in [
        (&publisher, "Error: INTERNAL_ERROR"),
        (&network.servers.aggregator, "is not a Walrus publisher"),
    ] {
        let line = format!("publish good.bin --n-shards 10 --to {target}");
        command(network.path(), &line).refused(3, &[words]);
    }
}

#[test]
fn mock_aggregator_gives_the_responses_recorded_from_a_real_aggregator() {
    let dir = temp_dir();
    fs::write(dir.path().join("blob"), [0; 3397]).expect("written");
    let servers = StandIn::start(dir.path(), json!({}));
    let (_, host) = servers.aggregator.split_once("://").expect("a URL");

    // The stand-in has no size limit, no blocklist and no outages.
    let is_modelled =
        |exchange: &Value| matches!(exchange["status"].as_u64(), Some(200 | 206 | 404 | 416));
    for exchange in exchanges().filter(is_modelled) {
        let url = exchange["url"].as_str().expect("a URL");
        let file = (exchange["status"] != 404).then_some("blob");
        servers.describe(json!({ "blobs": { url.trim_start_matches("/v1/blobs/"): file } }));

        let range = exchange["range"]
            .as_str()
            .map(|range| format!("Range: {range}\r\n"));
        let mut stream = TcpStream::connect(host).expect("connected");
        write!(
            stream,
            "GET {url} HTTP/1.0\r\n{}\r\n",
            range.unwrap_or_default()
        )
        .expect("sent");
        let mut reply = String::new();
        stream.read_to_string(&mut reply).expect("received");

        let (head, body) = reply.split_once("\r\n\r\n").expect("a head");
        assert!(
            head.starts_with(&format!("HTTP/1.0 {} ", exchange["status"])),
            "{exchange}"
        );
        let body: Value = serde_json::from_str(body).unwrap_or_default();
        assert_eq!(body["error"]["details"][0]["reason"], exchange["reason"]);
        for name in ["content-range", "content-type", "cache-control", "etag"] {
            let value = head
                .lines()
                .find_map(|line| line.strip_prefix(&format!("{name}: ")));
            assert_eq!(value, exchange["headers"][name].as_str(), "{exchange}");
        }
    }
}

#[test]
fn fetch_escapes_and_redacts_the_error_message_of_a_server() {
    for body in [
        r#"{"error": {"message": "over quota\n\u001b[2J SECRET"}}"#,
        "<?xml?><Error><Code>No</Code><Message>over quota\n\x1b[2J SECRET</Message></Error>",
        "over quota\n\x1b[2J SECRET",
    ] {
        let server = Scripted::start(move |_| answer(403, body));
        fetch_from(&format!("{}/?token=SECRET", server.url()))
            .refused(3, &[r"over quota \u{1b}[2J ***"]);
    }
}

#[test]
fn fetch_rejects_a_snapshot_that_is_older_than_the_first_available_event() {
    let network = Network::new();
    let by_blob_id = format!("--n-shards 10 --expect-blob-id={}", network.good);
    for proof in ["--certified", &by_blob_id] {
        network
            .fetching(&format!(
                "fetch {proof} --first-available-event 999999999 -o out.bin"
            ))
            .refused(1, &["too old", "hint: a newer snapshot is needed"]);
    }
}
