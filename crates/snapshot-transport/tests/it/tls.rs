//! Tests that each faulty certificate of a real TLS server is explained in words.

use std::io::BufReader;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use test_support::scripted::{Request, answer, listen};

use crate::publish::program::fetching;

/// Creates a CA, and one certificate for each fault. All of them have the key `key`.
const CERTIFICATES: &str = r"
    openssl ecparam -genkey -name prime256v1 -noout -out key
    new() { name=$1; shift; openssl req -x509 -key key -subj /CN=$name -out $name.pem $@; }
    server='-addext basicConstraints=CA:FALSE -addext subjectAltName'
    new ca
    new intermediate -CA ca.pem -CAkey key
    new incomplete -CA intermediate.pem -CAkey key $server=IP:127.0.0.1
    new other-name -CA ca.pem -CAkey key $server=DNS:other.example.com
    new no-name -CA ca.pem -CAkey key -addext basicConstraints=CA:FALSE
    new self-signed $server=IP:127.0.0.1
    new self-signed-ca -addext subjectAltName=IP:127.0.0.1

    printf '[ca]\ndefault_ca=ca\ndatabase=index\nrand_serial=yes\npolicy=any\n' > config
    printf 'copy_extensions=copy\n[any]\nCN=supplied\n' >> config
    touch index
    dated() {
        openssl req -new -key key -subj /CN=$1 $server=IP:127.0.0.1 -out request
        openssl ca -batch -config config -cert ca.pem -keyfile key -md sha256 -outdir . \
            -in request -out $1.pem -startdate $2 -enddate $3
    }
    dated expired 20200101000000Z 20200401000000Z
    dated future 21000101000000Z 21000401000000Z
";

/// Starts a server that has no files, with the certificate `name` in `dir`. Returns its URL.
fn serve(dir: &Path, name: &str) -> String {
    let certificate = CertificateDer::from_pem_file(dir.join(format!("{name}.pem")));
    let key = PrivateKeyDer::from_pem_file(dir.join("key")).expect("a key");
    #[expect(deprecated, reason = "any cryptography will do")]
    let config = ServerConfig::builder().with_no_client_auth();
    let config = config.with_single_cert(vec![certificate.expect("a certificate")], key);
    let config = Arc::new(config.expect("they belong together"));

    let address = listen(move |client| {
        let connection = ServerConnection::new(Arc::clone(&config)).expect("a connection");
        let mut reader = BufReader::new(StreamOwned::new(connection, client));
        Request::read(&mut reader)?;
        answer(404, "").send(reader.get_mut())
    });
    format!("https://{address}")
}

#[test]
fn tls_failure_names_its_cause_and_who_can_fix_it() {
    if let Err(error) = Command::new("openssl").arg("version").output() {
        return test_support::skip(&format!("openssl: {error}"));
    }
    let dir = tempfile::tempdir().expect("a directory");
    let mut script = Command::new("sh");
    script.args(["-ec", CERTIFICATES]).current_dir(&dir);
    let created = script.output().expect("started");
    assert!(created.status.success(), "{created:?}");

    for (name, cause) in [
        ("incomplete", "an incomplete chain"),
        ("self-signed", "is self-signed"),
        ("self-signed-ca", "is self-signed as a CA certificate"),
        ("other-name", "for another host name (other.example.com)"),
        ("no-name", "lists no host name"),
        ("expired", " days ago"),
        ("future", "is not valid yet"),
    ] {
        let mut fetch = fetching(&serve(dir.path(), name), &dir.path().join("fetched"), "");
        fetch.env("SSL_CERT_FILE", dir.path().join("ca.pem"));
        let stderr = fetch.output().expect("started").stderr;

        let stderr = String::from_utf8_lossy(&stderr);
        assert!(stderr.contains(cause), "{name}: {stderr}");
        assert!(stderr.contains("operator must"), "{name}: {stderr}");
    }
}
