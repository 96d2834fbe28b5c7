//! Creates and verifies the signatures of storage nodes, and parses their key files.
//!
//! A node signs with its *protocol key*, using the basic scheme of the BLS signature standard on
//! the curve BLS12-381. Public keys are points of the curve's group G1, and signatures are points
//! of the group G2.

use std::convert::Infallible;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use blst::{BLST_ERROR, Pairing, blst_p1_affine, blst_p2_affine, min_pk};
use zeroize::Zeroizing;

use crate::bytes::{PublicKey, Signature, Signer};

/// The domain separation tag of the basic scheme, which is hashed with every message. Ethereum's
/// tag looks alike, but ends with `_POP_`.
const DST: &[u8] = b"BLS_SIG_BLS12381G2_XMD:SHA-256_SSWU_RO_NUL_";

/// Makes `blst` map messages to points with `hash_to_curve` rather than `encode_to_curve`, as the
/// `_RO_` in [`DST`] requires.
const HASH_TO_CURVE: bool = true;

/// The prefix that `blst` adds to each message. The basic scheme has none.
const NO_AUGMENTATION: &[u8] = &[];

/// Why a signature or key is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignatureError {
    /// The key is not a point of the group, or it is the point at infinity, for which anybody can
    /// sign.
    #[error("the public key is not a valid BLS12-381 public key")]
    PublicKey,
    /// The signature is not a point of the group.
    #[error("the signature is not a valid BLS12-381 signature")]
    Signature,
    /// The signature was made with another key, or for another message.
    #[error("the signature does not match the public key and the message")]
    Mismatch,
}

impl PublicKey {
    /// Checks that the key is a point of the group, and not the point at infinity.
    ///
    /// # Errors
    ///
    /// If the key is invalid.
    pub fn validate(&self) -> Result<(), SignatureError> {
        min_pk::PublicKey::key_validate(self.as_bytes())
            .map(|_| ())
            .map_err(|_| SignatureError::PublicKey)
    }

    /// Checks the signature of `message` by this key, which must be [valid](Self::validate).
    ///
    /// # Errors
    ///
    /// If the signature was made with another key, or for another message.
    pub fn verify(&self, message: &[u8], signature: &Signature) -> Result<(), SignatureError> {
        let key = min_pk::PublicKey::uncompress(self.as_bytes())
            .map_err(|_| SignatureError::PublicKey)?;
        let reject_infinity = true;
        let signature = min_pk::Signature::sig_validate(signature.as_bytes(), reject_infinity)
            .map_err(|_| SignatureError::Signature)?;
        let key: &blst_p1_affine = (&key).into();
        let signature: &blst_p2_affine = (&signature).into();

        // The caller has validated the key, and the signature was validated above.
        let validate = false;
        // Use a `Pairing` directly, because `min_pk::Signature::verify` would start a thread pool.
        let mut pairing = Pairing::new(HASH_TO_CURVE, DST);
        let result =
            pairing.aggregate(key, validate, signature, validate, message, NO_AUGMENTATION);
        pairing.commit();
        if result == BLST_ERROR::BLST_SUCCESS && pairing.finalverify(None) {
            Ok(())
        } else {
            Err(SignatureError::Mismatch)
        }
    }
}

/// The secret protocol key of a storage node. It is wiped from memory when dropped, and never
/// printed.
pub struct SecretKey {
    key: min_pk::SecretKey,
    public_key: PublicKey,
}

/// Why a key file cannot be used. The error never contains a part of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum KeyFileError {
    #[error(
        "it is not a key: expected 44 characters of base64, as in the file of a node's protocol key"
    )]
    Format,
    #[error("its type is {scheme}, as for a network key or wallet: use the node's protocol key")]
    Scheme { scheme: &'static str },
    #[error("it is not a valid BLS12-381 key: its value is out of range")]
    Range,
}

impl SecretKey {
    const LEN: usize = 32;
    const SCHEME_BLS12_381: u8 = 4;

    /// Parses the contents of a key file. The file has 33 bytes in base64: the signature scheme,
    /// which is 4 for BLS12-381, and then the secret as a big-endian number.
    ///
    /// The caller is responsible for wiping `contents` from memory.
    ///
    /// # Errors
    ///
    /// If the file does not have the protocol key of a storage node.
    pub fn from_key_file(contents: &[u8]) -> Result<Self, KeyFileError> {
        let mut bytes = Zeroizing::new([0; 1 + Self::LEN]);
        // Editors on Windows begin a text with a byte order mark.
        let contents = contents.strip_prefix(b"\xef\xbb\xbf").unwrap_or(contents);
        let decoded = STANDARD.decode_slice(contents.trim_ascii(), bytes.as_mut_slice());
        if decoded != Ok(bytes.len()) {
            return Err(KeyFileError::Format);
        }

        let [scheme, secret @ ..] = &*bytes;
        let wrong_scheme = |scheme| Err(KeyFileError::Scheme { scheme });
        match *scheme {
            Self::SCHEME_BLS12_381 => {}
            0 => return wrong_scheme("Ed25519"),
            1 => return wrong_scheme("Secp256k1"),
            2 => return wrong_scheme("Secp256r1"),
            _ => return Err(KeyFileError::Format),
        }

        let key = min_pk::SecretKey::from_bytes(secret).map_err(|_| KeyFileError::Range)?;
        let public_key = PublicKey::new(key.sk_to_pk().compress());
        Ok(Self { key, public_key })
    }
}

impl Signer for SecretKey {
    type Error = Infallible;

    fn public_key(&self) -> PublicKey {
        self.public_key
    }

    fn sign(&self, message: &[u8]) -> Result<Signature, Infallible> {
        Ok(Signature::new(
            self.key.sign(message, DST, NO_AUGMENTATION).compress(),
        ))
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretKey")
            .field("public_key", &self.public_key)
            .finish_non_exhaustive()
    }
}
