//! Values that are read in place: the numbers at their limits, and where errors say that something
//! is wrong.

use snapshot_format::{
    FieldSpec, Fields, FormatVersion, Framing, SectionId, StoragePoolInfo, ValueError,
};

// SF-061
#[test]
fn row_decoder_rejects_an_enum_variant_index_that_is_padded_or_exceeds_32_bits() {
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
fn error_for_a_truncated_row_value_names_the_field_and_its_offset() {
    let expected = ValueError::TooShort {
        field: "end_epoch",
        offset: 5,
        needed: 4,
        left: 2,
    };
    let value = [0, 1, 0, 0, 0, 9, 0];
    assert_eq!(StoragePoolInfo::decode(&value), Err(expected));
}

/// The fields of the first variant of `section`.
fn first_fields(section: SectionId) -> &'static [FieldSpec] {
    section.variants().next().unwrap()
}

/// `check`, `restore`, `report` and the filters tell by `CommonFields` what a row is.
#[test]
fn later_versions_of_a_row_type_keep_the_fields_of_the_first_version() {
    let common = FormatVersion::V2
        .sections(Framing::Sealed)
        .flat_map(first_fields);
    let common: Vec<&str> = common.map(|field| field.name).collect();
    let common_in = |fields: &[FieldSpec]| {
        let mut fields = fields.to_vec();
        fields.retain(|field| common.contains(&field.name));
        fields.sort_by_key(|field| field.name);
        fields
    };

    for &section in SectionId::ALL {
        for fields in section.variants() {
            assert_eq!(
                common_in(fields),
                common_in(first_fields(section)),
                "a variant of {section} adds, drops or changes a field of `CommonFields`: review \
                 each reader of that field, and then allow the difference here"
            );
        }
    }
}

/// `dump` has one column for each name, and `diff` pairs fields by name.
#[test]
fn row_fields_with_the_same_name_have_the_same_type_in_all_tables_and_row_versions() {
    let variants = SectionId::ALL.iter().flat_map(|section| section.variants());
    let fields: Vec<&FieldSpec> = variants.flatten().collect();
    for field in &fields {
        let reserved = ["table", "key", "variant"];
        assert!(
            !reserved.contains(&field.name),
            "`dump` uses {}",
            field.name
        );
        for other in fields.iter().filter(|other| other.name == field.name) {
            assert_eq!(field.kind, other.kind, "give {} another name", field.name);
        }
    }
}
