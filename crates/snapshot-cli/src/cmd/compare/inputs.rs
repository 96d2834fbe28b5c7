//! Turns each input of `compare` into a *fingerprint*, which has a digest for each range of keys.
//!
//! An input is either a *document*, which is a fingerprint that `fingerprint` printed, or a
//! snapshot or database, whose fingerprint is taken here.
//!
//! To narrow down a difference, a fingerprint can have a *focus*: one range of keys, which it
//! divides into smaller ranges.

use serde::Serialize;
use snapshot_format::{ContentDigest, FormatVersion};
use snapshot_tools::fingerprint::{AnyFocus, InputKind, MAX_DOCUMENT, VersionedFingerprint};

use crate::advice::file_kind::{FileKind, WrongKind};
use crate::cmd::fingerprint::fingerprint_of;
use crate::error::{Cause, CliError, FailureKind, Result};
use crate::input::{Input, InputPath, Participant, Purpose, ReadArgs, require_whole};
use crate::output::{Output, UnreadableInput};

#[derive(Default)]
pub(super) struct Inputs {
    /// The usable inputs. The comparison refers to them by their index.
    pub(super) reports: Vec<InputReport>,
    /// The fingerprint of each usable input, at the same index.
    pub(super) fingerprints: Vec<VersionedFingerprint>,
    /// The epoch, event and node of each usable input, at the same index. These decide which inputs
    /// are compared, and which share a vote.
    pub(super) participants: Vec<Participant>,
    pub(super) unusable: Vec<UnreadableInput>,
}

#[derive(Debug, Serialize)]
pub(super) struct InputReport {
    pub(super) path: String,
    /// The name of the snapshot or database that the fingerprint was taken of.
    #[serde(rename = "of")]
    pub(super) snapshot_name: String,
    pub(super) kind: InputKind,
    pub(super) rows: u64,
    pub(super) content: ContentDigest,
    #[serde(skip_serializing_if = "is_version_1")]
    pub(super) version: FormatVersion,
    /// Whether the input was given as a fingerprint, so that its snapshot may be on another
    /// machine.
    #[serde(skip)]
    pub(super) is_document: bool,
}

fn is_version_1(version: &FormatVersion) -> bool {
    *version == FormatVersion::V1
}

impl Inputs {
    /// Reads all `sources`. An input that fails is reported, and does not stop the others.
    pub(super) fn read(
        sources: &[InputPath],
        options: &ReadArgs,
        accepts_chunk: bool,
        out: &mut Output,
    ) -> Self {
        // `open_each` needs each input's format version, to read databases in the newest of them.
        let version_of =
            |opened: &Result<OpenedInput>| opened.as_ref().ok().map(OpenedInput::version);
        let opened = options.open_each(
            sources,
            Purpose::CompareRows,
            out,
            |input, _, _| OpenedInput::new(input?),
            version_of,
        );
        // The new fingerprints need the same focus as the documents to be compared with them.
        let focus = common_focus(&opened);

        let mut inputs = Self::default();
        for (source, opened) in sources.iter().zip(opened) {
            let is_document = matches!(opened, Ok(OpenedInput::Document(_)));
            let result =
                opened.and_then(|input| input.into_fingerprint(source, focus, accepts_chunk, out));
            match result {
                Ok((fingerprint, participant)) => {
                    inputs.add(source, fingerprint, participant, is_document);
                }
                Err(error) => inputs.unusable.push(UnreadableInput {
                    path: source.name(),
                    error: out.failed(&error),
                }),
            }
        }
        inputs
    }

    fn add(
        &mut self,
        source: &InputPath,
        fingerprint: VersionedFingerprint,
        participant: Participant,
        is_document: bool,
    ) {
        self.reports.push(InputReport {
            path: source.name(),
            snapshot_name: fingerprint.input.clone(),
            kind: fingerprint.kind,
            rows: fingerprint.rows(),
            content: fingerprint.content,
            version: fingerprint.version(),
            is_document,
        });
        self.fingerprints.push(fingerprint);
        self.participants.push(participant);
    }
}

enum OpenedInput {
    Document(Box<VersionedFingerprint>),
    /// A snapshot or database that is not read yet.
    Snapshot(Input),
}

impl OpenedInput {
    /// Parses `input` if it is a document.
    fn new(input: Input) -> Result<Self> {
        if !input.is_json {
            return Ok(Self::Snapshot(input));
        }

        let name = input.source.name();
        let path = input.source.path().to_path_buf();
        // If the file turns out to be of another known kind, the error names that kind instead.
        let unusable = |cause: Cause, actual_kind| {
            CliError::new(FailureKind::Fingerprint, cause)
                .context(&name)
                .or_wrong_kind(WrongKind::new(&path, actual_kind, FileKind::Fingerprint))
        };
        let text = input
            .text(MAX_DOCUMENT, FileKind::Fingerprint)
            .map_err(|error| unusable(error.into(), FileKind::of(&path)))?;
        let document = VersionedFingerprint::parse(&text)
            .map_err(|error| unusable(error.into(), FileKind::of_bytes(&text)))?;
        Ok(Self::Document(Box::new(document)))
    }

    fn version(&self) -> FormatVersion {
        match self {
            Self::Document(fingerprint) => fingerprint.version(),
            Self::Snapshot(input) => input.version,
        }
    }

    fn into_fingerprint(
        self,
        source: &InputPath,
        focus: AnyFocus,
        accepts_chunk: bool,
        out: &Output,
    ) -> Result<(VersionedFingerprint, Participant)> {
        match self {
            Self::Document(fingerprint) => {
                let participant = Participant::of_document(source, &fingerprint);
                Ok((*fingerprint, participant))
            }
            Self::Snapshot(mut input) => {
                let (fingerprint, summary) = fingerprint_of(&mut input, focus, out)?;
                if !accepts_chunk {
                    require_whole(&summary.header, &input.source.name())?;
                }
                let participant = Participant::new(source, summary.header, input.moment());
                Ok((fingerprint, participant))
            }
        }
    }
}

/// The focus that the documents share. Returns `None`, which means all keys, if no document has a
/// focus, or if two documents focus on different ranges.
fn common_focus(opened: &[Result<OpenedInput>]) -> AnyFocus {
    let mut ranges = opened.iter().filter_map(|input| match input {
        Ok(OpenedInput::Document(fingerprint)) => fingerprint.focus(),
        _ => None,
    });
    let first = ranges.next()?;
    ranges.all(|range| range == first).then_some(first)
}
