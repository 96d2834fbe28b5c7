//! Runs commands for a network of 10 shards. A blob ID for the default of 1,000 shards takes 30
//! times as long, even for a tiny file, so tests use that number only where it matters.

use std::path::Path;

use super::Outcome;

/// Adds `--n-shards 10` to a command line that would otherwise compute a blob ID for 1,000 shards.
pub(crate) fn with_ten_shards(line: &str) -> String {
    let has_any = |words: &[&str]| line.split([' ', '=']).any(|word| words.contains(&word));
    let computes_blob_id = has_any(&["publish", "report", "attest", "blob-id", "--expect-blob-id"]);
    let knows_shards = has_any(&["--n-shards", "--certificate", "--certified"]);
    if !computes_blob_id || knows_shards {
        return line.to_owned();
    }
    format!("{line} --n-shards 10")
}

/// Like [`super::command`], but for 10 shards.
#[track_caller]
pub(crate) fn command(dir: &Path, line: &str) -> Outcome {
    super::command(dir, &with_ten_shards(line))
}
