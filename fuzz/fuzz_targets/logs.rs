//! Reads RocksDB's logs with correct checksums: write-ahead logs, whose records are composed of a
//! list of fragments, and manifests, whose edits are applied one by one.
#![no_main]

#[path = "logs/manifest.rs"]
mod manifest;

use std::path::Path;

use fuzz::Choices;
use libfuzzer_sys::fuzz_target;
use rocksdb_logs::{WalSummary, WalVerifier};

const BLOCK: usize = 32 * 1024;
const HEADER: usize = 7;

/// Types of fragments.
const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// The type and payload of a fragment, and the number of its block.
type Fragment = (u8, Vec<u8>, usize);

fuzz_target!(init: fuzz::init(), |data: &[u8]| {
    let mut choices = Choices::new(data);
    if choices.byte() % 2 == 0 {
        write_ahead_log(&mut choices);
    } else {
        manifest::check(&mut choices);
    }
});

/// Appends a fragment, which must fit into the block.
fn put_fragment(file: &mut Vec<u8>, type_byte: u8, payload: &[u8]) {
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&[type_byte]), payload);
    let masked = checksum.rotate_right(15).wrapping_add(0xa282_ead8);
    file.extend(masked.to_le_bytes());
    file.extend((payload.len() as u16).to_le_bytes());
    file.push(type_byte);
    file.extend(payload);
}

fn read(file: &[u8]) -> Option<WalSummary> {
    let mut verifier = WalVerifier::new();
    let read = verifier.file(Path::new("000007.log"), 7, file);
    read.ok().map(|()| verifier.finish())
}

fn write_ahead_log(choices: &mut Choices<'_>) {
    let mut file = Vec::with_capacity(2 * BLOCK);
    let mut fragments = Vec::new();
    let mut next = 1;
    // The first batch ends close to the end of its block, or far from it.
    let (room, place) = (usize::from(choices.byte()), usize::from(choices.byte()));
    let mut length = if room < 128 {
        BLOCK - HEADER - room
    } else {
        12
    };
    while length > 0 {
        let (count, order) = (choices.byte(), choices.byte());
        let sequence = next - u64::from(order / 254).min(next - 1);
        next += u64::from(count);
        let mut batch = sequence.to_le_bytes().to_vec();
        batch.extend(u32::from(count).to_le_bytes());
        batch.resize(length, 0);
        put_batch(&mut file, &mut fragments, &batch, choices);
        length = if choices.is_empty() {
            0
        } else {
            // Rarely too short for a batch.
            11 + usize::from(choices.byte()).div_ceil(2)
        };
    }

    let summary = read(&file);
    let found = summary.map(|summary| (summary.batches, summary.operations));
    assert_eq!(found, batches(&fragments), "{fragments:?}");
    if found.is_some() {
        let at = place * file.len() / 256;
        file[at] ^= 1 << (room % 8);
        assert_eq!(read(&file), None, "byte {at} changed");
    }
}

/// Appends a batch in fragments of any length, rarely of a wrong type.
fn put_batch(
    file: &mut Vec<u8>,
    fragments: &mut Vec<Fragment>,
    mut rest: &[u8],
    choices: &mut Choices<'_>,
) {
    let mut is_first = true;
    loop {
        let room = BLOCK - file.len() % BLOCK;
        if room < HEADER {
            file.resize(file.len() + room, 0);
            continue;
        }
        let (choice, room) = (choices.byte(), room - HEADER);
        let length = match usize::from(choice % 32) {
            0 => rest.len(),
            length => length.min(rest.len()),
        };
        let (payload, after) = rest.split_at(length.min(room));
        let type_byte = match (is_first, after.is_empty()) {
            _ if choice > 250 => choice % 5,
            (true, true) => FULL,
            (true, false) => FIRST,
            (false, false) => MIDDLE,
            (false, true) => LAST,
        };
        fragments.push((type_byte, payload.to_vec(), file.len() / BLOCK));
        put_fragment(file, type_byte, payload);
        (rest, is_first) = (after, false);
        if rest.is_empty() {
            return;
        }
    }
}

/// Counts the batches and operations in the fragments. Returns `None` if these are no sequence of
/// valid batches.
fn batches(mut fragments: &[Fragment]) -> Option<(u64, u64)> {
    let (mut batches, mut operations, mut next) = (0, 0, None);
    while let Some((type_byte, _, block)) = fragments.first() {
        let length = match *type_byte {
            FULL => 1,
            FIRST => 2 + fragments[1..].iter().position(|(of, ..)| *of != MIDDLE)?,
            _ => return None,
        };
        let (of_batch, rest) = fragments.split_at(length);
        if length > 1 && of_batch[length - 1].0 != LAST {
            return None;
        }
        let bytes: Vec<u8> = of_batch
            .iter()
            .flat_map(|(_, part, _)| part)
            .copied()
            .collect();
        let sequence = u64::from_le_bytes(*bytes.first_chunk()?);
        let count = u64::from(u32::from_le_bytes(*bytes.get(8..)?.first_chunk()?));
        // Only entire blocks get lost, so a gap between two batches that start in the same block is
        // an ingested file.
        if next
            .is_some_and(|(next, previous)| sequence < next || sequence > next && previous != block)
        {
            return None;
        }
        next = Some((sequence + count, block));
        batches += 1;
        operations += count;
        fragments = rest;
    }
    Some((batches, operations))
}
