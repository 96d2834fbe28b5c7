//! Writes and checks the listings of the public API, `api/*.txt`. They are committed, so that a
//! review sees each change, and a line that was released stays.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use public_api::Builder;
use test_support::released;
use xshell::{Shell, cmd};

use crate::{cargo, print, repo};

/// The crates that others link.
const CRATES: [&str; 9] = [
    "node-hook",
    "node-tables",
    "rocksdb-logs",
    "snapshot-trust",
    "snapshot-file",
    "snapshot-format",
    "snapshot-store",
    "snapshot-tools",
    "snapshot-transport",
];

/// Implementations that are not guaranteed: negative ones, and those of markers that depend on
/// private details.
const IGNORED: [&str; 5] = [
    " !core::",
    "Freeze for",
    "StructuralPartialEq for",
    "Unpin for",
    "UnwindSafe for",
];

/// Writes the listings, or with `check` compares them.
pub(crate) fn run(check: bool, profile: &str) -> Result<()> {
    let sh = repo::shell()?;
    let root = repo::root()?;
    let visible = listings(&sh, profile, "")?;
    let all = listings(&sh, profile, "--document-hidden-items")?;

    let mut failed = Vec::new();
    for ((name, visible), all) in CRATES.into_iter().zip(visible).zip(all) {
        // `update` reports a listing that cannot be read.
        let listed = sh.read_file(format!("api/{name}.txt")).unwrap_or_default();
        let listing = released::with_hidden_promises(&visible, &all, &listed);
        match released::update(&root, name, &listing, !check) {
            Ok(true) => print::line(&format!("wrote api/{name}.txt")),
            Ok(false) => {}
            Err(error) => failed.push(error),
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    if !check {
        // The tests that compare the listings of the program and its metrics can also write them.
        let selection = ["--workspace", "--profile", profile];
        let only = ["--bins", "--tests", "--", "the_listing"];
        let test = cmd!(sh, "cargo test --quiet --locked {selection...} {only...}");
        test.env(released::WRITE, "1").run()?;
    }
    Ok(())
}

/// Runs rustdoc with an additional `flag`, and returns the listing of each of [`CRATES`].
fn listings(sh: &Shell, profile: &str, flag: &str) -> Result<Vec<String>> {
    // Features that only nodes turn on are part of the API, too.
    let features = "--features=node-hook/blob-id";
    let flags = format!("-Z unstable-options --output-format json {flag}");
    cmd!(
        sh,
        "cargo doc --quiet --locked --profile {profile} --workspace --lib --no-deps {features}"
    )
    .env("RUSTDOC", repo::root()?.join("xtask/rustdoc-unstable"))
    .env("RUSTDOCFLAGS", flags)
    .run()?;

    let doc = cargo::metadata(sh)?.target_directory.join("doc");
    let json_of = |name: &str| doc.join(name.replace('-', "_")).with_extension("json");
    CRATES.iter().map(|name| listing(&json_of(name))).collect()
}

/// Lists the items of a crate, one on each line, and then the traits that the compiler and derives
/// implement for its types.
fn listing(json: &Path) -> Result<String> {
    let lines = |omit: bool| -> Result<Vec<String>> {
        let builder = Builder::from_rustdoc_json(json).omit_blanket_impls(true);
        let builder = builder.omit_auto_trait_impls(omit);
        let api = builder
            .omit_auto_derived_impls(omit)
            .build()
            .with_context(|| {
                format!(
                    "cannot read {}: a new toolchain needs another version of `public-api` in \
                     xtask/Cargo.toml",
                    json.display()
                )
            })?;
        Ok(api.items().map(|item| format!("{item}\n")).collect())
    };
    let (written, mut implied) = (lines(true)?, lines(false)?);
    implied.retain(|line| {
        let is_ignored = IGNORED.iter().any(|it| line.contains(it));
        line.starts_with("impl") && !is_ignored && !written.contains(line)
    });
    Ok(written.concat() + &implied.concat())
}
