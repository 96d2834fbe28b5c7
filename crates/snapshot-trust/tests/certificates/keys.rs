//! Signatures as storage nodes make them, and what is no key.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use snapshot_trust::{
    Attestation, KeyFileError, PublicKey, SecretKey, Signature, SignatureError, Signer as _,
};

use crate::support::{key, key_file, statement};

/// A key file, its number, its public key, a message of the storage protocol, and the signature
/// that a node made.
const FILE: &str = "BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj";
const NUMBER: &str = "1966eed45e7e83ee68aa15a3156d9d40410c27f2f8118f44433c07aa1290e123";
const PUBLIC_KEY: &str = "83a41461c98585175b529d42015b3e21778f41d46d16db2a774a5b057376ea9b\
    5096b91572072148c459cfdd45961fe7";
const MESSAGE: &str = "0100031500000007070707070707070707070707070707070707070707070707\
    0707070707070700";
const SIGNATURE: &str = "ac5a6843997f27e3474b3f4fa832ca65deba84645dfe7bd37c66b72edd116bfc\
    863a1df4f6211275c407a4454caec5aa10c1c08a2cd6e9ea0e27d6d21d173100\
    4d356e035d3ba6e43143b8f98e0634d1412e787a85b919c2efa9f972f71083cd";

/// The points at infinity: flags for "compressed" and "infinity", and zeros.
fn infinity<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    bytes[0] = 0xc0;
    bytes
}

fn bytes<const N: usize>(hex: &str) -> [u8; N] {
    hex::decode(hex).unwrap().try_into().unwrap()
}

#[test]
fn signing_with_the_key_of_a_real_walrus_node_reproduces_its_recorded_signature() {
    let key = SecretKey::from_key_file(FILE.as_bytes()).unwrap();
    assert_eq!(key_file(bytes(NUMBER)), FILE);
    assert_eq!(key.public_key(), PublicKey::new(bytes(PUBLIC_KEY)));
    let message = hex::decode(MESSAGE).unwrap();
    let Ok(signature) = key.sign(&message);
    assert_eq!(signature, Signature::new(bytes(SIGNATURE)));
    key.public_key().validate().unwrap();
    key.public_key().verify(&message, &signature).unwrap();
}

#[test]
fn signature_verification_fails_with_the_wrong_message_or_public_key() {
    let signature = Signature::new(bytes(SIGNATURE));
    let message = hex::decode(MESSAGE).unwrap();
    let public_key = PublicKey::new(bytes(PUBLIC_KEY));
    let mismatch = Err(SignatureError::Mismatch);
    assert_eq!(public_key.verify(&message[1..], &signature), mismatch);
    assert_eq!(public_key.verify(&[], &signature), mismatch);
    assert_eq!(key(1).public_key().verify(&message, &signature), mismatch);
}

#[test]
fn elliptic_curve_point_at_infinity_is_rejected_as_a_public_key_or_signature() {
    let nobody = PublicKey::new(infinity());
    assert_eq!(nobody.validate(), Err(SignatureError::PublicKey));
    let nothing = Signature::new(infinity());
    let result = key(0).public_key().verify(b"message", &nothing);
    assert_eq!(result, Err(SignatureError::Signature));
    let attestation = Attestation {
        statement: statement(1000),
        public_key: nobody,
        signature: nothing,
    };
    assert_eq!(attestation.verify(), Err(SignatureError::PublicKey));
}

/// Of the points of the curve, one in 2^125 is of the group. That of the others is not seen by
/// decompressing them.
#[test]
fn public_key_outside_the_elliptic_curve_subgroup_is_rejected() {
    let points = (1..=20).map(|x| {
        let mut bytes = [0; 48];
        (bytes[0], bytes[47]) = (0x80, x);
        PublicKey::new(bytes)
    });
    let (mut on_curve, mut elsewhere) = (0, 0);
    for point in points {
        assert_eq!(point.validate(), Err(SignatureError::PublicKey));
        // Without the check of the key, a point of the curve gets as far as the signature.
        match point.verify(b"message", &Signature::new(bytes(SIGNATURE))) {
            Err(SignatureError::Mismatch) => on_curve += 1,
            _ => elsewhere += 1,
        }
    }
    assert!(on_curve > 0 && elsewhere > 0, "{on_curve} {elsewhere}");
}

/// About half of these are points of the curve, and would be a mismatch if the group were not
/// checked. A signature plus a point of small order would match.
#[test]
fn signature_outside_the_elliptic_curve_subgroup_is_rejected() {
    for x in 1..=20 {
        let mut bytes = [0; 96];
        (bytes[0], bytes[95]) = (0x80, x);
        let result = key(0)
            .public_key()
            .verify(b"message", &Signature::new(bytes));
        assert_eq!(result, Err(SignatureError::Signature), "{x}");
    }
}

#[test]
fn attestation_fails_verification_if_its_content_changes_after_signing() {
    let Ok(attestation) = Attestation::sign(statement(1000), &key(0));
    attestation.verify().unwrap();
    let other = Attestation {
        statement: statement(10),
        ..attestation
    };
    assert_eq!(other.verify(), Err(SignatureError::Mismatch));
}

#[test]
fn secret_key_file_may_end_with_a_line_break() {
    let contents = format!("{FILE}\r\n");
    SecretKey::from_key_file(contents.as_bytes()).unwrap();
}

#[test]
fn error_for_an_invalid_secret_key_file_names_the_defect() {
    let error = |contents: &[u8]| SecretKey::from_key_file(contents).unwrap_err();
    let with_scheme = |scheme| STANDARD.encode([[scheme].as_slice(), &[1; 32]].concat());
    for (scheme, name) in [(0, "Ed25519"), (1, "Secp256k1"), (2, "Secp256r1")] {
        let expected = KeyFileError::Scheme { scheme: name };
        assert_eq!(error(with_scheme(scheme).as_bytes()), expected);
    }
    let long = FILE.repeat(1000);
    let no_flag = STANDARD.encode([1; 32]);
    for contents in [
        "",
        "\n",
        "{}",
        &FILE[1..],
        &FILE[..40],
        &long,
        &no_flag,
        &with_scheme(3),
    ] {
        assert_eq!(
            error(contents.as_bytes()),
            KeyFileError::Format,
            "{contents}"
        );
    }
    assert_eq!(error(&[0xff; 44]), KeyFileError::Format);
    // Zero, and numbers from the order of the group on.
    let order = "73eda753299d7d483339d80809a1d80553bda402fffe5bfeffffffff00000001";
    for number in [[0; 32], bytes(order), [0xff; 32]] {
        assert_eq!(error(key_file(number).as_bytes()), KeyFileError::Range);
    }
}

#[test]
fn secret_keys_are_not_printed() {
    let key = SecretKey::from_key_file(FILE.as_bytes()).unwrap();
    let debug = format!("{key:?} {key:#?}").to_lowercase();
    let number: [u8; 32] = bytes(NUMBER);
    assert!(debug.contains(&key.public_key().to_string().to_lowercase()));
    let decimal = format!("{}, {}", number[0], number[1]);
    for secret in [
        &NUMBER[..8],
        &NUMBER[56..],
        &FILE[4..12].to_lowercase(),
        &decimal,
    ] {
        assert!(!debug.contains(secret), "{debug}");
    }
    // Neither is what is wrong with a key file.
    let mut contents = FILE.to_owned();
    contents.insert(20, '!');
    let error = SecretKey::from_key_file(contents.as_bytes()).unwrap_err();
    assert!(!format!("{error} {error:?}").contains(&FILE[4..12]));
}
