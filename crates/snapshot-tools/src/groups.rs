//! Groups the inputs of a comparison by a key, such as their epoch or digest.
//!
//! All commands that compare snapshots use these functions, so that they form the same groups and
//! list them in the same order.

use std::cmp::Reverse;

use snapshot_format::Epoch;

/// Members with the same key, in the order in which they were given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyGroup<K, T> {
    /// What the members have in common.
    pub key: K,
    /// Never empty.
    pub members: Vec<T>,
}

/// Groups `members` by `key`, in the order in which the keys first appear.
pub fn by_key<K: PartialEq, T>(
    members: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<KeyGroup<K, T>> {
    let mut groups: Vec<KeyGroup<K, T>> = Vec::new();
    for member in members {
        let key = key(&member);
        match groups.iter_mut().find(|group| group.key == key) {
            Some(group) => group.members.push(member),
            None => groups.push(KeyGroup {
                key,
                members: vec![member],
            }),
        }
    }
    groups
}

/// Groups `members` by epoch. If all known epochs are equal, members of unknown epoch join that
/// group. Otherwise they form a group with the key `None`.
pub fn by_epoch<T>(
    members: impl IntoIterator<Item = T>,
    epoch: impl Fn(&T) -> Option<Epoch>,
) -> Vec<KeyGroup<Option<Epoch>, T>> {
    let members: Vec<T> = members.into_iter().collect();
    let mut known_epochs = members.iter().filter_map(&epoch);
    let common_epoch = match known_epochs.next() {
        Some(first) if known_epochs.all(|other| other == first) => Some(first),
        _ => None,
    };
    by_key(members, |member| epoch(member).or(common_epoch))
}

/// Puts the largest groups first. Groups of the same size stay in their order.
pub fn largest_first<K, T>(groups: &mut [KeyGroup<K, T>]) {
    groups.sort_by_key(|group| Reverse(group.members.len()));
}
