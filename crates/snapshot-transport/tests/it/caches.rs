//! Tests stores behind a cache, whose files were replaced after the cache had read them.

use std::fs;
use std::path::Path;

use snapshot_file::Progress;
use snapshot_format::Epoch;
use snapshot_transport::{Catalog, Files as Names, fetch_invalid_blobs, read_catalog};
use test_support::scripted::{Answer, Scripted, file};

use crate::invalid_blobs::list;
use crate::publish::servers::nginx_cache;
use crate::server::Files;
use crate::snapshots::{made, make};
use crate::{fetch_to, options};

fn write_store(root: &Path, files: &Files) {
    for (name, bytes) in files {
        let path = root.join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        fs::write(path, bytes).expect("written");
    }
}

/// A server for the files in `root`. It sends no header about caching.
fn origin(root: &Path) -> Scripted {
    let root = root.to_owned();
    Scripted::start(move |request| file(request, &root.join(&request.path)))
}

fn catalog_with_age(catalog: Vec<u8>, seconds: u32) -> Answer {
    Answer(200, format!("Age: {seconds}\r\n"), catalog)
}

#[test]
fn fetch_asks_http_caches_to_revalidate_every_file_but_the_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    write_store(dir.path(), &made().files);
    let store = origin(dir.path());

    let options = options(&[store.url()], made().certified());
    let (fetched, _) = fetch_to(&options, &dir.path().join("fetched"));
    fetched.expect("fetched");

    for head in store.heads() {
        let revalidates = head.contains("cache-control: no-cache");
        assert_eq!(revalidates, !head.contains(".bin "), "{head}");
    }
}

#[test]
fn catalog_download_bypasses_an_http_cache_that_serves_a_stale_copy() {
    let current = &made().files["catalog.json"];
    let cache = Scripted::start(|request| match request.query.as_str() {
        "" => catalog_with_age(Catalog::default().to_json(), 600),
        _ => catalog_with_age(current.clone(), 0),
    });

    let catalog = read_catalog(&cache.url().parse().expect("a URL"), &Progress::new());

    assert_eq!(&catalog.expect("a catalog").to_json(), current);
}

#[test]
fn catalog_download_fails_if_an_http_cache_keeps_serving_a_stale_copy() {
    let cache = Scripted::start(|_| catalog_with_age(Catalog::default().to_json(), 864_000));

    let catalog = read_catalog(&cache.url().parse().expect("a URL"), &Progress::new());

    let error = catalog.expect_err("too old").to_string();
    assert!(
        error.contains("a cache has held for 14400 minutes"),
        "{error}"
    );
}

#[test]
fn fetch_gets_the_current_snapshot_even_if_an_http_cache_has_a_stale_copy() {
    let (shorter, longer) = (make(9, 2000), make(9, 3000));
    let metadata = Names::of(Epoch(9)).metadata;
    for (old, new) in [(&shorter, &longer), (&longer, &shorter)] {
        for has_metadata in [true, false] {
            let dir = tempfile::tempdir().expect("a directory");
            let store = origin(dir.path());
            // Like a CDN, nginx ignores `Cache-Control` in a request.
            let Some(cache) = nginx_cache(&store.url(), "") else {
                return;
            };
            let from = [format!("http://{}", cache.address)];

            for (name, snapshot) in [("old", old), ("new", new)] {
                let mut files = snapshot.files.clone();
                files.retain(|name, _| has_metadata || *name != metadata);
                write_store(dir.path(), &files);
                let mut options = options(&from, snapshot.pinned());
                options.epoch = Some(Epoch(9));

                let path = dir.path().join(name);
                fetch_to(&options, &path).0.expect(name);
                assert!(fs::read(path).expect("read") == snapshot.bytes);
            }
        }
    }
}

#[test]
fn fetch_gets_the_current_invalid_blob_list_even_if_an_http_cache_has_a_stale_copy() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = origin(dir.path());
    let Some(cache) = nginx_cache(&store.url(), "") else {
        return;
    };
    let options = options(&[format!("http://{}", cache.address)], made().pinned());

    for list in [list(1), list(2)] {
        let (epoch, digest) = (list.epoch(), Some(list.digest()));
        let files = Files::from([(Names::of(epoch).list, list.encode())]);
        write_store(dir.path(), &files);

        let found = fetch_invalid_blobs(&options, epoch, digest, &Progress::new(), &|_| {});
        assert_eq!(found.expect("fetched").expect("a list").list, list);
    }
}
