//! `cargo xtask dist`: builds the release files: a Debian package, an archive of the same files,
//! the bare binary and checksums.
//!
//! `[package.metadata.deb]` of `snapshot-cli` lists the package's files and their paths. The steps
//! of `cargo xtask test --all` pack and test the dev build in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::env::consts::ARCH;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use xshell::{Shell, cmd};

use super::setup::{self, Install};
use crate::cargo::{self, Profile};
use crate::{print, repo};

/// The script that boots Debian hosts and tests the package on them.
const HOSTS_SCRIPT: &str = "xtask/src/tasks/dist_hosts.sh";

/// Git pathspecs for the documents that the package installs for operators.
const DOCUMENTS: [&str; 6] = [
    "README.md",
    "CHANGELOG.md",
    ":(glob)docs/*",
    "ops/README.md",
    "ops/grafana-dashboard.json",
    "ops/blob_info*",
];

/// The names of files with licence notices, as a regular expression that ignores case.
const NOTICES: &str = r".*/\(licen[cs]e\|copying\|copyright\|notice\)[^/]*";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Test the files, and follow the manual on three booted Debian hosts; needs root and a mirror
    #[arg(long)]
    test: bool,
    /// Install what is missing without asking
    #[arg(long)]
    yes: bool,
}

/// Builds the program, packs it in `dist/` of cargo's target directory, and lists the files.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut needs = setup::PACKAGING.to_vec();
    needs.push(setup::CARGO_AUDITABLE);
    if options.test {
        needs.extend(setup::HOSTS);
        needs.extend([setup::LINTIAN, setup::QEMU]);
    }
    setup::run(Install::ask_unless(options.yes), &needs)?;

    let sh = repo::shell()?;
    print::heading("build");
    // With `--package`, the binary has no feature that only tests and tools ask for.
    cmd!(
        sh,
        "cargo auditable build --locked --release --package=snapshot-cli"
    )
    .run()?;

    print::heading("package");
    write_files(&sh, Profile::Release)?;
    if !options.test {
        return Ok(());
    }

    print::heading("test");
    test_reproducibility(&sh)?;
    test_unpacked(&sh, Profile::Release)?;
    test_on_old_cpu(&sh, Profile::Release)?;
    test_policy(&sh, Profile::Release)?;
    test_on_hosts(&sh, Profile::Release)
}

/// The directory of the packed files. Releases are taken from `target/dist`, so a dev build goes
/// elsewhere.
fn output_directory(sh: &Shell, profile: Profile) -> Result<PathBuf> {
    let parent = match profile {
        Profile::Dev => profile.directory(sh)?,
        Profile::Release => cargo::metadata(sh)?.target_directory,
    };
    Ok(parent.join("dist"))
}

/// Packs the binary that was built in `profile`, and lists the files.
pub(super) fn write_files(sh: &Shell, profile: Profile) -> Result<()> {
    generate_assets(sh, &profile.directory(sh)?)?;
    let package = pack(sh, profile, &output_directory(sh, profile)?)?;
    print_summary(sh, &package)
}

/// Finds the Debian package that [`write_files`] wrote.
fn written_package(sh: &Shell, profile: Profile) -> Result<PathBuf> {
    let files = sh
        .read_dir(output_directory(sh, profile)?)
        .unwrap_or_default();
    files
        .into_iter()
        .find(|file| file.extension() == Some("deb".as_ref()))
        .context("there is no package: run `cargo xtask test --only package` first")
}

/// Requires that the same binary always gives the same release files.
fn test_reproducibility(sh: &Shell) -> Result<()> {
    let first = output_directory(sh, Profile::Release)?;
    let second = first.with_file_name("dist-again");
    pack(sh, Profile::Release, &second)?;

    let sums = |directory: &Path| sh.read_file(directory.join("SHA256SUMS"));
    ensure!(
        sums(&first)? == sums(&second)?,
        "packing twice gives different files: compare those in {}",
        second.display()
    );
    Ok(sh.remove_path(second)?)
}

/// Checks the package against Debian's policy.
pub(super) fn test_policy(sh: &Shell, profile: Profile) -> Result<()> {
    let package = written_package(sh, profile)?;
    Ok(cmd!(sh, "lintian --fail-on error {package}").run()?)
}

/// Boots Debian hosts, and runs the manual's commands on them with the package. This needs root.
pub(super) fn test_on_hosts(sh: &Shell, profile: Profile) -> Result<()> {
    let package = written_package(sh, profile)?;
    let node = cargo::build(sh, profile, &["reference-node"])?.join("reference-node");
    let target = cargo::metadata(sh)?.target_directory;
    Ok(cmd!(sh, "{HOSTS_SCRIPT} {target} {package} {node}").run()?)
}

/// Restores a snapshot and creates it again, with the binary from each release file. This does not
/// need root.
pub(super) fn test_unpacked(sh: &Shell, profile: Profile) -> Result<()> {
    run_on_files(sh, profile, "dist_unpacked.sh")
}

/// Runs every command of the packed binary on an emulated CPU of the first x86-64 generation.
pub(super) fn test_on_old_cpu(sh: &Shell, profile: Profile) -> Result<()> {
    // If nothing has been packed, fail with an error that says how to pack.
    written_package(sh, profile)?;
    run_on_files(sh, profile, "dist_old_cpu.sh")
}

/// Runs `script` in an empty directory, with the paths of the packed files and of the fixtures.
fn run_on_files(sh: &Shell, profile: Profile, script: &str) -> Result<()> {
    let root = sh.current_dir();
    let script = root.join("xtask/src/tasks").join(script);
    let fixtures = root.join("crates/snapshot-store/tests/fixtures/node-b");
    let dist = output_directory(sh, profile)?;
    let scratch = sh.create_temp_dir()?;
    let _here = sh.push_dir(scratch.path());
    Ok(cmd!(sh, "sh {script} {dist} {fixtures}").run()?)
}

/// Generates the man pages, shell completions, documents and licence notices of the package, in
/// the directory where `[package.metadata.deb]` looks for them.
fn generate_assets(sh: &Shell, build_dir: &Path) -> Result<()> {
    let program = build_dir.join("blob-snapshot");
    let generated = build_dir.join("dist-generated");
    let pages = generated.join("man");
    sh.remove_path(&generated)?;
    sh.create_dir(&pages)?;
    cmd!(sh, "{program} man --out {pages}")
        .ignore_stdout()
        .run()?;
    cmd!(sh, "gzip --recursive --best --no-name {pages}").run()?;

    for shell in ["bash", "zsh", "fish"] {
        let script = cmd!(sh, "{program} completions {shell}").read()?;
        sh.write_file(generated.join(shell), script + "\n")?;
    }

    write_documents(sh, &generated.join("doc"))?;
    let notices = generated.join("notices");
    sh.write_file(&notices, collect_notices(sh)?)?;
    // Debian requires this name.
    let changelog = generated.join("doc/changelog");
    sh.write_file(&changelog, sh.read_file("CHANGELOG.md")?)?;
    cmd!(sh, "gzip --best --no-name {notices} {changelog}").run()?;
    Ok(())
}

/// Copies the documents to `directory`. They keep their relative paths, so that links between them
/// work.
fn write_documents(sh: &Shell, directory: &Path) -> Result<()> {
    let listed = cmd!(sh, "git ls-files {DOCUMENTS...}").read()?;
    for path in listed.lines() {
        // Read and write the file, because a copy would inherit its permissions from the checkout.
        sh.write_file(directory.join(path), sh.read_binary_file(path)?)?;
    }
    for path in listed.lines().filter(|path| path.ends_with(".md")) {
        let path = directory.join(path);
        let parent = path.parent().context("the file is in a directory")?;
        sh.write_file(&path, without_dead_links(&sh.read_file(&path)?, parent))?;
    }
    Ok(())
}

/// Replaces each Markdown link `[label](target)` by its label if the target is a missing file.
/// Targets are relative to `directory`.
fn without_dead_links(text: &str, directory: &Path) -> String {
    // After an odd number of backticks, the text is code.
    let ends_in_code = |text: &str| text.matches('`').count() % 2 == 1;
    let is_missing = |target: &str| {
        let file = target.split('#').next().unwrap_or_default();
        let is_url = file.contains(':');
        !is_url && !directory.join(file).exists()
    };

    let mut result = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("](") {
        result += before;
        if let Some(link_start) = last_unclosed_bracket(&result)
            && let Some((target, after_link)) = after.split_once(')')
            && !ends_in_code(&result[..link_start])
            && is_missing(target)
        {
            result.remove(link_start);
            rest = after_link;
        } else {
            result += "](";
            rest = after;
        }
    }
    result + rest
}

/// Finds the last `[` without a matching `]`. A label can contain brackets, such as an image's.
fn last_unclosed_bracket(text: &str) -> Option<usize> {
    let mut depth = 0;
    for (index, character) in text.char_indices().rev() {
        match character {
            '[' if depth == 0 => return Some(index),
            '[' => depth -= 1,
            ']' => depth += 1,
            _ => {}
        }
    }
    None
}

/// Collects the licence notices of all packages that the program contains, as their licences
/// demand. Each text appears once, below the names of its packages.
fn collect_notices(sh: &Shell) -> Result<String> {
    let format = "{p}";
    let tree = cmd!(
        sh,
        "cargo tree --locked --package=snapshot-cli --edges=normal --prefix=none --format {format}"
    )
    .read()?;
    let linked: BTreeSet<&str> = tree.lines().collect();
    // Without a platform, cargo would download the dependencies for all platforms.
    let platform = cmd!(sh, "rustc --print host-tuple").read()?;
    let metadata = cargo::metadata_with(sh, &["--filter-platform", &platform])?;

    let mut packages_by_notice: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in metadata.packages {
        // `cargo tree` prints a package in this form. It appends `(proc-macro)` to macro crates, so
        // they do not match, which is right because they are not part of the program.
        let name = format!("{} v{}", package.name, package.version);
        let is_in_workspace = package.source.is_none();
        if is_in_workspace || !linked.contains(name.as_str()) {
            continue;
        }
        let directory = package
            .manifest_path
            .parent()
            .context("a manifest is in a directory")?;

        let mut notices = read_notices(sh, directory)?;
        if notices.is_empty() {
            let license = package.license.unwrap_or_default();
            notices.insert(format!("Without a notice: {license}"));
        }
        for text in notices {
            packages_by_notice
                .entry(text)
                .or_default()
                .push(name.clone());
        }
    }

    let mut document =
        "Third-party software in blob-snapshot, with its licence notices.\n".to_owned();
    for (text, names) in packages_by_notice {
        document += &format!("\n{}\n{}\n\n{text}\n", "=".repeat(80), names.join(", "));
    }
    Ok(document)
}

/// Reads the licence notices of the crate in `directory`.
fn read_notices(sh: &Shell, directory: &Path) -> Result<BTreeSet<String>> {
    // A crate that bundles C or C++ sources has their notices in subdirectories.
    let find = cmd!(sh, "find {directory} -maxdepth 3 -type f -iregex {NOTICES}").quiet();
    let mut notices = BTreeSet::new();
    for path in find.read()?.lines() {
        let bytes = sh.read_binary_file(path)?;
        let text = String::from_utf8_lossy(&bytes);
        // RocksDB and Zstandard are dual-licensed, and we use the licence that is not the GPL.
        if !text.contains("GNU GENERAL PUBLIC LICENSE") {
            notices.insert(text.trim_end().to_owned());
        }
    }
    Ok(notices)
}

/// Fills `directory` with the package, the archive, the binary and `SHA256SUMS`, and returns the
/// path of the package.
fn pack(sh: &Shell, profile: Profile, directory: &Path) -> Result<PathBuf> {
    // With the date of the commit, the same commit always gives the same files.
    let date = match sh.var("SOURCE_DATE_EPOCH") {
        Ok(date) => date,
        Err(_) => cmd!(sh, "git log -1 --format=%ct").read()?,
    };
    let _date = sh.push_env("SOURCE_DATE_EPOCH", &date);

    sh.remove_path(directory)?;
    sh.create_dir(directory)?;
    let mut options = vec![profile.option()];
    if profile == Profile::Dev {
        // Compress quickly: the binary is large, and nobody downloads this package.
        options.extend(["--fast", "--compress-system", "--compress-type=gzip"]);
    }
    let cargo_deb = cmd!(
        sh,
        "cargo deb --quiet --locked --no-build --package=snapshot-cli --output {directory}
            {options...}"
    );
    let package = PathBuf::from(cargo_deb.read()?);
    let name = package.file_stem().context("cargo-deb names the package")?;

    // The archive has a directory of its own at the top, so that it can be unpacked anywhere.
    let _here = sh.push_dir(directory);
    cmd!(sh, "dpkg-deb --extract {package} {name}").run()?;
    // The settings directory is empty, so that copying a newer archive to / keeps the settings.
    sh.create_dir(Path::new(name).join("etc/blob-snapshot"))?;
    cmd!(
        sh,
        "tar --create --file {name}.tar --format=gnu --sort=name --mtime=@{date}
            --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX {name}"
    )
    .run()?;
    let level = match profile {
        Profile::Dev => "--fast",
        Profile::Release => "--best",
    };
    cmd!(sh, "gzip {level} --no-name {name}.tar").run()?;

    let version = cmd!(sh, "dpkg-deb --field {package} Version").read()?;
    let binary = format!("blob-snapshot-{version}-{ARCH}-linux");
    sh.copy_file(Path::new(name).join("usr/bin/blob-snapshot"), &binary)?;
    sh.remove_path(name)?;
    let sums = cmd!(sh, "sha256sum {name}.deb {name}.tar.gz {binary}").read()?;
    sh.write_file("SHA256SUMS", sums + "\n")?;
    Ok(package)
}

/// Prints the files with their sizes and checksums, and the package's dependencies.
fn print_summary(sh: &Shell, package: &Path) -> Result<()> {
    let directory = package.parent().context("the package is in a directory")?;
    print::note(&format!("in {}:", directory.display()));
    let sums = sh.read_file(directory.join("SHA256SUMS"))?;
    for line in sums.lines() {
        let (_, name) = line
            .split_once("  ")
            .context("sha256sum prints two words")?;
        let bytes = std::fs::metadata(directory.join(name))?.len();
        print::note(&format!("{line}  {bytes} bytes"));
    }
    let needs = cmd!(sh, "dpkg-deb --field {package} Depends").read()?;
    print::note(&format!("needs {needs}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_packaging_turns_dead_links_in_the_docs_into_plain_text() {
        let sh = Shell::new().unwrap();
        let directory = sh.create_temp_dir().unwrap();
        let docs = directory.path().join("docs");
        sh.write_file(docs.join("b.md"), "").unwrap();
        sh.create_dir(directory.path().join("ops")).unwrap();
        let text = "[a](b.md#c), [`x`](../crates/x) and [y\nz](../examples), [ops](../ops/)\n\
            [web](https://x.example/) [here](#a) `[code](../crates/x)`\n";
        assert_eq!(
            without_dead_links(text, &docs),
            "[a](b.md#c), `x` and y\nz, [ops](../ops/)\n\
            [web](https://x.example/) [here](#a) `[code](../crates/x)`\n"
        );
    }

    #[test]
    fn release_packaging_removes_a_dead_link_from_a_clickable_image_in_the_docs() {
        let directory = Shell::new().unwrap().create_temp_dir().unwrap();
        let clean = |text| without_dead_links(text, directory.path());

        let image = "![a](https://x.example/a.png)";
        assert_eq!(clean("[![a](https://x.example/a.png)](missing)"), image);
        assert!(!clean("[![a](missing.png)](missing)").contains("missing"));
    }
}
