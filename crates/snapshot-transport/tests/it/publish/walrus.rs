//! Tests publishing to a server that behaves like a publisher of Walrus, limits included.

use std::cell::Cell;
use std::io::{self, BufReader, Read as _};
use std::num::{NonZeroU32, NonZeroUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use snapshot_file::{Progress, encode_blob};
use snapshot_format::BlobId;
use snapshot_transport::{Location, PublisherError, Snapshot, Stored, store_blob};
use snapshot_trust::ShardCount;
use test_support::fast_clock;
use test_support::scripted::{Answer, Request, listen};

use super::common::Sample;
use super::program::{publish_command, run_publish};
use crate::for_each_parallel;

/// The publisher's own limit.
const MAX_BODY: u64 = 10 << 20;

/// An answer without storing a blob: the status, and the body.
type Reply = (u16, &'static str);

/// The publisher takes the blob, and closes the connection.
const NO_REPLY: Reply = (0, "");

/// The body of a reply that comes only after [`pause_until_late`].
const LATE: &str = "late";

/// Simulates a publisher that works for more than five seconds of the fast clock.
fn pause_until_late() {
    fast_clock::pause(Duration::from_secs(6));
}

/// Starts a server that gives `answers`, one for each request, and then behaves like a publisher of
/// a network with `shards` shards. Returns its address, and the first lines of the requests.
fn publisher(shards: u16, answers: &'static [Reply]) -> (Location, Arc<Mutex<Vec<String>>>) {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let (log, state) = (Arc::clone(&asked), Mutex::new((answers.iter(), Vec::new())));
    let address = listen(move |client| {
        let mut reader = BufReader::new(&client);
        let request = Request::read(&mut reader)?;
        let line = request.head.lines().take(1);
        let line = Vec::from_iter(line.chain(request.header("authorization")));
        log.lock().expect("no panic").push(line.join(" "));
        let length = request.header("content-length")?.parse().ok()?;
        let (status, body) = if length > MAX_BODY {
            // A real publisher refuses a body by its length, without reading it.
            (413, "length limit exceeded".to_owned())
        } else {
            let mut body = tempfile::tempfile().expect("a file");
            io::copy(&mut reader.take(length), &mut body).expect("received");
            let (answers, stored) = &mut *state.lock().expect("no panic");
            match answers.next() {
                Some(&NO_REPLY) => return None,
                Some(&(status, LATE)) => {
                    pause_until_late();
                    (status, LATE.to_owned())
                }
                Some((status, answer)) => (*status, (*answer).to_owned()),
                None => (200, store(&body, shards, stored)),
            }
        };
        Answer(status, "Retry-After: 0\r\n".into(), body.into()).send(&mut &client)
    });
    let location = format!("walrus+http://{address}").parse();
    (location.expect("a location"), asked)
}

fn store(body: &std::fs::File, shards: u16, stored: &mut Vec<BlobId>) -> String {
    let shards = ShardCount::new(shards).expect("supported");
    let scratch = std::env::temp_dir();
    let blob = encode_blob(body, shards, &scratch, NonZeroUsize::MIN, &Progress::new());
    let id = blob.expect("encoded").blob_id();
    if stored.contains(&id) {
        return format!(r#"{{"alreadyCertified":{{"blobId":"{id}","event":{{}},"endEpoch":35}}}}"#);
    }
    stored.push(id);
    format!(
        r#"{{"newlyCreated":{{"blobObject":{{"id":"0x1","registeredEpoch":33,"blobId":"{id}",
        "size":1,"encodingType":"RS2","certifiedEpoch":33,
        "storage":{{"id":"0x2","startEpoch":33,"endEpoch":35,"storageSize":1}},"deletable":false}},
        "resourceOperation":{{}},"cost":1}}}}"#
    )
}

fn send(publisher: &Location, size: usize) -> Result<Stored, PublisherError> {
    let dir = tempfile::tempdir().expect("a directory");
    send_file(publisher, &Sample::new(dir.path(), size, 1))
}

/// Uploads `sample` to the Walrus publisher, to be stored for two epochs.
pub(crate) fn send_file(publisher: &Location, sample: &Sample) -> Result<Stored, PublisherError> {
    let snapshot = Snapshot {
        file: &sample.file,
        size: sample.metadata.length(),
        blob_id: sample.metadata.blob_id(),
    };
    let Location::Walrus(publisher) = publisher else {
        panic!("{publisher} is no publisher");
    };
    let epochs = NonZeroU32::new(2).expect("not 0");
    let delays = Cell::new(0);
    let on_delay = |_: &str| delays.update(|delays| delays + 1);
    let stored = store_blob(publisher, &snapshot, epochs, &Progress::new(), &on_delay);
    assert!(delays.get() <= 1, "it is said once");
    stored
}

#[test]
fn upload_to_a_walrus_publisher_is_retried_while_the_publisher_is_busy() {
    let busy = &[(504, ""), (429, ""), (503, r#"{"error":{"code":503}}"#)];
    let (publisher, asked) = publisher(100, busy);
    let stored = |is_new| Stored {
        is_new,
        end_epoch: Some(35),
    };
    assert_eq!(send(&publisher, 3_000_000).expect("stored"), stored(true));
    assert_eq!(send(&publisher, 3_000_000).expect("stored"), stored(false));
    let asked = asked.lock().expect("no panic");
    let line = "PUT /v1/blobs?epochs=2&permanent=true HTTP/1.1";
    assert_eq!(*asked, [line; 5]);
}

#[test]
fn upload_to_a_walrus_publisher_is_retried_after_a_timeout_of_its_proxy() {
    let (publisher, asked) = publisher(100, &[(408, ""), (524, ""), (500, "no gas")]);
    let error = send(&publisher, 1000).expect_err("refused").to_string();
    assert!(error.contains("no gas"), "{error}");
    assert_eq!(asked.lock().expect("no panic").len(), 3);
}

#[test]
fn upload_to_a_walrus_publisher_ends_after_two_attempts_that_may_have_been_paid_for() {
    let cases: [&[Reply]; 4] = [
        &[(504, ""), (504, "")],
        &[(524, ""), (524, "")],
        &[NO_REPLY, NO_REPLY],
        &[(429, ""), (504, ""), (503, ""), (503, ""), NO_REPLY],
    ];
    for_each_parallel(&cases, |answers| {
        let (publisher, asked) = publisher(100, answers);
        let error = send(&publisher, 1000).expect_err("in doubt").to_string();
        assert!(error.contains("may have paid for two uploads"), "{error}");
        assert_eq!(asked.lock().expect("no panic").len(), answers.len());
    });
}

#[test]
fn upload_to_a_walrus_publisher_ends_after_two_late_failures_of_its_proxy() {
    if fast_clock::ran_in_child() {
        return;
    }

    let (publisher, asked) = publisher(100, &[(502, LATE), (503, LATE)]);
    let error = send(&publisher, 1000).expect_err("in doubt").to_string();
    assert!(error.contains("may have paid for two uploads"), "{error}");
    assert_eq!(asked.lock().expect("no panic").len(), 2);
}

#[test]
fn upload_to_a_walrus_publisher_takes_any_late_server_error_as_in_doubt() {
    if fast_clock::ran_in_child() {
        return;
    }

    // A late 429 is not in doubt: the publisher has said that it did not take the blob.
    let (publisher, asked) = publisher(100, &[(520, LATE), (429, LATE), (599, LATE)]);
    let error = send(&publisher, 1000).expect_err("in doubt").to_string();
    assert!(error.contains("may have paid for two uploads"), "{error}");
    assert_eq!(asked.lock().expect("no panic").len(), 3);
}

#[test]
fn upload_to_a_walrus_publisher_is_retried_while_its_proxy_fails_at_once() {
    let (publisher, _) = publisher(100, &[(502, ""), (502, ""), (503, ""), (503, "")]);
    assert!(send(&publisher, 1000).expect("stored").is_new);
}

#[test]
fn upload_to_a_walrus_publisher_is_retried_after_late_failures_if_the_blob_was_not_taken() {
    if fast_clock::ran_in_child() {
        return;
    }

    // The proxy reads no body, and leaves its connections open.
    let connections = Arc::new(Mutex::new(Vec::new()));
    let accepted = Arc::clone(&connections);
    let address = listen(move |client| {
        Request::read(&mut BufReader::new(&client))?;
        let mut accepted = accepted.lock().expect("no panic");
        accepted.push(client.try_clone().ok()?);
        if accepted.len() > 2 {
            return Answer(403, String::new(), Vec::new()).send(&mut &client);
        }
        pause_until_late();
        Answer(502, "Retry-After: 0\r\n".into(), Vec::new()).send(&mut &client)
    });

    // This is more than the buffers of a connection hold.
    let size = 256 << 20;
    let file = tempfile::tempfile().expect("a file");
    file.set_len(size).expect("extended");
    let snapshot = Snapshot {
        file: &file,
        size,
        blob_id: BlobId::new([0; 32]),
    };
    let url = format!("http://{address}").parse().expect("a URL");
    let result = store_blob(&url, &snapshot, NonZeroU32::MIN, &Progress::new(), &|_| {});

    let error = result.expect_err("refused").to_string();
    assert!(error.contains("403"), "{error}");
    assert_eq!(connections.lock().expect("no panic").len(), 3);
}

#[test]
fn upload_to_a_walrus_publisher_sends_the_bearer_token_from_the_environment() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let (publisher, asked) = publisher(100, &[]);
    // Tokens may end with a line break, as in a file, and begin with the word that the header has
    // before them.
    for token in ["t0ken\n", "Bearer t0ken", " bearer  t0ken"] {
        let mut publishing = publish_command(&sample.path, 1, &publisher.to_string(), "");
        run_publish(publishing.env("WALRUS_PUBLISHER_TOKEN", token));
    }
    let line = "PUT /v1/blobs?epochs=2&permanent=true HTTP/1.1 Bearer t0ken";
    assert_eq!(*asked.lock().expect("no panic"), [line; 3]);
}

#[test]
fn upload_to_a_walrus_publisher_reports_a_refused_connection() {
    let publisher: Location = "walrus+http://127.0.0.1:1/v1/blobs".parse().expect("one");
    assert_eq!(publisher.to_string(), "walrus+http://127.0.0.1:1");
    let error = send(&publisher, 1000).expect_err("nothing listens");
    let said = error.to_string();
    assert!(said.contains("connection refused by 127.0.0.1:1"), "{said}");
}

#[test]
fn failed_upload_to_a_walrus_publisher_reports_the_cause() {
    let (limited, _) = publisher(100, &[]);
    let error = send(&limited, 11 << 20).expect_err("too large").to_string();
    assert!(error.contains("does not accept 11534336 bytes"), "{error}");

    let (other, _) = publisher(130, &[]);
    let error = send(&other, 1000).expect_err("another number of shards");
    let said = error.to_string();
    assert!(
        error.is_verdict() && said.contains("check the number of shards"),
        "{said}"
    );

    let (wrong, asked) = publisher(
        100,
        &[
            (200, r#"{"markedInvalid":{"blobId":"x","event":{}}}"#),
            (200, r#"{"error":{"errorMsg":"no gas"}}"#),
            (403, "not you"),
        ],
    );
    let error = send(&wrong, 1000).expect_err("invalid");
    assert!(error.is_verdict(), "{error}");
    for said in [&["no gas"][..], &["not you", "WALRUS_PUBLISHER_TOKEN"]] {
        let error = send(&wrong, 1000).expect_err("refused").to_string();
        assert!(said.iter().all(|it| error.contains(it)), "{error}");
    }
    assert_eq!(asked.lock().expect("no panic").len(), 3);
}
