//! Tests that the checks of the harness can fail.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::{fs, panic, process};

use test_support::fast_clock;
use test_support::released::{update, with_hidden_promises};
use test_support::scripted::{self, Scripted};
use test_support::server::{Fault, Files, Server};

const LISTED: &str = "pub mod a\n\
        pub enum a::Closed\n\
        pub a::Closed::One\n\
        #[non_exhaustive] pub enum a::Open\n\
        pub a::Open::One\n\
        pub struct a::Plain\n\
        pub a::Plain::field: b::inner::Type\n\
        pub struct a::Opaque\n\
        pub fn a::Opaque::get(&self, b::inner::Type) -> b::Other\n\
        impl core::marker::Send for a::Opaque\n\
    impl core::marker::Send for a::inner::Opaque\n\
    create --force\n\
        create --json: counts.<table> number\n";

/// The error for writing `offered` over the listing `x`, with this file of corrections. It is empty
/// if there is none.
fn error(offered: &str, corrections: &str) -> String {
    let root = tempfile::tempdir().expect("a directory");
    let api = root.path().join("api");
    fs::create_dir(&api).expect("created");
    fs::write(api.join("x.txt"), LISTED).expect("written");
    fs::write(api.join("corrected.txt"), corrections).expect("written");
    let updated = update(root.path(), "x", offered, true);
    let expected = if updated.is_ok() { offered } else { LISTED };
    let listed = fs::read_to_string(api.join("x.txt")).expect("readable");
    assert_eq!(listed, expected);
    updated.err().unwrap_or_default()
}

#[test]
fn api_compatibility_check_allows_removing_an_item_only_with_a_recorded_reason() {
    assert_eq!(error(LISTED, ""), "");
    for line in LISTED.lines() {
        let without = LISTED.replace(&format!("{line}\n"), "");
        let broken = format!("was released with `{line}`;");
        let corrected = format!("# A comment.\n\nx: {line}\n    Why.\n");
        assert!(error(&without, "").contains(&broken), "{line}");
        assert_eq!(error(&without, &corrected), "");
        assert!(error(&without, &format!("y: {line}\n    Why.\n")).contains(&broken));
        assert!(error(&without, &format!("x: {line}\ny: z\n    Why.\n")).contains("no reason"));
    }
}

#[test]
fn api_compatibility_check_allows_additions_unless_they_extend_an_exhaustive_type() {
    for line in [
        "create --new",
        "pub a::Open::Two",
        "pub fn a::Plain::new() -> Self",
        "pub fn a::Opaque::set(&mut self)",
        "pub struct a::New",
        "pub a::New::field: u8",
    ] {
        assert_eq!(error(&format!("{LISTED}{line}\n"), ""), "");
    }
    for (line, owner) in [
        ("pub a::Closed::Two", "pub enum a::Closed"),
        ("pub a::Closed::Two(u8)", "pub enum a::Closed"),
        ("pub a::Plain::second: u8", "pub struct a::Plain"),
    ] {
        let error = error(&format!("{LISTED}{line}\n"), "");
        let expected = format!("released with `{owner}` without `{line}`;");
        assert!(error.contains(&expected), "{error}");
    }
}

#[test]
fn api_compatibility_check_ignores_module_paths_only_for_types_used_in_signatures() {
    let changed = |from, to| error(&LISTED.replace(from, to), "");
    assert_eq!(changed("b::inner::Type", "b::other::module::Type"), "");
    assert_ne!(changed("a::Opaque::get", "a::inner::Opaque::get"), "");
    assert_ne!(changed("b::inner::Type", "b::inner::Kind"), "");
}

#[test]
fn test_harness_panics_if_asked_to_run_a_nonexistent_test_in_a_subprocess() {
    let mut child = test_support::child(
        "api_compatibility_check_ignores_module_paths_only_for_types_used_in_signatures",
    );
    let output = child.output().expect("started");
    assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed;"));
    assert!(
        panic::catch_unwind(|| test_support::child("api_compatibility_check_ignores")).is_err()
    );
}

#[test]
fn mock_http_servers_reject_a_range_request_that_starts_past_the_end_of_the_file() {
    for (content, start, status) in [
        ("abc", 2, 206),
        ("abc", 3, 416),
        ("abc", 4, 416),
        ("", 0, 416),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        fs::write(&path, content).expect("written");
        let from_disk = Scripted::start(move |request| scripted::file(request, &path));
        let files = Files::from([("file".to_owned(), content.into())]);
        let from_memory = Server::start(files, |_| Fault::Nothing);

        let request = format!("GET /file HTTP/1.1\r\nRange: bytes={start}-9\r\n\r\n");
        for address in [&from_disk.host, &from_memory.address] {
            let mut stream = TcpStream::connect(address).expect("connected");
            stream.write_all(request.as_bytes()).expect("sent");
            let mut answer = String::new();
            stream.read_to_string(&mut answer).expect("an answer");
            let expected = format!("HTTP/1.1 {status} ");
            assert!(answer.starts_with(&expected), "{request}{answer}");
        }
    }
}

#[test]
fn test_harness_reports_a_failure_in_a_subprocess_that_runs_with_a_fast_clock() {
    let outcome = panic::catch_unwind(|| {
        if !fast_clock::ran_in_child() {
            process::exit(1);
        }
    });

    let panic = outcome.expect_err("the child has failed");
    let message = panic.downcast::<String>().expect("a message");
    assert!(message.contains("failed in its child process"), "{message}");
}

#[test]
fn public_api_listing_omits_items_hidden_from_the_docs_unless_they_were_released() {
    let visible = "pub fn a::new()\n";
    let all = "pub fn a::internal()\npub fn a::new()\npub fn a::old()\n";
    let listed = "pub fn a::gone()\npub fn a::old()\n";
    assert_eq!(
        with_hidden_promises(visible, all, listed),
        "pub fn a::new()\npub fn a::old()\n"
    );
}
