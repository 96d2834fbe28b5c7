//! A server's reason for an error is shown without the URL's token, however it is encoded.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use snapshot_file::Progress;
use snapshot_transport::read_catalog;
use test_support::scripted::{Answer, Scripted};

use crate::publish::common::Sample;
use crate::publish::program::publish_command;

/// The error for a store that refuses each request with these `headers` and this `body`.
fn error_for(headers: &'static str, body: impl Into<Vec<u8>>) -> String {
    let body = body.into();
    let server = Scripted::start(move |_| Answer(409, headers.into(), body.clone()));
    let store = format!("{}/store?token=MadeUp/Token+42=", server.url());
    let error = read_catalog(&store.parse().unwrap(), &Progress::new()).unwrap_err();
    error.to_string()
}

#[test]
fn server_error_message_is_shown_even_if_it_is_compressed_escaped_or_utf16() {
    let document = |message: &str| {
        format!(
            r#"<?xml version="1.0"?><Error><Code>No</Code><Message>{message}</Message></Error>"#
        )
    };
    let xml = document("it&apos;s private");
    let with_mark = format!("\u{feff}{xml}");
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(xml.as_bytes()).unwrap();

    for (headers, body) in [
        ("Content-Encoding: gzip\r\n", gzip.finish().unwrap()),
        ("", utf16(&with_mark)),
        ("", with_mark.into()),
        ("", [xml.as_bytes(), b"<!-- Latin-1: \xe9 -->"].concat()),
        ("", document("<![CDATA[it's private]]>").into()),
        ("", "\u{feff}{\"error\": \"No: it\\u0027s private\"}".into()),
    ] {
        let error = error_for(headers, body);
        assert!(error.ends_with(r#"json: "No: it's private""#), "{error}");
    }

    // Without a byte order mark, UTF-16 is not recognized as text.
    let unmarked: Vec<u8> = utf16(&xml);
    for binary in [
        &unmarked[..],
        b"\x89PNG\r\n\x1a\n",
        b"\x08\x03no",
        b"\xff\xfe\x41\xd8\x93\x7c",
        b"\xff\x93\x80",
    ] {
        let error = error_for("", binary);
        assert!(error.ends_with("409 for catalog.json"), "{error}");
    }
}

#[test]
fn bucket_error_does_not_quote_an_answer_that_is_not_text() {
    let utf16 = || "denied".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let server = Scripted::start(move |_| Answer(403, String::new(), utf16()));
    let dir = tempfile::tempdir().unwrap();
    let sample = Sample::new(dir.path(), 1000, 1);

    let output = publish_command(&sample.path, 7, "s3://bucket", &server.host).output();
    let error = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(error.contains("403 Forbidden (with the"), "{error}");
}

#[test]
fn access_token_is_redacted_from_a_server_error_message_even_if_it_is_escaped() {
    for token in [
        r"MadeUp\/Token+42=",
        r"MadeUp\\\/Token+42=",
        r"MadeUp/Token\u002B42\u003d",
        "MadeUp&#x2F;Token&#43;42&equals;",
        "MadeUp%2fToken%2b42%3d",
        "MadeUp%252FToken%252B42%253D",
        r"MadeUp\/Token%2B42%3D",
        "MadeUp/Token 42=",
    ] {
        for body in [
            format!(r#"{{"message": "rejected {token} today"}}"#),
            format!("<Error><Message>rejected {token} today</Message></Error>"),
        ] {
            let error = error_for("", body);
            assert!(error.contains("rejected *** today"), "{token}: {error}");
        }
    }

    let truncated = error_for("", "word ".repeat(22) + "MadeUp&#47;Token+42=");
    assert!(truncated.ends_with("word ...\""), "{truncated}");
}
