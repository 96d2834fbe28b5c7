//! The benchmark step `metadata`. It measures a repair of a node whose column family `metadata` is
//! large, and is in SST files as on real nodes. Every repair reads those files.
//!
//! A node's metadata does not fit into memory, so each run starts with these files evicted from the
//! page cache.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use snapshot_format::Framing;

use crate::bench::measure::{Samples, in_rounds, minimum};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, MIB, OUTPUT, Task};
use crate::bench::{Bench, List, machine, new_database};
use crate::node::bench_db::{METADATA_BYTES, add_metadata, add_shards};

const BLOBS_PER_MIB: u64 = (1 << 20) / METADATA_BYTES as u64;

/// To show that memory does not grow, a second node has the same rows, but this many times less
/// metadata.
const SMALL_NODE_DIVISOR: u64 = 4;

impl Bench {
    pub(super) fn metadata(&self) -> Result<Vec<Row>> {
        let blobs = self.mib_or_default(self.metadata_mib) * BLOBS_PER_MIB;
        let large = &new_database("./much-metadata", blobs)?;
        let shards = 1;
        let sliver_files = 0;
        add_shards(large.as_ref(), shards, sliver_files)?;
        let snapshot = "./much-metadata/snapshot.bin";
        tasks::create_snapshot(large.as_ref(), Framing::Counted, snapshot)?;
        let inputs = List::of(large)?.repair_inputs(snapshot)?;

        let small = "./much-metadata/small";
        crate::copy(large.as_ref(), small.as_ref(), crate::is_immutable)?;
        let files = add_metadata(large.as_ref(), blobs as usize)?;
        let small_files = add_metadata(small.as_ref(), (blobs / SMALL_NODE_DIVISOR) as usize)?;
        let mib = total_mib(&files)?;
        let small_mib = total_mib(&small_files)?;

        let sides = [
            (Task::Replace(large.into(), inputs.clone()), &files),
            (Task::ReadFiles(files.clone()), &files),
            (Task::Replace(small.into(), inputs), &small_files),
        ];
        let samples = in_rounds(sides.len(), self.runs, |side| {
            let (task, cold_files) = &sides[side];
            crate::remove(OUTPUT.as_ref())?;
            machine::sync()?;
            for file in *cold_files {
                machine::evict(file)?;
            }
            task.run_in_child()
        })?;
        let [repair, read, small_repair]: [Samples; 3] =
            std::array::from_fn(|side| samples[side].clone());
        crate::remove(OUTPUT.as_ref())?;
        crate::remove("./much-metadata".as_ref())?;

        let passes = |runs: &Samples| minimum(runs.0.iter().map(|run| run.disk_mib)) / mib;
        ensure!(
            passes(&read) > 0.5,
            "the kernel does not evict files, or does not count disk reads in /proc/self/io"
        );
        ensure!(
            passes(&repair) > 0.5,
            "the repair did not read the metadata"
        );

        let time = format!("repair with {mib:.0} MiB of metadata vs one read, cold");
        let memory = format!("memory of that repair vs one with {small_mib:.0} MiB");
        let peak = repair.peak_mib();
        let small_peak = small_repair.peak_mib();
        Ok(vec![
            Row::as_long(time, &repair, &read).target(2.0),
            // The margin is for the variation between runs.
            Row::new(memory, peak / small_peak, Unit::Times)
                .details(format!("{peak:.0} MiB vs {small_peak:.0} MiB"))
                .target(1.1),
        ])
    }
}

fn total_mib(files: &[PathBuf]) -> Result<f64> {
    let mut bytes = 0;
    for file in files {
        bytes += fs::metadata(file)?.len();
    }
    Ok(bytes as f64 / MIB)
}
