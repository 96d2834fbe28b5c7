//! Detects that a user has passed the output of `sha256sum` in place of one of this program's
//! digests. Both have 64 hex digits.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read};
use std::path::Path;

use ring::digest::{Context, SHA256};
use snapshot_file::compression;

use crate::input::InputPath;
use crate::interrupt::cancellable_progress;
use crate::output::joined;

/// The advice for a digest mismatch if the input is not a file, so its SHA-256 cannot be checked.
pub(crate) const MAY_BE_SHA256: &str = "if the expected value is a SHA-256 from `sha256sum`, ask \
    for the output of `blob-snapshot digest` instead";

const BUFFER_LEN: usize = 256 << 10;

/// The SHA-256 of a file, as `sha256sum` prints it.
pub(crate) fn of_file(path: &Path) -> io::Result<String> {
    of_reader(File::open(path)?)
}

pub(crate) fn of_reader(reader: impl Read) -> io::Result<String> {
    let progress = cancellable_progress();
    let mut reader = BufReader::with_capacity(BUFFER_LEN, reader);
    let mut context = Context::new(&SHA256);
    while !reader.fill_buf()?.is_empty() {
        progress.check().map_err(io::Error::other)?;
        context.update(reader.buffer());
        reader.consume(reader.buffer().len());
    }

    let sum = context.finish();
    Ok(joined(
        sum.as_ref().iter().map(|byte| format!("{byte:02x}")),
        "",
    ))
}

/// Returns a message that explains the mistake if `expected` is the SHA-256 of `source`. `property`
/// names the digest that the user should have passed, and `got` is its value.
pub(crate) fn explain(
    source: &InputPath,
    property: &str,
    expected: impl Display,
    got: impl Display,
) -> Option<String> {
    let InputPath::File(path) = source else {
        return None;
    };

    let is_expected = |sum: io::Result<String>| sum.is_ok_and(|sum| sum == expected.to_string());
    // The sender may have hashed the file before compressing it.
    let matches_decompressed = || match compression::open(path) {
        Ok(reader) if reader.is_compressed() => is_expected(of_reader(reader)),
        _ => false,
    };
    if !is_expected(of_file(path)) && !matches_decompressed() {
        return None;
    }
    Some(format!(
        "{} is the expected file, but {expected} is its SHA-256, not its {property}: pass {got} \
         instead",
        source.name()
    ))
}
