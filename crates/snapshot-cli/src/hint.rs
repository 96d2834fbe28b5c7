//! Hints: what the operator can do about an error.
//!
//! Errors of the libraries do not mention options of commands, so the advice here does. Advice
//! about options that the running command lacks is left out of its hint.

use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path, PathBuf};
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use rustix::process::geteuid;
use snapshot_file::compression::ZstdError;
use snapshot_file::publish::PublishError;
use snapshot_file::{ReadError, VerifyError};
use snapshot_trust::{Difference, ShardCount};

use crate::mount;

/// The steps that the operator can take, in order. A text converts to one step that applies to
/// every command.
#[derive(Debug, Default)]
pub(crate) struct Advice(Vec<AdviceStep>);

#[derive(Debug)]
struct AdviceStep {
    text: String,
    /// The long option that the running command must have, without its hyphens.
    option: Option<&'static str>,
}

impl Advice {
    /// A step that is printed only by commands that have `--option`.
    pub(crate) fn with(option: &'static str, text: impl Into<String>) -> Self {
        let (text, option) = (text.into(), Some(option));
        Self(vec![AdviceStep { text, option }])
    }

    pub(crate) fn and(mut self, next: impl Into<Self>) -> Self {
        self.0.extend(next.into().0);
        self
    }
}

impl<T: Into<String>> From<T> for Advice {
    fn from(text: T) -> Self {
        let text = text.into();
        Self(vec![AdviceStep { text, option: None }])
    }
}

/// The long options of a command, without their hyphens.
#[derive(Debug, Default)]
pub(crate) struct CommandOptions(Vec<String>);

impl CommandOptions {
    pub(crate) fn of(mut cli: clap::Command, name: Option<&str>) -> Self {
        // Adds the global options to each command.
        cli.build();
        let command = name.and_then(|name| cli.find_subcommand(name));
        let arguments = command.into_iter().flat_map(clap::Command::get_arguments);
        let long = arguments.filter_map(|argument| argument.get_long().map(str::to_owned));
        Self(long.collect())
    }

    /// The steps of `advice` that the command can follow, as one line.
    pub(crate) fn hint(&self, advice: &Advice) -> Option<String> {
        let has = |option| self.0.iter().any(|it| it == option);
        let steps = advice.0.iter().filter(|step| step.option.is_none_or(has));
        let mut texts: Vec<&str> = steps.map(|step| &*step.text).collect();
        texts.retain(|text| !text.is_empty());
        texts.dedup();
        (!texts.is_empty()).then(|| texts.join("; "))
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
    let mut target = PathBuf::from(path.file_stem().unwrap_or_default());
    while target.symlink_metadata().is_ok() {
        target.as_mut_os_string().push(".out");
    }
    let (path, target) = (quoted_path(path), quoted_path(&target));
    format!("decompress it first: `{decompressor} {path} > {target}`")
}

/// The advice for a `path` that this process may not read or write. It is empty for other errors.
pub(crate) fn advice_on_access(path: &Path, error: io::ErrorKind) -> String {
    match (error, nearest_existing(path)) {
        (io::ErrorKind::ReadOnlyFilesystem, Some(path)) => advice_on_read_only(&path),
        (io::ErrorKind::PermissionDenied, Some(found)) => match mount::missing(path) {
            Some(point) => advice_on_mounting(&point),
            None => advice_on_owner(&found).unwrap_or_default(),
        },
        _ => String::new(),
    }
}

/// The advice for a mount `point` whose disk is missing.
pub(crate) fn advice_on_mounting(point: &Path) -> String {
    format!(
        "mount the disk that /etc/fstab lists with `sudo mount {}`, or remove its line if it is no \
         longer used",
        quoted_path(point)
    )
}

/// The advice about a blob ID that may differ because `--n-shards` is wrong.
pub(crate) fn advice_on_shards(shards: ShardCount) -> Option<String> {
    let advice = format!("--n-shards {shards} may be wrong: omit it for Mainnet and Testnet");
    (shards != ShardCount::MAINNET).then_some(advice)
}

pub(crate) fn advice_on_committee(difference: &Difference) -> Option<String> {
    let Difference { expected, got, .. } = difference;
    match difference.field {
        "n_shards" => Some(
            "if the committee is a group of operators with one vote each, pass --threshold: the \
             attestations stay valid"
                .to_owned(),
        ),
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

/// Suggests `chown` only for another user's files in this user's directory, as a run with sudo
/// leaves them.
fn advice_on_owner(path: &Path) -> Option<String> {
    let user = geteuid().as_raw();
    let owner_of = |path: &Path| fs::metadata(path).map_or(user, |it| it.uid());
    // Replacing a file requires access to its directory.
    let mut with_parent = path.ancestors().take(2);
    let path = with_parent.find(|it| it.is_dir() || owner_of(it) != user)?;
    let foreign = path.ancestors().take_while(|it| owner_of(it) != user);
    let foreign = foreign.last()?;
    let (owner, name) = (user_name(owner_of(path)), user_name(user));
    let fix = if foreign.parent().is_some() && user != 0 {
        format!("run {}", chown(foreign))
    } else {
        "run it as a user who has access, or choose another path".to_owned()
    };
    Some(format!(
        "{} belongs to {owner}, but this command runs as {name}: {fix}",
        path.display()
    ))
}

/// The command that gives `path` and everything in it to this user.
pub(crate) fn chown(path: &Path) -> String {
    let user = user_name(geteuid().as_raw());
    format!("`sudo chown -R {user} {}`", quoted_path(path))
}

fn advice_on_read_only(path: &Path) -> String {
    let mount = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID);
    let id = format!("{} ", mount.map_or(0, |it| it.stx_mnt_id));
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let line = mounts.lines().find(|line| line.starts_with(&id));
    // Field 6 has the options of this mount, and the last field has the options of the file system.
    let fields = Vec::from_iter(line.unwrap_or_default().split(' '));
    let is_read_only = |options: Option<&&str>| options.is_some_and(|it| it.starts_with("ro"));
    let path = quoted_path(path);
    if is_read_only(fields.get(5)) && !is_read_only(fields.last()) {
        return format!(
            "the file system is writable, but this process has it mounted read-only: in a systemd \
             unit with ProtectSystem= or ProtectHome=, add ReadWritePaths={path}; in a container, \
             mount the volume without :ro"
        );
    }
    format!(
        "the whole file system is read-only: `sudo dmesg` shows whether a disk error is the cause; \
         when the disk is healthy, run `sudo mount -o remount,rw \"$(findmnt -no TARGET -T \
         {path})\"`"
    )
}

/// Field `index` of the user's line in /etc/passwd.
pub(crate) fn passwd_field(uid: u32, index: usize) -> Option<String> {
    let users = fs::read_to_string("/etc/passwd").ok()?;
    let is_of_user = |line: &&str| line.split(':').nth(2) == Some(&uid.to_string());
    let line = users.lines().find(is_of_user)?;
    line.split(':').nth(index).map(str::to_owned)
}

fn user_name(uid: u32) -> String {
    passwd_field(uid, 0).unwrap_or_else(|| uid.to_string())
}

/// A path, quoted for a shell if necessary, and never taken for an option.
pub(crate) fn quoted(path: &str) -> String {
    if path.starts_with('-') && path != "-" {
        return quoted(&format!("./{path}"));
    }
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+=:@,%".contains(c);
    if !path.is_empty() && path.chars().all(plain) {
        return path.to_owned();
    }
    let mut text = String::from("'");
    for character in path.chars() {
        match character {
            '\'' => text.push_str(r"'\''"),
            _ if character.is_control() => text.extend(character.escape_default()),
            _ => text.push(character),
        }
    }
    text + "'"
}

pub(crate) fn quoted_path(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}
