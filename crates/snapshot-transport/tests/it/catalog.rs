//! Tests which catalogs are read, and that release 0.1 reads today's.

use serde::Deserialize;
use serde_json::{Value, json};
use snapshot_file::Progress;
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::{
    Catalog, CatalogEntry, Location, MAX_CATALOG, read_catalog, read_catalog_and_location,
};
use test_support::scripted::{Answer, Scripted, with_header};

const FORMAT: &str = "blob-snapshot-catalog-1";

fn entry(epoch: u32) -> CatalogEntry {
    CatalogEntry {
        epoch: Epoch(epoch),
        size: 1234,
        blob_id: BlobId::new([7; 32]),
        n_shards: 1000,
        certified: true,
    }
}

#[test]
fn catalog_with_invalid_blob_lists_is_readable_by_release_0_1() {
    let mut catalog = Catalog::default();
    catalog.insert(entry(9));
    catalog.insert(entry(8));
    let without = catalog.to_json();
    assert!(
        !String::from_utf8(without)
            .unwrap()
            .contains("invalid_blobs")
    );
    let digest = InvalidBlobsDigest([3; 32]);
    assert_eq!(catalog.insert_invalid_blobs(Epoch(9), digest), None);
    let json = catalog.to_json();
    assert_eq!(Catalog::from_json(&json).unwrap(), catalog);
    assert_eq!(catalog.invalid_blobs(Epoch(9)), Some(digest));

    /// The catalog as release 0.1 reads it.
    #[derive(Deserialize)]
    struct Released {
        format: String,
        snapshots: Vec<CatalogEntry>,
    }
    let released: Released = serde_json::from_slice(&json).unwrap();
    assert_eq!(
        (released.format.as_str(), released.snapshots.as_slice()),
        (FORMAT, &[entry(8), entry(9)][..])
    );

    assert_eq!(catalog.remove(Epoch(9)), Some(entry(9)));
    assert_eq!(catalog.invalid_blobs(Epoch(9)), None);
}

#[test]
fn rewriting_a_catalog_does_not_round_numbers_in_unknown_json_fields() {
    for number in [
        "0.9856906946328695",
        "1.8222222222222221e+19",
        "18446744073709551615",
        "-9223372036854775808",
    ] {
        let field = format!(r#""later": {number}"#);
        let known = serde_json::to_string(&entry(9)).unwrap();
        let snapshot = known.replace('}', &format!(", {field}}}"));
        let document = format!(r#"{{"format": "{FORMAT}", "snapshots": [{snapshot}], {field}}}"#);

        let written = Catalog::from_json(document.as_bytes()).unwrap().to_json();

        // The text is compared, because a parser that rounds could hide the change.
        let written = String::from_utf8(written).unwrap();
        let kept = written.lines().filter(|line| line.trim() == field);
        assert_eq!(kept.count(), 2, "{number}: {written}");
    }
}

fn catalog_with_nodes(nodes: &Value) -> Catalog {
    let document = json!({"format": FORMAT, "snapshots": [], "nodes": nodes});
    Catalog::from_json(document.to_string().as_bytes()).expect("a catalog")
}

fn written_nodes(catalog: &Catalog) -> Value {
    let mut document: Value = serde_json::from_slice(&catalog.to_json()).expect("JSON");
    document["nodes"].take()
}

#[test]
fn catalog_keeps_unknown_json_fields_when_a_node_is_renamed() {
    let nodes = json!({
        "a": {"9": {"version": 99, "later": 1}},
        "b": {"9": {"version": 99, "later": 2}},
        "c": {"9": {"version": 99}},
    });
    let mut catalog = catalog_with_nodes(&nodes);
    assert_eq!(written_nodes(&catalog), nodes);

    catalog.rename_node("a", "renamed");
    catalog.rename_node("b", "b");
    let expected = json!({"renamed": nodes["a"], "b": nodes["b"], "c": nodes["c"]});
    assert_eq!(written_nodes(&catalog), expected);
}

#[test]
fn catalog_keeps_unknown_json_fields_when_it_converts_a_digest_to_lowercase() {
    let nodes = |byte: &str| {
        let origin = json!({"version": 1, "modified": 5, "content": byte.repeat(32), "later": 1});
        json!({"a": {"9": origin}})
    };
    let catalog = catalog_with_nodes(&nodes("AB"));
    assert_eq!(written_nodes(&catalog), nodes("ab"));
}

#[test]
fn catalog_is_rejected_if_it_is_oversized_malformed_or_lists_an_epoch_twice() {
    let mut catalog = Catalog::default();
    catalog.insert(entry(9));
    let one = String::from_utf8(catalog.to_json()).unwrap();
    let item = one.split(['[', ']']).nth(1).unwrap();
    for (document, reason) in [
        (" ".repeat(MAX_CATALOG + 1), "limit of 4 MiB"),
        ("{}".to_owned(), "missing field"),
        (one.replace(FORMAT, "x"), "its format is \"x\""),
        (
            one.replacen(item, &format!("{item},{item}"), 1),
            "epoch 9 is listed twice",
        ),
    ] {
        let error = Catalog::from_json(document.as_bytes()).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn catalog_download_refuses_a_redirect_to_an_unencrypted_remote_url() {
    let store = Scripted::start(|_| Answer(200, String::new(), Catalog::default().to_json()));
    // This is not a loopback address, but a connection to it reaches the same server.
    let remote = store.url().replace("127.0.0.1", "0.0.0.0");
    let read = |target: String| {
        let location = format!("Location: {target}/catalog.json");
        let peer = Scripted::start(move |_| with_header(302, &location));
        read_catalog(&peer.url().parse().expect("a URL"), &Progress::new())
    };
    let error = read(remote).expect_err("not followed").to_string();
    assert!(
        error.contains("can be forged") && store.heads().is_empty(),
        "{error}"
    );
    read(store.url()).expect("followed");
}

#[test]
fn catalog_download_reports_the_final_url_after_redirects() {
    let server = Scripted::start(|request| match request.path.as_str() {
        "twice/catalog.json" => with_header(301, "Location: /moved/catalog.json"),
        "moved/catalog.json" => with_header(302, "Location: /store/catalog.json"),
        "renamed/catalog.json" => with_header(302, "Location: /all/b.json"),
        _ => Answer(200, String::new(), Catalog::default().to_json()),
    });
    // A host name, unlike an address, goes through the resolver.
    let root = server.url().replace("127.0.0.1", "localhost");
    let location = |path: &str| -> Location { format!("{root}/{path}").parse().expect("a URL") };

    for (asked, expected) in [
        ("store", "store"),
        ("moved", "store"),
        ("twice", "store"),
        ("renamed", "all/b.json"),
    ] {
        let read = read_catalog_and_location(&location(asked), &Progress::new());
        let (_, answered) = read.expect("a catalog");
        assert_eq!(answered, location(expected), "{asked}");
    }
}

#[test]
fn read_catalog_follows_at_most_ten_redirects() {
    let read_after = |redirects: usize| {
        let server = Scripted::start(move |request| {
            if request.number < redirects {
                return with_header(302, "Location: /catalog.json");
            }
            Answer(200, String::new(), Catalog::default().to_json())
        });
        read_catalog(&server.url().parse().expect("a URL"), &Progress::new())
    };

    read_after(10).expect("followed");
    let error = read_after(11).expect_err("not followed").to_string();
    assert!(error.contains("more than 10 redirects"), "{error}");
}

#[test]
fn catalog_with_a_byte_that_is_not_text_is_rejected() {
    let empty = Catalog::default().to_json();
    let with_note = |note: &[u8]| [b"{\"note\": \"", note, b"\",", &empty[1..]].concat();

    Catalog::from_json(&with_note("Zo\u{eb}".as_bytes())).expect("a catalog");
    Catalog::from_json(&with_note(b"Zo\xeb")).expect_err("corrupt");
}
