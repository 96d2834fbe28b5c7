//! Encodes codewords, which are the rows and columns of the matrix, and hashes their symbols to
//! trees with BLAKE2b. Nodes are hashed in batches, which is faster than one by one.

use std::ops::Range;

use blake2b_simd::many::{HashManyJob, hash_many, update_many};
use blake2b_simd::{Params, State};
use reed_solomon_simd::{EncoderResult, ReedSolomonEncoder};

use super::matrix::Shape;

/// Why the Reed-Solomon encoder cannot fail: every [`Shape`] is within its limits.
const SUPPORTED: &str = "the numbers of shards and the lengths of symbols are supported";

/// 32 bytes of BLAKE2b.
pub(super) type Hash = [u8; 32];

/// Takes the place of the missing right node, where a level has an odd number of nodes.
const ABSENT: Hash = [0; 32];

/// The first byte that is hashed for a leaf.
const LEAF: u8 = 0;

/// The first byte that is hashed for any other node.
const INNER: u8 = 1;

/// Number of nodes that are hashed at once: several times as many as a processor has lanes for.
const BATCH: usize = 16;

/// Encodes one codeword after the other, and reuses the memory.
pub(super) struct SymbolEncoder {
    /// Number of symbols that are given.
    originals: usize,
    /// Number of symbols that the encoder adds.
    recovery: usize,
    code: ReedSolomonEncoder,
}

impl SymbolEncoder {
    /// Encodes rows of the message matrix.
    pub(super) fn rows(shape: Shape) -> Self {
        Self::new(shape, shape.shards.columns())
    }

    /// Encodes columns of the expanded matrix.
    pub(super) fn columns(shape: Shape) -> Self {
        Self::new(shape, shape.shards.rows())
    }

    fn new(shape: Shape, originals: usize) -> Self {
        let recovery = shape.shards.count() - originals;
        let piece = shape.pieces().next().unwrap_or_default();
        Self {
            originals,
            recovery,
            code: ReedSolomonEncoder::new(originals, recovery, piece.len()).expect(SUPPORTED),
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
        let reset = self.code.reset(self.originals, self.recovery, length);
        reset.expect(SUPPORTED);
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
    /// The leaves of symbols that arrive in pieces; empty between two codewords.
    partial: Vec<State>,
}

impl SymbolHasher {
    pub(super) fn new(shape: Shape, encoder: SymbolEncoder) -> Self {
        Self {
            shape,
            encoder,
            partial: Vec::new(),
        }
    }

    /// Takes the next `piece` of each of the `originals`. After the last piece, returns the leaf
    /// hashes of all symbols.
    pub(super) fn push<'a>(
        &mut self,
        piece: &Range<usize>,
        originals: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> Option<Vec<Hash>> {
        let count = self.shape.shards.count();
        if self.shape.is_whole(piece) {
            // Hashing each symbol as the encoder reads it saves reading it from memory twice.
            let mut leaves = Nodes::new(piece.len(), count);
            let originals = originals.inspect(|symbol| leaves.push_leaf(symbol));
            let encoded = self.encoder.encode(piece.len(), originals);
            for symbol in encoded.recovery_iter() {
                leaves.push_leaf(symbol);
            }
            return Some(leaves.finish());
        }
        let encoded = self.encoder.encode(piece.len(), originals.clone());
        if self.partial.is_empty() {
            let mut state = params().to_state();
            state.update(&[LEAF]);
            self.partial.resize(count, state);
        }
        let mut states = self.partial.iter_mut();
        // `zip` asks `originals` before `states`, so that it takes no state for which there is no
        // piece.
        let originals = originals.zip(&mut states);
        update_many(originals.map(|(piece, state)| (state, piece)));
        update_many(states.zip(encoded.recovery_iter()));
        (piece.end == self.shape.symbol).then(|| {
            let states = self.partial.drain(..);
            states.map(|state| to_hash(&state.finalize())).collect()
        })
    }
}

fn params() -> Params {
    let mut params = Params::new();
    params.hash_length(ABSENT.len());
    params
}

fn to_hash(hash: &blake2b_simd::Hash) -> Hash {
    let mut bytes = ABSENT;
    bytes.copy_from_slice(hash.as_bytes());
    bytes
}

/// Hashes nodes whose contents all have the same length.
pub(super) struct Nodes {
    params: Params,
    /// The next batch: nodes one after the other, each with its first byte.
    batch: Vec<u8>,
    /// The length of a node in the batch.
    length: usize,
    hashes: Vec<Hash>,
}

impl Nodes {
    /// Reserves memory for `count` nodes with contents of `length` bytes.
    pub(super) fn new(length: usize, count: usize) -> Self {
        let length = 1 + length;
        Self {
            params: params(),
            batch: Vec::with_capacity(BATCH * length),
            length,
            hashes: Vec::with_capacity(count),
        }
    }

    pub(super) fn push_leaf(&mut self, content: &[u8]) {
        self.push(LEAF, content);
    }

    fn push(&mut self, prefix: u8, content: &[u8]) {
        self.batch.push(prefix);
        self.batch.extend_from_slice(content);
        if self.batch.len() >= BATCH * self.length {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let nodes = self.batch.chunks_exact(self.length);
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

/// Computes the next level of several trees at once. `level` has `width` nodes of each tree, the
/// next one half as many.
pub(super) fn parents(level: &[Hash], width: usize) -> Vec<Hash> {
    let mut nodes = Nodes::new(2 * ABSENT.len(), level.len().div_ceil(2));
    for pair in level.chunks(width).flat_map(|tree| tree.chunks(2)) {
        if let Some((left, rest)) = pair.split_first() {
            let right = rest.first().unwrap_or(&ABSENT);
            nodes.push(INNER, [*left, *right].as_flattened());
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
