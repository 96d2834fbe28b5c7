//! Tests that web servers and proxies serve what was published to a directory.

use std::fs::{self, File};
use std::{io, slice};

use flate2::Compression;
use flate2::write::GzEncoder;
use snapshot_file::Progress;
use snapshot_transport::{Files, publish};

use super::common::{NO_REPLACE, Sample, empty_store};
use super::program::{fetch_command, publish_command};
use super::servers::{nginx, rclone};
use crate::snapshots::made;
use crate::{fetch_to, options};

#[test]
fn snapshot_published_to_a_directory_can_be_fetched_through_nginx_and_rclone() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("made");
    fs::write(&file, &made().bytes).expect("written");
    let root = dir.path().join("store");
    let progress = Progress::new();
    let store = empty_store(root.clone(), &progress);
    publish(&store, &Sample::of(file).parcel(9), NO_REPLACE).expect("published");
    // Some servers keep a compressed copy beside each file.
    let snapshot = root.join(Files::of(snapshot_format::Epoch(9)).snapshot);
    let packed = File::create(snapshot.with_extension("bin.gz")).expect("created");
    let mut packed = GzEncoder::new(packed, Compression::fast());
    io::copy(&mut made().bytes.as_slice(), &mut packed).expect("written");
    packed.finish().expect("written");

    let mut sources = Vec::new();
    let servers = [
        nginx(&root),
        rclone("http", None, &root),
        rclone("webdav", None, &root),
    ];
    for server in servers.iter().flatten() {
        sources.push(format!("http://{}", server.address));
    }
    if let [Some(nginx), ..] = &servers {
        let address = &nginx.address;
        let kinds = ["compressing", "packed", "signed?sig=s3cret"];
        sources.extend(kinds.map(|kind| format!("http://{address}/{kind}")));
    }
    for source in sources {
        let path = dir.path().join("fetched");
        let (fetched, lost) = fetch_to(&options(slice::from_ref(&source), made().pinned()), &path);
        fetched.expect(&source);
        assert!(lost.is_empty(), "{lost:?}");
        assert!(fs::read(&path).expect("read") == made().bytes, "{source}");
        fs::remove_file(path).expect("removed");
    }
}

#[test]
fn fetch_and_publish_quote_an_unexpected_web_page_in_their_error_messages() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(server) = nginx(dir.path()) else {
        return;
    };
    let site = format!("{}/site", server.address);
    let path = dir.path().join("fetched");
    let (fetched, _) = fetch_to(
        &options(&[format!("http://{site}")], made().pinned()),
        &path,
    );
    let error = fetched.expect_err("no snapshot").to_string();
    assert!(
        error.contains("with a web page: \"Our site Welcome\""),
        "{error}"
    );
    // Such an address may be that of a provider's console instead of its S3.
    fs::write(&path, "any").expect("written");
    for mut command in [
        fetch_command("s3://a/b", &path, &site),
        publish_command(&path, 9, "s3://a/b", &site),
    ] {
        let ended = command.output().expect("started");
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert!(stderr.contains("Our site Welcome"), "{stderr}");
    }
}
