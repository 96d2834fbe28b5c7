//! The working directory of one thread of the fault tests.
//!
//! For each test case, a [`Worker`] copies the input files there, runs a command with an injected
//! fault, and reads the files that remain into a [`Tree`].

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use nix::libc::{S_IFMT, S_IFREG};

use super::commands::{Command, HOOK_DIR, Promise, digest_arguments};
use super::fixtures::{Fixtures, network};
use super::supervise::{self, Exit, Fault, Plan, Run, TIME_LIMIT};
use super::syscalls::Class;
use crate::node::families::{Contents, OTHERS, contents};

/// A file in the output directory that does not belong to the command, which must not change it.
pub(crate) const FOREIGN_FILE: &str = "notes.txt";

pub(crate) struct Worker<'a> {
    pub(crate) fixtures: &'a Fixtures,
    /// Contains the directory `case` and the output of programs.
    dir: PathBuf,
    /// See [`Plan::aim`].
    aim: Option<&'a str>,
}

impl<'a> Worker<'a> {
    pub(crate) fn new(fixtures: &'a Fixtures, dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir)?;
        let dir = dir.canonicalize()?;
        Ok(Self {
            fixtures,
            dir,
            aim: None,
        })
    }

    /// A worker in the same directory, whose faults count only operations with this `signature`.
    pub(crate) fn aiming_at(&self, signature: &'a str) -> Self {
        Self {
            fixtures: self.fixtures,
            dir: self.dir.clone(),
            aim: Some(signature),
        }
    }

    /// The directory in which the command runs.
    pub(crate) fn case_dir(&self) -> PathBuf {
        self.dir.join("case")
    }

    /// Empties the directory of the case, and copies the inputs of a command there.
    pub(crate) fn prepare_case(&self, command: &Command) -> Result<()> {
        let case = self.case_dir();
        crate::remove(&case)?;
        fs::create_dir(&case)?;
        for input in command.inputs.split(' ') {
            // An input is `FIXTURE`, or `FIXTURE=NAME` if its copy gets another name.
            let (fixture, name) = input.split_once('=').unwrap_or((input, input));
            let source = self.fixtures.dir.join(fixture);
            crate::copy(&source, &case.join(name), |_| false)?;
        }
        if matches!(command.promise, Promise::Verdict(_)) {
            network::adopt_state(&case)?;
        }

        let hook_dir = case.join(HOOK_DIR);
        let output_dir = if hook_dir.exists() { hook_dir } else { case };
        Ok(fs::write(output_dir.join(FOREIGN_FILE), FOREIGN_FILE)?)
    }

    /// Reads all files in the directory of the case.
    pub(crate) fn tree(&self) -> Result<Tree> {
        let mut tree = Tree::default();
        tree.add(&self.case_dir(), Path::new(""))?;
        Ok(tree)
    }

    /// Runs a command, and counts its file operations of these `classes`. `fault` has the number of
    /// an operation, counted from 1, and the fault to inject there.
    pub(crate) fn run_command(
        &self,
        command: &Command,
        classes: &[Class],
        fault: Option<(usize, Fault<'_>)>,
    ) -> Result<Run> {
        let watched_path = command.watched_path(fault.as_ref().map(|(_, fault)| fault));
        let program = self.program(command);
        self.run_supervised(
            program,
            &command.arguments,
            watched_path,
            classes,
            fault,
            TIME_LIMIT,
        )
    }

    /// Runs a command without counting operations, and kills it after `limit`.
    pub(crate) fn run_with_time_limit(&self, command: &Command, limit: Duration) -> Result<Run> {
        self.run_supervised(
            self.program(command),
            &command.arguments,
            "",
            &[],
            None,
            limit,
        )
    }

    /// Runs a program to completion. Spaces separate the `arguments`.
    pub(crate) fn run(&self, program: &Path, arguments: &str) -> Result<Run> {
        self.run_supervised(program, arguments, "", &[], None, TIME_LIMIT)
    }

    /// Runs a program, and counts its operations of these `classes` below `watched_path`, which is
    /// relative to the directory of the case.
    pub(crate) fn run_supervised(
        &self,
        program: &Path,
        arguments: &str,
        watched_path: &str,
        classes: &[Class],
        fault: Option<(usize, Fault<'_>)>,
        limit: Duration,
    ) -> Result<Run> {
        let mut command_line = vec![program.into()];
        command_line.extend(arguments.split(' ').map(OsString::from));
        let plan = Plan {
            program: &command_line,
            dir: &self.case_dir(),
            environment: &network::environment(&self.case_dir()),
            watched: &self.case_dir().join(watched_path),
            classes,
            aim: self.aim,
            output: &self.dir,
            limit,
        };
        supervise::run(&plan, fault)
    }

    fn program(&self, command: &Command) -> &Path {
        match command.promise {
            Promise::Hook(_) => &self.fixtures.reference_node,
            _ => &self.fixtures.blob_snapshot,
        }
    }

    /// The file digest of the rows and marks that `command` has restored in `db`.
    pub(crate) fn digest(&self, command: &Command) -> Result<String> {
        let epoch = match self.fixtures.network(command) {
            Some(_) => network::EPOCH,
            None => self.fixtures.restored_epoch,
        };
        let arguments = digest_arguments(epoch);
        let run = self.run(&self.fixtures.blob_snapshot, &arguments)?;
        let digest = run.stdout.split_whitespace().next().unwrap_or("");
        let is_digest = run.exit == Exit::Code(0) && digest.len() == 16;
        ensure!(is_digest, run.exit_summary());
        Ok(digest.to_owned())
    }

    /// The contents of the column families in `db` that a restore must not change.
    pub(crate) fn other_families(&self) -> Result<Contents> {
        contents(&self.case_dir().join("db"), &OTHERS)
    }
}

/// A file, a directory or a link.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    /// Its type and permissions.
    mode: u32,
    /// The content of a file, or the target of a symlink.
    bytes: Vec<u8>,
}

/// The recursive contents of a directory, by relative path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Tree {
    pub(crate) entries: BTreeMap<PathBuf, Entry>,
}

impl Tree {
    /// Adds everything below `root/subdir`, with paths relative to `root`.
    fn add(&mut self, root: &Path, subdir: &Path) -> Result<()> {
        for entry in fs::read_dir(root.join(subdir))? {
            let entry = entry?;
            let path = subdir.join(entry.file_name());
            let metadata = entry.metadata()?;
            let bytes = if metadata.is_dir() {
                self.add(root, &path)?;
                Vec::new()
            } else if metadata.is_symlink() {
                let target = fs::read_link(entry.path())?;
                target.into_os_string().into_encoded_bytes()
            } else {
                fs::read(entry.path())?
            };
            let mode = metadata.permissions().mode();
            self.entries.insert(path, Entry { mode, bytes });
        }
        Ok(())
    }

    pub(crate) fn bytes(&self, path: &Path) -> Option<&[u8]> {
        Some(&self.entries.get(path)?.bytes)
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = &Path> {
        self.entries.keys().map(PathBuf::as_path)
    }

    /// Whether `path` is a regular file.
    pub(crate) fn is_file(&self, path: &Path) -> bool {
        self.entries
            .get(path)
            .is_some_and(|entry| entry.mode & S_IFMT == S_IFREG)
    }

    /// Whether this tree contains, under any name, each file that `source` has at these `paths`.
    pub(crate) fn has_files_of(&self, source: &Self, paths: &BTreeSet<&Path>) -> bool {
        paths
            .iter()
            .filter_map(|path| source.bytes(path))
            .all(|bytes| self.has_file_with(bytes))
    }

    /// Whether any file has exactly these contents.
    pub(crate) fn has_file_with(&self, bytes: &[u8]) -> bool {
        self.entries.values().any(|entry| entry.bytes == bytes)
    }

    /// The paths in this tree that are missing or different in the other.
    pub(crate) fn changed<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Path> {
        self.paths()
            .filter(|path| self.entries.get(*path) != other.entries.get(*path))
    }

    /// Like [`Self::changed`], but also includes the paths that only `other` has.
    pub(crate) fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Path> {
        let added = other
            .paths()
            .filter(|path| !self.entries.contains_key(*path));
        self.changed(other).chain(added)
    }
}
