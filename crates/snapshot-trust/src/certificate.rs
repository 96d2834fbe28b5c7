//! The JSON documents with which nodes vouch for a snapshot or a list of invalid blobs.
//!
//! A *statement* identifies the file by its network, epoch and hashes. An *attestation* is a
//! statement with one signature, and a *certificate* is a statement with any number of signatures.
//! `judge.rs` decides whether those signatures are valid and sufficient.

use serde::{Deserialize, Serialize};

#[cfg(feature = "bls")]
use crate::bls::SignatureError;
use crate::bytes::{PublicKey, Signature, Signer};
use crate::document::{self, DocumentError};
use crate::statement::{InvalidBlobsStatement, Statement};

/// A statement with the signature of one key. To read an attestation from JSON, use
/// [`Certificate::from_json`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Attestation {
    pub statement: Statement,
    pub public_key: PublicKey,
    /// The signature of [`Statement::to_bytes`].
    pub signature: Signature,
}

impl Attestation {
    /// Signs `statement`. The signer vouches for it, so verify the file first.
    ///
    /// # Errors
    ///
    /// If the key cannot be used.
    pub fn sign<S: Signer>(statement: Statement, signer: &S) -> Result<Self, S::Error> {
        Ok(Self {
            statement,
            public_key: signer.public_key(),
            signature: signer.sign(&statement.to_bytes())?,
        })
    }

    /// The attestation in JSON (`docs/trust.md`, "Attestation").
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        document::write(self)
    }

    /// Checks the signature, but not whether the key belongs to a [`Committee`](crate::Committee).
    ///
    /// # Errors
    ///
    /// If the key is invalid, or the signature does not match the key and the statement.
    #[cfg(feature = "bls")]
    pub fn verify(&self) -> Result<(), SignatureError> {
        self.public_key.validate()?;
        self.public_key
            .verify(&self.statement.to_bytes(), &self.signature)
    }
}

/// A signature and the key that it claims to be from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct KeyedSignature {
    pub public_key: PublicKey,
    pub signature: Signature,
}

/// Why a certificate cannot be made or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum CertificateError {
    #[error(transparent)]
    Document(#[from] DocumentError),
    #[error("expected either `signatures`, or `public_key` and `signature`")]
    Signatures,
    #[error("`signatures` has the key {public_key} twice")]
    KeyTwice { public_key: PublicKey },
}

impl CertificateError {
    /// Whether newer software may have written the document: it has an unknown field or variant.
    #[doc(hidden)]
    #[must_use]
    pub fn is_newer(&self) -> bool {
        match self {
            Self::Document(DocumentError::Json { source, .. }) => document::is_unknown_name(source),
            _ => false,
        }
    }
}

/// Declares a certificate type for statements of type `$statement`.
macro_rules! certificate {
    ($(#[$doc:meta])* $name:ident, $statement:ty) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        pub struct $name {
            statement: $statement,
            signatures: Vec<KeyedSignature>,
        }

        impl $name {
            /// Creates a certificate. The `signatures` may be in any order.
            ///
            /// # Errors
            ///
            /// If a key occurs twice.
            pub fn new(
                statement: $statement,
                mut signatures: Vec<KeyedSignature>,
            ) -> Result<Self, CertificateError> {
                signatures.sort_unstable();
                for (first, next) in signatures.iter().zip(signatures.iter().skip(1)) {
                    if first.public_key == next.public_key {
                        return Err(CertificateError::KeyTwice { public_key: first.public_key });
                    }
                }
                Ok(Self { statement, signatures })
            }

            /// The certificate in JSON (`docs/trust.md`, "Documents").
            #[must_use]
            pub fn to_json(&self) -> Vec<u8> {
                document::write(self)
            }

            /// The statement.
            #[must_use]
            pub const fn statement(&self) -> &$statement {
                &self.statement
            }

            /// The signatures, sorted by key.
            #[must_use]
            pub fn signatures(&self) -> &[KeyedSignature] {
                &self.signatures
            }
        }
    };
}

certificate! {
    /// A statement about a snapshot file with any number of signatures, sorted by key, one for each
    /// key.
    ///
    /// The signatures are unchecked: [`judge`](crate::judge) verifies them.
    Certificate, Statement
}

impl Certificate {
    /// Reads a certificate or an attestation in JSON. An attestation becomes a certificate with one
    /// signature.
    ///
    /// # Errors
    ///
    /// If the document is neither a certificate nor an attestation, the statement's blob ID
    /// contradicts its other fields, or a key occurs twice.
    pub fn from_json(document: &[u8]) -> Result<Self, CertificateError> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Document {
            statement: Statement,
            public_key: Option<PublicKey>,
            signature: Option<Signature>,
            signatures: Option<Vec<KeyedSignature>>,
        }
        let document: Document = document::read(document, "a certificate or an attestation")?;
        let signatures = match (document.public_key, document.signature, document.signatures) {
            (None, None, Some(signatures)) => signatures,
            (Some(public_key), Some(signature), None) => vec![KeyedSignature {
                public_key,
                signature,
            }],
            _ => return Err(CertificateError::Signatures),
        };
        Self::new(document.statement, signatures)
    }
}

impl From<Attestation> for Certificate {
    fn from(attestation: Attestation) -> Self {
        let signature = KeyedSignature {
            public_key: attestation.public_key,
            signature: attestation.signature,
        };
        Self {
            statement: attestation.statement,
            signatures: vec![signature],
        }
    }
}

certificate! {
    /// A statement about a list of invalid blobs with any number of signatures, sorted by key, one
    /// for each key.
    ///
    /// The signatures are unchecked: [`judge_invalid_blobs`](crate::judge_invalid_blobs) verifies
    /// them.
    InvalidBlobsCertificate, InvalidBlobsStatement
}

impl InvalidBlobsCertificate {
    /// Signs `statement`, and returns a certificate with that one signature.
    /// [`judge_invalid_blobs`](crate::judge_invalid_blobs) merges the certificates of several
    /// nodes.
    ///
    /// Verify the list before signing, because a restored node ignores the blobs in it.
    ///
    /// # Errors
    ///
    /// If the key cannot be used.
    pub fn sign<S: Signer>(statement: InvalidBlobsStatement, signer: &S) -> Result<Self, S::Error> {
        let signature = KeyedSignature {
            public_key: signer.public_key(),
            signature: signer.sign(&statement.to_bytes())?,
        };
        Ok(Self {
            statement,
            signatures: vec![signature],
        })
    }

    /// Reads a certificate in JSON.
    ///
    /// # Errors
    ///
    /// If the document is something else, or a key occurs twice.
    pub fn from_json(document: &[u8]) -> Result<Self, CertificateError> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Document {
            statement: InvalidBlobsStatement,
            signatures: Vec<KeyedSignature>,
        }
        let document: Document = document::read(document, "a certificate of invalid blobs")?;
        Self::new(document.statement, document.signatures)
    }
}
