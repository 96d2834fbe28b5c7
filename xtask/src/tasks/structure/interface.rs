//! Checks that no type of RocksDB can be reached from the API of `node-hook`, because a node may
//! link another version of RocksDB.
//!
//! The API is read from the *listings* in `api/`, in which `cargo xtask api` writes one line for
//! each public item of a crate. The hook's listing only names the types that it takes from other
//! crates, so the check looks up their fields and methods in those crates' listings.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use xshell::Shell;

use crate::repo::search;

const HOOK: &str = "node_hook";

/// A line of a listing.
struct Item<'a> {
    crate_name: String,
    path: &'a str,
    /// The other paths in its signature.
    mentions: Vec<&'a str>,
}

impl<'a> Item<'a> {
    /// Parses a line of `git grep`, `api/CRATE.txt:SIGNATURE`. The first path in the signature is
    /// the item's own.
    fn parse(line: &'a str) -> Option<Self> {
        let (crate_name, signature) = line.strip_prefix("api/")?.split_once(".txt:")?;
        let mut paths = signature
            .split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':')
            .map(|word| word.trim_end_matches(':'))
            .filter(|word| word.contains("::") && !word.starts_with(':'));
        Some(Self {
            crate_name: crate_name.replace('-', "_"),
            path: paths.next()?,
            mentions: paths.collect(),
        })
    }

    /// Whether a user of the hook can reach this item: it belongs to the hook, or its path contains
    /// one of the `names` that are known to be reachable.
    fn is_reachable(&self, names: &BTreeSet<&str>) -> bool {
        let mut parts = self.path.split("::");
        self.crate_name == HOOK || parts.any(|part| names.contains(part))
    }
}

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    // Skip the `impl` lines. They expose no type, because a program that relies on an `impl` names
    // its types itself.
    let listings = search(sh, &["^pub "], &["api/*.txt"])?;
    let items: Vec<Item<'_>> = listings.lines().filter_map(Item::parse).collect();
    ensure!(
        items.iter().any(|item| item.crate_name == HOOK),
        "api/node-hook.txt is missing; run `cargo xtask api`"
    );

    let names = reachable_names(&listings, &items);
    let mut mistakes = Vec::new();
    for item in items.iter().filter(|item| item.is_reachable(&names)) {
        for path in &item.mentions {
            if path.starts_with("rocksdb::") {
                mistakes.push(format!(
                    "{path}: node-hook exposes it through {}; box it, or keep it private",
                    item.path
                ));
            }
        }
    }
    Ok(mistakes)
}

/// Finds the items of our crates that the hook's API exposes, directly or through other items.
/// Returns only the last segment of each path, because a re-export changes the other segments.
fn reachable_names<'a>(listings: &'a str, items: &[Item<'a>]) -> BTreeSet<&'a str> {
    let crates: BTreeSet<&str> = items.iter().map(|item| item.crate_name.as_str()).collect();
    let is_ours = |path: &str| crates.contains(path.split("::").next().unwrap_or(path));

    let re_exports = listings
        .lines()
        .filter_map(|line| line.strip_prefix("api/node-hook.txt:pub use "));
    let mut names: BTreeSet<&str> = re_exports.map(last_segment).collect();

    // Add the names that reachable items mention, until no new name appears.
    loop {
        let mentioned: Vec<&str> = items
            .iter()
            .filter(|item| item.is_reachable(&names))
            .flat_map(|item| item.mentions.iter().copied())
            .filter(|path| is_ours(path))
            .map(last_segment)
            .collect();
        if mentioned.iter().all(|name| names.contains(name)) {
            return names;
        }
        names.extend(mentioned);
    }
}

fn last_segment(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::super::tests::mistakes;
    use super::*;

    const HOOK_LISTING: &str = "pub use node_hook::View\npub use node_hook::register\n\
        pub fn node_hook::Hook::new(alloc::sync::Arc<dyn store::node::Store>)\n";

    fn exposed(store: &str) -> Vec<String> {
        let files = [
            ("api/node-hook.txt", HOOK_LISTING),
            ("api/store.txt", store),
        ];
        mistakes(check, &files)
    }

    #[test]
    fn hook_api_lint_finds_rocksdb_types_exposed_through_a_dependency() {
        for store in [
            "pub fn store::node::View::scan(&self) -> core::result::Result<(), store::ScanError>\n\
             pub store::ScanError::RocksDb::source: rocksdb::Error\n",
            "pub fn store::merge::register(&mut rocksdb::Options)\n",
            "pub trait store::node::Store: rocksdb::db::DBAccess\n",
        ] {
            assert_eq!(exposed(store).len(), 1, "{store}");
        }
    }

    #[test]
    fn hook_api_lint_finds_a_rocksdb_type_returned_by_a_public_hook_method() {
        let listing = "pub fn node_hook::Hook::db(&self) -> &rocksdb::DB\n";
        assert_eq!(mistakes(check, &[("api/node-hook.txt", listing)]).len(), 1);
    }

    #[test]
    fn hook_api_lint_ignores_rocksdb_types_that_users_of_the_hook_cannot_reach() {
        let store = "pub fn store::node::View::path(&self) -> &std::path::Path\n\
            pub store::OpenError::RocksDb::source: rocksdb::Error\n\
            pub store::Arc::inner: rocksdb::Error\n\
            impl store::node::Store for store::node::Adapter<rocksdb::db::DB>\n";
        assert_eq!(exposed(store), Vec::<String>::new());
    }
}
