//! Repeats the running command line in advice.

use std::env;
use std::path::Path;

use rustix::process::geteuid;
use snapshot_format::BlobId;

use crate::advice::hint::{account, quoted};
use crate::advice::verbatim::suggested;

/// The variable with a provider's headers, one per line. An option would show the token in the
/// process list.
pub(crate) const HEADER_VARIABLE: &str = "BLOB_SNAPSHOT_SUI_HEADER";

/// The node's user in the official installation.
const NODE_USER: &str = "walrus";

/// The flags that say what happens to an existing database.
pub(crate) const DATABASE_FLAGS: [&str; 5] = [
    "--replace-tables",
    "--replace-marks",
    "--keep-old",
    "--if-absent",
    "--dry-run",
];

/// The options that name or verify a list of invalid blobs.
pub(crate) const LIST_OPTIONS: [&str; 3] = [
    "--invalid-blobs",
    "--invalid-blobs-certificate",
    "--expect-invalid-blobs",
];

/// Whether this command line has one of the `options`.
pub(crate) fn has_any(options: &[&str]) -> bool {
    without(&[], options) != without(&[], &[])
}

/// A `command` as advice quotes it, with the source of each value that is left to fill in.
pub(crate) fn quoted_command(command: &str) -> String {
    match explain_placeholders(command) {
        Some(placeholders) => format!("{} ({placeholders})", suggested(command)),
        None => suggested(command),
    }
}

/// Says where each value comes from that is left to fill in; `None` if `command` is complete.
pub(crate) fn explain_placeholders(command: &str) -> Option<String> {
    const PLACEHOLDERS: [(&str, &str); 7] = [
        (
            "URL",
            "the URL that you gave to that option, which may contain a secret",
        ),
        ("STORE", "the URL that another operator publishes to"),
        (
            "MIRROR",
            "the URL of a Walrus aggregator, or of another operator's store",
        ),
        ("CONFIG", "the node's configuration file"),
        ("DIR", "the storage_path in the node's configuration"),
        ("LIST", "the list's file"),
        ("DIGEST", "its digest, as another operator confirms it"),
    ];

    let mut steps = Vec::new();
    if command.contains("***") {
        steps.push("*** with the secret in the URL that you gave to that option".to_owned());
    }
    for (placeholder, source) in PLACEHOLDERS {
        if command.split([' ', '=']).any(|word| word == placeholder) {
            steps.push(format!("{placeholder} with {source}"));
        }
    }
    (!steps.is_empty()).then(|| format!("replace {}", steps.join(", and ")))
}

/// The start of a command that runs this program as the node's user.
pub(crate) fn as_node_user() -> String {
    with_sudo(NODE_USER)
}

/// The start of a command with which the reader runs this program as its present user. Another user
/// could not write to the database, or would leave files there that the node cannot open.
pub(crate) fn as_this_user() -> String {
    let uid = geteuid().as_raw();
    let user = account(uid).map_or_else(|| format!("#{uid}"), |account| account.name);
    // systemd sets this variable. The operator reads the journal in another user's shell.
    let is_service_of_node = user == NODE_USER && env::var_os("INVOCATION_ID").is_some();
    if is_service_of_node || is_started_by_sudo() {
        return with_sudo(&user);
    }
    "blob-snapshot".to_owned()
}

/// False in a shell that sudo has started: its user needs no sudo, and may not have it.
fn is_started_by_sudo() -> bool {
    let Some(command) = env::var_os("SUDO_COMMAND") else {
        return false;
    };
    let program = env::args_os().next().unwrap_or_default();
    let is_program = |word| Path::new(word).file_name() == Path::new(&program).file_name();
    let command = command.to_string_lossy();
    command.split(' ').any(is_program)
}

fn with_sudo(user: &str) -> String {
    let mut command = "sudo".to_owned();
    if env::var_os(HEADER_VARIABLE).is_some() {
        command += &format!(" --preserve-env={HEADER_VARIABLE}");
    }
    if user != "root" {
        command += &format!(" -u {}", quoted(user));
    }
    command + " blob-snapshot"
}

/// This command line without the `flags`, and without the `options` and their values. A URL that
/// may contain a secret is left to fill in.
pub(crate) fn without(flags: &[&str], options: &[&str]) -> String {
    let mut words = env::args_os()
        .skip(1)
        .map(|word| word.to_string_lossy().into_owned());
    let mut line = vec![as_this_user()];
    let mut last_option = String::new();

    while let Some(word) = words.next() {
        if !word.starts_with('-') {
            line.push(printable_value(&word, &last_option));
            continue;
        }

        let (name, attached) = match word.split_once('=') {
            Some((name, value)) if name.starts_with("--") => (name, Some(value)),
            _ => (word.as_str(), None),
        };
        if options.contains(&name) && attached.is_none() {
            words.next();
        }
        if options.contains(&name) || flags.contains(&name) {
            continue;
        }

        name.clone_into(&mut last_option);
        line.push(match attached {
            Some(value) => format!("{name}={}", printable_value(value, name)),
            None => name.to_owned(),
        });
    }
    line.join(" ")
}

/// The `value` of `option`, as it can be printed in a command.
pub(crate) fn printable_value(value: &str, option: &str) -> String {
    if let Some((_, address)) = value.split_once("://") {
        let address = address.trim_end_matches('/');
        // Providers of full nodes put tokens into the path.
        let has_token_in_path = option == "--sui-rpc" && address.contains('/');
        if has_token_in_path || address.contains(['@', '?', '#']) {
            return "URL".to_owned();
        }
    }
    // A blob ID may begin with a hyphen, which `quoted` takes for a path.
    if value.parse::<BlobId>().is_ok() {
        return value.to_owned();
    }
    quoted(value)
}
