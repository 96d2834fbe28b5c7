//! Checks that no type of RocksDB can be reached from the API of `node-hook`, which nodes use without naming one.
//!
//! The API is read from the listings in `api/`, which the step `api` keeps up to date.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use xshell::Shell;

use crate::repo::read;

const INTERFACE: &str = "api/node-hook.txt";

const FORBIDDEN: &str = "rocksdb::";

/// A line of a listing.
struct Item<'a> {
    is_of_hook: bool,
    /// The item's own path, and those that its signature mentions.
    paths: Vec<&'a str>,
}

impl<'a> Item<'a> {
    fn read(is_of_hook: bool, line: &'a str) -> Self {
        let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
        let words = line.split(|c| !is_part(c));
        let words = words.map(|word| word.trim_end_matches(':'));
        let paths = words.filter(|word| word.contains("::") && !word.starts_with(':'));
        let paths = paths.collect();
        Self { is_of_hook, paths }
    }

    /// Whether a program that has the hook and values of these types can use the item.
    fn is_reached(&self, types: &BTreeSet<&str>) -> bool {
        let own = self.paths.first().copied().unwrap_or_default();
        self.is_of_hook || own.split("::").any(|part| types.contains(part))
    }
}

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    let listings = read(sh, "api/*.txt")?;
    let mut items = Vec::new();
    for (path, text) in &listings {
        // An `impl` adds nothing that is reached: a program that uses it names both types itself.
        let lines = text.lines().filter(|line| !line.starts_with("impl"));
        items.extend(lines.map(|line| Item::read(path == INTERFACE, line)));
    }
    ensure!(
        items.iter().any(|item| item.is_of_hook),
        "{INTERFACE} is missing; run `cargo xtask api`"
    );
    let crates: BTreeSet<String> = listings
        .iter()
        .filter_map(|(path, _)| path.strip_prefix("api/")?.strip_suffix(".txt"))
        .map(|name| name.replace('-', "_"))
        .collect();
    // Types are compared by name, as a re-export has another path.
    let mut types = BTreeSet::new();
    loop {
        let reached = items.iter().filter(|item| item.is_reached(&types));
        // The first path of an item in another crate is its own: it names the type through which the item was reached.
        let paths = reached.flat_map(|item| item.paths.iter().skip(usize::from(!item.is_of_hook)));
        // A type of a crate without a listing only shares its name with ours, as `prometheus::Collector` does.
        let paths = paths.filter(|path| {
            path.split("::")
                .next()
                .is_some_and(|name| crates.contains(name))
        });
        let names = paths.filter_map(|path| path.rsplit("::").next());
        let is_type = |name: &&str| name.starts_with(char::is_uppercase);
        let names: Vec<&str> = names.filter(is_type).collect();
        let count = types.len();
        types.extend(names);
        if types.len() == count {
            break;
        }
    }
    let mut mistakes = Vec::new();
    for item in items.iter().filter(|item| item.is_reached(&types)) {
        for path in item.paths.iter().filter(|path| path.starts_with(FORBIDDEN)) {
            mistakes.push(format!(
                "{path}: reached from {INTERFACE} by {}; box it, or keep it private",
                item.paths.join(", ")
            ));
        }
    }
    Ok(mistakes)
}

#[cfg(test)]
mod tests {
    use super::super::tests::mistakes;
    use super::*;

    const HOOK: &str = "pub mod node_hook\npub use node_hook::View\n\
        pub fn node_hook::Hook::new(alloc::sync::Arc<dyn store::node::Store>)\n";

    fn errors(store: &str) -> Vec<String> {
        mistakes(check, &[(INTERFACE, HOOK), ("api/store.txt", store)])
    }

    #[test]
    fn a_type_behind_a_re_export_and_an_error_is_found() {
        let found = errors(
            "pub fn store::node::View::scan(&self) -> core::result::Result<(), store::ScanError>\n\
             pub store::ScanError::RocksDb::source: rocksdb::Error\n",
        );
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("rocksdb::Error: reached"), "{found:?}");
        let bound = "pub trait store::node::Store: rocksdb::db::DBAccess\n";
        assert_eq!(errors(bound).len(), 1);
    }

    #[test]
    fn interface_ignores_a_type_that_only_shares_a_foreign_name() {
        assert_eq!(
            errors("pub store::Arc::inner: rocksdb::Error\n"),
            Vec::<String>::new()
        );
    }

    #[test]
    fn what_the_hook_does_not_name_may_have_them() {
        let store = "pub fn store::node::View::path(&self) -> &std::path::Path\n\
            pub store::OpenError::RocksDb::source: rocksdb::Error\n\
            impl store::node::Store for store::node::Adapter<rocksdb::db::DB>\n";
        assert_eq!(errors(store), Vec::<String>::new());
    }
}
