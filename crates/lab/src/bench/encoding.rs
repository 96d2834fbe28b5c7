//! The benchmark step `encoding`. It measures how long a node's events wait for the hook in mode
//! `live`: first for the snapshot file, and then for its encoding.
//!
//! The hook starts the list of invalid blobs as soon as it has the file. The encoding is compared
//! with the command `blob-id`, which has no such competition.

use anyhow::Result;

use crate::bench::measure::{Samples, in_rounds};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{Measured, Task};
use crate::bench::{Bench, measure};

/// A copy of the shared database, which the hook's node opens for writing.
const DB: &str = "./encoding";

impl Bench {
    pub(super) fn encoding(&self) -> Result<Vec<Row>> {
        let snapshot = &*self.node_snapshot()?;
        crate::copy(self.database()?.as_ref(), DB.as_ref(), crate::is_immutable)?;

        // Each task, with the input that it finds in the page cache.
        let sides = [
            (DB, Task::HookEncoding(DB.into(), Measured::FileAndEncoding)),
            (DB, Task::HookEncoding(DB.into(), Measured::Encoding)),
            (snapshot, Task::Program(format!("blob-id {snapshot}"))),
        ];
        let samples = in_rounds(sides.len(), self.runs, |side| {
            let (input, task) = &sides[side];
            measure(input, task)
        })?;
        let [whole_wait, encoding, command]: [Samples; 3] =
            samples.try_into().expect("each side has its samples");
        crate::remove(DB.as_ref())?;

        let added_mib = encoding.peak_mib();
        Ok(vec![
            Row::cost("the hook's file and its encoding", whole_wait),
            Row::as_long("the hook's encoding vs blob-id", &encoding, &command).target(1.3),
            Row::new("memory that the hook's encoding adds", added_mib, Unit::Mib).target(32.0),
        ])
    }
}
