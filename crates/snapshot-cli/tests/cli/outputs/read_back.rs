//! A file that the disk has not stored as it was written never gets its name.

use std::fs;
use std::process::Command;

use crate::support::{
    can_trace_or_skip, cleaned, counted_digest, fixture, names, run, temp_dir, words,
};

#[test]
fn convert_and_split_discard_an_output_that_is_corrupt_when_read_back() {
    if !can_trace_or_skip() {
        return;
    }
    let dir = temp_dir();
    fs::copy(fixture("counted.bin"), dir.path().join("counted.bin")).expect("copied");
    fs::copy(fixture("sealed.bin"), dir.path().join("sealed.bin")).expect("copied");
    let before = names(dir.path());

    for line in [
        &format!("convert counted.bin --expect-digest {}", counted_digest()),
        "split sealed.bin --max-chunk-size 9KiB",
    ] {
        // Without a warning, the first write is for the output. It reports one byte as written, but
        // writes nothing.
        let mut traced = cleaned(Command::new("strace"));
        traced
            .args([
                "-fo/dev/null",
                "-etrace=write",
                "-einject=write:retval=1:when=1",
            ])
            .arg(env!("CARGO_BIN_EXE_blob-snapshot"))
            .args(words(&format!("{line} -q -o out.bin")))
            .current_dir(&dir);

        let outcome = run(&mut traced);
        assert_eq!(names(dir.path()), before, "{line}: {outcome:?}");
        outcome.refused(3, &["does not read back"]);
    }
}
