//! Tests answers that proxies, caches and login pages have changed. A browser copes with most of
//! these.

use std::fs;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};
use snapshot_transport::FetchError;

use crate::server::{Fault, Files, Server};
use crate::snapshots::{Made, made, make};
use crate::{fetch_to, for_each_parallel, options};

/// Fetches from the one mirror `source`, and asserts that `made` arrives.
#[track_caller]
fn arrives(made: &Made, source: &str, case: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, proof) in [("a.bin", made.pinned()), ("b.bin", made.certified())] {
        let path = dir.path().join(name);
        let (fetched, lost) = fetch_to(&options(&[source.to_owned()], proof), &path);
        assert!(fetched.is_ok() && lost.is_empty(), "{case}: {fetched:?}");
        assert!(fs::read(&path).expect("there") == made.bytes, "{case}");
    }
}

#[test]
fn fetch_accepts_chunked_bodies_and_unusual_range_responses() {
    let small = make(9, 10);
    let faults = [
        Fault::Chunked,
        Fault::PartAsWhole,
        Fault::Block(1 << 20),
        Fault::Block(300_000),
        Fault::StrictRange,
    ];
    for_each_parallel(&faults, |fault| {
        // The small snapshot ends before the first range does.
        for made in [made(), &small] {
            let server = Server::start(made.files.clone(), move |_| fault);
            arrives(made, &server.url(), &format!("{fault:?}"));
        }
    });
}

#[test]
fn fetch_decodes_unrequested_compression() {
    let pack = |encoding: &str, bytes: &[u8]| {
        let (mut packed, level) = (Vec::new(), Compression::fast());
        let written = match encoding {
            "gzip" => GzEncoder::new(&mut packed, level).write_all(bytes),
            "deflate" => ZlibEncoder::new(&mut packed, level).write_all(bytes),
            // Some servers take `deflate` to mean data without the zlib header.
            _ => DeflateEncoder::new(&mut packed, level).write_all(bytes),
        };
        written.expect("in memory");
        packed
    };
    for_each_parallel(&["gzip", "deflate", "Deflate"], |encoding| {
        for made in [made(), &make(9, 10)] {
            let files = made.files.iter();
            let files = files.map(|(name, file)| (name.clone(), pack(encoding, file)));
            // The server's ranges are those of the compressed file.
            let server = Server::start(files.collect(), move |_| Fault::Encoded(encoding));
            arrives(made, &server.url(), encoding);
        }
    });
}

#[test]
fn fetch_accepts_a_blob_without_content_length() {
    for made in [made(), &make(9, 10)] {
        let blob = (format!("v1/blobs/{}", made.blob_id), made.bytes.clone());
        let server = Server::start(Files::from([blob]), |_| Fault::Chunked);
        // An aggregator is also recognised without the prefix `walrus+`.
        for source in [server.url(), format!("walrus+{}", server.url())] {
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join("a.bin");
            let (fetched, _) = fetch_to(&options(&[source], made.pinned()), &path);
            assert!(fetched.is_ok(), "{fetched:?}");
            assert!(fs::read(&path).expect("there") == made.bytes);
        }
    }
}

#[test]
fn fetch_sends_the_query_string_of_a_signed_url_without_leaking_it_in_errors() {
    let made = made();
    let server = Server::start(made.files.clone(), |request| match &*request.query {
        "sig=s3cret" => Fault::Nothing,
        _ => Fault::Missing,
    });
    for path in ["", "/catalog.json", "/9/snapshot_epoch_9.bin"] {
        let source = format!("{}{path}?sig=s3cret", server.url());
        arrives(made, &source, path);
    }
    let gone = Server::start(Files::new(), |_| Fault::Nothing);
    for source in [
        format!("{}?sig=s3cret", gone.url()),
        "http://127.0.0.1:1?sig=s3cret".to_owned(),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        let (fetched, _) = fetch_to(&options(&[source], made.certified()), &path);
        let error = fetched.expect_err("nothing is there");
        assert!(
            !format!("{error} {error:?}").contains("s3cret"),
            "{error:?}"
        );
    }
}

#[test]
fn fetch_error_quotes_the_text_html_or_json_that_was_sent_instead_of_a_snapshot() {
    let made = made();
    let mut utf16 = vec![0xff, 0xfe];
    utf16.extend(
        "<html><b>Sign</b> in</html>"
            .encode_utf16()
            .flat_map(u16::to_le_bytes),
    );
    let xhtml = "<?xml version=\"1.0\"?>\n<!-- made -->\n<html><title>Closed</title></html>";
    for (page, expected) in [
        (&b"Blocked by\nthe filter\n"[..], "Blocked by the filter"),
        (&utf16, "Sign in"),
        (xhtml.as_bytes(), "Closed"),
        (b"{\"error\": \"expired\"}", "expired"),
    ] {
        let pages = made.files.keys().map(|name| (name.clone(), page.to_vec()));
        let server = Server::start(pages.collect(), |_| Fault::Nothing);
        let dir = tempfile::tempdir().expect("a directory");
        for proof in [made.pinned(), made.certified()] {
            let mut options = options(&[server.url()], proof);
            options.epoch = Some(snapshot_format::Epoch(9));
            let error = fetch_to(&options, &dir.path().join("a.bin")).0;
            let error = error.expect_err("no snapshot");
            let told = error.to_string();
            assert!(
                told.contains("with a web page") && told.contains(expected),
                "{told}"
            );
            assert!(!error.is_verdict(), "{told}");
        }
    }
}

#[test]
fn fetch_reports_a_login_page_and_tries_the_next_mirror() {
    let made = made();
    let page = Server::start(made.files.clone(), |_| Fault::Page);
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    for proof in [made.pinned(), made.certified()] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        let mut alone = options(&[page.url()], proof.clone());
        alone.epoch = Some(snapshot_format::Epoch(9));
        let error = fetch_to(&alone, &path).0.expect_err("no snapshot");
        let expected = "with a web page: \"Wi-Fi Please log in\"";
        assert!(error.to_string().contains(expected), "{error}");
        assert!(!matches!(error, FetchError::Unsound { .. }) && !error.is_verdict());
        let both = options(&[page.url(), good.url()], proof);
        fetch_to(&both, &path).0.expect("the other one has it");
    }
}

#[test]
fn fetch_succeeds_even_if_the_server_unexpectedly_ignores_range_requests() {
    // The snapshot takes more than one range.
    let made = make(9, 2000);
    for fault in [Fault::Busy(503), Fault::Missing, Fault::Nothing] {
        let server = Server::start(made.files.clone(), move |request| match request.range {
            Some((1, 2)) => fault,
            _ => Fault::Whole,
        });
        for proof in [made.pinned(), made.certified()] {
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join("a.bin");
            let (fetched, _) = fetch_to(&options(&[server.url()], proof), &path);
            assert!(fetched.is_ok(), "{fault:?}: {fetched:?}");
            assert!(fs::read(&path).expect("there") == made.bytes);
        }
    }
}
