//! Mirrors, aggregators, publishers and buckets as they really behave, and the secrets that
//! requests to them contain.

mod endpoints;
mod loopback;
mod proxies;

use std::fs;
use std::path::Path;

use test_support::fast_clock;

use crate::prune::of_epoch;
use crate::scripted::{Answer, Request, Scripted, answer, file, with_header};
use crate::support::ten_shards::{command, with_ten_shards};
use crate::support::{Outcome, TempDir, blob_snapshot, fixture, run, temp_dir};

const FETCH: &str =
    "fetch -o out.bin --force --expect-blob-id T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U --from";
const SECRET: &str = "opensesame";
/// `user:opensesame` in base64.
const BASIC: &str = "dXNlcjpvcGVuc2VzYW1l";
const KEYS: &str = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=hunter22";

/// A directory with `11.bin`, and a `store` that has it.
fn published() -> TempDir {
    let dir = temp_dir();
    fs::create_dir(dir.path().join("store")).expect("created");
    of_epoch(dir.path(), 11);
    command(dir.path(), "publish 11.bin --to store").exits(0);
    dir
}

/// Runs `line`, which may start with variables. No other variables are set, and the metadata
/// service is a closed local port.
#[track_caller]
fn shell(dir: &TempDir, line: &str) -> Outcome {
    let mut command = blob_snapshot();
    command.current_dir(dir).env_clear().env("HOME", dir.path());
    command.env("AWS_METADATA_ENDPOINT", "http://127.0.0.1:9");
    command.envs(fast_clock::variable());
    let line = with_ten_shards(line);
    let mut words = line.split_whitespace().peekable();
    while let Some((name, value)) = words.peek().and_then(|it| it.split_once('=')) {
        command.env(name, value);
        words.next();
    }
    run(command.args(words))
}

#[track_caller]
fn assert_no_secret(text: &str) {
    assert!(
        !text.contains(&SECRET[..5]) && !text.contains(BASIC),
        "{text}"
    );
}

/// A bucket with the files of `store`. `quirk` answers first.
fn bucket(
    dir: &TempDir,
    quirk: impl Fn(&Request) -> Option<Answer> + Send + Sync + 'static,
) -> Scripted {
    let root = dir.path().join("store");
    Scripted::start(move |request| {
        let key = request.path.trim_start_matches("bucket/");
        quirk(request).unwrap_or_else(|| answer_as_bucket(&root, key, request))
    })
}

/// The answer to a `request` for the file `key` of a bucket whose files are in `root`.
fn answer_as_bucket(root: &Path, key: &str, request: &Request) -> Answer {
    let path = root.join(key);
    match request.method.as_str() {
        _ if request.query.contains("list-type") => listing(root),
        "PUT" => {
            fs::write(path, &request.body).expect("written");
            with_header(200, "ETag: \"1\"")
        }
        "DELETE" => {
            fs::remove_file(path).expect("removed");
            answer(204, "")
        }
        "POST" => answer(405, "<Error><Code>MethodNotAllowed</Code></Error>"),
        _ => file(request, &path),
    }
}

fn listing(root: &Path) -> Answer {
    let mut xml = "<ListBucketResult>".to_owned();
    let entries = |dir: &Path| {
        fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path())
    };
    for path in entries(root).flat_map(|epoch| entries(&epoch)) {
        let (key, size) = (
            path.strip_prefix(root).expect("inside"),
            path.metadata().expect("a file").len(),
        );
        xml += &format!(
            "<Contents><Key>{}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00Z</\
             LastModified></Contents>",
            key.display()
        );
    }
    answer(200, &(xml + "</ListBucketResult>"))
}

#[test]
fn fetch_does_not_forward_secrets_when_a_mirror_redirects_to_another_host() {
    let dir = published();
    let root = dir.path().join("store");
    // The second redirect stays on the other host.
    let other = Scripted::start(move |request| match request.path.strip_prefix("moved/") {
        Some(name) => file(request, &root.join(name)),
        None => with_header(
            307,
            &format!("Location: /moved/{}?{}", request.path, request.query),
        ),
    });
    let target = other.url();
    let mirror = Scripted::start(move |request| match request.path.strip_prefix("inner/") {
        _ if request.header("authorization") != Some(&format!("Basic {BASIC}")) => answer(401, ""),
        Some(name) => with_header(
            302,
            // The query is reordered, embedded in another parameter, and part of the target's own
            // parameter.
            &format!("Location: {target}/{name}?n=1&rd=%2F%3Fkey%3D{SECRET}&own=1&key={SECRET}"),
        ),
        None => with_header(
            301,
            &format!("Location: /inner/{}?{}", request.path, request.query),
        ),
    });
    shell(
        &dir,
        &format!(
            "{FETCH} http://user:{SECRET}@{}/?key={SECRET}&n=1",
            mirror.host
        ),
    )
    .exits(0);
    assert!(other.heads().iter().all(|head| head.contains("?own=1 ")));
    assert_no_secret(&other.heads().concat());
}

#[test]
fn fetch_refuses_a_redirect_to_another_host_if_the_new_url_path_contains_a_secret() {
    let dir = published();
    for (query, path, is_followed) in [
        (
            format!("key={SECRET}"),
            format!("%2F%3Fkey%3D{SECRET}"),
            false,
        ),
        (format!("key={SECRET}"), SECRET.to_owned(), false),
        (
            "key=short".to_owned(),
            "%2F%3Fkey%3Dshort".to_owned(),
            false,
        ),
        (
            "download&network=testnet".to_owned(),
            "download/testnet".to_owned(),
            true,
        ),
    ] {
        let other = Scripted::start(|_| answer(404, ""));
        let location = format!("Location: {}/{path}", other.url());
        let mirror = Scripted::start(move |_| with_header(302, &location));
        let stderr = shell(&dir, &format!("{FETCH} {}/?{query}", mirror.url())).stderr;
        assert_no_secret(&stderr);
        assert_eq!(other.heads().is_empty(), !is_followed, "{path}");
        assert_eq!(stderr.contains("to another host"), !is_followed, "{stderr}");
    }
}

#[test]
fn fetch_and_publish_do_not_forward_access_tokens_when_redirected_to_another_host() {
    let dir = published();
    let other = bucket(&dir, |_| None);
    let target = other.url();
    let first = Scripted::start(move |request| {
        with_header(303, &format!("Location: {target}/{}", request.path))
    });
    let url = first.url();
    let azure = format!("AZURE_STORAGE_ACCOUNT_NAME=a AZURE_ENDPOINT={url}");
    for line in [
        format!("AWS_ENDPOINT_URL={url} {KEYS} AWS_SESSION_TOKEN={SECRET} {FETCH} s3://bucket"),
        format!("{azure} AZURE_STORAGE_SAS_TOKEN=sig={SECRET} {FETCH} az://bucket"),
        format!("WALRUS_PUBLISHER_TOKEN={SECRET} publish 11.bin --to walrus+{url}/?key={SECRET}"),
    ] {
        assert_no_secret(&shell(&dir, &line).refused(3, &["final"]).stderr);
    }
    let both = format!(
        "WALRUS_PUBLISHER_TOKEN={SECRET} publish 11.bin --to walrus+{url} --to walrus+{}",
        other.url()
    );
    shell(&dir, &both).refused(2, &["several publishers"]);
    assert_eq!(other.heads(), [""; 0]);
    shell(&dir, &format!("AWS_ENDPOINT_URL={url} {FETCH} s3://bucket")).exits(0);
}

#[test]
fn fetch_and_publish_do_not_print_secrets_that_a_server_echoes_in_its_response() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = published();
    let echo = |status| {
        Scripted::start(move |request| {
            let header = |name| {
                request
                    .header(name)
                    .filter(|it| it.len() < 50)
                    .unwrap_or_default()
            };
            let (query, token) = (&request.query, header("x-amz-security-token"));
            let page = format!("<html>denied {query} {token} {}", header("authorization"));
            let headers = "ETag: 1\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";
            Answer(status, headers.to_owned(), page.into())
        })
    };
    let servers = [echo(200), echo(403)];
    let [page, denial] = servers.each_ref().map(|it| &it.host);
    let azure = format!("AZURE_STORAGE_ACCOUNT_NAME=a AZURE_ENDPOINT=http://{denial}");
    for line in [
        format!("{FETCH} http://user:{SECRET}@{page}/?key={SECRET}"),
        format!(
            "{FETCH} walrus+http://{page}/?{}&key={SECRET}",
            "x".repeat(102)
        ),
        format!("publish 11.bin --to walrus+http://user:{SECRET}@{denial}/?key={SECRET}"),
        format!("WALRUS_PUBLISHER_TOKEN={SECRET} publish 11.bin --to walrus+http://{denial}"),
        format!(
            "AWS_ENDPOINT_URL=http://{denial} {KEYS} AWS_SESSION_TOKEN={SECRET} publish 11.bin \
             --to s3://bucket"
        ),
        format!(
            "AWS_ENDPOINT_URL=http://{page} {KEYS} AWS_SESSION_TOKEN={SECRET} publish 11.bin --to \
             s3://bucket"
        ),
        format!(
            "AWS_ENDPOINT_URL=http://{page} {KEYS} AWS_SESSION_TOKEN={SECRET} {FETCH} s3://bucket"
        ),
        format!("{azure} AZURE_STORAGE_SAS_TOKEN=sig={SECRET} publish 11.bin --to az://bucket"),
    ] {
        let outcome = shell(&dir, &format!("{line} --json")).exits(3);
        assert!(
            outcome.stderr.contains("denied"),
            "{line}: {}",
            outcome.stderr
        );
        assert_no_secret(&(outcome.text() + &outcome.stderr));
    }
}

#[test]
fn errors_hide_secrets_of_mistyped_urls() {
    let dir = published();
    for line in [
        format!("{FETCH} ftp://user:{SECRET}@127.0.0.1:9/"),
        format!("{FETCH}=http://user:{SECRET}/x@127.0.0.1:9/"),
        format!("{FETCH} 127.0.0.1:9/?key={SECRET}"),
        format!("{FETCH} ftp://127.0.0.1:9/?key=a@{SECRET}"),
        format!("{FETCH} ftp://127.0.0.1:9/?a@{SECRET}"),
        format!("{FETCH} user:{SECRET}@127.0.0.1:9"),
        format!("{FETCH} http:user:{SECRET}@127.0.0.1:9"),
        format!("{FETCH} s3:{SECRET}@bucket"),
        format!("{FETCH} store http://{SECRET}@127.0.0.1:9"),
        format!("verify http://127.0.0.1:9/a.bin?sig={SECRET}"),
        // Messages escape these characters.
        format!("verify http://127.0.0.1:9/a.bin?sig={SECRET}\u{1a}"),
        format!("{FETCH} 127.0.0.1:9/?key={SECRET}\"\\\u{1a}"),
        format!(
            "AWS_ENDPOINT_URL=http://user:{SECRET}@127.0.0.1:9 {KEYS} prune s3://bucket --keep 1"
        ),
    ] {
        for json in ["", "--json"] {
            let outcome = shell(&dir, &format!("{line} {json}"));
            assert!(outcome.stderr.contains("error"), "{line}");
            assert_no_secret(&(outcome.text() + &outcome.stderr));
        }
    }
}

#[test]
fn prune_deletes_old_snapshots_from_a_bucket_that_supports_only_part_of_the_s3_api() {
    type Quirk = fn(&str) -> Option<Answer>;
    let quirks: [(Quirk, i32); 4] = [
        (|_| Some(answer(501, "")), 0),
        (|_| Some(answer(400, "<Code>NotImplemented</Code>")), 0),
        (|tag| tag.contains('"').then(|| answer(412, "")), 0),
        (|_| Some(answer(412, "")), 3),
    ];
    for (quirk, code) in quirks {
        let dir = published();
        of_epoch(dir.path(), 12);
        command(dir.path(), "publish 12.bin --to store").exits(0);
        let server = bucket(&dir, move |request| quirk(request.header("if-match")?));
        let line = format!(
            "AWS_ENDPOINT_URL={} {KEYS} prune s3://bucket --keep 1",
            server.url()
        );
        let outcome = shell(&dir, &line).exits(code);
        let conditional = server.heads().concat().matches("\nif-match").count();
        assert!((1..=4).contains(&conditional), "{conditional}");
        if code != 0 {
            outcome.refused(code, &["AWS_CONDITIONAL_PUT=disabled"]);
            shell(&dir, &format!("AWS_CONDITIONAL_PUT=disabled {line}")).exits(0);
        }
        assert!(!dir.path().join("store/11/snapshot_epoch_11.bin").exists());
    }
}

#[test]
fn s3_request_is_retried_in_the_region_that_the_error_response_names() {
    let dir = published();
    for (status, line) in [
        (301, format!("{FETCH} s3://bucket")),
        (400, "prune s3://bucket --keep 1".to_owned()),
    ] {
        let server = bucket(&dir, move |request| {
            let is_right = request.header("authorization")?.contains("/eu-west-3/");
            (!is_right).then(|| with_header(status, "x-amz-bucket-region: eu-west-3"))
        });
        shell(
            &dir,
            &format!("AWS_ENDPOINT_URL={} {KEYS} {line}", server.url()),
        )
        .exits(0);
    }
}

#[test]
fn fetch_from_s3_authenticates_with_the_ec2_instance_role_if_the_machine_has_one() {
    let dir = published();
    let role = r#"{"AccessKeyId":"role","SecretAccessKey":"b","Token":"c",
        "Expiration":"2999-01-01T00:00:00Z"}"#;
    for status in [200, 404, 403, 0] {
        let metadata = Scripted::start(move |request| match request.path.as_str() {
            path if path.ends_with("/name") => answer(200, role),
            _ => answer(status, "name"),
        });
        let server = bucket(&dir, |_| None);
        let (metadata, endpoint) = (metadata.url(), server.url());
        shell(
            &dir,
            &format!(
                "AWS_METADATA_ENDPOINT={metadata} AWS_ENDPOINT_URL={endpoint} {FETCH} s3://bucket"
            ),
        )
        .exits(0);
        assert_eq!(
            server.heads().concat().contains("Credential=role/"),
            status == 200
        );
    }
}

#[test]
fn s3_virtual_hosted_style_puts_the_bucket_into_the_host_name() {
    let dir = published();
    let profile = "[default]\ns3 =\n  addressing_style = virtual\n";
    fs::write(dir.path().join("config"), profile).expect("written");
    let variable = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true";
    for (setting, endpoint, expected) in [
        ("AWS_CONFIG_FILE=config", "s3.test", "my-bucket.s3.test"),
        (variable, "s3.test", "my-bucket.s3.test"),
        (variable, "my-bucket.s3.test", "my-bucket.s3.test"),
        (variable, "192.0.2.1:9", "192.0.2.1:9/my-bucket"),
        (variable, "192.0.2.1:9/my-bucket", "192.0.2.1:9/my-bucket"),
        ("", "s3.test", "s3.test/my-bucket"),
    ] {
        for name in ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"] {
            // The proxy sees the complete URL, and no name is resolved.
            let proxy = Scripted::start(|_| answer(403, ""));
            let variables = format!(
                "http_proxy={} {KEYS} {setting} {name}=http://{endpoint}",
                proxy.url()
            );
            let line = format!("{variables} publish 11.bin --to s3://my-bucket/backups");
            let stderr = shell(&dir, &line).exits(3).stderr;
            assert!(!stderr.contains("is ignored"), "{stderr}");
            let (heads, expected) = (proxy.heads(), format!(" http://{expected}/backups/"));
            assert!(
                !heads.is_empty() && heads.iter().all(|it| it.contains(&expected)),
                "{heads:?}"
            );
        }
    }
}

#[test]
fn s3_endpoint_that_ends_in_the_name_of_the_bucket_gets_a_warning() {
    let dir = published();
    let profile = "[default]\ns3 =\n  addressing_style = virtual\n";
    fs::write(dir.path().join("config"), profile).expect("written");
    let variable = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true";
    for (setting, endpoint, is_nested) in [
        ("", "s3.test/bucket", true),
        ("", "s3.test/api/bucket/", true),
        ("AWS_CONFIG_FILE=config", "s3.test/bucket", true),
        (variable, "s3.test/bucket", false),
        ("", "s3.test/my-bucket", false),
        ("", "bucket", false),
    ] {
        // The proxy sees the complete URL, and no name is resolved.
        let proxy = Scripted::start(|_| answer(403, ""));
        let line = format!(
            "http_proxy={} {KEYS} {setting} AWS_ENDPOINT_URL=http://{endpoint} publish 11.bin \
             --to s3://bucket",
            proxy.url()
        );
        let stderr = shell(&dir, &line).exits(3).stderr;
        let has_warning = stderr.contains("s3://bucket/bucket/");
        assert_eq!(has_warning, is_nested, "{setting} {endpoint}: {stderr}");
        assert!(!proxy.heads().is_empty(), "{stderr}");
    }
}

#[test]
fn fetch_from_s3_tolerates_aws_environment_variables_meant_for_other_tools() {
    let dir = published();
    let server = bucket(&dir, |_| None);
    let variables = "AWS_S3_US_EAST_1_REGIONAL_ENDPOINT=regional AWS_USE_FIPS_ENDPOINT=False \
        AWS_USE_DUALSTACK_ENDPOINT=0 AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=False \
        AWS_ENDPOINT_URL_DYNAMODB=localhost:8000 AWS_SDK_UA_APP_ID=caf\u{e9}";
    let with = |endpoint: &str| {
        shell(
            &dir,
            &format!("{variables} {KEYS} AWS_ENDPOINT_URL={endpoint} {FETCH} s3://bucket"),
        )
    };
    with(&server.url()).exits(0);
    with(&server.host).refused(3, &["AWS_ENDPOINT_URL has an invalid value"]);
}

#[test]
fn fetch_from_s3_reports_the_aws_settings_that_it_cannot_apply() {
    let dir = published();
    let server = bucket(&dir, |_| None);
    let url = server.url();
    let with = |config: &str, variables: &str| {
        fs::write(dir.path().join("config"), config).expect("written");
        // If the endpoint were ignored, the request would go to this closed port and not to Amazon.
        shell(
            &dir,
            &format!(
                "HTTPS_PROXY=http://127.0.0.1:9 AWS_CONFIG_FILE=config {variables} {FETCH} \
                 s3://bucket"
            ),
        )
    };
    with(
        &format!(
            "\u{feff}[default]\nservices = own\n[services own]\ns3 =\n  endpoint_url = {url}\n"
        ),
        "",
    )
    .exits(0);
    with("[default]\nservices = own\n", "").refused(3, &["[services own]"]);
    let default = format!("[default]\nendpoint_url = {url}\n");
    with(
        &format!("{default}role_arn = a\naws_access_key_id = b\n"),
        "",
    )
    .refused(3, &["export-credentials"]);
    let container = "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:9 \
        AWS_CONTAINER_AUTHORIZATION_TOKEN=opensesame";
    assert_no_secret(
        &with(&default, container)
            .refused(3, &["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"])
            .stderr,
    );
    let variables =
        "AWS_USE_FIPS_ENDPOINT=true AWS_SHARED_CREDENTIALS_FILE=/dev/zero SSL_CERT_FILE=/dev/zero";
    let warnings = with(&format!("{default}ca_bundle = a.pem\n"), variables)
        .exits(0)
        .stderr;
    for word in ["ca_bundle", "AWS_USE_FIPS_ENDPOINT", "limit of 16 MiB"] {
        assert!(warnings.contains(word), "{warnings}");
    }
}

#[test]
fn fetch_retries_an_aggregator_after_404() {
    let aggregator = Scripted::start(|request| match request.number {
        0..4 => answer(404, ""),
        _ => file(request, &fixture("counted.bin")),
    });
    shell(&temp_dir(), &format!("{FETCH} walrus+{}", aggregator.url())).exits(0);
}

#[test]
fn fetch_gives_up_on_a_mirror_or_bucket_after_two_timeouts() {
    if fast_clock::ran_in_child() {
        return;
    }

    std::thread::scope(|scope| {
        for from in ["URL", "s3://bucket"] {
            scope.spawn(move || {
                let server = Scripted::start(|_| answer(0, ""));
                let line = format!(
                    "AWS_ENDPOINT_URL={} {FETCH} {}",
                    server.url(),
                    from.replace("URL", &server.url())
                );
                shell(&temp_dir(), &line).refused(3, &["timed out"]);
                assert_eq!(server.heads().len(), 2);
            });
        }
    });
}

#[test]
fn publish_reports_the_original_upload_error_if_a_single_use_token_fails_on_retry() {
    let dir = published();
    let publisher = Scripted::start(|request| match request.number {
        0 => answer(504, "storage nodes are slow"),
        _ => answer(400, "the token has already been used"),
    });
    let line = format!("publish 11.bin -q --to walrus+{}", publisher.url());
    shell(&dir, &format!("WALRUS_PUBLISHER_TOKEN={SECRET} {line}"))
        .refused(3, &["nodes are slow", "single-use", "new token"]);
    shell(
        &dir,
        &format!("WALRUS_PUBLISHER_TOKEN={} {line}", "a".repeat(20_000)),
    )
    .refused(3, &["16 KiB"]);
    assert_eq!(publisher.heads().len(), 2);
}
