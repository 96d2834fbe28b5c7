//! The compilation of RocksDB's C++, which takes minutes in which cargo prints nothing.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use anyhow::Result;

use crate::{cargo, print, repo};

/// The number of source files in the release of RocksDB that `Cargo.lock` names.
const FILES: usize = 316;

/// Prints every 20 seconds how many files are compiled, if there are more than before.
pub(crate) fn report_progress() {
    let report = || -> Result<()> {
        let target = cargo::metadata(&repo::shell()?)?.target_directory;
        let builds = ["debug/build", "release/build"].map(|path| target.join(path));
        let (mut before, mut is_explained) = (None, false);
        loop {
            // Cargo has no event to wait for.
            thread::park_timeout(Duration::from_secs(20));
            let compiled = builds.iter().find_map(|builds| compiled(builds));
            if let Some(count) = compiled.filter(|_| compiled > before) {
                if !is_explained {
                    print::note(&format!(
                        "RocksDB's C++ is compiled once, which takes minutes, and \
                         stays in\n    {}.",
                        target.display()
                    ));
                    is_explained = true;
                }
                print::note(&format!("RocksDB: {count} of {FILES} files compiled"));
            }
            before = compiled;
        }
    };
    // An error only ends the progress report: cargo itself reports what is wrong with the
    // workspace.
    thread::spawn(move || drop(report()));
}

/// The number of object files in an unfinished build of RocksDB; `None` if there is no such build.
fn compiled(builds: &Path) -> Option<usize> {
    let mut largest = None;
    for build in fs::read_dir(builds).ok()?.flatten() {
        let (name, output) = (build.file_name(), build.path().join("out"));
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
    fn unity_build_joins_files_unless_turned_off() {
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
    fn unity_build_runs_one_compiler_in_little_memory() {
        let sh = Shell::new().unwrap();
        let dir = sh.create_temp_dir().unwrap();
        sh.change_dir(dir.path());
        sh.set_var("OUT_DIR", dir.path());
        let sources: Vec<String> = (0..=106).map(|file| format!("{file}.cc\n")).collect();
        sh.write_file("rocksdb_lib_sources.txt", sources.concat())
            .unwrap();

        // This machine has 3 GB, and its compiler fails if another one is running.
        sh.write_file("sysctl", "echo 3000000000").unwrap();
        sh.write_file("c++", "mkdir busy && sleep 0.1 && rmdir busy")
            .unwrap();
        cmd!(sh, "chmod +x sysctl c++").run().unwrap();
        let path = format!("{}:{}", dir.path().display(), sh.var("PATH").unwrap());
        sh.set_var("PATH", path);

        let compiler = repo::root().unwrap().join("xtask/compiler/c++");
        let groups = ["0", "53", "106"].map(|first| {
            let compile = cmd!(sh, "{compiler} -c rocksdb/{first}.cc");
            std::process::Command::from(compile).spawn()
        });
        for group in groups {
            assert!(group.unwrap().wait().unwrap().success());
        }
    }

    #[test]
    fn unity_build_never_uses_the_hosts_gcc_for_another_target() {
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
    fn the_files_of_an_unfinished_build_are_counted() {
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
}
