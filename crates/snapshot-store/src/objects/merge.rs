//! Merges sorted runs into the order of blob IDs.
//!
//! The number of runs grows with the rows, and the cost of an item hardly may. So the runs meet in a tournament of small
//! numbers: twice as many runs cost one more comparison, whose result the processor need not guess.

use std::fs::File;
use std::hint::select_unpredictable;
use std::io::{self, BufReader, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use snapshot_format::BlobId;

use super::item::{self, Item, changed};
use super::sorted::{Checksum, Sorted, prefix};

/// The least and the most bytes that are read from a run at a time.
const MIN_READ_BUFFER: usize = 4 << 10;
const MAX_READ_BUFFER: usize = 256 << 10;

/// The bytes of a run that are decoded at a time.
const WINDOW: usize = 1 << 10;

/// Merges one part of all runs.
pub(super) struct Merge<'a> {
    runs: Vec<RunReader<'a>>,
    /// The second half has the head of each run. Place `n` before it has the first of the places `2n` and `2n + 1`, so
    /// place 1 has the first of all. Place 0 is not used.
    tournament: Vec<Head>,
    /// The items that were read from the part, and those that had been written to it.
    read: Checksum,
    written: Checksum,
}

/// The next blob ID of a run, by its [`prefix`]. A run that has ended has the highest.
#[derive(Clone, Copy)]
struct Head {
    prefix: u64,
    run: usize,
}

impl<'a> Merge<'a> {
    pub(super) fn new(sorted: &'a Sorted, part: Range<usize>, budget: usize) -> io::Result<Self> {
        let most = budget / sorted.runs.len().max(1);
        let most = most.clamp(MIN_READ_BUFFER, MAX_READ_BUFFER);
        let mut runs = Vec::with_capacity(sorted.runs.len());
        for run in &sorted.runs {
            let unread = run.starts[part.start]..run.starts[part.end];
            if !unread.is_empty() {
                runs.push(RunReader::new(&run.file, unread, most)?);
            }
        }
        let mut merge = Self {
            runs,
            tournament: Vec::new(),
            read: Checksum::default(),
            written: Checksum::default(),
        };
        for sum in &sorted.sums[part] {
            merge.written.join(*sum);
        }
        let count = merge.runs.len();
        let heads = (0..count).chain(0..count).map(|run| merge.head(run));
        merge.tournament = heads.collect();
        for place in (1..count).rev() {
            let [a, b] = [2 * place, 2 * place + 1].map(|place| merge.tournament[place]);
            merge.tournament[place] = merge.first(a, b);
        }
        Ok(merge)
    }

    /// The next item. After the last one, fails if the checksums differ.
    #[inline]
    pub(super) fn next(&mut self) -> io::Result<Option<(BlobId, Item)>> {
        let run = self.tournament.get(1).map(|head| head.run);
        let Some(run) = run.filter(|run| !self.runs[*run].rest().is_empty()) else {
            return match self.read == self.written {
                true => Ok(None),
                false => Err(changed()),
            };
        };
        let next = self.runs[run].next(&mut self.read)?;
        let (mut place, mut first) = (self.runs.len() + run, self.head(run));
        while place > 1 {
            self.tournament[place] = first;
            first = self.first(first, self.tournament[place ^ 1]);
            place /= 2;
        }
        self.tournament[1] = first;
        Ok(Some(next))
    }

    fn head(&self, run: usize) -> Head {
        let blob_id = self.runs[run].blob_id();
        let prefix = blob_id.as_ref().map_or(u64::MAX, prefix);
        Head { prefix, run }
    }

    #[inline]
    fn first(&self, a: Head, b: Head) -> Head {
        if a.prefix != b.prefix {
            return select_unpredictable(a.prefix < b.prefix, a, b);
        }
        match (self.runs[a.run].blob_id(), self.runs[b.run].blob_id()) {
            (Some(of_a), Some(of_b)) if of_b < of_a => b,
            (Some(_), _) => a,
            (None, _) => b,
        }
    }
}

/// Reads the items of one part of a run.
///
/// Items are decoded from a short window, which always holds the whole next one. The windows of hundreds of runs fit into the
/// processor's cache; their buffers do not, and each item taken straight from a buffer would wait for memory.
struct RunReader<'a> {
    from: BufReader<Section<'a>>,
    /// The number of bytes that have not been in the window yet.
    unread: u64,
    /// The bytes of the window that have not been decoded yet.
    rest: Range<usize>,
    window: [u8; WINDOW],
}

impl<'a> RunReader<'a> {
    fn new(file: &'a File, bytes: Range<u64>, most: usize) -> io::Result<Self> {
        let unread = bytes.end - bytes.start;
        let buffer = unread.min(most as u64) as usize;
        let mut reader = Self {
            from: BufReader::with_capacity(buffer, Section { file, bytes }),
            unread,
            rest: 0..0,
            window: [0; WINDOW],
        };
        reader.fill()?;
        Ok(reader)
    }

    fn rest(&self) -> &[u8] {
        &self.window[self.rest.clone()]
    }

    /// The blob ID of the next item, unless the run has ended.
    fn blob_id(&self) -> Option<BlobId> {
        self.rest().first_chunk().copied().map(BlobId::new)
    }

    #[inline]
    fn next(&mut self, checksum: &mut Checksum) -> io::Result<(BlobId, Item)> {
        let (before, mut after) = (self.rest(), self.rest());
        let next = item::read(&mut after)?;
        let length = before.len() - after.len();
        checksum.add(&before[..length]);
        self.rest.start += length;
        if self.rest.len() < item::LONGEST && self.unread > 0 {
            self.fill()?;
        }
        Ok(next)
    }

    /// Moves the rest to the front of the window, and reads as much as fits behind it.
    fn fill(&mut self) -> io::Result<()> {
        let kept = self.rest.len();
        let more = self.unread.min((WINDOW - kept) as u64);
        self.window.copy_within(self.rest.clone(), 0);
        self.rest = 0..kept + more as usize;
        self.unread -= more;
        match self.from.read_exact(&mut self.window[kept..self.rest.end]) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(changed()),
            read => read,
        }
    }
}

/// The bytes of a file that are still to be read.
struct Section<'a> {
    file: &'a File,
    bytes: Range<u64>,
}

impl Read for Section<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = (self.bytes.end - self.bytes.start).min(buffer.len() as u64) as usize;
        let read = self.file.read_at(&mut buffer[..length], self.bytes.start)?;
        self.bytes.start += read as u64;
        Ok(read)
    }
}
