//! The BLS12-381 signatures of storage nodes: public keys in G1, signatures in G2, the basic
//! scheme.

use std::convert::Infallible;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use blst::{BLST_ERROR, Pairing, blst_p1_affine, blst_p2_affine, min_pk};
use zeroize::Zeroizing;

use crate::bytes::{PublicKey, Signature, Signer};

/// The domain separation tag of the basic scheme. The tag of Ethereum ends with `_POP_` instead.
const DST: &[u8] = b"BLS_SIG_BLS12381G2_XMD:SHA-256_SSWU_RO_NUL_";

/// Messages are hashed to the curve, not encoded, as `_RO_` in the tag says.
const HASH: bool = true;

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
    /// Checks that the key is a point of the group other than that at infinity.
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
        let signature = min_pk::Signature::sig_validate(signature.as_bytes(), true)
            .map_err(|_| SignatureError::Signature)?;
        let key: &blst_p1_affine = (&key).into();
        let signature: &blst_p2_affine = (&signature).into();
        // The function of `blst` for a single signature would start a pool of threads.
        let mut pairing = Pairing::new(HASH, DST);
        let result = pairing.aggregate(key, false, signature, false, message, &[]);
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

    /// Reads the contents of a key file: base64 of 0x04 and the number, big-endian.
    ///
    /// The caller wipes `contents`.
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
        let [scheme, number @ ..] = &*bytes;
        let other = |scheme| Err(KeyFileError::Scheme { scheme });
        match scheme {
            4 => {}
            0 => return other("Ed25519"),
            1 => return other("Secp256k1"),
            2 => return other("Secp256r1"),
            _ => return Err(KeyFileError::Format),
        }
        let key = min_pk::SecretKey::from_bytes(number).map_err(|_| KeyFileError::Range)?;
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
        Ok(Signature::new(self.key.sign(message, DST, &[]).compress()))
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretKey")
            .field("public_key", &self.public_key)
            .finish_non_exhaustive()
    }
}
