//! Tests credentials for the web identity of a pod. A service like Amazon's gives them over TLS,
//! and an S3 server demands them.

use std::fs;
use std::io::BufReader;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use test_support::scripted::{Request, answer, listen};

use super::buckets::{BUCKET_URL, KEY, on_disk};
use super::program::{fetch_command, publish_command, run_publish};
use crate::snapshots::made;

/// The parameters that the service expects, as the library encodes them in an address.
const REQUEST: [&str; 3] = [
    "Action=AssumeRoleWithWebIdentity",
    "RoleArn=arn%3Aaws%3Aiam%3A%3A123456789012%3Arole%2Freader",
    "WebIdentityToken=t0ken",
];

/// Makes an authority `ca.pem` in `dir`, and a certificate of it for this machine, `server.pem`.
/// False if `openssl` is not installed, but never in CI.
fn certify(dir: &Path) -> bool {
    let openssl = |name: &str, options: &[&str]| {
        let mut command = Command::new("openssl");
        command.args("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split(' '));
        command
            .args(["-subj", &format!("/CN={name}")])
            .args(options);
        command.args([
            "-keyout",
            &format!("{name}.key"),
            "-out",
            &format!("{name}.pem"),
        ]);
        command.current_dir(dir).output()
    };
    match openssl("ca", &[]) {
        Err(error) => {
            test_support::skip(&format!("openssl: {error}"));
            return false;
        }
        made => assert!(made.expect("started").status.success()),
    }
    let options = "-CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext \
        basicConstraints=CA:FALSE";
    let options: Vec<&str> = options.split(' ').collect();
    let made = openssl("server", &options).expect("started");
    assert!(made.status.success(), "{made:?}");
    true
}

#[test]
fn ca_certificates_are_read_from_ssl_cert_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let other = tempfile::tempdir().expect("a directory");
    if !certify(dir.path()) || !certify(other.path()) {
        return;
    }
    let service = token_service(dir.path());
    let authority = fs::read(dir.path().join("ca.pem")).expect("made");
    // Editors on Windows save a file like this, with a byte order mark.
    let text = String::from_utf8(authority)
        .expect("PEM")
        .replace('\n', "\r\n");
    let marked = dir.path().join("marked.pem");
    fs::write(&marked, format!("\u{feff}{text}")).expect("written");
    for (file, expected) in [
        (marked, "status: 400"),
        (other.path().join("ca.pem"), "unset SSL_CERT_FILE"),
        (
            dir.path().join("missing"),
            "missing, which SSL_CERT_FILE names",
        ),
    ] {
        let mut fetching = fetch_command(&service, &dir.path().join("fetched"), "");
        let ended = fetching.env("SSL_CERT_FILE", &file).output();
        let ended = ended.expect("started");
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert!(stderr.contains(expected), "{}: {stderr}", file.display());
    }
}

/// Starts the service with the certificate in `dir`. It gives the credentials that [`on_disk`]
/// wants. Returns its address.
fn token_service(dir: &Path) -> String {
    let certificate = CertificateDer::from_pem_file(dir.join("server.pem")).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(dir.join("server.key")).expect("a key");
    #[expect(deprecated, reason = "the test server can use the default provider")]
    let config = ServerConfig::builder().with_no_client_auth();
    let config = config.with_single_cert(vec![certificate], key);
    let config = Arc::new(config.expect("they belong together"));
    let address = listen(move |client| {
        let connection = ServerConnection::new(Arc::clone(&config)).expect("a connection");
        let mut reader = BufReader::new(StreamOwned::new(connection, client));
        // A client that does not trust the certificate hangs up.
        let request = Request::read(&mut reader)?;
        let (status, body) = match REQUEST.iter().all(|it| request.query.contains(it)) {
            true => (
                200,
                "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
                 <AccessKeyId>key</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>\
                 <SessionToken>session</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>\
                 </Credentials></AssumeRoleWithWebIdentityResult></\
                 AssumeRoleWithWebIdentityResponse>",
            ),
            false => (
                400,
                "<ErrorResponse><Error><Type>Sender</Type><Code>InvalidIdentityToken</Code>\
                 <Message>No such token</Message></Error></ErrorResponse>",
            ),
        };
        answer(status, body).send(reader.get_mut())
    });
    format!("https://{address}")
}

#[test]
fn fetch_from_s3_can_authenticate_with_an_aws_web_identity_token() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(bucket) = on_disk(KEY).filter(|_| certify(dir.path())) else {
        return;
    };
    let address = &bucket.server.address;
    let service = token_service(dir.path());
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        fs::write(&path, text).expect("written");
        path
    };
    let (right, wrong) = (write("right", "t0ken"), write("wrong", "other"));
    let missing = dir.path().join("missing");
    let role = "arn:aws:iam::123456789012:role/reader";
    let profile = format!(
        "[default]\nweb_identity_token_file = {}\nrole_arn = {role}\n",
        right.display()
    );
    write("home/.aws/config", &profile);
    let (made_at, fetched) = (dir.path().join("made"), dir.path().join("fetched"));
    fs::write(&made_at, &made().bytes).expect("written");
    run_publish(&mut publish_command(&made_at, 9, BUCKET_URL, address));

    for (home, token, role, expected) in [
        ("", Some(&right), Some(role), Ok(())),
        ("home", None, None, Ok(())),
        (
            "",
            Some(&wrong),
            Some(role),
            Err("InvalidIdentityToken: No such token"),
        ),
        ("", Some(&right), None, Err("set AWS_ROLE_ARN")),
        ("", Some(&missing), Some(role), Err("cannot read")),
    ] {
        let mut fetching = fetch_command(BUCKET_URL, &fetched, address);
        fetching
            .env_remove("AWS_ACCESS_KEY_ID")
            .env_remove("AWS_SECRET_ACCESS_KEY")
            .env("HOME", dir.path().join(home))
            .env("AWS_ENDPOINT_URL_STS", &service)
            .env("SSL_CERT_FILE", dir.path().join("ca.pem"))
            .envs(token.map(|token| ("AWS_WEB_IDENTITY_TOKEN_FILE", token)))
            .envs(role.map(|role| ("AWS_ROLE_ARN", role)));
        let ended = fetching.output().expect("started");
        let stderr = String::from_utf8_lossy(&ended.stderr);
        match expected {
            Ok(()) => {
                assert!(ended.status.success(), "{stderr}");
                assert!(fs::read(&fetched).expect("read") == made().bytes);
                fs::remove_file(&fetched).expect("removed");
            }
            Err(message) => assert!(
                !ended.status.success() && stderr.contains(message),
                "{stderr}"
            ),
        }
    }
}
