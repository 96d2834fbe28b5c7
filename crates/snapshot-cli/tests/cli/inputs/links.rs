//! A link to one epoch's file in a store selects that epoch.

use std::fs;

use crate::prune::of_epoch;
use crate::scripted::{Scripted, file};
use crate::support::ten_shards::command;
use crate::support::{TempDir, temp_dir};

const OLDER: &str = "store/11/snapshot_epoch_11.bin";

/// A directory whose `store` has the epochs 11 and 12.
fn with_two_epochs() -> TempDir {
    let dir = temp_dir();
    fs::create_dir(dir.path().join("store")).expect("created");
    for epoch in [11, 12] {
        of_epoch(dir.path(), epoch);
        command(dir.path(), &format!("publish {epoch}.bin --to store")).exits(0);
    }
    dir
}

#[test]
fn link_to_a_file_in_a_store_selects_its_epoch() {
    let dir = with_two_epochs();
    let root = dir.path().to_owned();
    let server = Scripted::start(move |request| file(request, &root.join(&request.path)));
    let url = server.url();

    for (options, epoch) in [
        (format!("--peer {OLDER}"), 11),
        (format!("--peer {url}/{OLDER}?key=1"), 11),
        (format!("--peer store --from {url}/{OLDER}"), 11),
        (format!("--peer {OLDER} --epoch 11"), 11),
        (format!("--peer {OLDER} --min-epoch 11"), 11),
        (format!("--peer {url}/store/catalog.json"), 12),
    ] {
        command(dir.path(), &format!("fetch {options} -o got.bin --force")).exits(0);
        let read = |name: &str| fs::read(dir.path().join(name)).expect("a file");
        let is_expected = read("got.bin") == read(&format!("{epoch}.bin"));
        assert!(is_expected, "{options}");
    }
}

#[cfg(feature = "database")]
#[test]
fn link_to_a_file_in_a_store_selects_the_epoch_of_bootstrap() {
    let dir = with_two_epochs();
    let line = format!("bootstrap --peer {OLDER} --db db");
    let text = command(dir.path(), &line).exits(0).text();
    assert!(text.contains("epoch 11"), "{text}");
    assert!(!text.contains("epoch 12"), "{text}");
}

#[test]
fn link_to_a_file_in_a_store_is_rejected_if_another_epoch_is_requested() {
    let dir = with_two_epochs();
    for option in [
        "--epoch 12",
        "--min-epoch 12",
        "--from store/12/snapshot_epoch_12.bin",
    ] {
        let line = format!("fetch --peer {OLDER} {option} -o got.bin");
        command(dir.path(), &line).refused(2, &["a file of epoch 11", "remove 11/"]);
    }
    assert!(!dir.path().join("got.bin").exists());
}
