//! An error names the proxy of its request, because the proxy may have refused in place of the
//! server. Only the proxy gets the name `far.test`, so no name is resolved.

use test_support::fast_clock;

use super::{FETCH, KEYS, SECRET, assert_no_secret, published, shell};
use crate::scripted::{Scripted, answer, with_header};

const PUBLISH: &str = "publish 11.bin --to";

/// Runs `line` with a proxy in `variable` that refuses every request, and asserts that the error
/// names both.
#[track_caller]
fn assert_names_proxy(variable: &str, line: &str) {
    let proxy = Scripted::start(|_| answer(403, ""));
    let line = format!("{variable}=http://user:{SECRET}@{} {line}", proxy.host);
    let stderr = shell(&published(), &line).exits(3).stderr;

    let (_, error) = stderr.split_once("error: ").expect("an error");
    let words = format!(
        "(through the proxy {}, which is set in {variable})",
        proxy.host
    );
    assert!(error.contains(&words), "{stderr}");
    assert_no_secret(&stderr);
}

#[test]
fn proxy_is_named_if_it_refuses_a_request_to_a_web_server() {
    assert_names_proxy("http_proxy", &format!("{FETCH} http://far.test"));
    assert_names_proxy("http_proxy", &format!("{FETCH} walrus+http://far.test"));
}

#[test]
fn proxy_is_named_if_it_refuses_a_tunnel_to_a_web_server() {
    if fast_clock::ran_in_child() {
        return;
    }

    assert_names_proxy("https_proxy", &format!("{FETCH} https://far.test"));
    let from_peer = "fetch -o out.bin --n-shards 10 --peer https://far.test";
    assert_names_proxy("https_proxy", from_peer);
}

#[test]
fn proxy_is_named_if_it_refuses_a_request_or_a_tunnel_to_a_bucket() {
    if fast_clock::ran_in_child() {
        return;
    }

    for scheme in ["http", "https"] {
        for command in [FETCH, PUBLISH] {
            let line = format!("{KEYS} AWS_ENDPOINT_URL={scheme}://far.test {command} s3://bucket");
            assert_names_proxy("ALL_PROXY", &line);
        }
    }
}

#[test]
fn proxy_of_a_provider_is_named_if_it_refuses_a_request_to_a_bucket() {
    let line = format!("{KEYS} AWS_ENDPOINT_URL=http://far.test {PUBLISH} s3://bucket");
    assert_names_proxy("AWS_PROXY_URL", &line);
}

#[test]
fn proxy_is_named_if_it_refuses_a_request_to_a_publisher() {
    assert_names_proxy("http_proxy", &format!("{PUBLISH} walrus+http://far.test"));
}

#[test]
fn proxy_is_named_if_it_refuses_a_tunnel_to_a_publisher() {
    // The pauses between the eight attempts add up to a minute.
    let line = format!("BLOB_SNAPSHOT_TEST_SPEEDUP=50 {PUBLISH} walrus+https://far.test");
    assert_names_proxy("https_proxy", &line);
}

#[test]
fn proxy_is_named_if_it_refuses_a_tunnel_to_a_full_node() {
    if fast_clock::ran_in_child() {
        return;
    }

    let line = "verify 11.bin --certified --network testnet --sui-rpc https://far.test";
    assert_names_proxy("https_proxy", line);
}

#[test]
fn proxy_is_named_if_it_refuses_the_target_of_a_redirect() {
    let mirror = Scripted::start(|_| with_header(302, "Location: http://far.test/file"));
    assert_names_proxy("http_proxy", &format!("{FETCH} {}", mirror.url()));
}

#[test]
fn proxy_is_not_named_if_the_request_has_bypassed_it() {
    let dir = published();
    let proxy = Scripted::start(|_| answer(403, ""));
    let server = Scripted::start(|_| answer(403, "")).url();

    for line in [
        format!("{FETCH} {server}"),
        format!("{KEYS} AWS_ENDPOINT_URL={server} {PUBLISH} s3://bucket"),
        format!("{PUBLISH} walrus+{server}"),
    ] {
        let outcome = shell(&dir, &format!("all_proxy={} {line}", proxy.url()));
        let stderr = outcome.refused(3, &["403"]).stderr;
        assert!(!stderr.contains("proxy"), "{stderr}");
    }
    assert_eq!(proxy.heads(), [""; 0]);
}

#[test]
fn proxy_is_named_without_its_query() {
    let proxy = Scripted::start(|_| answer(403, ""));
    let variable = format!("http_proxy={}/?key={SECRET}", proxy.url());
    let outcome = shell(&published(), &format!("{variable} {FETCH} http://far.test"));

    let words = format!("(through the proxy {}, which", proxy.host);
    assert_no_secret(&outcome.refused(3, &[&words]).stderr);
}

#[test]
fn proxy_gets_the_requests_for_a_bucket_but_not_for_the_credentials_of_a_container() {
    let dir = published();
    std::fs::write(dir.path().join("token"), SECRET).expect("written");
    let keys = r#"{"AccessKeyId": "of-role", "SecretAccessKey": "b", "Token": "c",
        "Expiration": "2099-01-01T00:00:00Z"}"#;
    let agent = Scripted::start(move |_| answer(200, keys));
    let proxy = Scripted::start(|_| answer(403, ""));

    // This address reaches the same local server, but does not count as loopback.
    let agent_url = agent.url().replace("127.0.0.1", "0.0.0.0");
    let line = format!(
        "http_proxy={} AWS_CONTAINER_CREDENTIALS_FULL_URI={agent_url} \
         AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token AWS_ENDPOINT_URL=http://far.test \
         inspect s3://bucket",
        proxy.url()
    );
    shell(&dir, &line).exits(3);

    let proxied = proxy.heads().concat();
    assert_no_secret(&proxied);
    assert!(proxied.contains("Credential=of-role/"), "{proxied}");
    assert!(agent.heads().concat().contains(SECRET));
}
