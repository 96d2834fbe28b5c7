//! A seeded property test: no value of a variable, a profile or a store's URL causes a panic.
//!
//! Each case changes one value of a healthy set-up. A child process reads the settings from its
//! environment, and lets the library prepare its requests, which is where the library would panic.
//! Nothing is sent: the library gets [`Offline`] instead of an HTTP client, and has no other way to
//! the network.

use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, ObjectStoreExt as _, ObjectStoreScheme};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use test_support::sweep;

use super::{Settings, build_store, ignored_settings};
use crate::location::Location;
use crate::net;

/// The name under which a set-up has the store's URL. It is passed to the child as a variable.
const STORE: &str = "TEST_STORE";

/// The child prints this for each request that the library has prepared.
const PREPARED: &str = "a request was prepared";

/// Healthy set-ups, as words of the form `NAME=VALUE`. A name in lower case is a setting of the AWS
/// profile, and any other name is a variable. The file `token` exists.
const SET_UPS: [&str; 24] = [
    "TEST_STORE=s3://bucket/prefix AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret \
     AWS_SESSION_TOKEN=token AWS_REGION=eu-west-1",
    "TEST_STORE=s3://tenant%3AOld_Bucket AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret \
     AWS_ENDPOINT_URL=http://[::1]:9/s3/ AWS_DEFAULT_REGION=rack_1:a",
    "TEST_STORE=s3://my.bucket AWS_SKIP_SIGNATURE=true AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true",
    "TEST_STORE=s3://bucket AWS_SKIP_SIGNATURE=true AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true \
     AWS_ENDPOINT_URL_S3=https://s3.test",
    "TEST_STORE=s3://bucket--use1-az4--x-s3 AWS_S3_EXPRESS=true AWS_ACCESS_KEY_ID=id \
     AWS_SECRET_ACCESS_KEY=secret AWS_REGION=us-east-1 AWS_ENDPOINT=https://s3.test",
    "TEST_STORE=s3://bucket AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret \
     AWS_SERVER_SIDE_ENCRYPTION=aws:kms AWS_SSE_KMS_KEY_ID=key AWS_DEFAULT_CONTENT_TYPE=a/b",
    "TEST_STORE=s3://bucket AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=arn:aws:iam::1:role/a \
     AWS_ROLE_SESSION_NAME=name AWS_REGION=us-east-1 AWS_ENDPOINT_URL=https://s3.test",
    "TEST_STORE=s3://bucket web_identity_token_file=token role_arn=arn \
     AWS_ENDPOINT_URL_STS=https://sts.test",
    "TEST_STORE=s3://bucket AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/v2/credentials",
    "TEST_STORE=s3://bucket AWS_CONTAINER_CREDENTIALS_FULL_URI=http://role.test/v1 \
     AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token",
    "TEST_STORE=s3://bucket AWS_EC2_METADATA_SERVICE_ENDPOINT=http://role.test/",
    "TEST_STORE=s3://bucket aws_access_key_id=id aws_secret_access_key=secret \
     aws_session_token=token region=us-east-1 AWS_PROFILE=default AWS_CONFIG_FILE=~/.aws/config",
    "TEST_STORE=s3://bucket aws_access_key_id=id aws_secret_access_key=secret \
     endpoint_url=https://s3.test s3.addressing_style=virtual",
    "TEST_STORE=gs://bucket/prefix GOOGLE_BEARER_TOKEN=token GOOGLE_BASE_URL=http://gs.test \
     GCE_METADATA_HOST=",
    concat!(
        r#"TEST_STORE=gs://bucket GOOGLE_SERVICE_ACCOUNT_KEY={"gcs_base_url":"http://gs.test","#,
        r#""disable_oauth":true,"private_key":"","private_key_id":"","client_email":""}"#
    ),
    "TEST_STORE=gs://bucket GCE_METADATA_HOST=role.test:80 GCE_METADATA_IP=127.0.0.1",
    "TEST_STORE=gs://bucket GCE_METADATA_ROOT=role.test",
    "TEST_STORE=az://container/prefix AZURE_STORAGE_ACCOUNT=account AZURE_STORAGE_KEY=c2VjcmV0 \
     AZURE_AUTHORITY_HOST=login.test",
    "TEST_STORE=az://container?sv=1&sig=secret AZURE_STORAGE_ACCOUNT_NAME=account \
     AZURE_STORAGE_ENDPOINT=http://b\u{fc}cher.test/account",
    "TEST_STORE=az://container AZURE_STORAGE_USE_EMULATOR=true AZURE_STORAGE_SAS_TOKEN=sig=secret \
     AZURITE_BLOB_STORAGE_URL=http://127.0.0.1:9",
    "TEST_STORE=az://container AZURE_STORAGE_ACCOUNT_NAME=account AZURE_STORAGE_TOKEN=token",
    "TEST_STORE=az://container AZURE_STORAGE_ACCOUNT=account AZURE_CLIENT_ID=id \
     AZURE_CLIENT_SECRET=secret AZURE_TENANT_ID=tenant.test \
     AZURE_AUTHORITY_HOST=https://login.test/",
    "TEST_STORE=az://container AZURE_STORAGE_ACCOUNT=account AZURE_CLIENT_ID=id \
     AZURE_MSI_ENDPOINT=http://role.test IDENTITY_HEADER=secret",
    "TEST_STORE=az://container AZURE_STORAGE_ACCOUNT=account \
     AZURE_FABRIC_TOKEN_SERVICE_URL=https://role.test AZURE_FABRIC_WORKLOAD_HOST=host \
     AZURE_FABRIC_SESSION_TOKEN=token AZURE_FABRIC_CLUSTER_IDENTIFIER=id",
];

/// Texts that URLs or headers reject or treat specially.
const ODD_TEXTS: [&str; 30] = [
    "", " ", "\n", "\r", "\t", "\u{1}", "\u{7f}", "\u{a0}", "\u{fc}", "`", "<", "\"", "\\", "^",
    "{", "|", "[", "]", "%", "%zz", "%0A", "#", "?", "@", ":", ":99999", "/", "..", "xn--", ".1",
];

/// Stands in for the HTTP client, and fails each request without sending it.
#[derive(Debug)]
struct Offline;

impl HttpConnector for Offline {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Self))
    }
}

impl HttpService for Offline {
    fn call<'a: 'b, 'b>(
        &'a self,
        _: HttpRequest,
    ) -> BoxFuture<'b, Result<HttpResponse, HttpError>> {
        println!("{PREPARED}");
        let error = HttpError::new(HttpErrorKind::Unknown, io::Error::other("offline"));
        Box::pin(async { Err(error) })
    }
}

/// The child process of a case. It does nothing in an ordinary test run.
#[test]
fn subprocess_helper_for_the_bucket_settings_tests() {
    let Ok(Ok(location)) = env::var(STORE).map(|store| store.parse()) else {
        return;
    };
    println!("{location}: {:?}", ignored_settings(&location));
    if let Location::Bucket(url) = location
        && let Err(message) = prepare_requests(&url)
    {
        println!("{message}");
    }
}

/// Does what `Bucket::open` does, but without the network, and prepares a few kinds of request.
fn prepare_requests(url: &url::Url) -> Result<(), String> {
    let (_, prefix) = ObjectStoreScheme::parse(url).map_err(|error| error.to_string())?;
    let (settings, _) = Settings::read(url, 0)?;
    let store = build_store(&settings, Offline);
    let store = store.map_err(|error| super::error::explain(&error, &settings.secrets()))?;

    let file = prefix.clone().join("file");
    net::runtime().expect("a runtime").block_on(async {
        assert!(store.get(&file).await.is_err());
        assert!(store.put(&file, "content".into()).await.is_err());
        let listed = store.list(Some(&prefix)).next().await;
        assert!(listed.is_some_and(|listed| listed.is_err()));
    });
    Ok(())
}

/// Runs cases in child processes.
struct Cases {
    child: Command,
    home: tempfile::TempDir,
}

impl Cases {
    fn new() -> Self {
        let home = tempfile::tempdir().expect("a directory");
        fs::create_dir(home.path().join(".aws")).expect("created");
        fs::write(home.path().join("token"), "token").expect("written");
        let helper = "bucket::panic_tests::subprocess_helper_for_the_bucket_settings_tests";
        let child = test_support::child(helper);
        Self { child, home }
    }

    fn home(&self) -> &Path {
        self.home.path()
    }

    /// Asserts that `values` cause no panic, and returns what the child has printed.
    fn run(&mut self, values: &[(&str, &str)]) -> String {
        let home = self.home.path();
        self.child.current_dir(home).env_clear().env("HOME", home);
        let mut profile = "[default]\n".to_owned();
        for (name, value) in values {
            if name.starts_with(char::is_lowercase) {
                profile += &format!("{name} = {value}\n");
            } else {
                self.child.env(name, value);
            }
        }
        fs::write(home.join(".aws/config"), profile).expect("written");

        let output = self.child.output().expect("started");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{stderr:.500}\n{values:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

fn values_of(set_up: &str) -> Vec<(&str, &str)> {
    let words = set_up.split(' ');
    words
        .map(|word| word.split_once('=').expect("NAME=VALUE"))
        .collect()
}

/// Generates variants of `value`, in which an odd text is inserted or replaces a part.
fn variants_of(value: &str) -> impl Strategy<Value = String> {
    let odd_text = prop_oneof![
        12 => select(&ODD_TEXTS[..]).prop_map(str::to_owned),
        2 => "[^\\x00]{1,4}",
        // These are just under the limit of a value, and over the limit of a URL.
        1 => select(vec!["{".repeat(4000), "a".repeat(70_000)]),
    ];
    let characters: Vec<char> = value.chars().collect();
    let removed_length = select(&[0, 0, 1, usize::MAX][..]);

    (any::<Index>(), removed_length, odd_text).prop_map(move |(at, removed_length, odd_text)| {
        let (before, after) = characters.split_at(at.index(characters.len() + 1));
        let after: String = after.iter().skip(removed_length).collect();
        format!("{}{odd_text}{after}", String::from_iter(before))
    })
}

#[test]
fn bucket_settings_never_cause_a_panic() {
    let mut cases = Cases::new();
    let mut runner = TestRunner::deterministic();
    for healthy in SET_UPS.map(values_of) {
        for (index, (_, value)) in healthy.iter().enumerate() {
            let variants = variants_of(value);
            for _ in 0..sweep::size(8, 60) {
                let variant = variants.new_tree(&mut runner).expect("a value").current();
                let mut values = healthy.clone();
                values[index].1 = &variant;
                cases.run(&values);
            }
        }
    }
}

#[test]
fn bucket_settings_of_healthy_set_ups_are_accepted() {
    let mut cases = Cases::new();
    for set_up in SET_UPS {
        let printed = cases.run(&values_of(set_up));
        assert!(printed.contains(PREPARED), "{set_up}: {printed}");
    }
}

#[test]
fn bucket_settings_that_would_cause_a_panic_are_named_in_the_error() {
    let mut cases = Cases::new();
    fs::write(cases.home().join("echoed"), "token\n").expect("written");
    for (set_up, expected) in [
        ("TEST_STORE=s3://a`b", "the bucket's name"),
        (
            "TEST_STORE=s3://a{b AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true",
            "the bucket's name",
        ),
        (
            &format!("TEST_STORE=gs://a/{}", "b".repeat(70_000)),
            "4 KiB",
        ),
        ("TEST_STORE=s3://bucket region=us<1", "AWS_REGION"),
        ("TEST_STORE=s3://bucket AWS_REGION=xn--", "AWS_REGION"),
        (
            "TEST_STORE=s3://bucket AWS_ENDPOINT_URL=http://s3.test/<bucket>",
            "AWS_ENDPOINT_URL",
        ),
        (
            "TEST_STORE=s3://bucket AWS_CONTAINER_CREDENTIALS_FULL_URI=http://role.test \
             AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=echoed",
            "has a line end",
        ),
        (
            r#"TEST_STORE=gs://bucket GOOGLE_SERVICE_ACCOUNT_KEY={"gcs_base_url":"<url>"}"#,
            "gcs_base_url",
        ),
        (
            "TEST_STORE=gs://bucket GCE_METADATA_HOST=role.test\n",
            "GCE_METADATA_HOST",
        ),
        (
            "TEST_STORE=az://container AZURE_STORAGE_ACCOUNT=a IDENTITY_HEADER=secret\n",
            "IDENTITY_HEADER",
        ),
    ] {
        let printed = cases.run(&values_of(set_up));
        let is_rejected = printed.contains(expected) && !printed.contains(PREPARED);
        assert!(is_rejected, "{set_up:.200}: {printed:.500}");
    }
}
