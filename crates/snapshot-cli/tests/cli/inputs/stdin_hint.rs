//! The hint for a missing file offers `-` only if that argument reads standard input.

use std::fs;

use crate::support::ten_shards::{command, with_ten_shards};
use crate::support::{blob_snapshot, checkpoint, fixture, fixture_bytes, run_with_input, temp_dir};

const OFFER: &str = "- reads standard input";

#[test]
fn stdin_hint_can_be_followed() {
    let dir = temp_dir();
    fs::create_dir(dir.path().join("store")).expect("created");
    for line in [
        "verify FILE",
        "inspect FILE",
        "digest FILE",
        "blob-id FILE",
        "dump FILE",
        "convert FILE -o sealed.bin",
        "publish FILE --to store",
        "restore FILE --db db",
    ] {
        command(dir.path(), &line.replace("FILE", "missing")).refused(3, &[OFFER]);

        let followed = with_ten_shards(&line.replace("FILE", "-"));
        let mut command = blob_snapshot();
        command.current_dir(&dir).args(followed.split(' '));
        run_with_input(&mut command, fixture_bytes("counted.bin")).exits(0);
    }
}

#[test]
fn stdin_hint_is_omitted_for_an_argument_that_needs_a_file() {
    let dir = temp_dir();
    checkpoint(dir.path());
    fs::copy(fixture("counted.bin"), dir.path().join("s.bin")).expect("copied");
    for line in [
        "restore s.bin --db db --invalid-blobs FILE",
        "restore FILE FILE --db db",
        "publish s.bin --to . --invalid-blobs FILE",
        "invalid-blobs checkpoint_epoch_11 --snapshot FILE -o list",
        "join FILE -o joined.bin",
    ] {
        for file in ["missing", "-"] {
            let outcome = command(dir.path(), &line.replace("FILE", file));
            assert!(outcome.stderr.contains("error: "), "{line}: {outcome:?}");
            assert!(!outcome.stderr.contains(OFFER), "{line}: {outcome:?}");
        }
    }

    command(dir.path(), "restore s.bin --db db --invalid-blobs -").refused(3, &["needs a file"]);
}
