//! Runs the starts, boundaries and shutdowns of a node with the guide's set-up, and checks what
//! `docs/hook.md`, "Guarantees", promises for them.
//!
//! The node's own writer and encoder stand behind the hook, so no fault of the hook excuses a
//! missing or wrong file or vote. The file is durable when the node gets it, and stays until the
//! next boundary.

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use anyhow::Context as _;
use node_hook::{DIRECTORY, Mode, Outcome};
use prometheus::proto::Metric;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

use super::artifacts::Artifacts;
use super::coverage::Reached;
use super::member::Member;
use super::oracle::Oracle;
use super::report::{CRASHES, Finding};
use super::surprises;
use super::turns::GRACE;
use crate::event::{Event, EventKind};
use crate::node::point::{Point, Stopped};
use crate::node::{Boundary, Handled};

/// The state of a node just before a boundary.
struct Before {
    latest_handled: Option<u64>,
    /// The value of the hook's error counter.
    errors: u64,
    is_stalled: bool,
    /// Whether the stall has hit the job that holds a view, and not startup or the encoding.
    is_view_stalled: bool,
    /// Whether the hook may give up on the epoch, because it has crashed twice.
    is_abandoned: bool,
    /// Whether the hook may give up on the epoch's encoding, because that has crashed twice.
    is_encoding_abandoned: bool,
    /// Whether a rollback has left an artifact of a later epoch.
    has_later_artifact: bool,
    /// Whether the hook may yet report that a crash has interrupted a file.
    may_report_crash: bool,
}

impl Member {
    fn hook_directory(&self) -> PathBuf {
        self.dir.join(DIRECTORY)
    }

    /// The position of the hook's switch. `None` stands for a hook that is off.
    fn switch(&self) -> Option<Mode> {
        let config = self.plan.config.blob_info_snapshot;
        config.enabled.then_some(config.mode)
    }

    fn count_if(&self, is_reached: bool, state: Reached) {
        if is_reached {
            self.injector.lock().stats.count_state(state);
        }
    }

    /// Whether the node has passed `point` at its latest boundary.
    fn has_passed(&self, point: Point) -> bool {
        self.injector.lock().points_of_boundary.contains(&point)
    }

    /// The epoch of the latest boundary that the database has reached.
    fn reached_epoch(&self, oracle: &Oracle) -> Result<Epoch, Finding> {
        let tables = self.node.as_ref().context(Stopped)?.tables();
        let next_event = tables
            .latest_handled_event_index()
            .map_or(0, |latest| latest + 1);
        let mut boundaries = oracle.boundaries.iter();
        let reached = boundaries.rfind(|boundary| boundary.event.index <= next_event);
        Ok(reached.map_or(Epoch(0), |boundary| boundary.epoch))
    }

    /// The latest epoch whose checkpoint has no event that the database lacks. This is later than
    /// `reached_epoch` if the following epochs have no events.
    fn last_checkpoint_reached(&self, oracle: &Oracle) -> Result<Epoch, Finding> {
        let mut epoch = self.reached_epoch(oracle)?;
        let tables = self.node.as_ref().context(Stopped)?.tables();
        let latest_handled = tables.latest_handled_event_index();
        for event in &oracle.events {
            match event.kind {
                _ if Some(event.index) <= latest_handled => {}
                EventKind::EpochChangeStart(next) => epoch = next,
                _ => break,
            }
        }
        Ok(epoch)
    }

    /// Whether the node has a checkpoint that it has reached, and one from before a rollback.
    pub(super) fn has_current_and_later_checkpoint(
        &self,
        oracle: &Oracle,
    ) -> Result<bool, Finding> {
        let reached = self.last_checkpoint_reached(oracle)?;
        let artifacts = Artifacts::list(&self.hook_directory())?;
        let epochs = || artifacts.epochs(ArtifactKind::Checkpoint);
        Ok(epochs().any(|epoch| epoch <= reached) && epochs().any(|epoch| epoch > reached))
    }

    /// The hook's metric of this name, which has no labels. An absent metric has the value 0.
    fn metric(&self, name: &str) -> Result<Metric, Finding> {
        let name = format!("walrus_blob_info_snapshot_{name}");
        let families = self.node.as_ref().context(Stopped)?.registry().gather();
        let family = families.iter().find(|family| family.name() == name);
        let metric = family.and_then(|family| family.get_metric().first());
        Ok(metric.cloned().unwrap_or_default())
    }

    fn hook_errors(&self) -> Result<u64, Finding> {
        Ok(self.metric("error_total")?.get_counter().get_value() as u64)
    }

    /// Whether the hook should have encoded the latest boundary's file, but has not.
    fn has_encoding_failed(&self) -> bool {
        self.switch() == Some(Mode::Live) && self.has_passed(Point::OwnEncoder)
    }

    /// The value of the hook's error counter if only the encoding has failed since `before`, or
    /// nothing has.
    fn errors_with_encoding(&self, before: &Before) -> u64 {
        before.errors + u64::from(self.has_encoding_failed())
    }

    /// Sometimes changes the switch of a stopped node, as an operator may.
    pub(super) fn draw_switch(&mut self) -> Result<(), Finding> {
        let old = self.switch();
        let new = surprises::switch(&mut self.rng, old);
        if new == old {
            return Ok(());
        }
        let config = &mut self.plan.config.blob_info_snapshot;
        config.enabled = new.is_some();
        config.mode = new.unwrap_or_default();
        self.injector.lock().dangers.forget_fatal_steps();

        let checkpoint = Artifacts::list(&self.hook_directory())?.newest(ArtifactKind::Checkpoint);
        self.count_if(checkpoint.is_some(), Reached::CheckpointAfterSwitch);
        self.count_if(new == Some(Mode::Live), Reached::SwitchToLive);
        self.count_if(new == Some(Mode::Checkpoint), Reached::SwitchToCheckpoint);
        self.count_if(new.is_none(), Reached::SwitchOff);
        Ok(())
    }

    /// Starts the hook of a node that was just opened. If startup stalls, the node continues.
    pub(super) fn start_as_in_guide(&mut self, oracle: &Oracle) -> Result<(), Finding> {
        let directory = self.hook_directory();
        let epoch = self.reached_epoch(oracle)?;
        let newest = Artifacts::list(&directory)?.newest(ArtifactKind::Snapshot);
        self.count_if(newest > Some(epoch), Reached::LaterFileAtStart);
        let keeps_checkpoints = self.switch() == Some(Mode::Checkpoint);
        if keeps_checkpoints && self.has_current_and_later_checkpoint(oracle)? {
            // This is too rare to be a `Reached` state, which any 300 seeds must reach.
            let stats = &mut self.injector.lock().stats;
            stats.add("rollbacks: startup finds two checkpoints", 1);
        }

        let mut state = self.injector.lock();
        state.needed.add(&directory, epoch)?;
        state.dangers.is_hook_off = self.switch().is_none();
        if self.switch() == Some(Mode::Live) {
            // This mode replaces a checkpoint with its snapshot.
            state.needed.checkpoints.clear();
        }
        drop(state);

        if self.has_surprises() {
            let stall = surprises::stall_at_start(&mut self.rng);
            self.injector.turns.plan_stall(stall);
        }
        let hook = self.node.as_ref().context(Stopped)?.snapshots();
        self.runtime.block_on(async { hook.start() });
        self.has_called_hook = false;
        let settled = self.run_background_work(oracle)?;
        self.injector.lock().is_starting = false;
        self.is_startup_stalled = self.is_paused;

        let (Some(mut artifacts), Some(_mode)) = (settled, self.switch()) else {
            return Ok(());
        };
        // Startup keeps an older snapshot until the database has reached a newer one.
        artifacts.ignore(|name| {
            name.kind == ArtifactKind::Snapshot && !name.unfinished && name.epoch > epoch
        });
        // The hook also keeps a checkpoint from before a rollback.
        let last_checkpoint = self.last_checkpoint_reached(oracle)?;
        artifacts.ignore(|name| {
            name.kind == ArtifactKind::Checkpoint
                && !name.unfinished
                && name.epoch > last_checkpoint
        });
        self.check_tidy(&artifacts)
    }

    /// Lets the hook work until it stalls or is idle. Returns the artifacts if it has finished its
    /// work without a fault.
    fn run_background_work(&mut self, oracle: &Oracle) -> Result<Option<Artifacts>, Finding> {
        let turns = &self.injector.turns;
        turns.wait_for_worker(&self.runtime);
        self.wait_until_idle_or(turns.stalled());
        if !turns.is_stalled() {
            return self.settle(oracle);
        }

        self.is_paused = true;
        self.injector.lock().require_running()?;
        self.check_invariants(oracle)?;
        Ok(None)
    }

    pub(super) fn boundary_as_in_guide(
        &mut self,
        event: &Event,
        epoch: Epoch,
        oracle: &Oracle,
    ) -> Result<(), Finding> {
        let before = self.observe(epoch)?;
        let Some(handled) = self.run_handler(event, epoch)? else {
            self.injector
                .lock()
                .stats
                .count_state(Reached::ShutdownAtBoundary);
            self.shut_down(oracle)?;
            if self.injector.lock().injected_faults == 0 {
                self.check_no_error(&before)?;
            }
            return Err(Finding::Node(Stopped.into()));
        };
        let Handled::Boundary(boundary, outcome) = handled else {
            return Err(Finding::internal("no boundary"));
        };

        // The hook is still blocked, so these checks see the files as they were at the vote.
        self.last_outcome = None;
        if boundary.at.catching_up {
            self.vote_excused_in = Some(epoch);
        } else if !boundary.reprocessing {
            self.check_file(epoch, &before)?;
            self.check_encoding(&before)?;
        }
        if self.has_passed(Point::HookReturned) {
            self.check_answer(boundary, outcome, &before)?;
            self.count_answer(outcome, &before);
            self.has_called_hook = true;
            self.last_outcome = Some((epoch, outcome));
        }

        self.injector.turns.end_boundary();
        let Some(artifacts) = self.run_background_work(oracle)? else {
            return Ok(());
        };
        if !matches!(outcome, Outcome::Failed(_)) {
            self.check_no_error(&before)?;
        }
        self.check_last_epoch(&before)?;
        self.check_cleanup(artifacts)
    }

    fn observe(&self, epoch: Epoch) -> Result<Before, Finding> {
        let directory = self.hook_directory();
        let artifacts = Artifacts::list(&directory)?;
        let has_later_artifact = artifacts.finished().any(|name| name.epoch > epoch);
        let tables = self.node.as_ref().context(Stopped)?.tables();
        let is_other_job = self.is_startup_stalled || self.injector.turns.is_encoder_stalled();
        let is_view_stalled = self.is_paused && !is_other_job;
        let state = self.injector.lock();
        Ok(Before {
            latest_handled: tables.latest_handled_event_index(),
            errors: self.hook_errors()?,
            is_stalled: self.is_paused,
            is_view_stalled,
            is_abandoned: state.dangers.is_abandoned(&directory, epoch),
            is_encoding_abandoned: state.dangers.is_encoding_abandoned(&directory, epoch),
            has_later_artifact,
            may_report_crash: !self.has_called_hook && state.stats.sum(CRASHES) > 0,
        })
    }

    /// Runs the node's handler. Returns `None` if it was dropped, as Walrus does at SIGTERM.
    fn run_handler(&mut self, event: &Event, epoch: Epoch) -> Result<Option<Handled>, Finding> {
        let turns = &self.injector.turns;
        if self.has_surprises() && !self.is_paused {
            let mode = self.plan.config.blob_info_snapshot.mode;
            turns.plan_stall(surprises::stall_at_boundary(&mut self.rng, mode));
            self.is_startup_stalled = false;
        }
        let overlap_at = surprises::overlap(&mut self.rng);
        self.injector.lock().note_boundary(epoch);

        let node = self.node.as_mut().context(Stopped)?;
        let _context = self.runtime.enter();
        let handled = turns.run_handler(&self.runtime, overlap_at, pin!(node.handle(event)))?;
        self.injector.lock().require_running()?;
        Ok(handled.transpose()?)
    }

    /// Checks that the node has read a durable file, and will find no stale file in a later epoch.
    fn check_file(&self, epoch: Epoch, before: &Before) -> Result<(), Finding> {
        if !self.has_passed(Point::FileRead) {
            return Err(Finding::Lost(format!(
                "the node has no file of epoch {epoch}"
            )));
        }

        // Walrus accepts an existing file without a sync, and does not call the hook then.
        let has_existed = !self.has_passed(Point::HookReturned);
        if !has_existed && self.injector.lock().was_file_unsynced {
            return Err(Finding::Lost(format!(
                "the hook returned the file of epoch {epoch} before it was durable"
            )));
        }

        let artifacts = Artifacts::list(&self.hook_directory())?;
        if artifacts.newest(ArtifactKind::Snapshot) > Some(epoch) {
            return Err(Finding::Other(format!(
                "a file of a later epoch is left at the boundary of epoch {epoch}: {artifacts}"
            )));
        }
        self.count_if(has_existed, Reached::ExistingFile);
        self.count_if(
            !has_existed && before.has_later_artifact,
            Reached::LaterFileAtBoundary,
        );
        Ok(())
    }

    /// Checks that only mode `live` encodes the file, and that it fails only for a reason.
    fn check_encoding(&self, before: &Before) -> Result<(), Finding> {
        let wrong = |problem: &str| Err(Finding::Outcome(format!("the hook {problem}")));
        let has_encoded = !self.has_passed(Point::OwnEncoder);
        if has_encoded && self.switch() != Some(Mode::Live) {
            return wrong("has encoded the file outside mode live");
        }
        self.count_if(has_encoded, Reached::HookEncodes);
        if !self.has_encoding_failed() {
            return Ok(());
        }

        let has_timed_out = self.injector.turns.record().has_encoding_timed_out;
        let has_had_fault = self.injector.lock().injected_faults > 0;
        if !(has_timed_out || has_had_fault || before.is_encoding_abandoned) {
            return wrong("has left the encoding to the node without a reason");
        }
        if self.hook_errors()? == before.errors {
            return wrong("has not counted the failure of its encoding");
        }
        self.count_if(has_had_fault && !has_timed_out, Reached::EncoderFallback);
        self.count_if(has_timed_out, Reached::EncodingTimeout);
        self.count_if(before.is_encoding_abandoned, Reached::EncodingAbandoned);
        Ok(())
    }

    /// Checks that the hook has failed only for a reason, and has done what its answer says.
    fn check_answer(
        &self,
        boundary: Boundary,
        outcome: Outcome,
        before: &Before,
    ) -> Result<(), Finding> {
        let record = self.injector.turns.record();
        let is_stuck = before.is_stalled && !record.has_resumed_in_time;
        let has_timed_out = record.waited > GRACE;
        let is_live = self.switch() == Some(Mode::Live);
        // Behind any other job, the boundary waits for the runtime's only blocking thread.
        if is_live && is_stuck && before.is_view_stalled && has_timed_out {
            return Err(Finding::Harm("waits for a worker that is stuck".to_owned()));
        }

        let has_failed = matches!(outcome, Outcome::Failed(_));
        let is_excused = is_stuck || has_timed_out || before.is_abandoned;
        if !(has_failed && is_excused && self.switch().is_some()) {
            self.check_outcome(outcome, boundary.at, before.latest_handled)?;
        }
        // The hook counts the crashes of an epoch only once, and may have done so at startup.
        let has_counted = self.hook_errors()? > self.errors_with_encoding(before);
        if has_failed && !before.is_abandoned && !has_counted {
            return Err(Finding::Outcome(
                "the hook has not counted its failure".to_owned(),
            ));
        }

        // After a timeout, a checkpoint that was taken in time gets its name in the background.
        let checkpoint = ArtifactName::finished(ArtifactKind::Checkpoint, boundary.at.epoch);
        let needs_checkpoint = outcome == Outcome::Taken && !is_live && !has_timed_out;
        if needs_checkpoint
            && !Artifacts::list(&self.hook_directory())?
                .names
                .contains(&checkpoint)
        {
            return Err(Finding::Lost(format!(
                "the hook returned without {checkpoint}"
            )));
        }
        Ok(())
    }

    fn count_answer(&self, outcome: Outcome, before: &Before) {
        self.injector.lock().stats.count_outcome(outcome);
        let Some(mode) = self.switch() else { return };
        let record = self.injector.turns.record();
        let (taken, timeout) = match mode {
            Mode::Checkpoint => (Reached::Checkpoint, Reached::CheckpointTimeout),
            Mode::Live | Mode::Snapshot => (Reached::HookFile, Reached::LiveTimeout),
        };
        self.count_if(outcome == Outcome::Taken, taken);
        self.count_if(record.waited > GRACE, timeout);

        let has_failed = matches!(outcome, Outcome::Failed(_));
        self.count_if(has_failed && mode == Mode::Live, Reached::Fallback);
        let is_stuck = before.is_stalled && !record.has_resumed_in_time;
        if is_stuck && self.is_startup_stalled {
            self.count_if(record.has_overlapped, Reached::StartupOverlaps);
        } else {
            self.count_if(is_stuck, Reached::StuckWorker);
            self.count_if(record.has_overlapped, Reached::WorkerOverlaps);
        }
    }

    /// Checks that a boundary without a fault has raised no alarm.
    fn check_no_error(&self, before: &Before) -> Result<(), Finding> {
        let has_reason = before.is_stalled
            || before.is_abandoned
            || before.has_later_artifact
            || before.may_report_crash;
        if has_reason || self.hook_errors()? == self.errors_with_encoding(before) {
            return Ok(());
        }
        Err(Finding::Outcome(
            "the hook has counted a failure without a fault".to_owned(),
        ))
    }

    /// Checks that the hook reports the epoch as its own exactly if it has succeeded. A worker that
    /// was not cancelled at a timeout would report the file of the node's writer.
    fn check_last_epoch(&self, before: &Before) -> Result<(), Finding> {
        let Some((epoch, outcome)) = self.last_outcome else {
            return Ok(());
        };
        // A late startup reports any valid file. So does a worker that stalls after its last check
        // for a cancellation, while it removes the files of later epochs.
        if before.is_stalled || before.has_later_artifact || before.is_abandoned {
            return Ok(());
        }
        let reported = Epoch(self.metric("last_epoch")?.get_gauge().get_value() as u32);
        let has_succeeded = outcome == Outcome::Taken;
        // In mode `checkpoint`, startup has reported the checkpoint of a replayed boundary.
        let may_report = has_succeeded || self.switch() == Some(Mode::Checkpoint);
        let is_right = if reported == epoch {
            may_report
        } else {
            !has_succeeded
        };
        if is_right {
            return Ok(());
        }
        Err(Finding::Outcome(format!(
            "the hook answered {outcome:?} in epoch {epoch}, but reports epoch {reported}"
        )))
    }

    /// Checks the `artifacts` that are left when a boundary's work has ended without a fault.
    pub(super) fn check_cleanup(&self, mut artifacts: Artifacts) -> Result<(), Finding> {
        let (Some((epoch, outcome)), Some(mode)) = (self.last_outcome, self.switch()) else {
            return Ok(());
        };
        let has_had_fault = self.injector.lock().has_had_fault_since_start;
        if outcome != Outcome::Taken {
            // A worker that has timed out removes only its own temporary files.
            artifacts.ignore(|name| !name.unfinished || name.epoch != epoch || has_had_fault);
            return artifacts.require_tidy(None);
        }

        if has_had_fault {
            // Only startup removes a temporary file of the node's writer, and it may have failed.
            let directory = self.hook_directory();
            artifacts.ignore(|name| {
                let is_temporary_file = name.unfinished && name.kind == ArtifactKind::Snapshot;
                is_temporary_file && directory.join(name.to_string()).exists()
            });
        }
        if mode == Mode::Checkpoint {
            // This mode keeps a checkpoint of a later epoch. A list from before a switch outlives
            // its snapshot if the node's writer removes that after the hook's cleanup.
            artifacts.ignore(|name| name.kind == ArtifactKind::Checkpoint && name.epoch > epoch);
            artifacts.with_list.retain(|name| name.epoch == epoch);
        }
        self.check_tidy(&artifacts)
    }

    /// Checks that the files that the node needs have stayed.
    pub(super) fn check_needed_files(&self, oracle: &Oracle) -> Result<(), Finding> {
        let reached = self.reached_epoch(oracle)?;
        let last_checkpoint = self.last_checkpoint_reached(oracle)?;
        let directory = self.hook_directory();
        let needed = &mut self.injector.lock().needed;
        needed.retain(|epoch| epoch >= reached);
        needed.check_snapshots(&directory, oracle)?;
        needed.check_checkpoints(&directory, last_checkpoint)
    }

    /// Shuts the hook down, and checks that it waits for its work and releases the database.
    pub(super) fn shut_down(&mut self, oracle: &Oracle) -> Result<(), Finding> {
        self.end_requests()?;
        self.count_if(self.is_paused, Reached::ShutdownInBackground);
        let turns = &self.injector.turns;
        let node = self.node.as_ref().context(Stopped)?;
        let mut shutdown = Box::pin(node.snapshots().shutdown());
        if turns.is_stalled() {
            // The first poll cancels the work, which must happen before the worker continues.
            let _context = self.runtime.enter();
            if shutdown
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
                .is_ready()
            {
                return Err(Finding::Harm("still works after its shutdown".to_owned()));
            }
            turns.release();
            turns.wait_for_worker(&self.runtime);
        }
        self.runtime.block_on(shutdown);
        self.is_paused = false;

        self.injector.lock().require_running()?;
        if Arc::strong_count(node.tables().database()) > 1 {
            return Err(Finding::Harm(
                "holds the database after its shutdown".to_owned(),
            ));
        }
        self.check_invariants(oracle).map(drop)
    }
}
