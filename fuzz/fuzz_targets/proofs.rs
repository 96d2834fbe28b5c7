//! Reads signed statements and the metadata of blobs. Each must be accepted exactly if plain
//! hashing gives the blob ID in it.
#![no_main]

use fuzz::Choices;
use libfuzzer_sys::fuzz_target;
use snapshot_format::BlobId;
use snapshot_trust::{BlobMetadata, Statement};

fuzz_target!(init: fuzz::init(), |data: &[u8]| {
    let mut choices = Choices::new(data);
    if choices.byte() % 4 > 0 {
        statement(&mut choices);
    } else {
        metadata(&mut choices);
    }
});

fn hash(parts: &[&[u8]]) -> [u8; 32] {
    let mut state = blake2b_simd::Params::new().hash_length(32).to_state();
    for part in parts {
        state.update(part);
    }
    let mut hash = [0; 32];
    hash.copy_from_slice(state.finalize().as_bytes());
    hash
}

/// The offsets of the fields are those in `docs/trust.md`.
fn statement(choices: &mut Choices<'_>) {
    let repair = choices.byte();
    let mut bytes = [0; Statement::LEN];
    let given = bytes.iter_mut().zip(choices.rest());
    given.for_each(|(to, from)| *to = *from);
    if repair % 8 > 0 {
        bytes[..3].copy_from_slice(&[0, 0, 0xb1]);
        bytes[60] = 1;
    }
    let blob_id = hash(&[&bytes[60..61], &bytes[44..52], &bytes[63..95]]);
    if repair % 8 > 1 {
        bytes[95..].copy_from_slice(&blob_id);
    }
    let n_shards = u16::from_le_bytes([bytes[61], bytes[62]]);
    let is_sound = bytes[..3] == [0, 0, 0xb1]
        && bytes[39] < 2
        && bytes[60] == 1
        && n_shards >= 4
        && bytes[95..] == blob_id;
    let read = Statement::from_bytes(&bytes);
    assert_eq!(read.is_ok(), is_sound);
    if let Ok(statement) = read {
        assert_eq!(statement.to_bytes(), bytes);
        assert_eq!(statement.blob_id().as_bytes(), &blob_id);
    }
}

/// Requires that valid metadata is accepted, and refused after a change of any byte.
fn metadata(choices: &mut Choices<'_>) {
    let (shards, place, change) = (4 + choices.byte() % 12, choices.byte(), choices.byte());
    let length = [(); 4].map(|()| choices.byte());
    let length = u64::from(u32::from_le_bytes(length) >> (place % 32));
    let leaves: Vec<[[u8; 32]; 2]> = (0..shards)
        .map(|_| [[choices.byte(); 32], [choices.byte(); 32]])
        .collect();
    let mut level: Vec<[u8; 32]> = leaves
        .iter()
        .map(|pair| hash(&[&[0], pair.as_flattened()]))
        .collect();
    while level.len() > 1 {
        let parents = level.chunks(2).map(|pair| {
            let right = pair.get(1).unwrap_or(&[0; 32]);
            hash(&[&[1], &pair[0], right])
        });
        level = parents.collect();
    }
    let blob_id = hash(&[&[1], &length.to_le_bytes(), &level[0]]);

    let mut bytes = blob_id.to_vec();
    bytes.extend([0, 1]);
    bytes.extend(length.to_le_bytes());
    bytes.push(shards);
    for hash in leaves.as_flattened() {
        bytes.push(1);
        bytes.extend(hash);
    }
    let read = BlobMetadata::from_bytes(&bytes, BlobId::new(blob_id));
    let faulty = u64::from(shards - 1) / 3;
    let symbols = (u64::from(shards) - 2 * faulty) * (u64::from(shards) - faulty);
    assert_eq!(read.is_ok(), length <= symbols * 65_534);
    if let Ok(metadata) = read {
        assert_eq!(metadata.to_bytes(), bytes);
        assert_eq!(
            (metadata.length(), metadata.shards().get()),
            (length, u16::from(shards))
        );
        let at = usize::from(place) * bytes.len() / 256;
        bytes[at] ^= change.max(1);
        assert!(BlobMetadata::from_bytes(&bytes, BlobId::new(blob_id)).is_err());
    }
}
