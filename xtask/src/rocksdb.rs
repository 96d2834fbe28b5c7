//! Reports the progress of compiling RocksDB's C++, which takes minutes while cargo prints nothing.
//!
//! The tests here also cover the compiler wrapper `xtask/compiler/c++`. It speeds up the
//! compilation with a *unity build*, which compiles a group of source files as one file.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use anyhow::Result;

use crate::{cargo, print, repo};

/// The number of source files in the release of RocksDB that `Cargo.lock` names.
const FILES: usize = 316;

/// Starts a thread that reports the progress of any build of RocksDB until the program exits.
pub(crate) fn report_progress() {
    // An error only ends the progress report: cargo itself reports what is wrong with the
    // workspace.
    thread::spawn(|| drop(watch_builds()));
}

/// Prints every 20 seconds how many files are compiled, if there are more than before.
fn watch_builds() -> Result<()> {
    let target = cargo::metadata(&repo::shell()?)?.target_directory;

    let mut previous_counts = [None; 2];
    let mut is_first_report = true;
    loop {
        // This loop polls, because cargo has no event to wait for.
        thread::park_timeout(Duration::from_secs(20));
        if let Some(count) = poll_progress(&target, &mut previous_counts) {
            if is_first_report {
                print::note(&format!(
                    "RocksDB's C++ is compiled once, which takes minutes, and stays in\n    {}.",
                    target.display()
                ));
                is_first_report = false;
            }
            print::note(&format!("RocksDB: {count} of {FILES} files compiled"));
        }
    }
}

/// Returns the number of compiled files of a build that has advanced, and updates the counts.
/// Each profile has its own count, because an interrupted build stays unfinished.
fn poll_progress(target: &Path, previous_counts: &mut [Option<usize>; 2]) -> Option<usize> {
    let mut progress = None;
    for (profile, previous_count) in ["debug", "release"].into_iter().zip(previous_counts) {
        let count = compiled(&target.join(profile).join("build"));
        if count > *previous_count {
            progress = progress.or(count);
        }
        *previous_count = count;
    }
    progress
}

/// Counts the object files of the most advanced unfinished build of RocksDB in `build_dir`.
/// Returns `None` if there is no unfinished build.
fn compiled(build_dir: &Path) -> Option<usize> {
    let mut largest = None;
    for build in fs::read_dir(build_dir).ok()?.flatten() {
        let name = build.file_name();
        let output = build.path().join("out");
        let is_rocksdb = name.to_string_lossy().starts_with("librocksdb-sys-");
        if is_rocksdb && output.is_dir() && !output.join("librocksdb.a").exists() {
            let files = fs::read_dir(output).ok()?.flatten();
            let objects = files.filter(|file| file.path().extension() == Some("o".as_ref()));
            largest = largest.max(Some(objects.count()));
        }
    }
    largest
}

#[cfg(test)]
mod tests {
    use xshell::{Shell, cmd};

    use super::*;

    #[test]
    fn rocksdb_build_compiles_several_source_files_as_one_unit_by_default() {
        let sh = Shell::new().unwrap();
        let dir = sh.create_temp_dir().unwrap();
        sh.change_dir(dir.path());
        sh.set_var("OUT_DIR", dir.path());
        sh.write_file("rocksdb_lib_sources.txt", "a.cc\nb.cc\n")
            .unwrap();
        sh.write_file("rocksdb/a.cc", "int a = 1;").unwrap();
        // Compiled alone, `b.cc` does not know `a`.
        sh.write_file("rocksdb/b.cc", "int main() { return a; }")
            .unwrap();
        let compiler = repo::root().unwrap().join("xtask/compiler/c++");
        for name in ["a", "b"] {
            let compile = cmd!(sh, "{compiler} -O1 -o {name}.o -c rocksdb/{name}.cc");
            compile.run().unwrap();
        }
        cmd!(sh, "{compiler} a.o b.o").run().unwrap();

        // sccache preprocesses a file for its cache key, and orders the arguments differently.
        let preprocessed = cmd!(sh, "{compiler} -x c++ -E rocksdb/a.cc -O1").read();
        assert!(preprocessed.unwrap().contains("int main()"));

        let alone = cmd!(sh, "{compiler} -c rocksdb/b.cc").ignore_stderr();
        assert!(alone.env("XTASK_PLAIN_CXX", "1").run().is_err());
    }

    #[test]
    fn rocksdb_build_runs_one_compiler_at_a_time_if_memory_is_low() {
        let sh = Shell::new().unwrap();
        let dir = sh.create_temp_dir().unwrap();
        sh.change_dir(dir.path());
        sh.set_var("OUT_DIR", dir.path());
        let sources: Vec<String> = (0..=106).map(|file| format!("{file}.cc\n")).collect();
        sh.write_file("rocksdb_lib_sources.txt", sources.concat())
            .unwrap();

        // The fake `sysctl` reports 3 GB, and the fake compiler fails if another one is running.
        sh.write_file("sysctl", "echo 3000000000").unwrap();
        sh.write_file("c++", "mkdir busy && sleep 0.1 && rmdir busy")
            .unwrap();
        cmd!(sh, "chmod +x sysctl c++").run().unwrap();
        let path = format!("{}:{}", dir.path().display(), sh.var("PATH").unwrap());
        sh.set_var("PATH", path);

        let compiler = repo::root().unwrap().join("xtask/compiler/c++");
        // A group has 53 files, and is compiled in place of its first file.
        let groups = ["0", "53", "106"].map(|first| {
            let compile = cmd!(sh, "{compiler} -c rocksdb/{first}.cc");
            std::process::Command::from(compile).spawn()
        });
        for group in groups {
            assert!(group.unwrap().wait().unwrap().success());
        }
    }

    #[test]
    fn rocksdb_build_never_uses_the_host_gcc_when_cross_compiling() {
        let sh = Shell::new().unwrap();
        let dir = sh.create_temp_dir().unwrap();
        sh.change_dir(dir.path());
        sh.write_file("rocksdb_lib_sources.txt", "a.cc\n").unwrap();
        sh.set_var("PATH", format!(".:{}", sh.var("PATH").unwrap()));
        sh.set_var("OUT_DIR", dir.path());
        sh.set_var("HOST", "x86_64-unknown-linux-gnu");
        sh.set_var("TARGET", "invented-unknown-linux-gnu");
        sh.set_var("CARGO_CFG_TARGET_ARCH", "invented");
        sh.set_var("CARGO_CFG_TARGET_OS", "linux");

        let install = |program: &str, prints: &str| {
            let script = format!("#!/bin/sh\necho {prints}");
            sh.write_file("script", script).unwrap();
            cmd!(sh, "install script {program}").run().unwrap();
        };
        let wrapper = repo::root().unwrap().join("xtask/compiler/c++");
        let compile = |file: &str| cmd!(sh, "{wrapper} -c {file}");

        install("c++", "gcc");
        let refused = compile("snappy/a.cc").ignore_status().output().unwrap();
        let message = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success());
        assert!(message.contains("install invented-linux-gnu-g++"));

        install("c++", "clang");
        assert_eq!(compile("snappy/a.cc").read().unwrap(), "clang");

        install("invented-linux-gnu-g++", "cross");
        for file in ["snappy/a.cc", "rocksdb/a.cc"] {
            assert_eq!(compile(file).read().unwrap(), "cross");
        }
    }

    #[test]
    fn rocksdb_build_reports_the_number_of_compiled_files_as_its_progress() {
        let sh = Shell::new().unwrap();
        let builds = sh.create_temp_dir().unwrap();
        let output = builds.path().join("librocksdb-sys-0123/out");
        assert_eq!(compiled(builds.path()), None);
        for name in ["a.o", "b.o", "bindgen.rs"] {
            sh.write_file(output.join(name), "").unwrap();
        }
        assert_eq!(compiled(builds.path()), Some(2));
        sh.write_file(output.join("librocksdb.a"), "").unwrap();
        assert_eq!(compiled(builds.path()), None);
    }

    #[test]
    fn rocksdb_release_build_reports_progress_even_after_an_interrupted_debug_build() {
        let sh = Shell::new().unwrap();
        let target = sh.create_temp_dir().unwrap();
        sh.change_dir(target.path());
        let mut counts = [None; 2];

        for name in ["a.o", "b.o"] {
            sh.write_file(format!("debug/build/librocksdb-sys-0/out/{name}"), "")
                .unwrap();
        }
        assert_eq!(poll_progress(target.path(), &mut counts), Some(2));

        sh.write_file("release/build/librocksdb-sys-0/out/a.o", "")
            .unwrap();
        assert_eq!(poll_progress(target.path(), &mut counts), Some(1));
        assert_eq!(poll_progress(target.path(), &mut counts), None);
    }
}
