//! The rows that `db-tool` prints for blobs with a recorded encoding.

use std::fmt::Write as _;

use super::{command_in_manual, convert, host, list_in, print_on, recorded};

/// The real node's rows, as Walrus's derived `Debug` prints them if each blob has an encoding.
fn rows_with_encodings() -> String {
    let mut rows = String::new();
    for row in recorded("healthy.rows").lines() {
        let (start, info) = row.split_once("BlobInfo: ").expect("a row");
        let (_version, status) = info.split_once('(').expect("a variant");
        let status = status.strip_suffix(')').expect("a complete row");
        let info = format!("V3(BlobInfoV3 {{ encoding_type: RS2, status: {status} }})");
        writeln!(rows, "{start}BlobInfo: {info}").expect("written");
    }
    rows
}

#[test]
fn db_tool_output_gives_the_same_list_if_the_blobs_have_an_encoding() {
    let host = host();
    let plain = recorded("healthy.text");
    convert(&host, &plain, &plain).exits(0);
    let expected = list_in(&host, "list");

    let text = print_on(&host, command_in_manual(), &rows_with_encodings(), "");
    assert_eq!(text.matches("BlobInfoV3").count(), 2, "{text}");
    convert(&host, &text, &plain).exits(0);
    assert_eq!(list_in(&host, "list"), expected);
}

#[test]
fn db_tool_output_with_an_encoding_is_rejected_if_it_is_truncated_or_unfiltered() {
    let host = host();
    let rows = rows_with_encodings();
    let text = print_on(&host, command_in_manual(), &rows, "");

    let truncated = text.replace(" } } })", "");
    convert(&host, &truncated, &truncated).refused(3, &["looks like a mark"]);
    convert(&host, &rows, &rows).refused(3, &["has a valid blob"]);
}
