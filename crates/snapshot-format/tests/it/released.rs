//! The adapters of `compat.rs`, which released programs call. For format version 1, each gives the
//! same result as the current function. No other test may use them.

#![allow(deprecated, reason = "these tests stand for released programs")]

use proptest::prelude::*;
use snapshot_format::{
    ChunkPlan, ContentHasher, DecodeError, Decoder, Encoder, Epoch, FallibleCallback,
    FormatVersion, Framing, Header, Location, SealedHeader, Section, Status, VersionedDecoder,
};

use crate::common::strategies::sliced_file;
use crate::common::{Content, Owned, decode_slices, transcript, vectors};

/// The typical vector of version 1 in each framing.
fn typical() -> [Vec<u8>; 2] {
    ["accept/sealed-typical.bin", "accept/counted-typical.bin"].map(vectors::bytes)
}

/// The error of a decoder of version 1 about a file of version 2.
const UNKNOWN_VERSION: DecodeError = DecodeError::UnknownVersion {
    at: Location {
        section: Section::Preamble,
        offset: 4,
    },
    got: 2,
};

// SF-072
#[test]
fn legacy_decoder_api_rejects_format_version_2_before_it_emits_anything() {
    let mut files = vectors::all();
    files.retain(|vector| vector.bytes.get(4..8) == Some(&[0, 0, 0, 2]));
    assert!(
        files
            .iter()
            .any(|vector| vector.file == "v1/reject/sealed-version-2.bin")
    );
    for vector in files {
        let expecting = Decoder::expecting(Framing::from_byte_8(vector.bytes[8]));
        for mut decoder in [Decoder::new(), expecting, Decoder::of_validated()] {
            let pushed = decoder.push(&vector.bytes, |event| panic!("{event:?}"));
            assert_eq!(pushed, Err(UNKNOWN_VERSION), "{}", vector.file);
            assert_eq!(decoder.end(), Err(UNKNOWN_VERSION));
        }
    }
}

proptest! {
    #[test]
    fn legacy_and_current_decoder_apis_give_the_same_result_except_for_format_version_2(
        (file, _cuts) in sliced_file(),
    ) {
        let (mut decoder, mut events) = (Decoder::new(), Vec::new());
        let _ = decoder.push(&file, |event| events.push(Owned::from(event)));
        let (items, outcome) = transcript([file.as_slice()]);
        let expected = match items.split_first() {
            Some((Owned::Version(FormatVersion::V2), _)) => (&[][..], Err(UNKNOWN_VERSION)),
            first =>
                (first.map_or(&[][..], |(_, events)| events), outcome.map(|decoded| decoded.base)),
        };
        prop_assert_eq!((events.as_slice(), decoder.end()), expected);
    }
}

#[test]
fn legacy_and_current_decoder_apis_give_the_same_result_with_each_constructor() {
    let expecting = |framing| {
        (
            Decoder::expecting(framing),
            VersionedDecoder::expecting(framing),
        )
    };
    for file in typical() {
        for (mut old, mut current) in [
            (Decoder::default(), VersionedDecoder::new()),
            (Decoder::of_validated(), VersionedDecoder::of_validated()),
            expecting(Framing::Sealed),
            expecting(Framing::Counted),
        ] {
            assert_eq!(old.push(&file, |_| {}), current.push(&file, |_| {}));
            assert_eq!(old.received(), current.received());
            assert_eq!(old.end(), current.end().map(|decoded| decoded.base));
        }
    }
}

#[test]
fn callback_of_the_legacy_decoder_api_is_not_called_again_after_it_fails() {
    let mut calls = 0;
    let mut callback = FallibleCallback::new(|_event| {
        calls += 1;
        if calls < 3 { Ok(()) } else { Err(calls) }
    });
    let [file, _] = typical();
    let status = Decoder::new().push(&file, |event| callback.call(event));
    assert_eq!((status, callback.finish()), (Ok(Status::Complete), Err(3)));
    assert_eq!(calls, 3);
}

#[test]
fn legacy_and_current_encoder_apis_write_identical_snapshots() {
    for file in typical() {
        let content = Content::decode(&file).unwrap();
        let encoders = match &content.header {
            Header::Sealed(header) => vec![Encoder::sealed(Vec::new(), header)],
            Header::Counted(header) => vec![
                Encoder::counted(Vec::new(), header, content.counts().base),
                Encoder::counted_later(Vec::new(), header),
            ],
        };
        let current = content.encode();

        for encoder in encoders {
            let mut encoder = encoder.unwrap();
            for (key, record) in content.rows() {
                encoder.record(key, record).unwrap();
            }
            let old = encoder.finish().unwrap();
            assert_eq!(old.sink, current.sink);
            assert_eq!(
                (old.digest, old.size, old.counts),
                (current.digest, current.size, current.counts)
            );
        }
    }
}

#[test]
fn legacy_and_current_apis_split_a_snapshot_into_chunks_at_the_same_rows() {
    let header = SealedHeader::offline(Epoch(7));
    // The range is longer than an entry, so a difference of one byte in a chunk would show.
    for limit in 400..500 {
        let mut old = ChunkPlan::new(&header, limit).unwrap();
        let mut current = ChunkPlan::new_versioned(&header, FormatVersion::V1, limit).unwrap();
        for _ in 0..20 {
            assert_eq!(old.admit(9), current.admit(9), "{limit}");
        }
    }
}

#[test]
fn legacy_and_current_hashing_apis_give_the_same_content_digest() {
    for file in typical() {
        let mut old = ContentHasher::new();
        Decoder::new()
            .push(&file, |event| old.event(&event))
            .unwrap();
        let mut current = ContentHasher::new();
        decode_slices([&file[..]], |item| current.item(&item)).unwrap();
        assert_eq!(old.finish(), current.finish());
    }
}
