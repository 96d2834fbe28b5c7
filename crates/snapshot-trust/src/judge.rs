//! Counts the shards behind signatures, and decides what they prove.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use snapshot_format::{Epoch, Framing};

use crate::bytes::PublicKey;
use crate::certificate::{Certificate, InvalidBlobsCertificate, KeyedSignature};
use crate::committee::{Committee, Member, Threshold, ThresholdError};
use crate::statement::{Difference, InvalidBlobsStatement, Network, Statement};

/// A statement and its signers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Support {
    /// The statement.
    pub statement: Statement,
    /// The members that signed the statement, sorted by key.
    pub signed: Vec<Member>,
    /// The number of shards of these members.
    pub weight: u16,
    /// The wrong signatures under the keys of members.
    pub bad: Vec<BadSignature>,
    /// Keys that do not belong to the committee. They have no weight, so their signatures are not
    /// checked.
    pub unknown: Vec<PublicKey>,
    /// The signatures of `signed`, in the same order.
    signatures: Vec<KeyedSignature>,
}

/// A signature that does not match the member's key and the statement.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BadSignature {
    /// The member whose key the signature names.
    pub member: Member,
    /// The index of the first input with this signature.
    pub input: usize,
}

/// The result of [`judge`]: the weight behind a statement, and the weight that proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// The statement and its signers.
    pub support: Support,
    /// The members that did not sign, those with the most shards first.
    pub missing: Vec<Member>,
    /// The weight that proves the statement.
    pub needed: u16,
    /// The weight of the whole committee.
    pub total: u16,
}

/// The result of [`judge_invalid_blobs`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields are those of `Tally` and `Support`")]
pub struct InvalidBlobsTally {
    pub statement: InvalidBlobsStatement,
    pub signed: Vec<Member>,
    pub weight: u16,
    pub bad: Vec<BadSignature>,
    pub unknown: Vec<PublicKey>,
    pub missing: Vec<Member>,
    pub needed: u16,
    pub total: u16,
    signatures: Vec<KeyedSignature>,
}

/// Different statements about the same snapshot, of which at most one is true. Some signers lie or
/// have other tables, and a majority does not show which ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct Alarm {
    /// Two or more statements with their signers, the one with the most shards behind it first.
    pub sides: Vec<Support>,
}

/// Why the inputs prove nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum JudgeError {
    #[error("no attestation or certificate was given")]
    NoInput,
    #[error(transparent)]
    Threshold(#[from] ThresholdError),
    /// An input has another network, epoch or number of shards than the committee, or another
    /// framing than the first input.
    #[error("the statement does not match: {difference}")]
    Unfit {
        input: usize,
        difference: Difference,
    },
    #[error(transparent)]
    Alarm(Box<Alarm>),
    /// A member's signature is wrong, so the input was forged or damaged.
    #[error("invalid signature from {}", names(.0.support.bad.iter().map(|bad| &bad.member)))]
    BadSignatures(Box<Tally>),
    #[error("{}", too_few(.0.support.weight, .0.needed, .0.total, &.0.missing))]
    NoQuorum(Box<Tally>),
    /// There are two or more lists of invalid blobs for one epoch, of which at most one is right.
    /// The one with the most shards behind it comes first.
    #[error(
        "there are {} different lists of invalid blobs for one epoch: {}",
        .0.len(),
        sides(.0.iter().map(|list| (list.statement.invalid_blobs.to_string(), &*list.signed)))
    )]
    InvalidBlobsAlarm(Vec<InvalidBlobsTally>),
    /// A signature of a list of invalid blobs is wrong, or the signers have too few shards.
    #[error("{}", if .0.bad.is_empty() {
        too_few(.0.weight, .0.needed, .0.total, &.0.missing)
    } else {
        format!("invalid signature from {}", names(.0.bad.iter().map(|bad| &bad.member)))
    })]
    InvalidBlobsUnproven(Box<InvalidBlobsTally>),
}

/// Adds up the signatures of all inputs by the shards of `committee`.
///
/// With [`Threshold::Quorum`] the committee must have the number of shards that the statement
/// names. With another threshold it may be any group of people, whose weights are votes.
///
/// Each signature of a member is checked once, which takes about a millisecond. Signatures under
/// other keys are not checked, so that a long list of them does not make the count slow.
///
/// # Errors
///
/// Unless enough members signed one statement, all signatures of members are right, and no input
/// contradicts the statement.
pub fn judge(
    committee: &Committee,
    threshold: Threshold,
    inputs: &[Certificate],
) -> Result<Tally, JudgeError> {
    let total = committee.n_shards();
    let needed = threshold.weight(total)?;
    let first = inputs.first().ok_or(JudgeError::NoInput)?.statement();
    let counted = count_signers(committee, inputs, |input, certificate| {
        let statement = certificate.statement();
        check_boundary(committee, input, statement.network, statement.epoch)?;
        Ok((statement.to_bytes(), certificate.signatures()))
    })?;
    let support = |(certificate, signers): (&Certificate, Signers)| Support {
        statement: *certificate.statement(),
        signed: signers.signed,
        weight: signers.weight,
        bad: signers.bad,
        unknown: signers.unknown,
        signatures: signers.signatures,
    };
    let mut sides = Vec::from_iter(counted.into_iter().map(support));
    // Contradictions come before every other error: a forger could otherwise hide one behind a
    // harmless error.
    for framing in [Framing::Sealed, Framing::Counted] {
        let is_same = |side: &Support| side.statement.framing == framing;
        if sides.iter().filter(|side| is_same(side)).count() > 1 {
            sides.retain(is_same);
            return Err(JudgeError::Alarm(Box::new(Alarm { sides })));
        }
    }
    for (input, certificate) in inputs.iter().enumerate() {
        let statement = certificate.statement();
        check_field(input, "framing", &first.framing, &statement.framing)?;
        if threshold == Threshold::Quorum {
            check_field(input, "n_shards", &total, &statement.n_shards)?;
        }
    }
    // All inputs have one framing now, and without an alarm also one statement.
    let support = sides.pop().ok_or(JudgeError::NoInput)?;
    let tally = Tally {
        missing: missing(committee, &support.signed),
        support,
        needed,
        total,
    };
    if !tally.support.bad.is_empty() {
        Err(JudgeError::BadSignatures(Box::new(tally)))
    } else if tally.support.weight < needed {
        Err(JudgeError::NoQuorum(Box::new(tally)))
    } else {
        Ok(tally)
    }
}

/// As [`judge`], for certificates of a list of invalid blobs.
///
/// # Errors
///
/// As [`judge`].
pub fn judge_invalid_blobs(
    committee: &Committee,
    threshold: Threshold,
    inputs: &[InvalidBlobsCertificate],
) -> Result<InvalidBlobsTally, JudgeError> {
    let total = committee.n_shards();
    let needed = threshold.weight(total)?;
    let counted = count_signers(committee, inputs, |input, certificate| {
        let statement = certificate.statement();
        check_boundary(committee, input, statement.network, statement.epoch)?;
        Ok((statement.to_bytes(), certificate.signatures()))
    })?;
    let tally = |(certificate, signers): (&InvalidBlobsCertificate, Signers)| InvalidBlobsTally {
        statement: *certificate.statement(),
        missing: missing(committee, &signers.signed),
        signed: signers.signed,
        weight: signers.weight,
        bad: signers.bad,
        unknown: signers.unknown,
        needed,
        total,
        signatures: signers.signatures,
    };
    let mut tallies = Vec::from_iter(counted.into_iter().map(tally));
    if tallies.len() > 1 {
        return Err(JudgeError::InvalidBlobsAlarm(tallies));
    }
    let tally = tallies.pop().ok_or(JudgeError::NoInput)?;
    if tally.is_proven() {
        Ok(tally)
    } else {
        Err(JudgeError::InvalidBlobsUnproven(Box::new(tally)))
    }
}

/// Checks that a statement is about the network and epoch of the committee.
fn check_boundary(
    committee: &Committee,
    input: usize,
    network: Network,
    epoch: Epoch,
) -> Result<(), JudgeError> {
    check_field(input, "network", &committee.network(), &network)?;
    check_field(input, "epoch", &committee.epoch(), &epoch)
}

fn check_field<T: PartialEq + fmt::Display>(
    input: usize,
    field: &'static str,
    expected: &T,
    got: &T,
) -> Result<(), JudgeError> {
    if expected == got {
        return Ok(());
    }
    let difference = Difference {
        field,
        expected: expected.to_string(),
        got: got.to_string(),
    };
    Err(JudgeError::Unfit { input, difference })
}

/// The signers of one statement.
#[derive(Default)]
struct Signers {
    signed: Vec<Member>,
    weight: u16,
    bad: Vec<BadSignature>,
    unknown: Vec<PublicKey>,
    signatures: Vec<KeyedSignature>,
}

/// Counts the signers of each different statement, the one with the most shards behind it first.
/// `signed` gives the signed bytes and the signatures of the input with an index, or refuses it
/// before any signature is checked. Each result comes with the first certificate that has its
/// statement.
fn count_signers<'a, C, const LEN: usize>(
    committee: &Committee,
    certificates: &'a [C],
    signed: impl Fn(usize, &'a C) -> Result<([u8; LEN], &'a [KeyedSignature]), JudgeError>,
) -> Result<Vec<(&'a C, Signers)>, JudgeError> {
    let mut statements = BTreeMap::new();
    for (input, certificate) in certificates.iter().enumerate() {
        let (message, signatures) = signed(input, certificate)?;
        let (_, inputs) = statements
            .entry(message)
            .or_insert_with(|| (certificate, BTreeMap::new()));
        for signature in signatures {
            inputs.entry(*signature).or_insert(input);
        }
    }
    let mut counted = Vec::new();
    for (message, (first, inputs)) in statements {
        counted.push((first, Signers::count(committee, &message, inputs)));
    }
    counted.sort_by_key(|(_, signers)| Reverse(signers.weight));
    Ok(counted)
}

impl Signers {
    /// Checks signatures of `message`, sorted by key, each with the index of its input.
    fn count(
        committee: &Committee,
        message: &[u8],
        signatures: BTreeMap<KeyedSignature, usize>,
    ) -> Self {
        let mut signers = Self::default();
        for (signature, input) in signatures {
            let key = signature.public_key;
            let Some(member) = committee.member(&key) else {
                if signers.unknown.last() != Some(&key) {
                    signers.unknown.push(key);
                }
                continue;
            };
            let member = member.clone();
            if key.verify(message, &signature.signature).is_err() {
                signers.bad.push(BadSignature { member, input });
            } else if signers.signed.last() != Some(&member) {
                signers.weight += member.weight;
                signers.signed.push(member);
                signers.signatures.push(signature);
            }
        }
        signers
    }
}

/// The members that did not sign, those with the most shards first.
fn missing(committee: &Committee, signed: &[Member]) -> Vec<Member> {
    let mut missing = committee.members().to_vec();
    missing.retain(|member| !signed.contains(member));
    missing.sort_by_key(|member| Reverse(member.weight));
    missing
}

impl InvalidBlobsTally {
    fn is_proven(&self) -> bool {
        self.weight >= self.needed && self.bad.is_empty()
    }

    /// As [`Tally::certificate`].
    #[must_use]
    pub fn certificate(&self) -> Option<InvalidBlobsCertificate> {
        if !self.is_proven() {
            return None;
        }
        InvalidBlobsCertificate::new(self.statement, self.signatures.clone()).ok()
    }
}

impl Tally {
    /// Merges all inputs into one certificate with the right signatures of members only. `None` if
    /// it would prove nothing.
    #[must_use]
    pub fn certificate(&self) -> Option<Certificate> {
        let support = &self.support;
        if support.weight < self.needed || !support.bad.is_empty() {
            return None;
        }
        Certificate::new(support.statement, support.signatures.clone()).ok()
    }
}

impl Alarm {
    /// The members that signed more than one of the statements, which no honest node does.
    #[must_use]
    pub fn signed_several(&self) -> Vec<&Member> {
        let mut sides: BTreeMap<PublicKey, (&Member, usize)> = BTreeMap::new();
        for member in self.sides.iter().flat_map(|side| &side.signed) {
            sides.entry(member.public_key).or_insert((member, 0)).1 += 1;
        }
        let several = sides.into_values().filter(|(_, sides)| *sides > 1);
        several.map(|(member, _)| member).collect()
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "there are {} different statements", self.sides.len())?;
        if let Some(side) = self.sides.first() {
            let Statement { epoch, framing, .. } = side.statement;
            write!(f, " about the {framing} snapshot of epoch {epoch}")?;
        }
        let blob_ids = self.sides.iter().map(|side| {
            let blob_id = side.statement.blob_id();
            (format!("blob ID {blob_id}"), &*side.signed)
        });
        write!(f, ": {}", sides(blob_ids))
    }
}

/// How many entries of a list a message shows.
const SHOWN: usize = 10;

/// Names contradicting claims, each with its signers.
fn sides<'a>(sides: impl Iterator<Item = (String, &'a [Member])>) -> String {
    let sides = sides.take(SHOWN);
    let texts: Vec<String> = sides
        .map(|(claim, signed)| format!("{claim} is signed by {}", names(signed.iter())))
        .collect();
    texts.join("; ")
}

fn too_few(weight: u16, needed: u16, total: u16, missing: &[Member]) -> String {
    let missing = names(missing.iter());
    format!(
        "no quorum: {weight} of {total} shards signed, {needed} required; missing signatures: \
         {missing}"
    )
}

/// Names the first members of a list, each with the number of its shards.
fn names<'a>(members: impl ExactSizeIterator<Item = &'a Member>) -> String {
    let more = members.len().saturating_sub(SHOWN);
    let names: Vec<String> = members
        .take(SHOWN)
        .map(|Member { name, weight, .. }| format!("{} ({weight})", name.escape_debug()))
        .collect();
    match (names.len(), more) {
        (0, _) => "no committee member".to_owned(),
        (_, 0) => names.join(", "),
        _ => format!("{} and {more} more", names.join(", ")),
    }
}
