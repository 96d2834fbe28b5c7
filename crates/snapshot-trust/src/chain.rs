//! Decodes the objects on Sui in which Walrus certifies snapshots, and derives their IDs.
//!
//! Each Walrus network has one [`System`] object. It keeps its state in *dynamic fields*, which are
//! child objects that Sui identifies by their parent and a typed key. This module decodes two of
//! them: [`InnerState`] and [`SnapshotState`]. Objects are serialized in BCS, Sui's binary format.
//! `docs/chain.md` lists their layouts.

use snapshot_format::{BlobId, Epoch, ObjectId};

use crate::blob::ShardCount;
use crate::bytes::hash;

/// The module of the Walrus contract that defines [`KEY_TYPE`].
pub const KEY_MODULE: &str = "system";

/// The key type of the dynamic field that holds the [`SnapshotState`]. A contract without this type
/// has no snapshots.
pub const KEY_TYPE: &str = "SnapshotStateKey";

/// The serialized key of the dynamic field that holds the [`SnapshotState`].
const SNAPSHOT_STATE_KEY: [u8; 1] = [0];

/// An object does not have the layout that this version knows, or its network has not started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct LayoutError {
    cause: Undecodable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Undecodable {
    #[error("the {object} has an unknown layout ({reason}); try a newer version of blob-snapshot")]
    Layout {
        object: &'static str,
        reason: &'static str,
    },
    #[error("the network has no committee yet: wait until its first epoch has begun")]
    NoCommittee,
}

/// The system object of a Walrus network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct System {
    /// The ID of the object.
    pub id: ObjectId,
    /// The version of the contract.
    pub version: u64,
    /// The package that contains the contract's current code. Each upgrade creates a new package.
    pub package_id: ObjectId,
}

impl System {
    /// Decodes the contents of the system object `id`.
    ///
    /// # Errors
    ///
    /// If the layout is unknown, or the contents belong to another object.
    pub fn decode(id: ObjectId, contents: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = BcsReader::new("system object", id, contents)?;
        let version = u64::from_le_bytes(reader.array()?);
        let package_id = ObjectId::new(reader.array()?);
        // BCS encodes an `Option` as a vector of at most one element.
        let _pending_upgrade_package = reader.vector(BcsReader::array::<32>)?;
        reader.expect_end()?;
        Ok(Self {
            id,
            version,
            package_id,
        })
    }

    /// The ID of the dynamic field with the [`InnerState`].
    #[must_use]
    pub fn inner_state_id(&self) -> ObjectId {
        const U64_TAG: u8 = 2;
        self.field_id(&self.version.to_le_bytes(), &[U64_TAG])
    }

    /// The ID of the dynamic field with the [`SnapshotState`]. `origin` is the package that
    /// introduced [`KEY_TYPE`].
    #[must_use]
    pub fn snapshot_state_id(&self, origin: &ObjectId) -> ObjectId {
        const STRUCT_TAG: u8 = 7;
        let mut tag = vec![STRUCT_TAG];
        tag.extend(origin.as_bytes());
        for name in [KEY_MODULE, KEY_TYPE] {
            tag.push(name.len() as u8);
            tag.extend(name.as_bytes());
        }
        // The type has no type parameters.
        tag.push(0);
        self.field_id(&SNAPSHOT_STATE_KEY, &tag)
    }

    /// Derives the ID of a dynamic field as Sui does. `type_tag` is the serialized type of `key`.
    fn field_id(&self, key: &[u8], type_tag: &[u8]) -> ObjectId {
        const CHILD_OBJECT_PREFIX: &[u8] = &[0xf0];
        let parent = self.id.as_bytes();
        let key_length = (key.len() as u64).to_le_bytes();
        let id = hash(&[CHILD_OBJECT_PREFIX, parent, &key_length, key, type_tag]);
        ObjectId::new(id)
    }
}

/// The current epoch and the number of shards of a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct InnerState {
    pub epoch: Epoch,
    pub shards: ShardCount,
    /// The number of epochs for which the network keeps its events, which is the longest time for
    /// which it stores any blob. `None` if the fields after the epoch have an unknown layout.
    pub event_epochs: Option<u32>,
}

impl InnerState {
    /// Decodes the `contents` of the object [`System::inner_state_id`]. Only its leading fields are
    /// read.
    ///
    /// # Errors
    ///
    /// If the layout is unknown, or the contents belong to another object.
    pub fn decode(system: &System, contents: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = BcsReader::new("system state", system.inner_state_id(), contents)?;
        reader.expect(system.version.to_le_bytes(), "wrong key")?;

        // The committee comes first. A member's weight is its number of shards.
        let weights = reader.vector(|reader| {
            reader.expect([96], "a public key does not have 96 bytes")?;
            let _public_key = reader.array::<96>()?;
            let weight = u16::from_le_bytes(reader.array()?);
            let _node_id = reader.array::<32>()?;
            Ok(u64::from(weight))
        })?;
        let shards = u16::from_le_bytes(reader.array()?);
        if weights.iter().sum::<u64>() != u64::from(shards) {
            return Err(reader.error("the weights do not add up to the number of shards"));
        }
        let epoch = reader.epoch()?;
        if weights.is_empty() && epoch == Epoch(0) {
            let cause = Undecodable::NoCommittee;
            return Err(LayoutError { cause });
        }

        Ok(Self {
            epoch,
            shards: ShardCount::new(shards)
                .map_err(|_| reader.error("unsupported number of shards"))?,
            // No proof depends on this number. Ignore errors, so that a change to this part of the
            // contract does not prevent a recovery.
            event_epochs: read_event_epochs(&mut reader).ok(),
        })
    }
}

/// Reads [`InnerState::event_epochs`] from the fields that follow the committee's epoch. The number
/// is the length of the contract's ring buffer `future_accounting`, which has an entry for each
/// epoch for which storage can be bought.
fn read_event_epochs(reader: &mut BcsReader<'_>) -> Result<u32, LayoutError> {
    let _aggregate_key = reader.vector(BcsReader::array::<1>)?;
    let _capacities_and_prices = reader.array::<32>()?;
    let current_index = u32::from_le_bytes(reader.array()?);
    let length = u32::from_le_bytes(reader.array()?);
    let entries = reader.vector(BcsReader::array::<20>)?;
    if current_index >= length || entries.len() != length as usize {
        return Err(reader.error("the accounting ring contradicts its length"));
    }
    Ok(length)
}

/// A snapshot for which nodes with more than two thirds of the shards voted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertifiedSnapshot {
    /// The epoch that begins at the snapshot.
    pub epoch: Epoch,
    /// The blob ID of the file.
    pub blob_id: BlobId,
    /// The first epoch in which Walrus no longer stores the file.
    pub end_epoch: Epoch,
}

/// The certified snapshots of a network, and the votes for the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotState {
    /// Oldest first. Epochs may be missing, and expired snapshots stay in the list.
    pub certified: Vec<CertifiedSnapshot>,
    /// The epoch of the votes. Votes of a past epoch stay until the first vote of a later one.
    pub tally_epoch: Epoch,
    /// The number of shards that voted for each blob ID.
    pub weights: Vec<(BlobId, u16)>,
    /// The nodes that have voted.
    pub voters: Vec<ObjectId>,
}

impl SnapshotState {
    /// Decodes the entire `contents` of the object `id`, which comes from
    /// [`System::snapshot_state_id`].
    ///
    /// # Errors
    ///
    /// If the layout is unknown, or the contents belong to another object.
    pub fn decode(id: ObjectId, contents: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = BcsReader::new("snapshot state", id, contents)?;
        reader.expect(SNAPSHOT_STATE_KEY, "wrong key")?;
        let state = Self {
            certified: reader.vector(|reader| {
                Ok(CertifiedSnapshot {
                    epoch: reader.epoch()?,
                    blob_id: BlobId::new(reader.array()?),
                    end_epoch: reader.epoch()?,
                })
            })?,
            tally_epoch: reader.epoch()?,
            weights: reader.vector(|reader| {
                Ok((
                    BlobId::new(reader.array()?),
                    u16::from_le_bytes(reader.array()?),
                ))
            })?,
            voters: reader.vector(|reader| reader.array().map(ObjectId::new))?,
        };
        reader.expect_end()?;
        if !state.certified.is_sorted_by(|a, b| a.epoch < b.epoch) {
            return Err(reader.error("the epochs do not increase"));
        }
        Ok(state)
    }

    /// The certified snapshot of `epoch`, even if it has expired.
    #[must_use]
    pub fn certified_in(&self, epoch: Epoch) -> Option<&CertifiedSnapshot> {
        self.certified
            .iter()
            .find(|snapshot| snapshot.epoch == epoch)
    }
}

/// Reads BCS values from an object's contents, one at a time. The `bcs` crate is not used because
/// it rejects trailing bytes, and [`InnerState`] decodes only the start of its object.
struct BcsReader<'a> {
    /// The name of the object in error messages.
    object: &'static str,
    rest: &'a [u8],
}

impl<'a> BcsReader<'a> {
    /// Starts reading an object, and checks that it begins with its ID, as every object does.
    fn new(object: &'static str, id: ObjectId, contents: &'a [u8]) -> Result<Self, LayoutError> {
        let mut reader = Self {
            object,
            rest: contents,
        };
        reader.expect(*id.as_bytes(), "its object ID is not the requested ID")?;
        Ok(reader)
    }

    const fn error(&self, reason: &'static str) -> LayoutError {
        let object = self.object;
        let cause = Undecodable::Layout { object, reason };
        LayoutError { cause }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], LayoutError> {
        let split = self.rest.split_first_chunk();
        let (array, rest) = split.ok_or(self.error("it ends early"))?;
        self.rest = rest;
        Ok(*array)
    }

    fn epoch(&mut self) -> Result<Epoch, LayoutError> {
        self.array().map(|bytes| Epoch(u32::from_le_bytes(bytes)))
    }

    fn expect<const N: usize>(
        &mut self,
        expected: [u8; N],
        reason: &'static str,
    ) -> Result<(), LayoutError> {
        if self.array()? != expected {
            return Err(self.error(reason));
        }
        Ok(())
    }

    /// Reads a vector: its length, and then its elements. No memory is reserved in advance, so a
    /// corrupt length cannot cause a large allocation.
    fn vector<T>(
        &mut self,
        mut read_element: impl FnMut(&mut Self) -> Result<T, LayoutError>,
    ) -> Result<Vec<T>, LayoutError> {
        let length = self.vector_length()?;
        (0..length).map(|_| read_element(self)).collect()
    }

    /// Reads a length of up to three bytes in ULEB128. Each byte holds seven bits of the number,
    /// and has its high bit set if another byte follows.
    fn vector_length(&mut self) -> Result<u32, LayoutError> {
        let mut length = 0;
        for shift in [0, 7, 14] {
            let [byte] = self.array()?;
            // BCS allows only the shortest encoding, which has no trailing zero byte.
            if byte == 0 && shift > 0 {
                return Err(self.error("the length of a vector is padded"));
            }
            length |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(length);
            }
        }
        Err(self.error("a vector is too long"))
    }

    fn expect_end(&self) -> Result<(), LayoutError> {
        if !self.rest.is_empty() {
            return Err(self.error("bytes follow its end"));
        }
        Ok(())
    }
}
