//! Finds the epoch and the *values* (digests or blob IDs) in one line of the reference file.
//!
//! The line has no fixed syntax. Its words are recognized by their shape, and all others are
//! skipped. Each of these lines gives a value for epoch 11:
//!
//! ```text
//! 11 BLOB_ID
//! CONTENT_DIGEST  FILE_DIGEST  11  snapshot.bin      from `blob-snapshot digest`
//! BLOB_ID  db/snapshot_epoch_11.bin                  from `blob-snapshot blob-id`
//! 12:00:05 INFO epoch=11 blob_id=BLOB_ID             from a log
//! node-b,7,11,BLOB_ID                                below a heading whose third column is `epoch`
//! ```
//!
//! `#` starts a comment, but a spreadsheet also writes errors such as `#N/A` into cells, in the
//! user's language. A value after such an error must not be lost. So `#` directly before a word in
//! capital letters is treated with care:
//!
//! ```text
//! 11 BLOB_ID #Any text       a comment
//! 11 #NV BLOB_ID             an empty cell; the value counts
//! #N/A 11 BLOB_ID            an empty cell, because `/`, `!` or `?` show that it is an error
//! #OLD 10 BLOB_ID            a comment, because the line is complete without its first word
//! #NV BLOB_ID                invalid, because the first word may have replaced the epoch
//! ```

use snapshot_format::Epoch;

use super::numbers::{find_epochs, has_labeled_epoch};
use super::table::EpochColumn;
use super::word::{
    Value, is_cell_error, is_mistyped, parse_epoch, parse_value, values, without_other_ids, words,
};

/// The longest line in bytes: enough for the digests of 200 nodes. The time to find the epoch can
/// grow with the square of the length.
const MAX_LEN: usize = 16 << 10;
/// The length of the shortest value, a file digest.
const MIN_VALUE_LEN: usize = 16;
pub(super) const BYTE_ORDER_MARK: char = '\u{feff}';
/// Phrases in this program's output which show that a digest or ID is not about a complete
/// snapshot.
const OTHER_SUBJECTS: [&str; 6] = [
    "of invalid blobs",
    "the invalid blob",
    "found invalid in",
    ".invalid-blobs",
    " chunk ",
    ".chunk-",
];

/// The result of classifying a line.
pub(super) enum Line {
    /// An empty line or a comment.
    Ignored,
    /// A title or the heading of a table, which may have a column `epoch`.
    Heading(Option<EpochColumn>),
    Values(Epoch, Vec<Value>),
    Invalid(Problem),
}

/// Why a line is invalid.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Problem {
    NoEpochWithDigest,
    Mistyped,
    SeveralNumbers,
    OtherSubject,
    TooLong,
    NotText,
}

impl Problem {
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::NoEpochWithDigest => {
                "has no epoch with a digest: write the epoch and then a blob ID or the first \
                 digest from `blob-snapshot digest`"
            }
            Self::Mistyped => "has an invalid digest or blob ID: copy it again",
            Self::SeveralNumbers => {
                "has several numbers that could be the epoch: write `EPOCH VALUE # remark`, or \
                 use a table with the heading `epoch`"
            }
            Self::TooLong => "is longer than the limit of 16 KiB: split it",
            Self::NotText => {
                "is not text, because it has the wrong encoding or a stray byte order mark: save \
                 it as plain UTF-8"
            }
            Self::OtherSubject => {
                "is about invalid blobs or a chunk, not about a complete snapshot: remove it"
            }
        }
    }
}

/// Classifies `line`. `epoch_column` comes from an earlier heading, and
/// `has_entries` says whether an earlier line had values.
pub(super) fn classify(line: &str, epoch_column: Option<EpochColumn>, has_entries: bool) -> Line {
    let words = without_other_ids(&words(line));
    if words.is_empty() {
        return Line::Ignored;
    }
    if line.len() > MAX_LEN {
        return Line::Invalid(Problem::TooLong);
    }
    let values = values(&words);
    if is_commented_out(line, &words, &values) {
        return Line::Ignored;
    }

    if !is_text(&words) {
        return Line::Invalid(Problem::NotText);
    }
    if words.iter().any(|word| is_mistyped(word)) {
        return Line::Invalid(Problem::Mistyped);
    }
    if values.is_empty() {
        return classify_without_values(line, &words, has_entries);
    }
    if has_other_subject(&words) {
        return Line::Invalid(Problem::OtherSubject);
    }
    match find_epochs(line, &words, epoch_column)[..] {
        // This program prints epoch 0 for a database whose epoch is not given.
        [Epoch(0)] if line.contains("(epoch 0,") => Line::Invalid(Problem::NoEpochWithDigest),
        [] => Line::Invalid(Problem::NoEpochWithDigest),
        [epoch] => Line::Values(epoch, values),
        _ => Line::Invalid(Problem::SeveralNumbers),
    }
}

/// Whether `words` were decoded correctly. Otherwise a value among them could go unnoticed.
fn is_text(words: &[&str]) -> bool {
    // UTF-16 without a byte order mark leaves NUL characters, and invalid bytes become U+FFFD.
    const NOT_TEXT: [char; 3] = ['\0', char::REPLACEMENT_CHARACTER, BYTE_ORDER_MARK];

    // A word such as `#TODO` may start a comment, in which only a possible value matters.
    let mut may_be_comment = false;
    words.iter().all(|word| {
        may_be_comment |= word.starts_with('#') && !is_cell_error(word);
        let is_remark = may_be_comment && word.chars().count() < MIN_VALUE_LEN;
        is_remark || !word.contains(NOT_TEXT)
    })
}

fn has_other_subject(words: &[&str]) -> bool {
    // After `11 BLOB_ID`, the rest is somebody's remark.
    if let [epoch, value, ..] = words
        && parse_epoch(epoch).is_some()
        && parse_value(value).is_some()
    {
        return false;
    }
    let text = words.join(" ");
    OTHER_SUBJECTS.iter().any(|subject| text.contains(subject))
}

/// Whether the line is a comment such as `#OLD 10 BLOB_ID`. [`words`] removes other comments, but
/// keeps a `#` before capital letters, which may be a spreadsheet's error.
fn is_commented_out(line: &str, words: &[&str], values: &[Value]) -> bool {
    let Some(first_word) = words.first().filter(|word| word.starts_with('#')) else {
        return false;
    };
    if values.is_empty() {
        return true;
    }

    let may_have_replaced_epoch = find_epochs(line, words, None).is_empty();
    !is_cell_error(first_word) && !may_have_replaced_epoch
}

/// A line without values must be a title or a heading, and must come before the first entry.
fn classify_without_values(line: &str, words: &[&str], has_entries: bool) -> Line {
    let column = EpochColumn::of(line);
    // "epoch 11" is an entry whose value is missing.
    let is_heading = column.is_some() && !has_labeled_epoch(words);
    let is_title = !line.contains(|c: char| c.is_ascii_digit());

    if !has_entries && (is_heading || is_title) {
        return Line::Heading(column);
    }
    Line::Invalid(Problem::NoEpochWithDigest)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Classifies `line`, with a blob ID in place of `@`.
    fn classified(line: &str) -> Line {
        let id = "CCY2Fy53ovbxPXTl9mFw3t6jDpG8YT6mJwTDyMVSU2w";
        classify(&line.replace('@', id), None, false)
    }

    fn assert_blob_id_of_epoch_11(line: &str) {
        let Line::Values(epoch, values) = classified(line) else {
            panic!("no values in {line}");
        };
        assert_eq!(epoch, Epoch(11), "{line}");
        assert!(matches!(values[..], [Value::Blob(_)]), "{line}");
    }

    #[test]
    fn reference_file_parser_finds_epoch_and_blob_id_among_unrelated_numbers_and_ids() {
        for line in [
            "INFO blob_id=@ size=41207 epoch=11",
            "INFO rows=318 blob_id=@ walrus.epoch=11",
            "2026-12-26T09:00:01Z INFO blob_id=@ epoch=11",
            "INFO change{epoch=12}: encoded walrus.epoch=11 walrus.blob_id=@",
            "INFO event{walrus.epoch=10}: encoded walrus.epoch=11 walrus.blob_id=@",
            "tx=Some(TransactionDigest(ieAGkWat6FptnDaRqMFLnov712trAgWYHFNoBFPjp7A)) epoch=11 b=@",
            "new epoch began rows=318 blob_id=@ epoch=11",
            r#"rows=318 blob_id=@ epoch="11""#,
            "rows=318,blob_id=@,epoch=11",
            r#"{"rows": 318, "blob_id": "@", "epoch": 11}"#,
            "@ with 318 rows in epoch 11",
            "@, 318 rows, epoch 11",
            "epoch 11: blob ID @, format version 1, 1,234,567 rows",
            "11 blob ID @, format version 1, 318 rows",
            "@  copy 2 of/snapshot_epoch_11.bin",
            "@ *snapshot_epoch_11.bin",
            "11 @ 09:00",
            "Jan 7 10:00:00 epoch 11 @",
            "Thu Jan  7 10:00:00 UTC 2027 epoch 11 @",
            "node1:11:@",
            "@,node-b,11",
            "node-b,11,agreed,@",
            "11 @ 1799000000000000",
            "1799000000000000,11,@",
            &format!("epoch=11 blob_id=@ object_id=0x{}", "ab".repeat(32)),
            "sui.tx_digest=4QpVzX8m7CkYh2RtN5bWd3JfLs9GaEu6HyTqKcPxMnBv epoch=11 blob_id=@",
        ] {
            assert_blob_id_of_epoch_11(line);
        }
    }

    #[test]
    fn reference_file_parser_ignores_an_epoch_mentioned_in_a_comment() {
        for line in [
            "11 @ # epoch=10 differed",
            "11,@,# epoch=10 agreed",
            &format!("11 @ #Was {}", "ab".repeat(32)),
            "11,b=@,# epoch=10 agreed",
            "epoch 10 was fine, here is epoch=11 blob_id=@",
        ] {
            assert_blob_id_of_epoch_11(line);
        }
    }

    #[test]
    fn reference_file_parser_finds_the_epoch_in_loosely_formatted_lines() {
        for line in [
            "11. @",
            "11) @",
            "Staking Node 11 @",
            "my node: 11 @",
            "11 for node-b @",
            "11 of node-b: @",
            "snapshot_epoch=11 blob_id=@",
            r#"{"blob_id": "@", "e": 11, "size_bytes": 4679}"#,
            r#"{"walrus.epoch":11,"format_version":2,"invalid_blob":"Some(2)","digest":"@"}"#,
            "2026-12-30 11 node-b @",
            "node-c: 11 -> @",
            "@ node-b 11",
            "11 @ and the same list of invalid blobs",
        ] {
            assert_blob_id_of_epoch_11(line);
        }
    }

    #[test]
    fn reference_file_parser_rejects_a_line_with_several_numbers() {
        for line in [
            "11,@,4679",
            "2,14,@",
            "11 @ 30 Dec",
            "node 3 @ 11",
            "epoch 10 -> 11 @",
            "3 @ in epoch 11",
            "11 @ replaced at epoch=12",
            "11 blob_id=@ (epoch=10 agreed)",
            "1. @ snapshot_epoch_11.bin",
            "11 (was epoch 10) @",
            "unlike epoch 10, epoch 11 has @",
            "epoch 10 @, epoch 11 @",
            "epoch=10 next_epoch=11 id=@",
            "walrus.epoch=10 id=@ walrus.epoch=11 id=@",
            "span{epoch=10}: id=@ epoch=11",
            "Dec 2 epoch 10/11 @",
        ] {
            let is_rejected = matches!(classified(line), Line::Invalid(Problem::SeveralNumbers));
            assert!(is_rejected, "{line}");
        }
    }

    #[test]
    fn reference_file_parser_rejects_a_line_without_a_clear_epoch_and_digest() {
        for (line, problem) in [
            ("@ (epoch 0, 36 rows)", Problem::NoEpochWithDigest),
            ("@ (3 peers)", Problem::NoEpochWithDigest),
            ("@  snapshot (1).bin", Problem::NoEpochWithDigest),
            ("@ 3 of 5", Problem::NoEpochWithDigest),
            ("format_version=2 digest=@", Problem::NoEpochWithDigest),
            ("node=3 blob_id=@", Problem::NoEpochWithDigest),
            (
                "blob ID @, format version 1, 318 rows",
                Problem::NoEpochWithDigest,
            ),
            (
                "blob ID @, format version 2, 1,002,003 rows",
                Problem::NoEpochWithDigest,
            ),
            ("format version 1, @", Problem::NoEpochWithDigest),
            ("event          @:1", Problem::NoEpochWithDigest),
            ("     7 for @", Problem::NoEpochWithDigest),
            (
                "http://localhost:8 has the blob ID @",
                Problem::NoEpochWithDigest,
            ),
            (
                "reference, line 2 has the blob ID @",
                Problem::NoEpochWithDigest,
            ),
            (
                "blob ID @ (listed by 2 of 3 peers)",
                Problem::NoEpochWithDigest,
            ),
            (
                "--expect-blob-id=@ --n-shards 10",
                Problem::NoEpochWithDigest,
            ),
            ("2026-12-26T09:05 @", Problem::NoEpochWithDigest),
            ("11,,1799000000000001", Problem::NoEpochWithDigest),
            ("11 @x", Problem::Mistyped),
            (&"1,".repeat(MAX_LEN), Problem::TooLong),
        ] {
            let is_rejected = matches!(classified(line), Line::Invalid(found) if found == problem);
            assert!(is_rejected, "{line}");
        }
    }

    #[test]
    fn reference_file_parser_treats_spreadsheet_error_values_as_empty_cells() {
        assert_blob_id_of_epoch_11("#N/A,11,@");
        assert_blob_id_of_epoch_11("#REF!;11;@");
        assert_blob_id_of_epoch_11("11 #NV @");
        for comment in ["#Old 11 @", "#OLD 11 @", "#Node-b @"] {
            assert!(matches!(classified(comment), Line::Ignored), "{comment}");
        }

        let comment = format!("#OLD 10 {}", "ab".repeat(32));
        assert!(matches!(
            classify(&comment, EpochColumn::of("epoch id size"), false),
            Line::Ignored
        ));

        for epoch in ["", "#N/A", "n/a", "-", "e11"] {
            let row = format!("node-b,7,{epoch},{}", "ab".repeat(32));
            let line = classify(&row, EpochColumn::of("name,size,epoch,id"), false);
            assert!(
                matches!(line, Line::Invalid(Problem::NoEpochWithDigest)),
                "{row}"
            );
        }
    }
}
