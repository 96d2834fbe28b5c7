//! Runs one node of the cluster across its crashes and restarts, and checks its artifacts after
//! each start and boundary.

use std::collections::BTreeSet;
use std::fs;
use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, PoisonError};
use std::task::Poll;

use anyhow::Context as _;
use node_hook::{DIRECTORY, NodeStore, Outcome, Probe};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;
use tokio::runtime::Runtime;

use super::artifacts::{self, Artifacts};
use super::clients::Clients;
use super::harm::{self, Dangers};
use super::injector::{FaultyStore, Injector, State};
use super::mutation::{self, Mutation};
use super::oracle::Oracle;
use super::plan::{self, Effect, EpochPlan, NodePlan, Trigger, Upkeep};
use super::power::{self, UnsyncedNames};
use super::report::{CRASHES, Finding};
use crate::event::{Event, EventKind};
use crate::node::chain::Chain;
use crate::node::point::{Point, Stopped};
use crate::node::{Handled, Instruments, ReferenceNode, vote};
use crate::workload::FIRST_EPOCH;

/// The directory that keeps removed files until a sync makes their removal durable.
const ASIDE: &str = "aside";

/// An upper bound on the crashes that one epoch's plan can cause. More crashes indicate a bug in
/// the simulation.
const MAX_CRASHES: u32 = 64;

/// One node and its directory. Its methods fail with [`Stopped`] when a fault has ended the
/// process.
pub(super) struct Member<'a> {
    /// The node's database directory, which also contains the hook's directory.
    pub(super) dir: PathBuf,
    pub(super) plan: NodePlan,
    rng: ChaCha8Rng,
    runtime: &'a Runtime,
    pub(super) injector: Arc<Injector>,
    pub(super) chain: Arc<Chain>,
    pub(super) mutation: Option<Mutation>,
    pub(super) node: Option<ReferenceNode>,
    /// The clients that send requests to the node while it follows the stream.
    clients: Option<Clients>,
    /// The remaining plan for this epoch. The injector holds its faults.
    epoch: EpochPlan,
    /// The artifacts that were already compared with the oracle, each with its number from
    /// `State::version`.
    pub(super) compared: BTreeSet<(ArtifactName, u64)>,
    /// Whether the injector has paused the background work of the last boundary.
    held: bool,
    /// What the hook answered at the last boundary.
    pub(super) last: Option<(Epoch, Outcome)>,
    /// The latest epoch in which the node could not vote, because it lagged or its background work
    /// was held.
    pub(super) excused: Option<Epoch>,
    /// Whether faults and client requests are turned off, as they are for the final start.
    is_left_alone: bool,
}

impl<'a> Member<'a> {
    /// Creates a node in `dir`. It starts with a copy of the empty database in `new`, because
    /// creating column families is slow.
    pub(super) fn new(
        dir: PathBuf,
        new: &Path,
        plan: NodePlan,
        rng: ChaCha8Rng,
        runtime: &'a Runtime,
        mutation: Option<Mutation>,
    ) -> Result<Self, Finding> {
        let is_early = plan.config.released_writer || plan.config.votes_in_handler;
        let member = Self {
            injector: Injector::new(dir.join(ASIDE), is_early, mutation),
            chain: Arc::new(Chain::new(plan.shards.clone())),
            dir,
            plan,
            rng,
            runtime,
            mutation,
            node: None,
            clients: None,
            epoch: EpochPlan::default(),
            compared: BTreeSet::new(),
            held: false,
            last: None,
            excused: None,
            is_left_alone: false,
        };
        member.prepare_directory()?;
        if member.chain.shards(FIRST_EPOCH) == Chain::default().shards(FIRST_EPOCH) {
            for entry in fs::read_dir(new)? {
                let entry = entry?;
                if entry.file_type()?.is_file() {
                    fs::copy(entry.path(), member.dir.join(entry.file_name()))?;
                }
            }
        }
        Ok(member)
    }

    /// Creates the directories and unrelated files that exist before the node first starts.
    fn prepare_directory(&self) -> Result<(), Finding> {
        fs::create_dir_all(self.dir.join(ASIDE))?;
        if self.plan.directory {
            artifacts::plant_foreign(&self.dir.join(DIRECTORY))?;
        }
        Ok(())
    }

    /// Simulates a lost disk: removes the directory of a stopped node, including its durable
    /// artifacts.
    pub(super) fn lose_directory(&self) -> Result<(), Finding> {
        let mut state = self.injector.lock();
        state.durable = None;
        state.dangers = Dangers::default();
        state.names = UnsyncedNames::new(self.dir.join(ASIDE));
        crate::remove(&self.dir)?;
        self.prepare_directory()
    }

    /// Handles all events up to the end of epoch `number` of the plan, with that epoch's faults.
    pub(super) fn run_epoch(&mut self, number: usize, oracle: &Oracle) -> Result<(), Finding> {
        let mut epoch = self.plan.epochs.get(number).cloned().unwrap_or_default();
        // After the last epoch there are no events with which a node could catch up.
        epoch.lags &= number + 1 < self.plan.epochs.len();
        self.begin_epoch(epoch);
        self.begin_requests()?;
        self.until_done(|member| member.follow(oracle))?;
        self.end_requests()
    }

    fn begin_epoch(&mut self, epoch: EpochPlan) {
        let mut state = self.injector.lock();
        state.seen.clear();
        state.planned_faults.clone_from(&epoch.faults);
        self.epoch = epoch;
    }

    /// Lets clients send requests, if the node is running and its plan has clients.
    fn begin_requests(&mut self) -> Result<(), Finding> {
        let has_clients = self.plan.requests && !self.is_left_alone;
        let node = self.node.as_ref().filter(|_| has_clients);
        let clients = node.map(|node| Clients::new(node.tables().clone()));
        self.clients = clients.transpose()?;
        Ok(())
    }

    fn end_requests(&mut self) -> Result<(), Finding> {
        Ok(self.clients.take().map_or(Ok(()), Clients::stop)?)
    }

    /// Starts the node a last time, without faults, and checks its artifacts and data.
    pub(super) fn end(&mut self, oracle: &Oracle) -> Result<(), Finding> {
        self.begin_epoch(EpochPlan::default());
        self.stop()?;
        self.is_left_alone = true;
        self.until_done(|member| member.start(oracle))?;
        self.finish_all_work(oracle)?;
        self.check_collected(oracle)?;
        self.stop()
    }

    /// Runs all work that the node has deferred, and then checks its data.
    pub(super) fn finish_all_work(&mut self, oracle: &Oracle) -> Result<(), Finding> {
        self.epoch = EpochPlan::default();
        self.until_done(|member| {
            member.follow(oracle)?;
            let node = member.node.as_mut().context(Stopped)?;
            let done = node.finish_jobs();
            member.injector.lock().require_process()?;
            Ok(done?)
        })?;
        self.check_data(oracle)
    }

    /// Repeats `work` until no crash interrupts it, and restarts the node in between.
    fn until_done(
        &mut self,
        mut work: impl FnMut(&mut Self) -> Result<(), Finding>,
    ) -> Result<(), Finding> {
        for _ in 0..MAX_CRASHES {
            match work(self) {
                Err(Finding::Node(error)) if error.is::<Stopped>() => self.stop()?,
                ended => return ended,
            }
        }
        Err(Finding::internal(format!(
            "{MAX_CRASHES} crashes in one epoch"
        )))
    }

    /// Handles all events that the oracle has so far.
    fn follow(&mut self, oracle: &Oracle) -> Result<(), Finding> {
        if self.node.is_none() {
            self.start(oracle)?;
        }
        let before = oracle.boundaries.iter().rev().nth(1);
        let first = before.map_or(0, |boundary| boundary.event.index + 1);
        while let Some(node) = &self.node
            && let Some(event) = oracle.events.get(node.next_event_index() as usize)
        {
            self.handle(event, oracle)?;
            // Remove the upkeep from the plan before running it, because a restart may replay this
            // event.
            let at = event.index.checked_sub(first);
            let due = |(after, _): &(u64, Upkeep)| at == Some(*after);
            while let Some(index) = self.epoch.upkeep.iter().position(due) {
                let (_, upkeep) = self.epoch.upkeep.swap_remove(index);
                self.do_upkeep(upkeep, oracle)?;
            }
        }
        Ok(())
    }

    fn handle(&mut self, event: &Event, oracle: &Oracle) -> Result<(), Finding> {
        self.injector.lock().stats.add("events", 1);
        if let EventKind::EpochChangeStart(epoch) = event.kind {
            return self.handle_boundary(event, epoch, oracle);
        }
        let phase_two = Trigger::Point(Point::PhaseTwoDone);
        let ran_before = self.injector.lock().occurrences(phase_two);
        let node = self.node.as_mut().context(Stopped)?;
        let handled = self.runtime.block_on(node.handle(event));
        self.injector.lock().require_process()?;
        handled?;
        if self.mutation == Some(Mutation::PhaseTwoTouchesObjects)
            && self.injector.lock().occurrences(phase_two) > ran_before
        {
            mutation::delete_invalid_objects(node.tables())?;
        }
        Ok(())
    }

    fn handle_boundary(
        &mut self,
        event: &Event,
        epoch: Epoch,
        oracle: &Oracle,
    ) -> Result<(), Finding> {
        let is_last = oracle.events.last() == Some(event);
        // Work that has been paused since the previous boundary resumes after this boundary, so no
        // new work is paused.
        let hold = self.epoch.hold.filter(|_| is_last && !self.held);
        self.injector.begin_boundary(hold);
        {
            let dangers = &mut self.injector.lock().dangers;
            let fatal_step = if is_last { self.epoch.fatal_step } else { None };
            dangers.reach(epoch, fatal_step);
            dangers.is_scarce_at_boundary = is_last && self.epoch.is_disk_scarce;
        }
        let node = self.node.as_mut().context(Stopped)?;
        if is_last && self.epoch.lags {
            self.chain.reach(Epoch(epoch.0 + 1));
        }
        if hold.is_some() || node.is_catching_up()? || self.chain.epoch() > epoch {
            self.excused = Some(epoch);
        }
        let latest = node.tables().latest_handled_event_index();
        let handled = self.runtime.block_on(async {
            match self.mutation {
                Some(mutation) => mutation.handle_boundary(node, event, epoch).await,
                None => node.handle(event).await,
            }
        });
        self.injector.end_boundary()?;
        self.injector.lock().dangers.require_harmless()?;
        let Handled::Boundary(boundary, outcome) = handled? else {
            return Err(Finding::internal("no boundary"));
        };
        self.judge(outcome, boundary.at, latest)?;
        self.injector.lock().stats.outcome(outcome);
        self.last = Some((epoch, outcome));
        if hold.is_some() && outcome == Outcome::Taken {
            // The checkpoint must be right as soon as the hook returns.
            self.held = true;
            self.until_held();
            self.injector.lock().require_process()?;
            return self.compare(oracle).map(drop);
        }
        match self.settle(oracle)? {
            Some(artifacts) if outcome == Outcome::Taken => self.check_tidy(&artifacts),
            _ => Ok(()),
        }
    }

    /// Waits until background work is paused at its planned step, or has ended.
    fn until_held(&self) {
        let Some(node) = &self.node else { return };
        let (mut held, mut idle) = (pin!(self.injector.held()), pin!(node.snapshots().idle()));
        self.runtime
            .block_on(poll_fn(|context| match held.as_mut().poll(context) {
                Poll::Pending => idle.as_mut().poll(context),
                ready => ready,
            }));
    }

    /// Waits for background work to end, and checks the invariants. Returns the artifacts if no
    /// fault was injected into that work, because only then must they pass `check_tidy`.
    fn settle(&mut self, oracle: &Oracle) -> Result<Option<Artifacts>, Finding> {
        self.injector.release();
        self.held = false;
        let node = self.node.as_mut().context(Stopped)?;
        self.runtime.block_on(node.snapshots().idle());
        let mut state = self.injector.lock();
        state.require_process()?;
        state.names.complete_all_steps();
        let injected = std::mem::take(&mut state.injected);
        drop(state);
        self.runtime.block_on(node.vote(vote::LIMIT))?;
        let artifacts = self.compare(oracle)?;
        Ok(Some(artifacts).filter(|_| injected == 0))
    }

    /// Starts the node, and waits until its hook has recovered from the previous run.
    fn start(&mut self, oracle: &Oracle) -> Result<(), Finding> {
        let mut state = self.injector.begin_start();
        if !self.is_left_alone && state.stats.sum(CRASHES) > 0 {
            state
                .planned_faults
                .extend(plan::fault_at_start(&mut self.rng));
        }
        drop(state);
        let opened = ReferenceNode::open_with(&self.dir, self.plan.config, self.instruments());
        self.injector.lock().require_process()?;
        self.node = Some(opened?);
        self.begin_requests()?;
        let hook = self.node.as_ref().context(Stopped)?.snapshots();
        self.runtime.block_on(async {
            hook.start();
            hook.idle().await;
        });
        self.injector.lock().is_starting = false;
        self.last = None;
        let acts = self.plan.config.blob_info_snapshot.enabled;
        match self.settle(oracle)? {
            Some(artifacts) if acts => self.check_tidy(&artifacts),
            _ => Ok(()),
        }
    }

    fn instruments(&self) -> Instruments {
        let (injector, watcher) = (Arc::clone(&self.injector), Arc::clone(&self.injector));
        Instruments {
            watch: Some(Box::new(move |point| watcher.at(point))),
            probe: Some(Arc::clone(&injector) as Arc<dyn Probe>),
            chain: Some(Arc::clone(&self.chain)),
            store: Some(Box::new(move |inner, tables| {
                let tables = tables.clone();
                Arc::new(FaultyStore {
                    inner,
                    tables,
                    injector,
                }) as Arc<dyn NodeStore>
            })),
        }
    }

    /// Stops the node, unless it has crashed already. After a power failure, also discards unsynced
    /// changes.
    pub(super) fn stop(&mut self) -> Result<(), Finding> {
        let is_killed = self.held || self.injector.lock().crashed.is_some();
        self.injector.kill();
        self.end_requests()?;
        if let Some(node) = self.node.take() {
            self.runtime.block_on(node.snapshots().idle());
        }
        self.held = false;
        let mut state = self.injector.lock();
        state.injected = 0;
        state.is_starting = false;
        if state.crashed == Some(Effect::PowerLoss) {
            state.power_failures += 1;
            state.names.power_failure(&mut self.rng)?;
            power::cut_newest_log(&self.dir, &mut self.rng)?;
        }
        if is_killed {
            state.dangers.note_kill();
        }
        if self.mutation == Some(Mutation::CrashesForgotten) {
            harm::remove_markers(&self.dir.join(DIRECTORY))?;
        }
        state.dangers.require_harmless()
    }

    /// Lets the hook find its disk nearly full. It must remove every checkpoint.
    fn fill_disk(&mut self, oracle: &Oracle) -> Result<(), Finding> {
        self.settle(oracle)?;
        let directory = self.dir.join(DIRECTORY);
        let has_checkpoint = || {
            let names = Artifacts::list(&directory).unwrap_or_default().names;
            names
                .iter()
                .any(|name| name.kind == ArtifactKind::Checkpoint)
        };
        if !self.plan.config.blob_info_snapshot.enabled || !has_checkpoint() {
            return Ok(());
        }

        let mut state = self.injector.lock();
        // After a failed removal, the watch would pause for longer than a test can wait.
        let planned_faults = std::mem::take(&mut state.planned_faults);
        state.dangers.fill_disk();
        let is_pending =
            |state: &mut State| has_checkpoint() && !state.dangers.has_seen_full_disk();
        let gate = &self.injector.gate;
        let waited = gate.wait_timeout_while(state, harm::WATCH_LIMIT, is_pending);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
        let node = self.node.as_ref().context(Stopped)?;
        self.runtime.block_on(node.snapshots().idle());
        if has_checkpoint() {
            return Err(Finding::Harm("kept a checkpoint on a full disk".to_owned()));
        }

        let left = Artifacts::list(&directory)?;
        let mut state = self.injector.lock();
        state.planned_faults = planned_faults;
        state.names.complete_all_steps();
        state.durable = state
            .durable
            .min(left.finished().map(|name| name.epoch).max());
        state.stats.add("checkpoints removed from a full disk", 1);
        Ok(())
    }

    fn do_upkeep(&mut self, upkeep: Upkeep, oracle: &Oracle) -> Result<(), Finding> {
        let node = self.node.as_ref().context(Stopped)?;
        let tables = node.tables();
        match upkeep {
            Upkeep::Flush => tables.flush(tables.families())?,
            Upkeep::FlushSome => {
                let parity = self.rng.random_range(0..2);
                let some = tables.families().into_iter().enumerate();
                tables.flush(some.filter(|(n, _)| n % 2 == parity).map(|(_, name)| name))?;
            }
            Upkeep::Compact => tables.compact()?,
            Upkeep::Release => drop(self.settle(oracle)?),
            Upkeep::FillDisk => self.fill_disk(oracle)?,
            Upkeep::Restart => {
                self.settle(oracle)?;
                self.stop()?;
                self.start(oracle)?;
            }
        }
        Ok(())
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        // Paused background work would block the runtime's shutdown.
        self.injector.kill();
        // Ignore errors of the clients, so that the original error is reported.
        let _ = self.end_requests();
    }
}
