//! A naive, independent model of how a restore rebuilds `aggregate_blob_info`, and a generator of
//! object rows.
//!
//! The model can break each of its rules on purpose. If the result then changes, the generated rows
//! exercise that rule.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use node_tables::{
    BlobInfo, BlobInfoV1, BlobInfoV2, PermanentBlobInfo, ValidBlobInfoV1, ValidBlobInfoV2,
};
use snapshot_format::{
    BlobId, Epoch, EventId, ObjectId, PerObjectBlobInfo, PerObjectBlobInfoV1,
    PerObjectPooledBlobInfo, PerObjectPooledBlobInfoV1, Record,
};

use super::support::event;

/// A row's key and decoded value.
pub(crate) type Row = ([u8; 32], Record);

/// A deliberate mistake in the model. Each variant is named after the wrong behavior.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Broken {
    AlwaysV1,
    AlwaysV2,
    MetadataStored,
    DeletedRowsCount,
    PermanentCountsAsDeletable,
    DeletableCertifiedIsTotal,
    PermanentCountsOnlyCertified,
    EarliestEnd,
    TieByLargest,
    TieByObjectOnly,
    TieByOrder,
    CertifiedCountsAll,
    CertifiedTakesTotalsEnd,
    CertifiedSinceLatest,
    CertifiedSinceWithoutPooled,
    CertifiedSinceWithoutDeletable,
    LatestSeenOfCertifiedOnly,
    LatestSeenCertifiedOfAll,
    LatestSeenIsEarliest,
    PooledCertifiedIsTotal,
}

/// All variants of [`Broken`].
pub(crate) const BROKEN: [Broken; 20] = [
    Broken::AlwaysV1,
    Broken::AlwaysV2,
    Broken::MetadataStored,
    Broken::DeletedRowsCount,
    Broken::PermanentCountsAsDeletable,
    Broken::DeletableCertifiedIsTotal,
    Broken::PermanentCountsOnlyCertified,
    Broken::EarliestEnd,
    Broken::TieByLargest,
    Broken::TieByObjectOnly,
    Broken::TieByOrder,
    Broken::CertifiedCountsAll,
    Broken::CertifiedTakesTotalsEnd,
    Broken::CertifiedSinceLatest,
    Broken::CertifiedSinceWithoutPooled,
    Broken::CertifiedSinceWithoutDeletable,
    Broken::LatestSeenOfCertifiedOnly,
    Broken::LatestSeenCertifiedOfAll,
    Broken::LatestSeenIsEarliest,
    Broken::PooledCertifiedIsTotal,
];

/// The objects of one blob.
#[derive(Default)]
struct Group {
    /// The objects that own their storage, and so are not in a pool.
    owned: Vec<(ObjectId, PerObjectBlobInfoV1)>,
    /// The `certified_epoch` of each object in a pool.
    pooled: Vec<Option<Epoch>>,
}

/// Computes `aggregate_blob_info` from `rows`, with the mistake `broken` if one is given.
pub(crate) fn rebuild(rows: &[Row], broken: Option<Broken>) -> BTreeMap<BlobId, BlobInfo> {
    let has_mistake = |mistake| broken == Some(mistake);
    let mut groups: BTreeMap<BlobId, Group> = BTreeMap::new();
    for (key, record) in rows {
        match record {
            Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(row)) => {
                if !row.deleted || has_mistake(Broken::DeletedRowsCount) {
                    let group = groups.entry(row.blob_id).or_default();
                    group.owned.push((ObjectId::new(*key), *row));
                }
            }
            Record::PerObjectPooledBlobInfo(PerObjectPooledBlobInfo::V1(row)) => {
                let group = groups.entry(row.blob_id).or_default();
                group.pooled.push(row.certified_epoch);
            }
            Record::StoragePoolInfo(_) => {}
        }
    }
    groups
        .into_iter()
        .map(|(blob_id, group)| (blob_id, aggregate_row(&group, broken)))
        .collect()
}

fn aggregate_row(group: &Group, broken: Option<Broken>) -> BlobInfo {
    let Group { owned, pooled } = group;
    let has_mistake = |mistake| broken == Some(mistake);
    let deletable: Vec<_> = owned
        .iter()
        .filter(|(_, row)| row.deletable || has_mistake(Broken::PermanentCountsAsDeletable))
        .collect();
    let permanent: Vec<_> = owned.iter().filter(|(_, row)| !row.deletable).collect();
    let certified = |rows: &[&(ObjectId, PerObjectBlobInfoV1)]| -> Vec<_> {
        let kept = rows.iter().filter(|(_, row)| row.certified_epoch.is_some());
        kept.map(|row| **row).collect()
    };
    let count = |n: usize| u32::try_from(n).expect("few rows");
    let deletable_certified = certified(&deletable);
    let permanent_certified = certified(&permanent);
    let all_permanent: Vec<_> = permanent.iter().map(|row| **row).collect();

    let owned_epochs = owned
        .iter()
        .filter(|(_, row)| !(row.deletable && has_mistake(Broken::CertifiedSinceWithoutDeletable)))
        .filter_map(|(_, row)| row.certified_epoch);
    let pooled_epochs = pooled
        .iter()
        .filter(|_| !has_mistake(Broken::CertifiedSinceWithoutPooled))
        .flatten()
        .copied();
    let certified_epochs: Vec<Epoch> = owned_epochs.chain(pooled_epochs).collect();
    let initial_certified_epoch = if has_mistake(Broken::CertifiedSinceLatest) {
        certified_epochs.iter().max()
    } else {
        certified_epochs.iter().min()
    };

    let latest_seen = |epochs: Vec<Epoch>| {
        if has_mistake(Broken::LatestSeenIsEarliest) {
            epochs.into_iter().min()
        } else {
            epochs.into_iter().max()
        }
    };
    let ends: Vec<Epoch> = deletable.iter().map(|(_, row)| row.end_epoch).collect();
    let certified_ends: Vec<Epoch> = deletable_certified
        .iter()
        .map(|(_, row)| row.end_epoch)
        .collect();

    let counted_in_total = if has_mistake(Broken::PermanentCountsOnlyCertified) {
        &permanent_certified
    } else {
        &all_permanent
    };
    let counted_as_certified = if has_mistake(Broken::CertifiedCountsAll) {
        &all_permanent
    } else {
        &permanent_certified
    };
    let permanent_total = summarize_permanent(counted_in_total, broken);
    let mut permanent_certified = summarize_permanent(counted_as_certified, broken);
    if has_mistake(Broken::CertifiedTakesTotalsEnd)
        && let Some(certified) = &mut permanent_certified
        && let Some(total) = permanent_total
    {
        certified.end_epoch = total.end_epoch;
    }

    let v1 = ValidBlobInfoV1 {
        is_metadata_stored: has_mistake(Broken::MetadataStored),
        count_deletable_total: count(deletable.len()),
        count_deletable_certified: if has_mistake(Broken::DeletableCertifiedIsTotal) {
            count(deletable.len())
        } else {
            count(deletable_certified.len())
        },
        permanent_total,
        permanent_certified,
        initial_certified_epoch: initial_certified_epoch.copied(),
        latest_seen_deletable_registered_end_epoch: latest_seen(
            if has_mistake(Broken::LatestSeenOfCertifiedOnly) {
                certified_ends.clone()
            } else {
                ends.clone()
            },
        ),
        latest_seen_deletable_certified_end_epoch: latest_seen(
            if has_mistake(Broken::LatestSeenCertifiedOfAll) {
                ends
            } else {
                certified_ends
            },
        ),
    };
    let is_v2 =
        (!pooled.is_empty() || has_mistake(Broken::AlwaysV2)) && !has_mistake(Broken::AlwaysV1);
    if !is_v2 {
        return BlobInfo::V1(BlobInfoV1::Valid(v1));
    }
    BlobInfo::V2(BlobInfoV2::Valid(ValidBlobInfoV2 {
        count_pooled_refs_total: count(pooled.len()),
        count_pooled_refs_certified: if has_mistake(Broken::PooledCertifiedIsTotal) {
            count(pooled.len())
        } else {
            count(pooled.iter().flatten().count())
        },
        ..v1.into()
    }))
}

/// Counts permanent objects, and takes the end epoch and event of the object that ends last. A tie
/// goes to the earliest registration, and then to the smallest object ID.
fn summarize_permanent(
    rows: &[(ObjectId, PerObjectBlobInfoV1)],
    broken: Option<Broken>,
) -> Option<PermanentBlobInfo> {
    let has_mistake = |mistake| broken == Some(mistake);
    let ends = rows.iter().map(|(_, row)| row.end_epoch);
    let end_epoch = if has_mistake(Broken::EarliestEnd) {
        ends.min()?
    } else {
        ends.max()?
    };
    let ending_last: Vec<_> = rows
        .iter()
        .filter(|(_, row)| row.end_epoch == end_epoch)
        .collect();
    let (_, winner) = if has_mistake(Broken::TieByLargest) {
        ending_last
            .iter()
            .max_by_key(|(id, row)| (row.registered_epoch, *id))
    } else if has_mistake(Broken::TieByObjectOnly) {
        ending_last.iter().min_by_key(|(id, _)| *id)
    } else if has_mistake(Broken::TieByOrder) {
        ending_last.last()
    } else {
        ending_last
            .iter()
            .min_by_key(|(id, row)| (row.registered_epoch, *id))
    }?;
    Some(PermanentBlobInfo {
        count: NonZeroU32::new(u32::try_from(rows.len()).ok()?)?,
        end_epoch,
        event: winner.event,
    })
}

/// A deterministic random number generator (SplitMix64). The field starts as the seed.
pub(crate) struct Numbers(pub(crate) u64);

impl Numbers {
    pub(crate) fn below(&mut self, limit: u32) -> u32 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        u32::try_from((mixed ^ (mixed >> 31)) % u64::from(limit)).expect("below a u32")
    }

    pub(crate) fn id(&mut self) -> [u8; 32] {
        std::array::from_fn(|_| u8::try_from(self.below(256)).expect("a byte"))
    }

    fn epoch(&mut self, limit: u32) -> Epoch {
        Epoch(self.below(limit))
    }

    fn event(&mut self) -> EventId {
        event(u64::from(self.below(u32::MAX)))
    }
}

/// Generates `count` object rows, about three for each blob. They use few distinct epochs, so the
/// objects of a blob often end in the same epoch.
pub(crate) fn objects(numbers: &mut Numbers, count: u32) -> Vec<Row> {
    let blobs: Vec<BlobId> = (0..count / 3 + 1)
        .map(|_| BlobId::new(numbers.id()))
        .collect();
    let mut generated = Vec::new();
    for _ in 0..count {
        let blob_id = blobs[numbers.below(u32::try_from(blobs.len()).expect("few")) as usize];
        let registered_epoch = numbers.epoch(4);
        let certified_epoch = (numbers.below(2) == 0).then(|| Epoch(4 + numbers.below(4)));
        let record = if numbers.below(4) == 0 {
            Record::PerObjectPooledBlobInfo(PerObjectPooledBlobInfo::V1(
                PerObjectPooledBlobInfoV1 {
                    blob_id,
                    registered_epoch,
                    certified_epoch,
                    storage_pool_id: ObjectId::new([9; 32]),
                    event: numbers.event(),
                },
            ))
        } else {
            Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(PerObjectBlobInfoV1 {
                blob_id,
                registered_epoch,
                certified_epoch,
                end_epoch: Epoch(10 + numbers.below(3)),
                deletable: numbers.below(2) == 0,
                event: numbers.event(),
                deleted: numbers.below(10) == 0,
            }))
        };
        generated.push((numbers.id(), record));
    }
    generated
}
