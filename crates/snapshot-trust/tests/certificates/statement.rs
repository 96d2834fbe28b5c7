//! The signed bytes of statements, and their blob IDs.

use snapshot_format::{Digest, Epoch, Framing};
use snapshot_trust::{EncodingType, Network, RootHash, Statement, StatementError, blob_id_of};

use crate::support::{other_statement, statement, with};

/// The expected bytes were assembled by hand from the table in `docs/trust.md`.
#[test]
fn signed_bytes_of_an_attestation_match_the_documented_layout() {
    let blob_id = statement(1000).blob_id();
    let expected = [
        "0000b1",
        "19000000",
        &"07".repeat(32),
        "01",
        "01000000",
        "0000500d00000000",
        "efcdab8967452301",
        "01",
        "e803",
        &"03".repeat(32),
        &hex::encode(blob_id.as_bytes()),
    ];
    let bytes = statement(1000).to_bytes();
    assert_eq!(hex::encode(bytes), expected.concat());
    assert_eq!(bytes.len(), 127);
    let sealed = with(statement(1000), |it| it.framing = Framing::Sealed);
    assert_eq!(sealed.to_bytes()[39], 0);
}

/// The root hash and blob ID come from Walrus: for the text `walrus blob id v1 regression test` and
/// 10 shards.
#[test]
fn blob_id_is_derived_from_encoding_type_size_and_root_hash() {
    let root = "dc3457c94140737f55ccfba619f79c96928f3845da745142c7c8e23396eedf88";
    let id = blob_id_of(EncodingType::Rs2, 33, &root.parse().unwrap());
    assert_eq!(
        id.to_string(),
        "RcU82Mwf-CFkv1LaI_2qcpANwpGUuG3TMwnVzZxD2kY"
    );
}

#[test]
fn walrus_network_can_be_specified_by_name_or_by_object_id() {
    let mainnet = "0x2134d52768ea07e8c43570ef975eb3e4c27a39fa6396bef985b5abc58d03ddd2";
    let testnet = "0x6c2547cbbc38025cf3adac45f63cb0a8d12ecf777cdc75a4971612bf97fdf6af";
    let other = format!("0x{}", "07".repeat(32));
    for (name, id) in [("mainnet", mainnet), ("testnet", testnet), (&other, &other)] {
        let network: Network = name.parse().unwrap();
        assert_eq!([network.to_string(), format!("{network:?}")], [name; 2]);
        assert_eq!(network.system_object().to_string(), id);
        assert_eq!(id.parse(), Ok(network));
        assert_eq!(
            serde_json::to_string(&network).unwrap(),
            format!("\"{id}\"")
        );
    }
    for unknown in ["", "devnet", "Mainnet", "mainnet ", "0x07", &other[2..]] {
        let error = unknown.parse::<Network>().unwrap_err().to_string();
        assert!(error.contains("expected mainnet, testnet"), "{error}");
    }
}

#[test]
fn comparing_two_attestation_payloads_names_each_differing_field() {
    let expected = statement(1000);
    assert_eq!(expected.differences(&expected), []);
    let got = with(expected, |it| {
        (it.epoch, it.framing) = (Epoch(26), Framing::Sealed);
    });
    let found = expected.differences(&got);
    let texts: Vec<String> = found.iter().map(ToString::to_string).collect();
    assert_eq!(
        texts,
        [
            "`epoch` is 26, expected 25",
            "`framing` is sealed, expected counted"
        ]
    );
    let found = expected.differences(&other_statement(1000));
    let fields: Vec<&str> = found.iter().map(|difference| difference.field).collect();
    assert_eq!(fields, ["digest", "root_hash", "blob_id"]);
}

#[test]
fn attestation_parser_rejects_a_walrus_message_of_another_type() {
    // 3 is the application ID of the messages of the storage protocol.
    let mut bytes = statement(1000).to_bytes();
    bytes[2] = 3;
    let got = [0, 0, 3];
    assert_eq!(
        Statement::from_bytes(&bytes),
        Err(StatementError::Purpose { got })
    );
}

#[test]
fn attestation_payload_with_invalid_or_inconsistent_fields_is_rejected() {
    let with = |at: usize, byte: u8| {
        let mut bytes = statement(1000).to_bytes();
        bytes[at] = byte;
        Statement::from_bytes(&bytes).unwrap_err()
    };
    assert_eq!(with(39, 2), StatementError::Framing { got: 2 });
    assert_eq!(with(60, 0), StatementError::EncodingType { got: 0 });
    // These bytes are in the size, the root hash and the blob ID.
    for at in [44, 51, 63, 94, 95, 126] {
        assert!(matches!(with(at, 0xaa), StatementError::BlobId { .. }));
    }
    for (n_shards, expected) in [
        (3, Err(StatementError::Shards { got: 3 })),
        (4, Ok(statement(4))),
    ] {
        assert_eq!(
            Statement::from_bytes(&statement(n_shards).to_bytes()),
            expected
        );
    }
}

#[test]
fn changing_any_field_of_an_attestation_payload_changes_the_signed_bytes() {
    let base = statement(1000);
    let changes: [fn(&mut Statement); 8] = [
        |it| it.network = Network::MAINNET,
        |it| it.epoch = Epoch(26),
        |it| it.framing = Framing::Sealed,
        |it| it.version = 2,
        |it| it.size = 1,
        |it| it.digest = Digest(0),
        |it| it.n_shards = 999,
        |it| it.root_hash = RootHash::new([0; 32]),
    ];
    for change in changes {
        let statement = with(base, change);
        assert_ne!(statement.to_bytes(), base.to_bytes(), "{statement:?}");
        assert_eq!(Statement::from_bytes(&statement.to_bytes()), Ok(statement));
    }
}
