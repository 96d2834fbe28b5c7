//! Plain HTTP to this machine goes through no proxy, which could read its password.

use super::{FETCH, KEYS, SECRET, bucket, published, shell};
use crate::scripted::{Scripted, answer, file, with_header};

#[test]
fn proxy_gets_no_plain_http_request_for_this_machine() {
    let dir = published();
    let root = dir.path().join("store");
    let store = Scripted::start(move |request| file(request, &root.join(&request.path)));
    let proxy = Scripted::start(|_| answer(403, ""));

    let url = format!("http://user:{SECRET}@{}", store.host);
    for line in [
        format!("{FETCH} {url}"),
        format!("fetch -o out.bin --force --n-shards 10 --peer {url}"),
    ] {
        // A finished download would not be repeated.
        let _ = std::fs::remove_file(dir.path().join("out.bin"));
        shell(&dir, &format!("http_proxy={} {line}", proxy.url())).exits(0);
    }
    assert_eq!(proxy.heads(), [""; 0]);
}

#[test]
fn proxy_gets_no_request_for_a_bucket_or_a_publisher_on_this_machine() {
    let dir = published();
    let proxy = Scripted::start(|_| answer(403, ""));
    let run = |line: String| shell(&dir, &format!("http_proxy={} {line}", proxy.url()));

    let endpoint = bucket(&dir, |_| None).url();
    let fetch = "fetch -o out.bin --n-shards 10 --peer s3://bucket";
    run(format!("{KEYS} AWS_ENDPOINT_URL={endpoint} {fetch}")).exits(0);

    let publisher = Scripted::start(|_| answer(401, ""));
    let publish = "publish 11.bin --n-shards 10 --to";
    run(format!("{publish} walrus+{}", publisher.url())).exits(3);
    assert!(!publisher.heads().is_empty());
    assert_eq!(proxy.heads(), [""; 0]);
}

#[test]
fn proxy_gets_a_request_that_a_mirror_on_this_machine_redirects_to_another() {
    let dir = published();
    let root = dir.path().join("store");
    let mirror = Scripted::start(|request| {
        with_header(302, &format!("Location: http://far.test/{}", request.path))
    });
    // The proxy sees the complete URL, and no name is resolved.
    let proxy = Scripted::start(move |request| {
        let name = request.path.strip_prefix("http://far.test/");
        name.map_or(answer(403, ""), |name| file(request, &root.join(name)))
    });

    let line = format!("http_proxy={} {FETCH} {}", proxy.url(), mirror.url());
    shell(&dir, &line).exits(0);
}

#[test]
fn proxy_is_not_bypassed_if_another_machine_redirects_to_this_one() {
    let dir = published();
    let local = Scripted::start(|_| answer(404, ""));
    let redirect = format!("Location: {}/file", local.url());
    let proxy = Scripted::start(move |request| {
        if request.path.starts_with("http://far.test/") {
            return with_header(302, &redirect);
        }
        answer(403, "")
    });

    let line = format!("http_proxy={} {FETCH} http://far.test", proxy.url());
    shell(&dir, &line).refused(3, &["403", "through the proxy"]);
    assert_eq!(local.heads(), [""; 0]);
}

#[test]
fn proxy_of_a_provider_gets_no_plain_http_request_for_this_machine() {
    let dir = published();
    let proxy = Scripted::start(|_| answer(403, ""));
    let endpoint = bucket(&dir, |_| None).url();

    let variables = format!("AWS_PROXY_URL={} AWS_ENDPOINT_URL={endpoint}", proxy.url());
    let fetch = "fetch -o out.bin --n-shards 10 --peer s3://bucket";
    shell(&dir, &format!("{KEYS} {variables} {fetch}")).exits(0);
    assert_eq!(proxy.heads(), [""; 0]);
}
