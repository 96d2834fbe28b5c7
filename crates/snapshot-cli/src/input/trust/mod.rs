//! Proof of origin: whether a file is the one that a blob ID, a certificate or the chain vouches
//! for.
//!
//! The options ([`TrustArgs`], or [`CertificateArgs`] for publishing) determine the blob ID that
//! each file must have: the [`RequiredBlob`]. A certificate's blob ID is used only after
//! `snapshot-trust` has verified its signatures. Only committees that the command line names are
//! trusted.

mod certificate_args;
mod documents;
mod requirement;
mod signatures;
mod trust_args;

pub(crate) use self::certificate_args::CertificateArgs;
pub(crate) use self::documents::{is_about_list, read_committee, unusable};
pub(crate) use self::requirement::RequiredBlob;
pub(crate) use self::signatures::{
    Signers, judge_list, judge_snapshot, unknown_keys, warn_of_low_threshold,
};
pub(crate) use self::trust_args::TrustArgs;
