//! The working directory of one campaign thread. Each case copies its inputs there, runs a command,
//! and reads the results.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::commands::{ARTIFACTS, Command, Fixtures, Promise};
use super::supervise::{self, Exit, Fault, Plan, Run, TIME_LIMIT};
use super::syscalls::Class;
use crate::node::families::{Contents, OTHERS, contents};

/// A file in the output directory that does not belong to the command, which must not change it.
pub(crate) const FOREIGN: &str = "notes.txt";

pub(crate) struct Worker<'a> {
    pub(crate) fixtures: &'a Fixtures,
    /// Contains the directory `case` and the output of programs.
    dir: PathBuf,
}

impl<'a> Worker<'a> {
    pub(crate) fn new(fixtures: &'a Fixtures, dir: PathBuf) -> Result<Self> {
        fs::create_dir_all(&dir)?;
        Ok(Self { fixtures, dir })
    }

    /// The directory in which the command runs.
    pub(crate) fn case(&self) -> PathBuf {
        self.dir.join("case")
    }

    /// Empties the directory of the case, and copies the inputs of a command there.
    pub(crate) fn begin(&self, command: &Command) -> Result<()> {
        let case = self.case();
        crate::remove(&case)?;
        fs::create_dir(&case)?;
        for input in command.inputs.split(' ') {
            let (fixture, name) = input.split_once('=').unwrap_or((input, input));
            crate::copy(&self.fixtures.dir.join(fixture), &case.join(name), |_| {
                false
            })?;
        }
        let node = case.join(ARTIFACTS);
        let beside = if node.exists() { node } else { case };
        Ok(fs::write(beside.join(FOREIGN), FOREIGN)?)
    }

    /// Lists the files in the directory of the case.
    pub(crate) fn tree(&self) -> Result<Tree> {
        let mut tree = Tree::default();
        tree.add(&self.case(), Path::new(""))?;
        Ok(tree)
    }

    /// Runs a command, counts its operations of these classes, and optionally injects a fault into
    /// one of them.
    pub(crate) fn command(
        &self,
        command: &Command,
        classes: &[Class],
        fault: Option<(usize, Fault<'_>)>,
    ) -> Result<Run> {
        let place = command.place(fault.as_ref().map(|(_, fault)| fault));
        let program = self.program(command);
        self.supervised(program, &command.line, place, classes, fault, TIME_LIMIT)
    }

    /// Runs a command without counting operations, and kills it after that time.
    pub(crate) fn killed(&self, command: &Command, after: Duration) -> Result<Run> {
        self.supervised(self.program(command), &command.line, "", &[], None, after)
    }

    /// Runs a program to completion. Spaces separate the arguments in `line`.
    pub(crate) fn run(&self, program: &Path, line: &str) -> Result<Run> {
        self.supervised(program, line, "", &[], None, TIME_LIMIT)
    }

    /// Runs a program, and counts its operations of these `classes` below `place`.
    pub(crate) fn supervised(
        &self,
        program: &Path,
        line: &str,
        place: &str,
        classes: &[Class],
        fault: Option<(usize, Fault<'_>)>,
        limit: Duration,
    ) -> Result<Run> {
        let mut words = vec![program.into()];
        words.extend(line.split(' ').map(OsString::from));
        let plan = Plan {
            program: &words,
            dir: &self.case(),
            watched: &self.case().join(place),
            classes,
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

    /// The digest of the database `db`, to which the other node's snapshot was restored. Version 2
    /// covers the marks.
    pub(crate) fn digest(&self) -> Result<String> {
        let epoch = &self.fixtures.other_epoch;
        let line = format!("digest --files db --format-version 2 --epoch {epoch}");
        let ran = self.run(&self.fixtures.blob_snapshot, &line)?;
        let digest = ran.stdout.split_whitespace().next().unwrap_or("");
        let is_digest = ran.ended == Exit::Code(0) && digest.len() == 16;
        ensure!(is_digest, ran.last_line());
        Ok(digest.to_owned())
    }

    /// The contents of the column families in `db` that a restore must not change.
    pub(crate) fn others(&self) -> Result<Contents> {
        contents(&self.case().join("db"), &OTHERS)
    }
}

/// A file, a directory or a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Its type and permissions.
    mode: u32,
    /// The content of a file, or the target of a symlink.
    bytes: Vec<u8>,
}

/// The recursive contents of a directory, by relative path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tree(pub(crate) BTreeMap<PathBuf, Entry>);

impl Tree {
    fn add(&mut self, dir: &Path, below: &Path) -> Result<()> {
        for entry in fs::read_dir(dir.join(below))? {
            let entry = entry?;
            let (path, metadata) = (below.join(entry.file_name()), entry.metadata()?);
            let bytes = if metadata.is_dir() {
                self.add(dir, &path)?;
                Vec::new()
            } else if metadata.is_symlink() {
                let target = fs::read_link(entry.path())?;
                target.into_os_string().into_encoded_bytes()
            } else {
                fs::read(entry.path())?
            };
            let mode = metadata.permissions().mode();
            self.0.insert(path, Entry { mode, bytes });
        }
        Ok(())
    }

    pub(crate) fn bytes(&self, path: &Path) -> Option<&[u8]> {
        Some(&self.0.get(path)?.bytes)
    }

    /// The paths in this tree that are missing or different in the other.
    pub(crate) fn changed<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Path> {
        let differs = |path: &&PathBuf| self.0.get(*path) != other.0.get(*path);
        self.0.keys().filter(differs).map(PathBuf::as_path)
    }

    pub(crate) fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Path> {
        let new = |path: &&Path| !self.0.contains_key(*path);
        self.changed(other).chain(other.changed(self).filter(new))
    }
}
