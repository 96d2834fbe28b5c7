//! Encodes and decodes the [`Item`]s of the external sort that groups objects by blob ID. An item
//! is either a blob object, or other facts about a blob ([`BlobFacts`]).
//!
//! In the sort's temporary files, each item has the blob ID, a *tag* byte with its kind and flags,
//! and then these fields:
//!
//! | kind | fields | total bytes |
//! |---|---|---|
//! | [`POOLED`] | certified epoch | 37 |
//! | [`DELETABLE`], [`COUNTED`] | certified epoch, end epoch | 41 |
//! | [`PERMANENT`] | certified epoch, end epoch, registered epoch, object ID, event | 117 |
//! | [`FACTS`] | none | 33 |
//! | [`FACTS`] with [`INVALID`] | epoch, event | 77 |
//!
//! The certified epoch is always present, but only valid with the flag [`CERTIFIED`].

use std::io;

use node_tables::{BlobObject, PermanentObject};
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, TransactionDigest};

/// The length in bytes of the shortest item, which has the kind [`FACTS`].
pub(super) const SHORTEST: usize = 33;
/// The length in bytes of the longest item, which has the kind [`PERMANENT`].
pub(super) const LONGEST: usize = 117;

// The kinds of items, in the low bits of the tag.
const DELETABLE: u8 = 0;
const PERMANENT: u8 = 1;
const POOLED: u8 = 2;
const FACTS: u8 = 3;
const COUNTED: u8 = 4;

/// A flag in the tag of an object: the object is certified.
const CERTIFIED: u8 = 0x80;

/// A flag in a [`FACTS`] tag: the blob is invalid. Only objects are certified, so the bit is free.
const INVALID: u8 = CERTIFIED;

/// A flag in a [`FACTS`] tag: the node stores the blob's metadata.
const HAS_METADATA: u8 = 0x40;

/// The length of an item by its tag. A lookup table avoids a mispredicted branch for each item.
const LENGTHS: [u8; 256] = {
    let mut lengths = [0; 256];
    let mut tag = 0;
    while tag < lengths.len() {
        let kind = tag as u8 & !(CERTIFIED | HAS_METADATA);
        lengths[tag] = match kind {
            PERMANENT => LONGEST as u8,
            POOLED => 37,
            FACTS if tag as u8 & INVALID == 0 => SHORTEST as u8,
            FACTS => 77,
            // `DELETABLE`, `COUNTED`, or a corrupt tag, which `read` rejects.
            _ => 41,
        };
        tag += 1;
    }
    lengths
};

/// Facts about a blob that its objects do not show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BlobFacts {
    /// If the blob is invalid: the epoch and the event in which that was reported.
    pub(crate) invalid: Option<(Epoch, EventId)>,
    /// Whether the node stores the blob's metadata.
    pub(crate) has_metadata: bool,
}

/// A blob object, or facts about a blob, as it is sorted by blob ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Object(BlobObject),
    /// A permanent object with only the fields that are needed to count it, which take a third of
    /// the bytes. The name is unrelated to the counted framing.
    Counted {
        certified_epoch: Option<Epoch>,
        end_epoch: Epoch,
    },
    Facts(BlobFacts),
}

impl Item {
    /// The smallest item that suffices to count `object` with
    /// [`Tally::exact`](node_tables::Tally::exact).
    pub(crate) const fn counted(object: BlobObject) -> Self {
        match object {
            BlobObject::Permanent(object) => Self::Counted {
                certified_epoch: object.certified_epoch,
                end_epoch: object.end_epoch,
            },
            _ => Self::Object(object),
        }
    }
}

/// Converts the fields of an [`Item::Counted`] back to a permanent object, so that it can be
/// counted. The fields that the item omits are zero.
pub(super) const fn expand_counted(certified_epoch: Option<Epoch>, end_epoch: Epoch) -> BlobObject {
    BlobObject::Permanent(PermanentObject {
        object_id: ObjectId::new([0; 32]),
        registered_epoch: Epoch(0),
        certified_epoch,
        end_epoch,
        event: EventId {
            tx_digest: TransactionDigest::new([0; 32]),
            event_seq: 0,
        },
    })
}

/// Appends the bytes of a blob ID and its item to `out`.
pub(super) fn write(blob_id: &BlobId, item: &Item, out: &mut Vec<u8>) {
    out.extend_from_slice(blob_id.as_bytes());
    match item {
        Item::Object(object) => write_object(object, out),
        Item::Counted {
            certified_epoch,
            end_epoch,
        } => {
            write_object_start(COUNTED, *certified_epoch, out);
            write_epoch(*end_epoch, out);
        }
        Item::Facts(facts) => write_facts(facts, out),
    }
}

fn write_object(object: &BlobObject, out: &mut Vec<u8>) {
    let kind = match object {
        BlobObject::Deletable { .. } => DELETABLE,
        BlobObject::Permanent(_) => PERMANENT,
        BlobObject::Pooled { .. } => POOLED,
    };
    write_object_start(kind, object.certified_epoch(), out);

    match object {
        BlobObject::Pooled { .. } => {}
        BlobObject::Deletable { end_epoch, .. } => write_epoch(*end_epoch, out),
        BlobObject::Permanent(object) => {
            write_epoch(object.end_epoch, out);
            write_epoch(object.registered_epoch, out);
            out.extend_from_slice(object.object_id.as_bytes());
            write_event(&object.event, out);
        }
    }
}

/// Writes the tag and the certified epoch of an object.
fn write_object_start(kind: u8, certified: Option<Epoch>, out: &mut Vec<u8>) {
    let flag = if certified.is_some() { CERTIFIED } else { 0 };
    out.push(kind | flag);
    write_epoch(certified.unwrap_or_default(), out);
}

fn write_facts(facts: &BlobFacts, out: &mut Vec<u8>) {
    let invalid = if facts.invalid.is_some() { INVALID } else { 0 };
    let has_metadata = if facts.has_metadata { HAS_METADATA } else { 0 };
    out.push(FACTS | invalid | has_metadata);

    if let Some((epoch, event)) = &facts.invalid {
        write_epoch(*epoch, out);
        write_event(event, out);
    }
}

fn write_epoch(epoch: Epoch, out: &mut Vec<u8>) {
    out.extend_from_slice(&epoch.0.to_le_bytes());
}

fn write_event(event: &EventId, out: &mut Vec<u8>) {
    out.extend_from_slice(event.tx_digest.as_bytes());
    out.extend_from_slice(&event.event_seq.to_le_bytes());
}

/// The blob ID and the length of the item at the front of `bytes`. `None` if the item is
/// incomplete.
#[inline]
pub(super) fn peek(bytes: &[u8]) -> Option<(BlobId, usize)> {
    let (blob_id, rest) = bytes.split_first_chunk()?;
    let tag = *rest.first()?;
    let length = usize::from(LENGTHS[usize::from(tag)]);
    (length <= bytes.len()).then_some((BlobId::new(*blob_id), length))
}

/// Takes a blob ID and its item from the front of `input`.
#[inline]
pub(super) fn read(input: &mut &[u8]) -> io::Result<(BlobId, Item)> {
    let blob_id = BlobId::new(take(input)?);
    let [tag] = take(input)?;
    let has = |flag: u8| tag & flag != 0;

    if tag & !(INVALID | HAS_METADATA) == FACTS {
        let invalid = if has(INVALID) {
            Some((read_epoch(input)?, read_event(input)?))
        } else {
            None
        };
        let facts = BlobFacts {
            invalid,
            has_metadata: has(HAS_METADATA),
        };
        return Ok((blob_id, Item::Facts(facts)));
    }

    let stored_epoch = read_epoch(input)?;
    let certified_epoch = has(CERTIFIED).then_some(stored_epoch);
    let object = match tag & !CERTIFIED {
        DELETABLE => BlobObject::Deletable {
            certified_epoch,
            end_epoch: read_epoch(input)?,
        },
        POOLED => BlobObject::Pooled { certified_epoch },
        PERMANENT => BlobObject::Permanent(PermanentObject {
            certified_epoch,
            end_epoch: read_epoch(input)?,
            registered_epoch: read_epoch(input)?,
            object_id: ObjectId::new(take(input)?),
            event: read_event(input)?,
        }),
        COUNTED => {
            let counted = Item::Counted {
                certified_epoch,
                end_epoch: read_epoch(input)?,
            };
            return Ok((blob_id, counted));
        }
        _ => return Err(corruption_error()),
    };
    Ok((blob_id, Item::Object(object)))
}

fn read_epoch(input: &mut &[u8]) -> io::Result<Epoch> {
    take(input).map(u32::from_le_bytes).map(Epoch)
}

fn read_event(input: &mut &[u8]) -> io::Result<EventId> {
    Ok(EventId {
        tx_digest: TransactionDigest::new(take(input)?),
        event_seq: u64::from_le_bytes(take(input)?),
    })
}

fn take<const N: usize>(input: &mut &[u8]) -> io::Result<[u8; N]> {
    let (taken, rest) = input.split_first_chunk().ok_or_else(corruption_error)?;
    *input = rest;
    Ok(*taken)
}

/// The error for a temporary file that no longer has the bytes that were written to it.
#[cold]
pub(super) fn corruption_error() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the data read back differs from the data written; check the disk and the memory",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn external_sort_decodes_the_same_records_that_it_encoded() {
        let blob_id = BlobId::new([9; 32]);
        let event = EventId {
            tx_digest: TransactionDigest::new([3; 32]),
            event_seq: u64::MAX,
        };
        for certified_epoch in [None, Some(Epoch(0)), Some(Epoch(u32::MAX))] {
            let permanent = PermanentObject {
                object_id: ObjectId::new([1; 32]),
                registered_epoch: Epoch(2),
                certified_epoch,
                end_epoch: Epoch(u32::MAX),
                event,
            };
            let deletable = BlobObject::Deletable {
                certified_epoch,
                end_epoch: Epoch(5),
            };
            let pooled = BlobObject::Pooled { certified_epoch };
            let facts = BlobFacts {
                // These fields are unrelated to certification. The loop variable only selects three
                // cases: metadata only, invalid only, and both.
                invalid: certified_epoch.map(|epoch| (epoch, event)),
                has_metadata: certified_epoch != Some(Epoch(0)),
            };
            let permanent = BlobObject::Permanent(permanent);
            let [a, b, c] = [permanent, deletable, pooled].map(Item::Object);
            for item in [a, b, c, Item::counted(permanent), Item::Facts(facts)] {
                let mut bytes = Vec::new();
                write(&blob_id, &item, &mut bytes);
                assert!((SHORTEST..=LONGEST).contains(&bytes.len()));
                for cut in 0..bytes.len() {
                    assert!(read(&mut &bytes[..cut]).is_err());
                    assert_eq!(peek(&bytes[..cut]), None);
                }
                assert_eq!(peek(&bytes), Some((blob_id, bytes.len())));
                bytes.push(0);
                let mut rest = bytes.as_slice();
                assert_eq!(read(&mut rest).expect("whole"), (blob_id, item));
                assert_eq!(rest, [0]);
            }
        }
    }
}
