//! Erasure-codes the rows and columns of a blob, and hashes them into Merkle trees with BLAKE2b.
//!
//! A blob is cut into *symbols*, chunks of equal length, which are arranged in a matrix. The
//! Reed-Solomon code extends each row or column to a *codeword* with one symbol for each shard: the
//! *original* symbols, followed by *recovery* symbols. The symbols of a codeword are the leaves of
//! its tree. To limit memory use, long symbols are processed in *pieces*, which are byte ranges
//! within a symbol.

use std::ops::Range;

use blake2b_simd::many::{HashManyJob, hash_many, update_many};
use blake2b_simd::{Params, State};
use reed_solomon_simd::{EncoderResult, ReedSolomonEncoder};

use super::matrix::Shape;

/// Why the Reed-Solomon encoder cannot fail: every [`Shape`] is within its limits.
const SUPPORTED: &str = "the numbers of shards and the lengths of symbols are supported";

/// A BLAKE2b-256 hash.
pub(super) type Hash = [u8; 32];

/// Takes the place of the missing right node, where a level has an odd number of nodes.
const ABSENT: Hash = [0; 32];

/// The first byte that is hashed for a leaf.
const LEAF_PREFIX: u8 = 0;

/// The first byte that is hashed for any other node.
const INNER_PREFIX: u8 = 1;

/// The number of tree nodes that are hashed at once: several times a processor's SIMD lanes.
const BATCH_NODES: usize = 16;

/// Encodes one codeword after the other, and reuses the memory.
pub(super) struct SymbolEncoder {
    original_count: usize,
    recovery_count: usize,
    code: ReedSolomonEncoder,
}

impl SymbolEncoder {
    /// Creates an encoder for rows, which have one original symbol in each column.
    pub(super) fn for_rows(shape: Shape) -> Self {
        Self::new(shape, shape.shards.columns())
    }

    /// Creates an encoder for columns, which have one original symbol in each row.
    pub(super) fn for_columns(shape: Shape) -> Self {
        Self::new(shape, shape.shards.rows())
    }

    fn new(shape: Shape, original_count: usize) -> Self {
        let recovery_count = shape.shards.count() - original_count;
        let first_piece = shape.pieces().next().unwrap_or_default();
        Self {
            original_count,
            recovery_count,
            code: ReedSolomonEncoder::new(original_count, recovery_count, first_piece.len())
                .expect(SUPPORTED),
        }
    }

    /// Returns the recovery symbols for `originals`. Symbols can be encoded in pieces of `length`
    /// bytes: the first pieces of all originals give the first pieces of the recovery symbols, and
    /// so on.
    pub(super) fn encode<'a>(
        &mut self,
        length: usize,
        originals: impl Iterator<Item = &'a [u8]>,
    ) -> EncoderResult<'_> {
        self.code
            .reset(self.original_count, self.recovery_count, length)
            .expect(SUPPORTED);
        for symbol in originals {
            self.code.add_original_shard(symbol).expect(SUPPORTED);
        }
        self.code.encode().expect(SUPPORTED)
    }
}

/// Encodes codewords and hashes their symbols.
pub(super) struct SymbolHasher {
    shape: Shape,
    encoder: SymbolEncoder,
    /// The unfinished hash of each symbol, while a codeword arrives in pieces. Otherwise empty.
    leaf_states: Vec<State>,
}

impl SymbolHasher {
    pub(super) fn new(shape: Shape, encoder: SymbolEncoder) -> Self {
        Self {
            shape,
            encoder,
            leaf_states: Vec::new(),
        }
    }

    /// Encodes and hashes the next piece of a codeword. `originals` yields the byte range `piece`
    /// of each original symbol. Returns the leaf hashes of all symbols after the last piece, and
    /// `None` before that.
    pub(super) fn push<'a>(
        &mut self,
        piece: &Range<usize>,
        originals: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Option<Vec<Hash>> {
        let count = self.shape.shards.count();
        if self.shape.is_whole(piece) {
            // Hashing each symbol as the encoder reads it saves reading it from memory twice.
            let mut leaves = NodeHasher::new(piece.len(), count);
            let originals = originals.inspect(|symbol| leaves.push_leaf(symbol));
            let encoded = self.encoder.encode(piece.len(), originals);
            for symbol in encoded.recovery_iter() {
                leaves.push_leaf(symbol);
            }
            return Some(leaves.finish());
        }

        let encoded = self.encoder.encode(piece.len(), originals.clone());
        if self.leaf_states.is_empty() {
            let mut state = params().to_state();
            state.update(&[LEAF_PREFIX]);
            self.leaf_states.resize(count, state);
        }
        let mut states = self.leaf_states.iter_mut();
        // `originals` must come first in this `zip`. In the other order, `zip` would consume the
        // state of the first recovery symbol before it noticed the end of `originals`.
        let originals = originals.zip(&mut states);
        update_many(originals.map(|(bytes, state)| (state, bytes)));
        update_many(states.zip(encoded.recovery_iter()));

        let is_last_piece = piece.end == self.shape.symbol_length;
        if !is_last_piece {
            return None;
        }
        let finished = self.leaf_states.drain(..);
        Some(finished.map(|state| to_hash(&state.finalize())).collect())
    }
}

fn params() -> Params {
    let mut params = Params::new();
    params.hash_length(size_of::<Hash>());
    params
}

fn to_hash(hash: &blake2b_simd::Hash) -> Hash {
    let mut bytes = Hash::default();
    bytes.copy_from_slice(hash.as_bytes());
    bytes
}

/// Hashes tree nodes of equal length in batches, which is faster than one by one.
pub(super) struct NodeHasher {
    params: Params,
    /// The nodes that are not hashed yet, concatenated. Each has a prefix byte and its content.
    batch: Vec<u8>,
    /// The length of a node in the batch.
    node_length: usize,
    hashes: Vec<Hash>,
}

impl NodeHasher {
    /// Reserves memory for `count` nodes with contents of `content_length` bytes.
    pub(super) fn new(content_length: usize, count: usize) -> Self {
        let node_length = 1 + content_length;
        Self {
            params: params(),
            batch: Vec::with_capacity(BATCH_NODES * node_length),
            node_length,
            hashes: Vec::with_capacity(count),
        }
    }

    pub(super) fn push_leaf(&mut self, content: &[u8]) {
        self.push(LEAF_PREFIX, content);
    }

    fn push(&mut self, prefix: u8, content: &[u8]) {
        self.batch.push(prefix);
        self.batch.extend_from_slice(content);
        if self.batch.len() >= BATCH_NODES * self.node_length {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let nodes = self.batch.chunks_exact(self.node_length);
        let mut jobs: Vec<_> = nodes
            .map(|node| HashManyJob::new(&self.params, node))
            .collect();
        hash_many(&mut jobs);
        let hashes = jobs.iter().map(|job| to_hash(&job.to_hash()));
        self.hashes.extend(hashes);
        self.batch.clear();
    }

    /// The hashes, in the order of the nodes.
    pub(super) fn finish(mut self) -> Vec<Hash> {
        self.flush();
        self.hashes
    }
}

/// Computes the parent level of several trees at once. `level` has `width` nodes of the first tree,
/// then `width` nodes of the second, and so on. The result has half as many for each tree, rounded
/// up.
pub(super) fn parents(level: &[Hash], width: usize) -> Vec<Hash> {
    let mut nodes = NodeHasher::new(2 * size_of::<Hash>(), level.len().div_ceil(2));
    for pair in level.chunks(width).flat_map(|tree| tree.chunks(2)) {
        if let Some((left, rest)) = pair.split_first() {
            let right = rest.first().unwrap_or(&ABSENT);
            nodes.push(INNER_PREFIX, [*left, *right].as_flattened());
        }
    }
    nodes.finish()
}

/// Computes the roots of several trees. `level` has `width` nodes of each tree.
pub(super) fn roots(mut level: Vec<Hash>, mut width: usize) -> Vec<Hash> {
    while width > 1 {
        level = parents(&level, width);
        width = width.div_ceil(2);
    }
    level
}

/// Computes the root of one tree.
pub(super) fn root(level: Vec<Hash>) -> Hash {
    let width = level.len();
    roots(level, width).first().copied().unwrap_or(ABSENT)
}
