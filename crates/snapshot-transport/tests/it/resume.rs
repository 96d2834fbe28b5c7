//! Tests fetching with an unfinished file of an earlier run, of this snapshot or another one, and
//! two runs at once.

use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use snapshot_file::Progress;
use snapshot_file::publish::{PublishError, Replace};
use snapshot_transport::{Event, FetchError, fetch};

use crate::server::{Fault, Request, Server};
use crate::snapshots::{made, make};
use crate::{fetch_to, options};

/// Bytes of the snapshot that were asked for, without the one byte that shows whether a server
/// supports ranges.
fn sent(server: &Server) -> usize {
    let requests = server.requests();
    let ranges = requests.iter().filter_map(|request| request.range);
    let ranges = ranges.filter(|range| *range != (1, 2));
    ranges.map(|(start, end)| end - start).sum()
}

#[test]
fn resumed_fetch_reuses_only_the_correct_parts_of_a_partial_download() {
    let made = made();
    let length = made.bytes.len();
    let mut half = made.bytes[..length / 2].to_vec();
    let mut damaged = made.bytes.clone();
    damaged[length / 3] ^= 1;
    let mut longer = made.bytes.clone();
    longer.extend([1; 1000]);
    half.extend([0; 10]);
    for (name, there, most) in [
        ("nothing", Vec::new(), length),
        ("half", half, length * 3 / 4),
        ("all", made.bytes.clone(), 0),
        ("longer", longer, 0),
        ("one wrong byte", damaged, length / 2),
        ("zeros", vec![0; length], length),
        ("another snapshot", make(8, 70_000).bytes, length),
    ] {
        let server = Server::start(made.files.clone(), |_| Fault::Nothing);
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        fs::write(dir.path().join("a.bin.part"), &there).expect("written");
        let (fetched, _) = fetch_to(&options(&[server.url()], made.pinned()), &path);
        let fetched = fetched.expect(name);
        assert!(fs::read(&path).expect("there") == made.bytes, "{name}");
        assert!(
            sent(&server) <= most,
            "{name}: {} of {length}",
            sent(&server)
        );
        assert_eq!(fetched.resumed as usize, length - sent(&server), "{name}");
        assert_eq!(
            fs::read_dir(dir.path()).expect("a directory").count(),
            1,
            "{name}"
        );
    }
}

#[test]
fn fetch_overwrites_an_output_file_only_if_it_is_wrong_and_replacing_is_allowed() {
    let made = made();
    let server = Server::start(made.files.clone(), |_| Fault::Nothing);
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    fs::write(&path, &made.bytes).expect("written");
    let options = options(&[server.url()], made.pinned());
    let (fetched, _) = fetch_to(&options, &path);
    assert_eq!(fetched.expect("there").resumed as usize, made.bytes.len());
    assert_eq!(sent(&server), 0);

    fs::write(&path, "mine").expect("written");
    let (fetched, _) = fetch_to(&options, &path);
    let error = fetched.expect_err("it is in the way");
    assert!(
        matches!(error, FetchError::Publish(PublishError::Exists { .. })),
        "{error:?}"
    );
    assert_eq!(fs::read(&path).expect("there"), b"mine");
    fetch(&options, &path, Replace::Allow, &Progress::new(), &|_| {}).expect("replaced");
    assert!(fs::read(&path).expect("there") == made.bytes);
}

#[test]
fn fetch_detects_a_corrupt_download_even_if_the_mirror_has_no_blob_metadata() {
    let made = made();
    let mut files = made.files.clone();
    files.retain(|name, _| !name.ends_with(".meta"));
    let good = Server::start(files.clone(), |_| Fault::Nothing);
    // The server lies about all bytes but the beginning, which has a request of its own.
    let liar = Server::start(files, |request: &Request| {
        match request.range.is_some_and(|(_, end)| end > 5000) {
            true => Fault::WrongByte,
            false => Fault::Nothing,
        }
    });
    let other = make(8, 70_000).bytes;
    let half = made.bytes[..made.bytes.len() / 2].to_vec();
    for there in [Vec::new(), half, other] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        fs::write(dir.path().join("a.bin.part"), &there).expect("written");
        let (fetched, lost) = fetch_to(&options(&[liar.url(), good.url()], made.pinned()), &path);
        fetched.expect("fetched");
        assert_eq!(lost, [liar.url()]);
        assert!(fs::read(&path).expect("there") == made.bytes);
    }
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    let (fetched, _) = fetch_to(&options(&[liar.url()], made.pinned()), &path);
    assert!(fetched.expect_err("only a liar").is_verdict());
    assert!(!path.exists());
}

#[test]
fn resumed_fetch_starts_over_if_the_server_does_not_support_range_requests() {
    let made = made();
    let server = Server::start(made.files.clone(), |_| Fault::Whole);
    for there in [0, made.bytes.len() / 2] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        fs::write(dir.path().join("a.bin.part"), &made.bytes[..there]).expect("written");
        let (fetched, lost) = fetch_to(&options(&[server.url()], made.pinned()), &path);
        let fetched = fetched.expect("fetched");
        assert_eq!((fetched.resumed, lost.len()), (0, 0));
        assert!(fs::read(&path).expect("there") == made.bytes);
    }
}

/// Fetches to `path` from a slow server, and calls `meanwhile` once the bulk is being fetched.
fn fetch_slowly(path: &Path, meanwhile: impl Fn()) -> Result<(), FetchError> {
    let made = made();
    let slow = Server::start(made.files.clone(), |request: &Request| {
        match request.path.ends_with(".bin") && request.range.is_some_and(|(start, _)| start > 0) {
            true => Fault::Drip(50_000),
            false => Fault::Nothing,
        }
    });
    let is_cancelled = Arc::new(AtomicBool::new(false));
    let asked = Arc::clone(&is_cancelled);
    let progress = Progress::cancelled_when(move || asked.load(Ordering::Relaxed));
    let on_event = |event: Event<'_>| {
        if let Event::Found { .. } = event {
            meanwhile();
            is_cancelled.store(true, Ordering::Relaxed);
        }
    };
    let options = options(&[slow.url()], made.pinned());
    fetch(&options, path, Replace::Refuse, &progress, &on_event).map(drop)
}

#[test]
fn fetch_reuses_the_downloaded_file_after_being_cancelled_during_verification() {
    let made = made();
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    let server = Server::start(made.files.clone(), |_| Fault::Nothing);
    let options = options(&[server.url()], made.pinned());
    let progress = Arc::new_cyclic(|itself: &std::sync::Weak<Progress>| {
        let itself = itself.clone();
        Progress::cancelled_when(move || {
            let stage = itself.upgrade().and_then(|progress| progress.stage());
            stage.is_some_and(|stage| stage.name == "verifying")
        })
    });
    let ended = fetch(&options, &path, Replace::Refuse, &progress, &|_| {});
    let error = ended.expect_err("it was cancelled");
    assert!(snapshot_file::Cancelled::is_cause_of(&error), "{error:?}");
    let fetched = fetch_to(&options, &path).0.expect("it continues");
    assert_eq!(fetched.resumed, fetched.found.size);
}

#[test]
fn fetch_locks_its_partial_download_against_a_concurrent_fetch() {
    let made = made();
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    let second = Cell::new(None);
    let ended = fetch_slowly(&path, || {
        let good = Server::start(made.files.clone(), |_| Fault::Nothing);
        second.set(
            fetch_to(&options(&[good.url()], made.pinned()), &path)
                .0
                .err(),
        );
    });
    let error = second.take().expect("it is refused");
    assert!(
        matches!(error, FetchError::Publish(PublishError::Busy { .. })),
        "{error:?}"
    );
    let error = ended.expect_err("it was cancelled");
    assert!(snapshot_file::Cancelled::is_cause_of(&error), "{error:?}");
    let names: Vec<_> = fs::read_dir(dir.path()).expect("a directory").collect();
    assert_eq!(names.len(), 1);
    assert!(dir.path().join("a.bin.part").exists());
}

#[test]
fn fetch_times_out_on_a_slow_mirror() {
    let made = made();
    let slow = Server::start(made.files.clone(), |request: &Request| {
        match request.path.ends_with(".bin") {
            true => Fault::Drip(50),
            false => Fault::Nothing,
        }
    });
    let dir = tempfile::tempdir().expect("a directory");
    let mut options = options(&[slow.url()], made.pinned());
    options.timeout = Some(Duration::from_millis(300));
    let (fetched, _) = fetch_to(&options, &dir.path().join("a.bin"));
    let error = fetched.expect_err("too slow");
    assert!(
        matches!(error, FetchError::Timeout { .. }) && !error.is_verdict(),
        "{error:?}"
    );
}

#[test]
fn snapshot_can_be_read_while_it_is_still_downloading() {
    let made = made();
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    let dir = tempfile::tempdir().expect("a directory");
    let reading = RefCell::new(None);
    let on_event = |event: Event<'_>| {
        if let Event::Found { prefix, .. } = event {
            let mut reader = prefix.reader();
            let read = move || {
                let mut bytes = Vec::new();
                reader.read_to_end(&mut bytes).map(|_| bytes)
            };
            *reading.borrow_mut() = Some(thread::spawn(read));
        }
    };
    let options = options(&[good.url()], made.pinned());
    let path = dir.path().join("a.bin");
    fetch(
        &options,
        &path,
        Replace::Refuse,
        &Progress::new(),
        &on_event,
    )
    .expect("fetched");
    let read = reading.take().expect("found").join().expect("no panic");
    assert!(read.expect("all of it") == made.bytes);

    // A reader gets an error if the rest does not arrive.
    let reader = RefCell::new(None);
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("b.bin");
    let prefix_of = |event: Event<'_>| {
        if let Event::Found { prefix, .. } = event {
            *reader.borrow_mut() = Some(prefix.reader());
        }
    };
    let progress = Progress::cancelled_when({
        let asked = AtomicBool::new(false);
        move || asked.swap(true, Ordering::Relaxed)
    });
    let slow = Server::start(made.files.clone(), |request: &Request| {
        match request.path.ends_with(".bin") && request.range.is_some_and(|(start, _)| start > 0) {
            true => Fault::Drip(5000),
            false => Fault::Nothing,
        }
    });
    let options = crate::options(&[slow.url()], made.pinned());
    fetch(&options, &path, Replace::Refuse, &progress, &prefix_of).expect_err("cancelled");
    let mut reader = reader.take().expect("found");
    let error = io::copy(&mut reader, &mut io::sink()).expect_err("not all of it");
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    drop(File::open(dir.path().join("b.bin.part")).expect("it is left"));
}

#[test]
fn reading_a_downloaded_snapshot_fails_if_the_file_changed_after_verification() {
    let made = made();
    for missing in ["nothing", ".meta"] {
        let mut files = made.files.clone();
        files.retain(|name, _| !name.ends_with(missing));
        let server = Server::start(files, |_| Fault::Nothing);
        let (dir, reader) = (tempfile::tempdir().unwrap(), Cell::new(None));
        let on_event = |event: Event<'_>| {
            if let Event::Found { prefix, .. } = event {
                reader.set(Some(prefix.reader()));
            }
        };
        let (options, path) = (
            options(&[server.url()], made.pinned()),
            dir.path().join("a.bin"),
        );
        fetch(
            &options,
            &path,
            Replace::Refuse,
            &Progress::new(),
            &on_event,
        )
        .unwrap();
        let (mut changed, middle) = (made.bytes.clone(), made.bytes.len() / 2);
        changed[middle] ^= 1;
        fs::write(&path, changed).unwrap();
        let mut read = Vec::new();
        let error = reader.take().unwrap().read_to_end(&mut read).unwrap_err();
        assert!(error.to_string().contains("changed on disk"), "{error}");
        assert!(read.len() <= middle && made.bytes.starts_with(&read));
    }
}
