//! Tests that documents are read however a program saved their text.

use snapshot_format::Epoch;
use snapshot_trust::{Committee, Member, Network, SecretKey, Signer as _};

#[test]
fn document_with_a_byte_order_mark_is_read_as_utf8_or_utf16() {
    let key = SecretKey::from_key_file(b"BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj");
    let member = Member {
        name: "Zo\u{eb} \u{1f980}".to_owned(),
        public_key: key.expect("a key").public_key(),
        weight: 10,
    };
    let committee = Committee::new(Network::MAINNET, Epoch(7), 10, vec![member]);
    let committee = committee.expect("a committee");

    let text = serde_json::to_string(&committee).expect("JSON") + "\r\n";
    let with_mark = format!("\u{feff}{text}");
    let utf16 = || with_mark.encode_utf16();
    let little: Vec<u8> = utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = utf16().flat_map(u16::to_be_bytes).collect();
    for saved in [text.as_bytes(), with_mark.as_bytes(), &little, &big] {
        let read = Committee::from_json(saved).expect("a committee");
        assert_eq!(read, committee, "{saved:x?}");
    }

    let truncated = &little[..little.len() - 1];
    assert!(Committee::from_json(truncated).is_err());
}
