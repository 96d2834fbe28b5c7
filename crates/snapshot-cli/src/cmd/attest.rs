//! `attest`: signs a statement about a snapshot with a storage node's key.
//!
//! The result is an *attestation*; `certify` combines the attestations of several nodes. The input
//! can also be a list of invalid blobs, for which the result is a certificate with one signature.

use std::fs::{File, Metadata};
use std::io::Read as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use rustix::fs::{StatVfsMountFlags, fstatvfs};
use rustix::process::geteuid;
use serde::Serialize;
use snapshot_file::statement_versioned;
use snapshot_format::{Framing, InvalidBlobs};
use snapshot_trust::{
    Attestation, InvalidBlobsCertificate, InvalidBlobsStatement, Network, SecretKey, ShardCount,
    Signer as _,
};
use zeroize::Zeroizing;

use crate::advice::file_kind::{FileKind, WrongKind};
use crate::advice::verbatim::suggested;
use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, FailureKind, Result, with_exit_codes};
use crate::input::{
    Blob, ExpectArgs, InputPath, Summary, note_unproven, read_if_list, require_whole, shards,
    unusable,
};
use crate::output::{DocumentArgs, Output, quoted};

pub(crate) const HELP: &str = with_exit_codes!(
    "The signature states that your node wrote exactly this file at this epoch boundary. Attest \
     only a file that your own node wrote, never one that you downloaded. The file is verified \
     first. Pass the digest that the node logged with --expect-digest, because a counted file has \
     no checksum.\n",
    "\n",
    "The key is the node's protocol key (protocol_key_pair in its configuration). The key file is \
     never modified. It should be readable only by its owner (chmod 600).\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot attest snapshot_epoch_11.bin --network mainnet \\\n",
    "      --key /opt/walrus/config/protocol.key -o node-a.json"
);

/// Size in bytes above which a file cannot be a key.
const MAX_KEY_SIZE: usize = 256;

#[derive(Debug, Args)]
pub(crate) struct AttestArgs {
    /// Snapshot file or list of invalid blobs that your node wrote; use - for standard input
    #[arg(value_name = "FILE", value_hint = ValueHint::AnyPath)]
    #[arg(short_help = "Snapshot file or list of invalid blobs that your node wrote")]
    file: InputPath,
    /// File with the node's protocol key
    #[arg(long, value_name = "KEYFILE", value_hint = ValueHint::FilePath)]
    #[arg(in_short_help())]
    key: PathBuf,
    /// Walrus network of the node: mainnet, testnet, or the ID of its system object
    #[arg(long, value_name = "NETWORK")]
    #[arg(short_help = "Walrus network of the node")]
    network: Network,
    /// Number of shards of the network
    #[arg(long, value_name = "N", default_value = "1000", value_parser = shards())]
    n_shards: ShardCount,
    #[command(flatten)]
    expect: ExpectArgs,
    #[command(flatten)]
    output: DocumentArgs,
}

pub(crate) fn run(args: &AttestArgs, out: &mut Output) -> Result<()> {
    let inputs = [args.file.clone(), InputPath::of(args.key.clone())];
    args.output.prepare(&inputs, out)?;

    // The key is read first: verifying the snapshot takes long, and would be in vain if the key
    // cannot be used.
    let key = read_key(&args.key, out)?;
    let name = args.file.name();
    if let Some(list) = read_if_list(&args.file)? {
        return attest_list(args, &name, &list, &key, out);
    }

    let mut blob = Blob::open(&args.file, args.n_shards, out.meter())?;
    let summary = blob.verify(out.meter())?;
    require_whole(&summary.header, &name)?;
    out.require_expected(args.expect.differences(&name, &summary))?;
    warn_if_unsuitable(args, &summary, out);

    // The statement names the blob ID, which is computed by erasure-coding the file.
    let metadata = blob.encode(args.n_shards, out.meter())?;
    let statement = statement_versioned(args.network, &summary, &metadata);
    // Signing with a `SecretKey` cannot fail.
    let Ok(attestation) = Attestation::sign(statement, &key);
    drop(key);

    let text = format!(
        "signed the {} snapshot of epoch {}, blob ID {}, as {}",
        summary.header.framing(),
        statement.epoch,
        statement.blob_id(),
        attestation.public_key
    );
    args.output
        .write_and_print(&attestation.to_json(), &attestation, text, out)
}

/// Points out signs that the snapshot may not be the file that the node wrote.
fn warn_if_unsuitable(args: &AttestArgs, summary: &Summary, out: &mut Output) {
    let framing = summary.header.framing();
    let is_verified_by_options = args.expect.proof(summary).is_some();
    if !is_verified_by_options {
        note_unproven(&args.file, framing, out);
    }
    if framing == Framing::Sealed {
        out.note(
            "this file is sealed, but nodes write counted files: all signers must attest the same \
             framing",
        );
    }
    if summary.header.event_cursor().event_id.is_none() {
        out.warn(
            "no node can resume from this snapshot, as it has no event cursor: attest the file \
             that your node wrote",
        );
    }
}

#[derive(Serialize)]
#[serde(tag = "type", rename = "invalid-blobs")]
struct SignedListReport<'a> {
    #[serde(flatten)]
    certificate: &'a InvalidBlobsCertificate,
}

fn attest_list(
    args: &AttestArgs,
    name: &str,
    list: &InvalidBlobs,
    key: &SecretKey,
    out: &mut Output,
) -> Result<()> {
    out.require_expected(args.expect.list_differences(name, list))?;
    let statement = InvalidBlobsStatement::of(args.network, list);
    let Ok(certificate) = InvalidBlobsCertificate::sign(statement, key);

    let text = format!(
        "signed the invalid blobs of epoch {}, digest {}, as {}",
        statement.epoch,
        statement.invalid_blobs,
        key.public_key()
    );
    let report = SignedListReport {
        certificate: &certificate,
    };
    args.output
        .write_and_print(&certificate.to_json(), &report, text, out)
}

/// Reads a secret key. The text of the file is erased from memory afterwards.
fn read_key(path: &Path, out: &mut Output) -> Result<SecretKey> {
    let file = File::open(path).map_err(|error| unusable(path, error))?;
    // Check the kind of file before its permissions, so that `chmod` is not suggested for a file
    // that was passed by mistake, such as a snapshot.
    if let Some(wrong_kind) = WrongKind::new(path, FileKind::of(path), FileKind::Key) {
        // The cause is empty, because the message about the file's kind replaces it.
        return Err(unusable(path, "").or_wrong_kind(Some(wrong_kind)));
    }
    require_private(&file, path, out)?;

    // Reserve more than is read, because a reallocation would leave a copy of the key in memory.
    let mut contents = Zeroizing::new(Vec::with_capacity(2 * MAX_KEY_SIZE));
    file.take(MAX_KEY_SIZE as u64 + 1)
        .read_to_end(&mut contents)
        .map_err(|error| unusable(path, error))?;
    if contents.len() > MAX_KEY_SIZE {
        let cause =
            format!("it is larger than the limit of {MAX_KEY_SIZE} bytes; a key has 44 characters");
        return Err(unusable(path, cause));
    }
    SecretKey::from_key_file(&contents).map_err(|error| unusable(path, error))
}

/// Rejects a key file that other users can access.
///
/// Prints a warning instead if the user cannot change the permissions, or if they are the
/// permissions with which `walrus-node` creates the file.
fn require_private(file: &File, path: &Path, out: &mut Output) -> Result<()> {
    let metadata = file.metadata().map_err(|error| unusable(path, error))?;
    let is_private = metadata.mode() & 0o077 == 0;
    // A character device, such as a terminal, does not store the key.
    if is_private || metadata.file_type().is_char_device() {
        return Ok(());
    }

    let name = path.display().to_string();
    let risk = format!("other users can access the secret key in {name}");
    let remedy = format!("run {}", suggested(&format!("chmod 600 {}", quoted(&name))));
    let is_read_only =
        fstatvfs(file).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY));
    let user = geteuid();
    let may_chmod = user.is_root() || user.as_raw() == metadata.uid();

    if is_read_only {
        out.warn(format_args!(
            "{risk}, which is mounted read-only: restrict its mode at the source of the mount"
        ));
    } else if !may_chmod {
        out.warn(format_args!("{risk}: sign as its owner, and {remedy}"));
    } else if looks_created_by_node(path, &metadata) {
        out.warn(format_args!(
            "{risk} (walrus-node creates it with mode 0644): {remedy}"
        ));
    } else {
        return Err(CliError::new(
            FailureKind::Trust,
            format!("{risk}: {remedy}"),
        ));
    }
    Ok(())
}

/// Whether the file looks like the `protocol.key` that `walrus-node` creates: its extension is
/// `.key`, and its permissions do not exceed 0644.
fn looks_created_by_node(path: &Path, metadata: &Metadata) -> bool {
    const NODE_MODE: u32 = 0o644;

    let extra_permissions = metadata.mode() & 0o777 & !NODE_MODE;
    path.extension().is_some_and(|extension| extension == "key") && extra_permissions == 0
}
