//! Improves clap's errors about a command line, and rejects a `~` that the shell did not expand.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};

use super::help;
use crate::error::{CliError, FailureKind};

/// Rejects a path that begins with `~/`. A shell does not expand it in `--output=~/x`.
pub(crate) fn reject_unexpanded_tilde(
    args: impl Iterator<Item = OsString>,
) -> Result<(), clap::Error> {
    for arg in args.skip(1) {
        let arg = arg.to_string_lossy();
        let (option, value) = match arg.split_once('=') {
            Some((option, value)) if option.starts_with("--") => (format!("{option}="), value),
            _ => (String::new(), &*arg),
        };
        if let Some(rest) = value.strip_prefix("~/") {
            let message =
                format!("the shell did not expand ~ in {arg}: write {option}\"$HOME/{rest}\"\n");
            return Err(clap::Error::raw(ErrorKind::ValueValidation, message));
        }
    }
    Ok(())
}

/// Removes the credentials and the query from a URL that `error` quotes as an invalid value.
pub(crate) fn hide_secrets(error: &mut clap::Error) {
    let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue) else {
        return;
    };
    let Some((scheme, rest)) = value.split_once("://") else {
        return;
    };

    let (credentials, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    let masked_credentials = if credentials.is_empty() { "" } else { "***@" };
    // In `host/path?token=a@b`, the text after the `@` is not an address but part of the query, so
    // it must be hidden too.
    let may_be_inside_query = credentials.contains('?');
    let without_query = if may_be_inside_query {
        "***"
    } else {
        address.split('?').next().unwrap_or_default()
    };
    let shown = format!("{scheme}://{masked_credentials}{without_query}");
    error.insert(ContextKind::InvalidValue, ContextValue::String(shown));
}

/// Suggests `--option=-value` if `args` contain `--option -value`, where clap mistakes the value
/// for another option. Clap's own tip, `-- -value`, would make the value a positional argument.
pub(crate) fn add_hyphen_tip(
    error: &mut clap::Error,
    cli: &Command,
    args: impl Iterator<Item = OsString>,
) {
    let Some(ContextValue::String(rejected)) = error.get(ContextKind::InvalidArg) else {
        return;
    };

    let words: Vec<String> = args.map(|arg| arg.to_string_lossy().into_owned()).collect();
    for (option, value) in words.iter().zip(words.iter().skip(1)) {
        // Clap reads `-value.bin` as the short flags `-v`, `-a` and so on, and rejects the first
        // unknown flag. If `-v` exists, the error does not quote the start of the value. So any
        // value that looks like several short flags may also be the cause.
        let is_named_in_error = value.starts_with(rejected.as_str());
        let looks_like_flags =
            value.len() > 2 && value.starts_with('-') && !value.starts_with("--");
        let may_be_cause = is_named_in_error || looks_like_flags;

        if may_be_cause && rejects_hyphen_values(cli, option) {
            let tip =
                format!("to pass '{value}' as the value of '{option}', use '{option}={value}'");
            let tips = ContextValue::StyledStrs(vec![tip.into()]);
            error.insert(ContextKind::Suggested, tips);
            return;
        }
    }
}

/// Whether a command has this `option`, and its value must not begin with a hyphen.
fn rejects_hyphen_values(cli: &Command, option: &str) -> bool {
    let is_that_option = |arg: &&Arg| {
        let long = arg.get_long().map(|name| format!("--{name}"));
        let short = arg.get_short().map(|name| format!("-{name}"));
        long.as_deref() == Some(option) || short.as_deref() == Some(option)
    };
    cli.get_subcommands()
        .flat_map(Command::get_arguments)
        .filter(is_that_option)
        .any(|arg| arg.get_action().takes_values() && !arg.is_allow_hyphen_values_set())
}

/// Returns a better error if clap rejected a command only because this program was built without
/// the `database` feature.
pub(crate) fn not_built(error: &clap::Error) -> Option<CliError> {
    let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    let is_bench_alias = name == "bench-blob-info-snapshot";
    if !is_bench_alias && !help::command_names().any(|known| known == name) {
        return None;
    }

    // The text completes the sentence "this build does not ...".
    Some(CliError::not_built(
        FailureKind::Database,
        format_args!("have `{name}`"),
    ))
}
