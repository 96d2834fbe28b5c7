//! Tests how places of stores are read from what operators write.

use snapshot_transport::{Location, Url};

#[test]
fn store_url_or_path_is_displayed_in_normalized_form_without_credentials() {
    let blob = "v1/blobs/M4hsZGQ1oCktdzegB6HnI6Mi28S2nqOPHxK-W7_4BUk";
    for (text, expected) in [
        ("store", "store"),
        ("file:///srv/a%20b", "/srv/a b"),
        ("http://127.0.0.1:8080", "http://127.0.0.1:8080"),
        ("s3://bucket/prefix", "s3://bucket/prefix"),
        ("gs://bucket", "gs://bucket"),
        ("walrus+https://a.com", "walrus+https://a.com"),
        ("https://me:secret@a.com/x/", "https://me:***@a.com/x"),
        ("https://token@a.com/x", "https://***@a.com/x"),
        ("https://a.com/x?sv=1&sig=secret", "https://a.com/x"),
        (
            "walrus+https://a.com?token=secret#x",
            "walrus+https://a.com",
        ),
        ("az://container/a?sig=secret", "az://container/a"),
        // One file of a store.
        (
            "https://a.com/s/11/snapshot_epoch_11.bin",
            "https://a.com/s",
        ),
        ("https://a.com/catalog.json?sig=x", "https://a.com"),
        ("s3://b/11/snapshot_epoch_11.cert.json", "s3://b"),
        ("/srv/s/11/snapshot_epoch_11.meta", "/srv/s"),
        ("11/snapshot_epoch_11.bin", "."),
        ("catalog.json", "."),
        ("https://a.com/11", "https://a.com/11"),
        ("a/11/snapshot_epoch_12.bin", "a/11/snapshot_epoch_12.bin"),
        // One blob of an aggregator, or all.
        (&format!("https://a.com/{blob}"), "walrus+https://a.com"),
        (
            &format!("walrus+https://a.com/x/{blob}/"),
            "walrus+https://a.com/x",
        ),
        ("walrus+https://a.com/v1/blobs", "walrus+https://a.com"),
        ("http://a.com:80/v1/blobs/", "walrus+http://a.com"),
        ("https://a.com/v1/blobs/more", "https://a.com/v1/blobs/more"),
        ("s3://a/v1/blobs", "s3://a/v1/blobs"),
    ] {
        assert_eq!(text.parse::<Location>().unwrap().to_string(), expected);
    }
    let with_permission: Location = "https://a.com/catalog.json?sig=x".parse().unwrap();
    let expected = Url::parse("https://a.com/?sig=x").unwrap();
    assert_eq!(with_permission, Location::Http(expected));
}

#[test]
fn store_location_is_the_root_directory_if_the_given_catalog_file_is_there() {
    for text in ["/catalog.json", "/11/snapshot_epoch_11.bin"] {
        let location: Location = text.parse().expect("a location");
        assert_eq!(location, Location::Directory("/".into()), "{text}");
    }
}

#[test]
fn invalid_store_url_is_rejected_with_a_reason() {
    for (text, reason) in [
        ("", "expected a directory or a URL"),
        ("file://host/a", "file:// takes an absolute path"),
        ("http://", "invalid URL: empty host"),
        (
            "http://me:12#s@a.com",
            "invalid URL: it has an unescaped #; in user",
        ),
        ("s3://b/one # our bucket", "a bucket's URL has a #"),
        ("gs://b/one/ ; our bucket", "a bucket's URL has a #"),
        ("az://b/one /two", "a bucket's URL has a #"),
        ("ftp://a/b", "ftp:// is not supported"),
        ("walrus+s3://a", "walrus+s3:// is not supported"),
    ] {
        let error = text.parse::<Location>().unwrap_err().to_string();
        assert!(error.starts_with(reason), "{error}");
    }
}

#[test]
fn bucket_prefix_may_have_a_space_in_a_name_or_an_escaped_one_at_its_end() {
    for (text, path) in [
        ("s3://b/our snapshots", "/our%20snapshots"),
        ("s3://b/one%20", "/one%20"),
        ("s3://b/one/ ", "/one/"),
    ] {
        let location: Location = text.parse().expect("a location");
        assert!(
            matches!(&location, Location::Bucket(url) if url.path() == path),
            "{location:?}"
        );
    }
}

#[test]
fn store_counts_as_authenticated_only_if_it_uses_tls_or_is_on_the_local_machine() {
    for (text, expected) in [
        ("store", true),
        ("s3://bucket", true),
        ("https://a.example", true),
        ("http://localhost:8080", true),
        ("http://127.0.0.2", true),
        ("http://[::1]", true),
        ("http://[::ffff:127.0.0.1]", true),
        ("http://a.example", false),
        ("http://a.example:443", false),
        ("walrus+http://a.example", false),
        ("http://localhost.a.example", false),
        ("http://notlocalhost", false),
        ("http://localhost@a.example", false),
        ("http://127.0.0.1.a.example", false),
        ("http://10.0.0.1", false),
        ("http://[fd00::1]", false),
    ] {
        let location: Location = text.parse().expect("a location");
        assert_eq!(location.is_authenticated(), expected, "{text}");
    }
}
