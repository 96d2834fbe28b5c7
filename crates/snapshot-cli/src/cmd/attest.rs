//! `attest`: signs a statement about a snapshot with a storage node's key.

use std::fs::File;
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

use crate::error::{CliError, Result, with_exit_codes};
use crate::file_kind::{FileKind, WrongKind};
use crate::input::{
    Blob, ExpectArgs, Source, note_unproven, read_if_list, require_whole, shards, unusable,
};
use crate::output::{DocumentArgs, Output, quoted};

pub(crate) const HELP: &str = with_exit_codes!(
    "The signature states that your node wrote exactly this file at this epoch boundary. Attest \
     only a file that your own node ",
    "wrote, never one that you downloaded. The file is verified first. Pass the digest that the \
     node logged with ",
    "--expect-digest, because a counted file has no checksum.\n",
    "\n",
    "The key is the node's protocol key (protocol_key_pair in its configuration). The key file is \
     never modified. ",
    "It should be readable only by its owner (chmod 600).\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot attest snapshot_epoch_11.bin --network mainnet \\\n",
    "      --key /opt/walrus/config/protocol.key -o node-a.json"
);

/// Size in bytes above which a file cannot be a key.
const MAX_KEY_FILE: usize = 256;

#[derive(Debug, Args)]
pub(crate) struct AttestArgs {
    /// Snapshot file or list of invalid blobs that your node wrote; use - for standard input
    #[arg(value_name = "FILE", value_hint = ValueHint::AnyPath)]
    file: Source,
    /// File with the node's protocol key
    #[arg(long, value_name = "KEYFILE", value_hint = ValueHint::FilePath)]
    key: PathBuf,
    /// Walrus network of the node: mainnet, testnet, or the ID of its system object
    #[arg(long, value_name = "NETWORK")]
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
    let inputs = [args.file.clone(), Source::of(args.key.clone())];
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
    let framing = summary.header.framing();
    if args.expect.proof(&summary).is_none() {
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
    let metadata = blob.encode(args.n_shards, out.meter())?;
    let statement = statement_versioned(args.network, &summary, &metadata);
    let Ok(attestation) = Attestation::sign(statement, &key);
    drop(key);
    let text = format!(
        "signed the {framing} snapshot of epoch {}, blob ID {}, as {}",
        statement.epoch,
        statement.blob_id(),
        attestation.public_key
    );
    args.output
        .write_and_print(&attestation.to_json(), &attestation, text, out)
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
    let document = certificate.to_json();
    let certificate = &certificate;
    args.output
        .write_and_print(&document, &SignedListReport { certificate }, text, out)
}

/// The mode that `walrus-node` gives to a key, whose file it calls `protocol.key`.
const NODE_MODE: u32 = 0o644;

/// Reads a key. A file that others than its owner can access is refused, unless it is as
/// `walrus-node` writes it, or its mode cannot be changed here. The text of the file is erased from
/// memory.
fn read_key(path: &Path, out: &mut Output) -> Result<SecretKey> {
    let file = File::open(path).map_err(|error| unusable(path, error))?;
    // This comes first, so that `chmod` is never advised for a file that is not a key.
    if let Some(wrong) = WrongKind::new(path, FileKind::of(path), FileKind::Key) {
        return Err(unusable(path, "").or_wrong_kind(Some(wrong)));
    }
    let metadata = file.metadata().map_err(|error| unusable(path, error))?;
    if metadata.mode() & 0o077 != 0 && !metadata.file_type().is_char_device() {
        let is_of_node = path.extension().is_some_and(|extension| extension == "key")
            && metadata.mode() & 0o777 & !NODE_MODE == 0;
        let path = path.display().to_string();
        let risk = format!("other users can access the secret key in {path}");
        let remedy = format!("run `chmod 600 {}`", quoted(&path));
        let is_read_only =
            fstatvfs(&file).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY));
        let user = geteuid();
        if is_read_only {
            out.warn(format_args!(
                "{risk}, which is mounted read-only: restrict its mode at the source of the mount"
            ));
        } else if !user.is_root() && user.as_raw() != metadata.uid() {
            out.warn(format_args!("{risk}: sign as its owner, and {remedy}"));
        } else if is_of_node {
            out.warn(format_args!(
                "{risk} (walrus-node creates it with mode 0644): {remedy}"
            ));
        } else {
            return Err(CliError::new("trust", format!("{risk}: {remedy}")));
        }
    }
    // More room than the key can fill: a vector that grows would leave a copy of the key in memory.
    let mut contents = Zeroizing::new(Vec::with_capacity(2 * MAX_KEY_FILE));
    let mut file = file.take(MAX_KEY_FILE as u64 + 1);
    (file.read_to_end(&mut contents)).map_err(|error| unusable(path, error))?;
    if contents.len() > MAX_KEY_FILE {
        let cause =
            format!("it is larger than the limit of {MAX_KEY_FILE} bytes; a key has 44 characters");
        return Err(unusable(path, cause));
    }
    SecretKey::from_key_file(&contents).map_err(|error| unusable(path, error))
}
