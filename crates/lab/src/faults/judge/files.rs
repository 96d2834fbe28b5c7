//! Judges the commands that write single files or sets of chunks, and dry runs, which leave none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;

use super::baseline::Baseline;
use super::trial::Trial;
use crate::faults::commands::{FaultKind, Promise};
use crate::faults::supervise::Exit;
use crate::faults::worker::Tree;

impl Trial<'_> {
    /// Requires that each output is complete or unchanged, and that a rerun creates all outputs.
    pub(super) fn judge_files(&mut self) -> Result<()> {
        let Baseline { before, after, .. } = self.baseline;
        let now = self.worker.tree()?;
        let run = self.run;
        let outputs: BTreeSet<&Path> = before.differences(after).collect();
        // Chunks are the files into which a command splits a snapshot.
        let writes_chunks = self.command.promise == Promise::Chunks;
        let non_outputs = before.changed(&now).filter(|path| !outputs.contains(path));
        self.report_each(non_outputs, "changed");

        for &output in &outputs {
            let found = now.entries.get(output);
            let is_new = found == after.entries.get(output);
            let is_old = found == before.entries.get(output);
            // A chunk may have another name for now. The whole set is checked below.
            let is_absent_chunk = writes_chunks && found.is_none();
            // If `report` cannot read an input, it still writes a complete page that names the
            // input.
            let is_page = |page: &[u8]| page.trim_ascii_end().ends_with(b"</html>");
            let is_page_with_error = self.kind == FaultKind::Read
                && run.exit == Exit::Code(3)
                && now.bytes(output).is_some_and(is_page);

            let output = output.display();
            let is_allowed = is_new || is_old || is_absent_chunk || is_page_with_error;
            self.require(is_allowed, || match found {
                Some(_) => format!("{output} is neither the old one nor the new one"),
                None => format!("{output} is gone"),
            });
            self.require(is_new || run.exit != Exit::Code(0), || {
                format!("success without {output}")
            });
        }

        if writes_chunks {
            self.judge_mixed_chunks(&now)?;
            let is_whole = now.has_files_of(before, &outputs) || now.has_files_of(after, &outputs);
            self.require(is_whole, || {
                "neither the old set nor the new one is there in whole, whatever the names".into()
            });
        }

        // Rerun the command if it has left its work unfinished.
        if now == *before || now == *after {
            return Ok(());
        }
        let has_output = outputs
            .iter()
            .any(|output| now.entries.contains_key(*output));
        let mut arguments = self.command.arguments.clone();
        if has_output && !arguments.contains(" --force") {
            arguments += " --force";
        }
        let program = &self.worker.fixtures.blob_snapshot;
        if self.require_success("the same command again", program, &arguments)? {
            let problem = "is left, missing or wrong after the same command again";
            self.report_each(self.worker.tree()?.differences(after), problem);
        }
        Ok(())
    }

    /// Requires that `join` rejects every set that mixes old and new chunks.
    fn judge_mixed_chunks(&mut self, now: &Tree) -> Result<()> {
        // Group the chunks by the total in their names, such as 3 in `out.chunk-0-of-3.bin`.
        let mut sets: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for name in now.entries.keys().filter_map(|path| path.to_str()) {
            if let Some((_, numbering)) = name.split_once("chunk-")
                && let Some((_, count)) = numbering.split_once("-of-")
                && !name.contains('/')
            {
                sets.entry(count).or_default().push(name);
            }
        }

        for (count, set) in sets {
            let is_entirely_from = |tree: &Tree| {
                let mut paths = set.iter().map(Path::new);
                paths.all(|path| now.entries.get(path) == tree.entries.get(path))
            };
            if is_entirely_from(&self.baseline.before) || is_entirely_from(&self.baseline.after) {
                continue;
            }
            let join = format!("join {} -o ../joined.bin -f", set.join(" "));
            let program = &self.worker.fixtures.blob_snapshot;
            let joins = self.worker.run(program, &join)?.exit == Exit::Code(0);
            self.require(!joins, || {
                format!("the chunks of {count} join to a snapshot that is neither")
            });
        }
        Ok(())
    }

    /// Requires that a dry run changes no file, and that a rerun removes any that it has added.
    pub(super) fn judge_dry_run(&mut self) -> Result<()> {
        let before = &self.baseline.before;
        let now = self.worker.tree()?;
        self.report_each(before.changed(&now), "changed");
        let has_passed = self.run.stdout.contains("preflight passed");
        self.require(
            has_passed == self.has_succeeded() || self.kind.kills(),
            || "the exit code contradicts the last line".into(),
        );
        if now == *before {
            return Ok(());
        }

        self.once_per_tree(&now, |trial| {
            let program = &trial.worker.fixtures.blob_snapshot;
            if trial.require_success("the same command again", program, &trial.command.arguments)? {
                let problem = "is left or changed after the same command again";
                trial.report_each(trial.worker.tree()?.differences(before), problem);
            }
            Ok(())
        })
    }
}
