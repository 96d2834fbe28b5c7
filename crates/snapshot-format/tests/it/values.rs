//! Values that are read in place: the numbers at their limits, and where errors say that something
//! is wrong.

use snapshot_format::{Fields, StoragePoolInfo, ValueError};

// SF-061
#[test]
fn variant_indexes_are_minimal_numbers_of_32_bits() {
    let invalid = Err(ValueError::InvalidVariantIndex);
    let cases: [(&[u8], _); 12] = [
        (&[0x00], Ok(0)),
        (&[0x7f], Ok(0x7f)),
        (&[0x80, 0x01], Ok(0x80)),
        (&[0x81, 0x02], Ok(0x101)),
        (&[0xff, 0x7f], Ok(0x3fff)),
        (&[0x85, 0x83, 0x01], Ok(0x4185)),
        (&[0xff, 0xff, 0xff, 0xff, 0x0f], Ok(u32::MAX)),
        (&[0x80, 0x80, 0x80, 0x80, 0x08], Ok(1 << 31)),
        (&[0xff, 0xff, 0xff, 0xff, 0x10], invalid.clone()),
        (&[0xff, 0xff, 0xff, 0xff, 0x8f], invalid.clone()),
        (&[0x80, 0x00], invalid.clone()),
        (&[0x80, 0x80, 0x80, 0x80, 0x00], invalid),
    ];
    for (bytes, expected) in cases {
        assert_eq!(Fields::new(bytes).variant(), expected, "{bytes:02x?}");
    }
}

#[test]
fn a_value_that_ends_early_says_where() {
    let expected = ValueError::TooShort {
        field: "end_epoch",
        offset: 5,
        needed: 4,
        left: 2,
    };
    let value = [0, 1, 0, 0, 0, 9, 0];
    assert_eq!(StoragePoolInfo::decode(&value), Err(expected));
}
