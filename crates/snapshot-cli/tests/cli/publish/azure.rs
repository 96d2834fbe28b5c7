//! Every command that uses a store, against Azurite, Microsoft's emulator of Azure Blob Storage.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use crate::prune::of_epoch;
use crate::support::{Outcome, TempDir, blob_snapshot, run, temp_dir};

const STORE: &str = "az://snapshots/mainnet";

/// A variable and its value.
type Credential = (&'static str, &'static str);

/// The key of the account `walrus`: "secret" in base64.
const KEY: Credential = ("AZURE_STORAGE_ACCOUNT_KEY", "c2VjcmV0");

/// A shared access signature for the entire account, signed with that key. It cannot publish,
/// because Azurite answers 500 to a batch of deletions with this kind of token.
const TOKEN: Credential = (
    "AZURE_STORAGE_SAS_TOKEN",
    "sv=2019-12-12&ss=b&srt=sco&sp=rwdlc&se=2100-01-01T00%3A00%3A00Z\
     &sig=bqSApCNTrm1daGo4XU5UtUPgtYo2ceb9UJprubUA9RY%3D",
);

/// A server that runs until this is dropped, and the directory in which commands run.
struct Azurite {
    process: Child,
    address: String,
    dir: TempDir,
}

impl Azurite {
    fn start() -> Option<Self> {
        let dir = temp_dir();
        let started = Command::new("azurite-blob")
            .args(["--blobHost", "127.0.0.1", "--blobPort", "0"])
            .args(["--disableTelemetry", "--inMemoryPersistence", "--silent"])
            .env("AZURITE_ACCOUNTS", format!("walrus:{}", KEY.1))
            .current_dir(&dir)
            .stdout(Stdio::piped())
            .spawn();
        let mut process = match started {
            Ok(process) => process,
            Err(error) => {
                test_support::skip(&format!("azurite-blob cannot start: {error}"));
                return None;
            }
        };

        let address = BufReader::new(process.stdout.as_mut().expect("piped"))
            .lines()
            .map_while(Result::ok)
            .find_map(|line| Some(line.split_once("listens on http://")?.1.to_owned()))
            .expect("Azurite prints its address");
        Some(Self {
            process,
            address,
            dir,
        })
    }

    /// Sends a request for `path` in the account, and checks the status of the answer.
    #[track_caller]
    fn answers(&self, method: &str, path: &str, query: &str, status: u16) {
        let address = &self.address;
        let request = format!(
            "{method} /walrus/{path}?{}{query} HTTP/1.0\r\nHost: {address}\r\n\r\n",
            TOKEN.1
        );
        let mut connection = TcpStream::connect(address).expect("it listens");
        connection.write_all(request.as_bytes()).expect("sent");

        let mut answer = String::new();
        connection.read_to_string(&mut answer).expect("received");
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")),
            "{answer}"
        );
    }

    #[track_caller]
    fn run(&self, credential: Credential, line: &str) -> Outcome {
        let endpoint = format!("http://{}/walrus", self.address);
        run(blob_snapshot()
            .current_dir(&self.dir)
            .env_clear()
            .env("HOME", self.dir.path())
            .env("AZURE_STORAGE_ACCOUNT_NAME", "walrus")
            .env("AZURE_STORAGE_ENDPOINT", &endpoint)
            // No test may ask the metadata service of its machine.
            .env("AZURE_MSI_ENDPOINT", &endpoint)
            .envs([credential])
            .args(line.split(' ')))
    }
}

impl Drop for Azurite {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// This is one test, because Azurite takes seconds to start.
#[test]
fn azure_store_works_with_every_command() {
    let Some(azure) = Azurite::start() else {
        return;
    };
    let dir = azure.dir.path();
    let publish = |credential, epoch| {
        of_epoch(dir, epoch);
        azure.run(
            credential,
            &format!("publish {epoch}.bin --to {STORE} --n-shards 10"),
        )
    };

    let no_container = publish(KEY, 10).refused(3, &["check the bucket name"]);
    azure.answers("PUT", "snapshots", "&restype=container", 201);
    let wrong_key = publish((KEY.0, "d3Jvbmc="), 10).refused(3, &["its key or token"]);
    let anonymous = publish(("AZURE_SKIP_SIGNATURE", "true"), 10).exits(3);
    for error in [no_container, wrong_key, anonymous] {
        assert!(!error.stderr.contains("bucket needs"), "{}", error.stderr);
        assert!(!error.stderr.contains(r"\n"), "{}", error.stderr);
    }

    publish(KEY, 10).exits(0);
    publish(KEY, 11).exits(0);
    let again = publish(KEY, 11).exits(0).text();
    assert!(again.contains("already up to date"), "{again}");

    let older = "snapshots/mainnet/10/snapshot_epoch_10.bin";
    azure.answers("HEAD", older, "", 200);
    azure.run(KEY, &format!("prune {STORE} --keep 1")).exits(0);
    azure.answers("HEAD", older, "", 404);

    let fetched = "node/snapshot_epoch_11.bin";
    fs::create_dir(dir.join("node")).expect("created");
    azure
        .run(TOKEN, &format!("fetch --peer {STORE} -o {fetched}"))
        .exits(0);
    let read = |name| fs::read(dir.join(name)).expect("a file");
    assert!(read(fetched) == read("11.bin"));

    let status = format!("status --snapshot-dir node --peer {STORE} --no-diff");
    assert!(azure.run(KEY, &status).exits(0).text().contains("agrees"));

    azure
        .run(KEY, &format!("bootstrap --peer {STORE} --db db"))
        .exits(0);
    azure.run(KEY, "digest db 11.bin --epoch 11").exits(0);
}
