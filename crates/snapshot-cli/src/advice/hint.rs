//! Hints: what the operator can do about an error.
//!
//! The libraries' errors never mention command-line options, so this program attaches [`Advice`], a
//! list of steps. The *hint* is the line that is printed: it has only the steps that apply to the
//! running command. The `advice_on_*` functions return empty advice, or `None`, if they have
//! nothing to suggest.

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

use crate::advice::missing_input::advice_on_missing_input;
use crate::advice::mount;
use crate::advice::storage_dir::is_node_snapshot;
use crate::advice::verbatim::suggested;

/// The advice for a snapshot that may be from another network.
#[cfg(feature = "database")]
pub(crate) const OTHER_BLOBS: &str = "check that the snapshot and the database belong to the same \
    network; if they do, pass --allow-other-blobs";

/// The advice for a node's own snapshot that is empty, truncated or corrupt.
pub(crate) const CORRUPT_NODE_SNAPSHOT: &str = "a crash or a faulty disk can corrupt the node's \
    own file, even if its database is intact: check the disk, and delete the file";

/// The steps that the operator can take, in order. A string converts to one step that applies to
/// every command.
#[derive(Clone, Debug, Default)]
pub(crate) struct Advice {
    steps: Vec<AdviceStep>,
    pub(crate) on_terminal: Option<Box<TerminalText>>,
}

#[derive(Clone, Debug)]
struct AdviceStep {
    text: String,
    /// The long option that the running command must have, without its hyphens.
    option: Option<&'static str>,
}

impl Advice {
    /// A step that is printed only by commands that have `--option`.
    pub(crate) fn with(option: &'static str, text: impl Into<String>) -> Self {
        Self::single_step(text.into(), Some(option))
    }

    fn single_step(text: String, option: Option<&'static str>) -> Self {
        Self {
            steps: vec![AdviceStep { text, option }],
            on_terminal: None,
        }
    }

    pub(crate) fn and(mut self, next: impl Into<Self>) -> Self {
        self.steps.extend(next.into().steps);
        self
    }

    /// Like [`Self::and`], but the `step` is also shown if a terminal has its own text.
    #[cfg(feature = "database")]
    pub(crate) fn push_last(&mut self, step: &str) {
        self.steps.extend(Self::from(step).steps);
        if let Some(on_terminal) = &mut self.on_terminal {
            on_terminal.steps.safe.push(step.to_owned());
        }
    }

    /// Removes the steps that suggest `--option`. Use this if the command accepts the option, but
    /// the option would not help.
    #[cfg(feature = "database")]
    pub(crate) fn omit(&mut self, option: &str) {
        self.steps.retain(|step| step.option != Some(option));
    }
}

impl<T: Into<String>> From<T> for Advice {
    fn from(text: T) -> Self {
        Self::single_step(text.into(), None)
    }
}

/// What a terminal shows in place of an error's message and hint, if those are hard to read there.
#[derive(Clone, Debug)]
pub(crate) struct TerminalText {
    pub(crate) message: String,
    pub(crate) steps: RankedSteps,
}

/// Alternative solutions, best first. The operator should take the first one that works.
#[derive(Clone, Debug, Default)]
pub(crate) struct RankedSteps {
    pub(crate) safe: Vec<String>,
    pub(crate) last_resort: Option<RiskyStep>,
}

/// A step that can leave the node with wrong tables. The operator should take the `action` only if
/// the `condition` holds.
#[derive(Clone, Debug)]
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

    /// Joins the steps of `advice` that apply to this command into one line.
    pub(crate) fn hint(&self, advice: &Advice) -> Option<String> {
        let mut texts: Vec<&str> = advice
            .steps
            .iter()
            .filter(|step| !step.text.is_empty() && self.supports(step))
            .map(|step| step.text.as_str())
            .collect();
        texts.dedup();

        if texts.is_empty() {
            return None;
        }
        Some(texts.join("; "))
    }

    fn supports(&self, step: &AdviceStep) -> bool {
        match step.option {
            Some(required) => self.0.iter().any(|option| option == required),
            None => true,
        }
    }
}

/// The advice for an output file that cannot be written or moved to its final path.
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
        VerifyError::Open { path, source } if source.kind() == io::ErrorKind::NotFound => {
            advice_on_missing_input(path).to_owned()
        }
        VerifyError::Open { path, source } => advice_on_access(path, source.kind()),
        VerifyError::Read { path, source } => advice_on_reading(path, source),
        _ => String::new(),
    }
}

pub(crate) fn advice_on_reading(path: &Path, error: &ReadError) -> String {
    match error {
        ReadError::Zstd(ZstdError::Window { .. }) => decompress("zstd -dc -M2048MB", path),
        // A newer node may have written a valid file that this release cannot decode.
        ReadError::Decode(error) if !error.is_newer() && is_node_snapshot(path) => {
            CORRUPT_NODE_SNAPSHOT.to_owned()
        }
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

/// Appends `.out` to `name` until no such file exists, so that a suggested command overwrites
/// nothing.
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
            Some(mount_point) => advice_on_mounting(&mount_point),
            None => advice_on_mode(&existing)
                .or_else(|| advice_on_file_mode(&existing))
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

/// The advice for a blob ID that is not the expected one. A blob ID depends on the number of
/// `shards`, which was not read from the chain and so may be the cause.
pub(crate) fn advice_on_shards(shards: ShardCount, advice_if_shards_match: &str) -> String {
    if shards == ShardCount::MAINNET {
        return format!(
            "{advice_if_shards_match}; {shards} shards were assumed, so for a private network, \
             pass its number with --n-shards"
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

/// The advice if a signed statement about a snapshot does not match the given committee. `expected`
/// is the committee's value, and `got` is the statement's.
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

/// The advice if `path` is this user's own file, but its mode forbids reading it.
fn advice_on_file_mode(path: &Path) -> Option<String> {
    const OWNER_MAY_READ: u32 = 0o400;

    let metadata = fs::metadata(path).ok()?;
    let is_own_file = metadata.is_file() && metadata.uid() == geteuid().as_raw();
    if !is_own_file || metadata.mode() & OWNER_MAY_READ != 0 {
        return None;
    }
    Some(format!(
        "the file has mode {:03o}, so its owner cannot read it: run {}",
        metadata.mode() & 0o777,
        suggested(&format!("chmod u+r {}", quoted_path(path)))
    ))
}

/// The advice if this user may not access `path` because it, or its directory, belongs to another
/// user. `None` if that is not the cause.
fn advice_on_owner(path: &Path) -> Option<String> {
    let user = geteuid().as_raw();
    let owner_of = |path: &Path| fs::metadata(path).map_or(user, |metadata| metadata.uid());

    // The obstacle is `path` itself, unless that is this user's own file. Then it is the parent,
    // because replacing a file requires access to its directory.
    let obstacle = path
        .ancestors()
        .take(2)
        .find(|candidate| candidate.is_dir() || owner_of(candidate) != user)?;
    // Walk up for as long as other users own the ancestors. The walk ends just below a directory of
    // this user, or else at `/`, which has no parent.
    let topmost_foreign = obstacle
        .ancestors()
        .take_while(|ancestor| owner_of(ancestor) != user)
        .last()?;
    let is_in_own_directory = topmost_foreign.parent().is_some();

    // Suggest `chown` only for a new disk, and for another user's files in this user's directory,
    // which a run with `sudo` can leave behind.
    let runs_as_root = user == 0;
    let fix = if is_in_own_directory && !runs_as_root {
        format!("run {}", chown(topmost_foreign))
    } else if is_new_disk(obstacle) && !runs_as_root {
        format!("if this disk is for the node, run {}", chown(obstacle))
    } else {
        "run it as a user who has access, or choose another path".to_owned()
    };

    let owner = user_name(owner_of(obstacle));
    let current_user = user_name(user);
    Some(format!(
        "{} belongs to {owner}, but this command runs as {current_user}: {fix}",
        obstacle.display()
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

/// Quotes `path` for a shell if necessary. A leading hyphen gets the prefix `./`, so that the path
/// is not mistaken for an option.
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

/// Puts `word` in the shell's `$'...'` quotes, which allow escapes. Other quotes would need the raw
/// control character, which the terminal would interpret.
fn quoted_with_escapes(word: &str) -> String {
    format!("$'{}'", word.as_bytes().escape_ascii())
}

pub(crate) fn quoted_path(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}
