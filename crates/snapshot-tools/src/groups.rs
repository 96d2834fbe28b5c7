//! Inputs grouped by what they have in common. Every command that says who agrees with whom groups
//! in this way, so that they count the same inputs as agreeing and name them in the same order.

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

/// Groups `members` by epoch. Members of unknown epoch are taken to be of the same epoch as the
/// others, if those are all of one.
pub fn by_epoch<T>(
    members: impl IntoIterator<Item = T>,
    epoch: impl Fn(&T) -> Option<Epoch>,
) -> Vec<KeyGroup<Option<Epoch>, T>> {
    let members: Vec<T> = members.into_iter().collect();
    let mut known = members.iter().filter_map(&epoch);
    let first = known.next();
    let only = first.filter(|first| known.all(|other| other == *first));
    by_key(members, |member| epoch(member).or(only))
}

/// Puts the largest groups first. Groups of the same size stay in their order.
pub fn largest_first<K, T>(groups: &mut [KeyGroup<K, T>]) {
    groups.sort_by_key(|group| Reverse(group.members.len()));
}
