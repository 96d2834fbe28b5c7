//! Tests that documents are read however a program saved their text.

use snapshot_trust::plain_text;

#[test]
fn text_input_with_a_byte_order_mark_is_converted_to_plain_utf8() {
    let text = "{\"name\": \"Zo\u{eb} \u{1f980}\"}\r\n";
    let with_mark = format!("\u{feff}{text}");
    let little: Vec<u8> = with_mark
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let big: Vec<u8> = with_mark
        .encode_utf16()
        .flat_map(u16::to_be_bytes)
        .collect();
    for saved in [text.as_bytes(), with_mark.as_bytes(), &little, &big] {
        assert_eq!(&*plain_text(saved), text.as_bytes(), "{saved:x?}");
    }
    for other in [
        &b""[..],
        b"\xff",
        b"\xff\xfe{",
        b"\xff\xfe\x00\xd8{\0",
        b"\x28\xb5\x2f\xfd",
    ] {
        assert_eq!(&*plain_text(other), other);
    }
}
