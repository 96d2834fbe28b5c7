//! Hints: what the operator can do about an error.
//!
//! Errors of the libraries do not mention options of commands, so the advice here does. Advice
//! about options that the running command lacks is left out of its hint.

use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path, PathBuf};
use std::{fs, io};

use nix::unistd::User;
use rustix::process::geteuid;
use snapshot_file::compression::ZstdError;
use snapshot_file::filesystem::is_mount_point;
use snapshot_file::publish::PublishError;
use snapshot_file::{ReadError, VerifyError, os};
use snapshot_trust::{Difference, ShardCount};

use crate::advice::mount;
use crate::advice::verbatim::suggested;

/// The advice for a snapshot that may be from another network.
#[cfg(feature = "database")]
pub(crate) const OTHER_BLOBS: &str = "check that the snapshot and the database belong to the same \
    network; if they do, pass --allow-other-blobs";

/// The steps that the operator can take, in order. A text converts to one step that applies to
/// every command.
#[derive(Debug, Default)]
pub(crate) struct Advice {
    steps: Vec<AdviceStep>,
    pub(crate) on_terminal: Option<Box<TerminalText>>,
}

#[derive(Debug)]
struct AdviceStep {
    text: String,
    /// The long option that the running command must have, without its hyphens.
    option: Option<&'static str>,
}

impl Advice {
    /// A step that is printed only by commands that have `--option`.
    pub(crate) fn with(option: &'static str, text: impl Into<String>) -> Self {
        Self::of_step(text.into(), Some(option))
    }

    fn of_step(text: String, option: Option<&'static str>) -> Self {
        Self {
            steps: vec![AdviceStep { text, option }],
            on_terminal: None,
        }
    }

    pub(crate) fn and(mut self, next: impl Into<Self>) -> Self {
        self.steps.extend(next.into().steps);
        self
    }

    /// Removes the steps about `--option`, where the command has it but it would change nothing.
    #[cfg(feature = "database")]
    pub(crate) fn omit(&mut self, option: &str) {
        self.steps.retain(|step| step.option != Some(option));
    }
}

impl<T: Into<String>> From<T> for Advice {
    fn from(text: T) -> Self {
        Self::of_step(text.into(), None)
    }
}

/// What a terminal shows in place of an error's message and hint, if those are hard to read there.
#[derive(Debug)]
pub(crate) struct TerminalText {
    pub(crate) message: String,
    pub(crate) steps: RankedSteps,
}

/// Alternative ways out, of which the operator should take the first one that works.
#[derive(Debug, Default)]
pub(crate) struct RankedSteps {
    pub(crate) safe: Vec<String>,
    pub(crate) last_resort: Option<RiskyStep>,
}

/// A step that can make the node wrong.
#[derive(Debug)]
pub(crate) struct RiskyStep {
    pub(crate) condition: String,
    pub(crate) action: String,
}

impl RankedSteps {
    pub(crate) fn into_line(mut self) -> String {
        if let Some(RiskyStep { condition, action }) = self.last_resort {
            self.safe.push(format!("{condition}: {action}"));
        }
        self.safe.join("; ")
    }
}

/// The long options of a command, without their hyphens.
#[derive(Debug, Default)]
pub(crate) struct CommandOptions(Vec<String>);

impl CommandOptions {
    /// The options of the subcommand `name` of `cli`. They include the global options once `cli`
    /// has parsed a command line.
    pub(crate) fn of(cli: &clap::Command, name: Option<&str>) -> Self {
        let Some(command) = name.and_then(|name| cli.find_subcommand(name)) else {
            return Self::default();
        };
        let options = command.get_arguments().filter_map(clap::Arg::get_long);
        Self(options.map(str::to_owned).collect())
    }

    /// The steps of `advice` that the command can follow, as one line.
    pub(crate) fn hint(&self, advice: &Advice) -> Option<String> {
        let mut texts: Vec<&str> = advice
            .steps
            .iter()
            .filter(|step| !step.text.is_empty() && self.can_follow(step))
            .map(|step| step.text.as_str())
            .collect();
        texts.dedup();

        if texts.is_empty() {
            return None;
        }
        Some(texts.join("; "))
    }

    fn can_follow(&self, step: &AdviceStep) -> bool {
        match step.option {
            Some(required) => self.0.iter().any(|option| option == required),
            None => true,
        }
    }
}

pub(crate) fn advice_on_publishing(error: &PublishError) -> Advice {
    match error {
        PublishError::Exists { .. } => Advice::with("force", "--force overwrites it"),
        PublishError::Permission { path, source } | PublishError::Io { path, source, .. } => {
            advice_on_access(path, source.kind()).into()
        }
        _ => Advice::default(),
    }
}

pub(crate) fn advice_on_verifying(error: &VerifyError) -> String {
    match error {
        VerifyError::Open { source, .. } if source.kind() == io::ErrorKind::NotFound => {
            "check the path; - reads standard input".to_owned()
        }
        VerifyError::Open { path, source } => advice_on_access(path, source.kind()),
        VerifyError::Read { path, source } => advice_on_reading(path, source),
        _ => String::new(),
    }
}

pub(crate) fn advice_on_reading(path: &Path, error: &ReadError) -> String {
    match error {
        ReadError::Zstd(ZstdError::Window { .. }) => decompress("zstd -dc -M2048MB", path),
        _ => String::new(),
    }
}

/// The advice to decompress `path`. The command never overwrites a file.
pub(crate) fn decompress(decompressor: &str, path: &Path) -> String {
    if !path.is_file() {
        return format!("pipe it through `{decompressor}`");
    }

    let target = unused_path(path.file_stem().unwrap_or_default());
    let path = quoted_path(path);
    let target = quoted_path(&target);
    let command = suggested(&format!("{decompressor} {path} > {target}"));
    format!("decompress it first: {command}")
}

/// `name`, with a suffix if a suggested command would otherwise overwrite a file.
pub(crate) fn unused_path(name: impl Into<PathBuf>) -> PathBuf {
    let mut path = name.into();
    while path.symlink_metadata().is_ok() {
        path.as_mut_os_string().push(".out");
    }
    path
}

/// The advice for a `path` that this process may not read or write. It is empty for other errors.
pub(crate) fn advice_on_access(path: &Path, error: io::ErrorKind) -> String {
    let Some(existing) = nearest_existing(path) else {
        return String::new();
    };
    match error {
        io::ErrorKind::ReadOnlyFilesystem => advice_on_read_only(&existing),
        io::ErrorKind::PermissionDenied => match mount::missing(path) {
            Some(point) => advice_on_mounting(&point),
            None => advice_on_mode(&existing)
                .or_else(|| advice_on_owner(&existing))
                .unwrap_or_default(),
        },
        _ => String::new(),
    }
}

/// The advice for a mount `point` whose disk is missing.
pub(crate) fn advice_on_mounting(point: &Path) -> String {
    format!(
        "mount the disk that /etc/fstab lists with {}, or remove its line if it is no longer used",
        suggested(&format!("sudo mount {}", quoted_path(point)))
    )
}

/// The advice about a blob ID that differs for a number of `shards` which no chain has confirmed.
/// `usual` is the advice if that number is right.
pub(crate) fn advice_on_shards(shards: ShardCount, usual: &str) -> String {
    if shards == ShardCount::MAINNET {
        return format!(
            "{usual}; {shards} shards were assumed, so for a private network, pass its number \
             with --n-shards"
        );
    }
    format!("--n-shards {shards} may be wrong: omit it for Mainnet and Testnet")
}

/// The command that prints the blob ID of `path`.
pub(crate) fn blob_id_command(path: &Path, shards: ShardCount) -> String {
    let command = format!("blob-snapshot blob-id {}", quoted_path(path));
    if shards == ShardCount::MAINNET {
        return command;
    }
    format!("{command} --n-shards {shards}")
}

pub(crate) fn advice_on_committee(difference: &Difference) -> Option<String> {
    let Difference { expected, got, .. } = difference;
    match difference.field {
        "n_shards" => Some(format!(
            "if the network has {expected} shards, each signer must sign again with \
             `attest --n-shards {expected}`; only if the committee is a group of operators with \
             one vote each, pass --threshold: the attestations stay valid"
        )),
        "network" => Some(format!(
            "the committee is for {expected}, but the snapshot is for {got}: use a committee and a \
             snapshot of the same network"
        )),
        _ => None,
    }
}

/// The canonical path of `path`, or of its nearest ancestor that this process can see.
pub(crate) fn nearest_existing(path: &Path) -> Option<PathBuf> {
    let path = path::absolute(path).ok()?;
    path.ancestors().find_map(|path| path.canonicalize().ok())
}

/// The advice if `path` is this user's own directory, but its mode keeps the user out, as after
/// `chmod -R 644`.
pub(crate) fn advice_on_mode(path: &Path) -> Option<String> {
    const READ_AND_SEARCH: u32 = 0o500;

    let metadata = fs::metadata(path).ok()?;
    let is_own_directory = metadata.is_dir() && metadata.uid() == geteuid().as_raw();
    if !is_own_directory || metadata.mode() & READ_AND_SEARCH == READ_AND_SEARCH {
        return None;
    }
    Some(format!(
        "the directory {} has mode {:o}, so its owner cannot enter or list it: run {}",
        path.display(),
        metadata.mode() & 0o777,
        suggested(&format!("chmod -R u+rX {}", quoted_path(path)))
    ))
}

/// The advice for a `path` that this user may not access. `None` if no other user's file is the
/// cause.
fn advice_on_owner(path: &Path) -> Option<String> {
    let user = geteuid().as_raw();
    let owner_of = |path: &Path| fs::metadata(path).map_or(user, |metadata| metadata.uid());

    // If the file is this user's, its directory is the cause: replacing a file requires access to
    // the directory.
    let denied = path
        .ancestors()
        .take(2)
        .find(|candidate| candidate.is_dir() || owner_of(candidate) != user)?;
    // The search stops below this user's first directory, or else at the root.
    let topmost_foreign = denied
        .ancestors()
        .take_while(|ancestor| owner_of(ancestor) != user)
        .last()?;

    // Suggest `chown` only for a new disk, and for another user's files in this user's directory,
    // as a run with sudo leaves them.
    let is_in_own_directory = topmost_foreign.parent().is_some();
    let fix = if is_in_own_directory && user != 0 {
        format!("run {}", chown(topmost_foreign))
    } else if is_new_disk(denied) && user != 0 {
        format!("if this disk is for the node, run {}", chown(denied))
    } else {
        "run it as a user who has access, or choose another path".to_owned()
    };

    let owner = user_name(owner_of(denied));
    let name = user_name(user);
    Some(format!(
        "{} belongs to {owner}, but this command runs as {name}: {fix}",
        denied.display()
    ))
}

/// Whether `dir` is the root of an empty file system.
fn is_new_disk(dir: &Path) -> bool {
    let Ok(entries) = fs::read_dir(dir) else {
        return false;
    };
    let is_empty = entries
        .flatten()
        .all(|entry| entry.file_name() == "lost+found");
    is_empty && is_mount_point(dir).unwrap_or(false)
}

/// The command that gives `path` and everything in it to this user.
pub(crate) fn chown(path: &Path) -> String {
    let user = user_name(geteuid().as_raw());
    suggested(&format!("sudo chown -R {user} {}", quoted_path(path)))
}

fn advice_on_read_only(path: &Path) -> String {
    let is_writable_elsewhere = os::is_read_only_mount_of_writable_disk(path);
    let path = quoted_path(path);
    if is_writable_elsewhere {
        return format!(
            "the file system is writable, but this process has it mounted read-only: in a systemd \
             unit with ProtectSystem= or ProtectHome=, add ReadWritePaths={path}; in a container, \
             mount the volume without :ro"
        );
    }
    format!(
        "the whole file system is read-only: `sudo dmesg` shows whether a disk error is the cause; \
         when the disk is healthy, run {}",
        suggested(&format!(
            "sudo mount -o remount,rw \"$(findmnt -no TARGET -T {path})\""
        ))
    )
}

/// The account with this ID, which may also come from a directory service such as LDAP.
pub(crate) fn account(uid: u32) -> Option<User> {
    User::from_uid(uid.into()).ok()?
}

fn user_name(uid: u32) -> String {
    account(uid).map_or_else(|| uid.to_string(), |user| user.name)
}

/// A path, quoted for a shell if necessary, and never taken for an option.
pub(crate) fn quoted(path: &str) -> String {
    if path.starts_with('-') && path != "-" {
        return quoted(&format!("./{path}"));
    }

    if path.contains(char::is_control) {
        return quoted_with_escapes(path);
    }
    let word = shlex::try_quote(path).expect("only NUL cannot be quoted, a control character");
    word.into_owned()
}

/// A word in the shell's `$'...'` quotes. Within other quotes, a control character would have to
/// stand as it is, and would act on the terminal.
fn quoted_with_escapes(word: &str) -> String {
    format!("$'{}'", word.as_bytes().escape_ascii())
}

pub(crate) fn quoted_path(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}
