//! Injects faults. The node, its hook and its store call the injector before each operation, and
//! the injector lets the operation succeed, fail or crash the simulated process.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::{fs, panic};

use anyhow::{Result, ensure};
use node_hook::{Need, NodeStore, NodeView, Probe, Step, StoreError};
use snapshot_file::naming::ArtifactName;
use snapshot_format::Epoch;
use tokio::sync::watch;

use super::artifacts::remove_checkpoints;
use super::harm::{Dangers, SCARCE};
use super::mutation::{Mutation, PresentView};
use super::plan::{Effect, PlannedFault, Trigger, Work};
use super::power::{self, UnsyncedNames};
use super::report::{CRASHES, FAULTS, Statistics};
use crate::node::point::{Point, Stopped};
use crate::node::tables::Tables;

/// The fault injector of one node. It persists across the node's restarts.
#[derive(Debug)]
pub(super) struct Injector {
    state: Mutex<State>,
    /// Wakes paused background work, and the wait for the hook's disk watch.
    pub(super) gate: Condvar,
    /// Whether background work is paused at its planned step.
    held: watch::Sender<bool>,
    /// Whether background work begins as soon as the hook has returned, because the handler waits
    /// for the file or runs another writer.
    is_early: bool,
    mutation: Option<Mutation>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) planned_faults: Vec<PlannedFault>,
    /// How often each trigger occurred in this epoch.
    pub(super) seen: BTreeMap<Trigger, u32>,
    /// The fault that ended the process, if one did.
    pub(super) crashed: Option<Effect>,
    disk_full: bool,
    pub(super) dangers: Dangers,
    /// The thread on which the hook works at a boundary.
    boundary: Option<ThreadId>,
    pub(super) is_starting: bool,
    /// Whether event processing is waiting for the hook. Background work is blocked during that
    /// time, because otherwise thread timing would make runs irreproducible.
    waiting: bool,
    /// The number of the step at which background work has to wait.
    hold: Option<u32>,
    pub(super) names: UnsyncedNames,
    /// How often each artifact was renamed into place.
    renames: BTreeMap<ArtifactName, u64>,
    pub(super) power_failures: u64,
    /// The newest epoch for which the hook has reported a durable artifact.
    pub(super) durable: Option<Epoch>,
    /// How many faults were injected since background work last ended or the node stopped.
    pub(super) injected: u32,
    /// Counts over the node's whole life.
    pub(super) stats: Statistics,
}

impl Injector {
    pub(super) fn new(aside: PathBuf, is_early: bool, mutation: Option<Mutation>) -> Arc<Self> {
        let state = State {
            names: UnsyncedNames::new(aside),
            ..State::default()
        };
        Arc::new(Self {
            state: Mutex::new(state),
            gate: Condvar::new(),
            held: watch::Sender::new(false),
            is_early,
            mutation,
        })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        // Only the hook's own panics pass through here, and they leave nothing half changed.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin_start(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        state.stats.add("starts", 1);
        state.crashed = None;
        state.disk_full = false;
        state.is_starting = true;
        state.seen.remove(&Trigger::Work(Work::Start));
        state
    }

    /// Notes that the hook is about to work at a boundary. Its later background work waits before
    /// step number `hold`.
    pub(super) fn begin_boundary(&self, hold: Option<u32>) {
        let mut state = self.lock();
        state.disk_full = false;
        state.waiting = true;
        state.seen.remove(&Trigger::Work(Work::Boundary));
        if hold.is_some() {
            state.hold = hold;
            state.seen.remove(&Trigger::Work(Work::Background));
        }
    }

    /// Records that the hook has returned, and unblocks background work. Fails if a fault has ended
    /// the process.
    pub(super) fn end_boundary(&self) -> Result<()> {
        let mut state = self.lock();
        let process = state.require_process();
        state.boundary = None;
        state.waiting = false;
        state.names.complete_all_steps();
        drop(state);
        self.gate.notify_all();
        process
    }

    /// Waits until background work is paused at its planned step.
    pub(super) async fn held(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.held.subscribe().wait_for(|held| *held).await;
    }

    pub(super) fn release(&self) {
        self.lock().hold = None;
        self.held.send_replace(false);
        self.gate.notify_all();
    }

    /// Ends the process, unless a fault has ended it already.
    pub(super) fn kill(&self) {
        let mut state = self.lock();
        state.crashed.get_or_insert(Effect::Crash);
        state.waiting = false;
        drop(state);
        self.release();
    }

    /// Called at each point of the node's own work.
    pub(super) fn at(&self, point: Point) -> Result<()> {
        let mut state = self.lock();
        if state.crashed.is_none()
            && let Some(effect) = state.occurs(Trigger::Point(point))
        {
            state.record(&format!("node, {point:?}"), effect);
        }
        if point == Point::HookReturned && self.is_early {
            state.waiting = false;
            self.gate.notify_all();
        }
        state.require_process()
    }

    /// Called before each step of the hook. In background work, this waits until the step may be
    /// taken.
    fn wait_for_turn(&self, step: Step) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        if state.crashed.is_none() {
            state.names.complete_step();
        }
        // Every background job starts with this step, and may reuse the boundary's thread.
        if step == Step::ReadDirectory && state.work() == Work::Boundary {
            state.boundary = None;
        }
        if state.work() == Work::Background {
            let number = state.occurrences(Trigger::Work(Work::Background));
            while state.crashed.is_none() && (state.waiting || state.hold == Some(number)) {
                if !state.waiting {
                    self.held.send_replace(true);
                }
                let woken = self.gate.wait(state);
                state = woken.unwrap_or_else(PoisonError::into_inner);
            }
        }
        state
    }

    /// Called before each call of the node's store by the hook. Fails with the fault that is
    /// planned there.
    fn store_called(&self, trigger: Trigger) -> Result<(), Effect> {
        let mut state = self.lock();
        if state.crashed.is_some() {
            return Err(Effect::Fail(ErrorKind::Other));
        }
        let Some(effect) = state.occurs(trigger) else {
            return Ok(());
        };
        let place = match trigger {
            Trigger::LatestHandled => "reading the latest handled event",
            _ => "inside RocksDB's checkpoint or view",
        };
        state.record(place, effect);
        drop(state);
        if effect == Effect::Panic {
            // This prints no message, unlike `panic!`.
            panic::resume_unwind(Box::new("the store panics"));
        }
        Err(effect)
    }
}

impl State {
    /// Fails if the simulated process has crashed.
    pub(super) fn require_process(&self) -> Result<()> {
        ensure!(self.crashed.is_none(), Stopped);
        Ok(())
    }

    fn work(&self) -> Work {
        if self.boundary == Some(thread::current().id()) {
            Work::Boundary
        } else if self.is_starting {
            Work::Start
        } else {
            Work::Background
        }
    }

    pub(super) fn occurrences(&self, trigger: Trigger) -> u32 {
        self.seen.get(&trigger).copied().unwrap_or(0)
    }

    /// Counts an occurrence of a trigger, and takes the fault that is planned there out of the
    /// plan.
    fn occurs(&mut self, trigger: Trigger) -> Option<Effect> {
        let number = self.occurrences(trigger);
        self.seen.insert(trigger, number + 1);
        let strikes = |&(at, after, _): &PlannedFault| (at, after) == (trigger, number);
        let index = self.planned_faults.iter().position(strikes)?;
        Some(self.planned_faults.swap_remove(index).2)
    }

    /// Fails a step of the hook's work on disk if the process has ended, the disk is full, or a
    /// fault is planned there.
    fn inject_fault(&mut self, step: Step) -> io::Result<()> {
        if self.crashed.is_some() {
            return Err(ErrorKind::Other.into());
        }
        let needs_room = matches!(
            step,
            Step::MakeDirectory
                | Step::MakeCheckpoint
                | Step::WriteRecord
                | Step::SyncRecord
                | Step::WriteSnapshot
                | Step::AppendSnapshot
                | Step::SyncSnapshot
        );
        if self.disk_full && needs_room {
            return Err(ErrorKind::StorageFull.into());
        }
        let work = self.work();
        let any = self.occurs(Trigger::Work(work));
        let this = self.occurs(Trigger::Step(step));
        let Some(effect) = any.or(this) else {
            return Ok(());
        };
        let when = match work {
            Work::Start => "at start-up",
            Work::Boundary => "at a boundary",
            Work::Background => "in the background",
        };
        self.record(&format!("hook {when}, {step:?}"), effect);
        match effect {
            Effect::Fail(kind) => Err(kind.into()),
            Effect::DiskFull if needs_room => Err(ErrorKind::StorageFull.into()),
            Effect::DiskFull => Ok(()),
            _ => Err(ErrorKind::Other.into()),
        }
    }

    fn record(&mut self, place: &str, effect: Effect) {
        self.injected += 1;
        self.disk_full |= effect == Effect::DiskFull;
        let mut kind = FAULTS;
        if let Effect::Crash | Effect::PowerLoss = effect {
            self.crashed = Some(effect);
            self.names.interrupted();
            kind = CRASHES;
        }
        self.stats.add(&format!("{kind}{place}: {effect}"), 1);
    }

    /// A number that changes whenever the artifact of this name may have been replaced: after a
    /// rename to the name, and after a power failure, which may undo renames.
    pub(super) fn version(&self, name: ArtifactName) -> u64 {
        self.power_failures + self.renames.get(&name).copied().unwrap_or(0)
    }
}

impl Probe for Injector {
    fn step(&self, step: Step, path: &Path) -> io::Result<()> {
        let file_name = path.file_name().and_then(|name| name.to_str());
        let name = file_name.and_then(ArtifactName::parse);
        let mut state = self.wait_for_turn(step);
        state.inject_fault(step)?;
        if name.is_some_and(|name| state.dangers.aborts_at(step, name.epoch)) {
            state.record(&format!("hook at a fatal step, {step:?}"), Effect::Crash);
            return Err(ErrorKind::Other.into());
        }

        match (step, name) {
            (Step::CheckpointDone | Step::SnapshotDone, Some(name)) => {
                state.durable = state.durable.max(Some(name.epoch));
            }
            (Step::RenameCheckpoint | Step::RenameSnapshot, Some(name)) => {
                *state.renames.entry(name).or_default() += 1;
            }
            _ => {}
        }
        match (self.mutation, step) {
            (Some(Mutation::OlderRemovedEarly), Step::MakeCheckpoint) => {
                remove_checkpoints(path.parent().unwrap_or(path))?;
            }
            (
                Some(Mutation::NoDirectorySync),
                Step::SyncCheckpointName | Step::SyncSnapshotName | Step::SyncOldName,
            ) => return Ok(()),
            _ => {}
        }
        if step == Step::Removed {
            self.gate.notify_all();
        }
        state.names.step(step, path)
    }

    fn attempt(&self) -> io::Result<()> {
        // As for a step, thread timing must not decide whether a crash leaves a marker.
        let is_blocked = |state: &mut State| {
            state.crashed.is_none() && state.waiting && state.work() == Work::Background
        };
        let woken = self.gate.wait_while(self.lock(), is_blocked);
        let state = woken.unwrap_or_else(PoisonError::into_inner);
        state.require_process().map_err(io::Error::other)
    }

    fn free_space(&self, _: &Path) -> io::Result<u64> {
        let mut state = self.lock();
        let is_scarce = if state.work() == Work::Boundary {
            state.dangers.is_scarce_at_boundary
        } else {
            self.gate.notify_all();
            state.dangers.check_disk()
        };
        if !is_scarce || self.mutation == Some(Mutation::FreeSpaceIgnored) {
            return Ok(u64::MAX);
        }
        if state.work() == Work::Boundary {
            state.record("hook at a boundary", Effect::DiskScarce);
        }
        Ok(SCARCE)
    }
}

/// A node's store that calls the injector before each operation.
pub(super) struct FaultyStore {
    pub(super) inner: Arc<dyn NodeStore>,
    pub(super) tables: Tables,
    pub(super) injector: Arc<Injector>,
}

impl NodeStore for FaultyStore {
    fn check(&self, need: Need<'_>) -> Result<(), StoreError> {
        self.inner.check(need)
    }

    fn create_checkpoint(&self, path: &Path) -> Result<(), StoreError> {
        self.injector.lock().dangers.note_checkpoint();
        let Err(effect) = self.injector.store_called(Trigger::CreateCheckpoint) else {
            return self.inner.create_checkpoint(path);
        };
        if let Effect::HalfThenFail | Effect::Crash | Effect::PowerLoss = effect {
            // An interrupted RocksDB checkpoint leaves an incomplete temporary directory.
            let unfinished = power::unfinished(path);
            self.inner.create_checkpoint(&unfinished)?;
            fs::remove_file(unfinished.join("CURRENT")).map_err(store_error)?;
        }
        Err(store_error(effect))
    }

    fn with_view(&self, use_view: &mut dyn FnMut(&dyn NodeView)) -> Result<(), StoreError> {
        let called = self.injector.store_called(Trigger::CreateCheckpoint);
        called.map_err(store_error)?;
        if self.injector.mutation == Some(Mutation::ViewAfterNextEvent) {
            let store = &*self.inner;
            return store.with_view(&mut |taken| use_view(&PresentView { taken, store }));
        }
        self.inner.with_view(use_view)
    }

    fn latest_handled_event_index(&self) -> Result<Option<u64>, StoreError> {
        // The hook's work at a boundary begins with this call.
        self.injector.lock().boundary = Some(thread::current().id());
        let called = self.injector.store_called(Trigger::LatestHandled);
        called.map_err(store_error)?;
        let latest = self.inner.latest_handled_event_index()?;
        if self.injector.mutation != Some(Mutation::GuardAfterFinisher) {
            return Ok(latest);
        }
        // The injected bug: events that are marked complete count as handled.
        let cursor = self.tables.event_cursor().map_err(store_error)?;
        let next = cursor.map_or(0, |cursor| cursor.next_event_index());
        Ok(latest.max(next.checked_sub(1)))
    }
}

fn store_error(cause: impl Into<Box<dyn Error + Send + Sync>>) -> StoreError {
    StoreError::new("answer the hook", cause)
}
