//! A [`NodeStore`], the hook's interface to the database, that fails, panics or hangs on demand.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};

use node_hook::{Need, NodeStore, NodeView, StoreError};

/// The behavior of one method of a [`FaultyStore`].
pub(crate) enum Act {
    /// Calls the real store.
    Pass,
    Fail,
    Panic,
    /// Leaves a partial checkpoint and fails.
    FailHalfway,
    /// Blocks until [`HangControl::resume`] is called. Only one call hangs, and later calls pass.
    Hang,
}

/// Wraps a real store, and injects faults into its methods.
pub(crate) struct FaultyStore {
    real: Arc<dyn NodeStore>,
    index: Mutex<Act>,
    checkpoint: Mutex<Act>,
    view: Mutex<Act>,
    flush: Mutex<Act>,
    flushes: AtomicUsize,
    reached: Sender<()>,
    resume: Mutex<Receiver<Act>>,
}

/// The test's handle to a call that hangs in a [`FaultyStore`].
pub(crate) struct HangControl {
    reached: Receiver<()>,
    resume: Sender<Act>,
}

impl HangControl {
    /// Waits until a call hangs.
    pub(crate) fn wait(&self) {
        self.reached.recv().expect("a call");
    }

    /// Resumes the hanging call, which then behaves as `act` specifies.
    pub(crate) fn resume(&self, act: Act) {
        self.resume.send(act).expect("a call hangs");
    }
}

impl FaultyStore {
    pub(crate) fn new(real: Arc<dyn NodeStore>) -> (Arc<Self>, HangControl) {
        let (reached_sender, reached_receiver) = mpsc::channel();
        let (resume_sender, resume_receiver) = mpsc::channel();
        let store = Self {
            real,
            index: Mutex::new(Act::Pass),
            checkpoint: Mutex::new(Act::Pass),
            view: Mutex::new(Act::Pass),
            flush: Mutex::new(Act::Pass),
            flushes: AtomicUsize::new(0),
            reached: reached_sender,
            resume: Mutex::new(resume_receiver),
        };
        let hanging = HangControl {
            reached: reached_receiver,
            resume: resume_sender,
        };
        (Arc::new(store), hanging)
    }

    /// Sets the behavior of `latest_handled_event_index`.
    pub(crate) fn on_index(&self, act: Act) {
        *self.index.lock().expect("no panic") = act;
    }

    /// Sets the behavior of `create_checkpoint`.
    pub(crate) fn on_checkpoint(&self, act: Act) {
        *self.checkpoint.lock().expect("no panic") = act;
    }

    /// Sets the behavior of `with_view`.
    pub(crate) fn on_view(&self, act: Act) {
        *self.view.lock().expect("no panic") = act;
    }

    /// Sets the behavior of `begin_flush`.
    pub(crate) fn on_flush(&self, act: Act) {
        *self.flush.lock().expect("no panic") = act;
    }

    /// Returns the number of calls to `begin_flush`.
    pub(crate) fn flushes(&self) -> usize {
        self.flushes.load(Ordering::Relaxed)
    }

    fn act<T>(
        &self,
        act: &Act,
        call_real: impl FnOnce() -> Result<T, StoreError>,
        leave_partial: impl FnOnce(),
    ) -> Result<T, StoreError> {
        match act {
            Act::Pass => call_real(),
            Act::Fail => Err(StoreError::new("do it", "the store will not")),
            Act::Panic => panic!("the store panics"),
            Act::FailHalfway => {
                leave_partial();
                Err(StoreError::new("do it", "the store stopped half-way"))
            }
            Act::Hang => {
                self.reached.send(()).expect("somebody waits");
                let act = self.resume.lock().expect("no panic").recv();
                self.act(&act.expect("told"), call_real, leave_partial)
            }
        }
    }
}

/// Returns the behavior for the current call, and resets `Hang` to `Pass`.
fn next_act(act: &Mutex<Act>) -> Act {
    let mut act = act.lock().expect("no panic");
    match *act {
        Act::Pass => Act::Pass,
        Act::Fail => Act::Fail,
        Act::Panic => Act::Panic,
        Act::FailHalfway => Act::FailHalfway,
        Act::Hang => std::mem::replace(&mut *act, Act::Pass),
    }
}

impl NodeStore for FaultyStore {
    fn check(&self, need: Need<'_>) -> Result<(), StoreError> {
        self.real.check(need)
    }

    fn begin_flush(&self, should_continue: &dyn Fn() -> bool) -> Result<(), StoreError> {
        self.flushes.fetch_add(1, Ordering::Relaxed);
        let act = next_act(&self.flush);
        self.act(&act, || self.real.begin_flush(should_continue), || {})
    }

    fn create_checkpoint(&self, path: &Path) -> Result<(), StoreError> {
        let leave_partial = || {
            std::fs::create_dir(path).expect("made");
            std::fs::write(path.join("CURRENT"), "MANIFEST-000001\n").expect("written");
            // RocksDB leaves such a temporary directory if it is killed during a checkpoint.
            std::fs::create_dir(path.with_extension("tmp")).expect("made");
        };
        let act = next_act(&self.checkpoint);
        self.act(&act, || self.real.create_checkpoint(path), leave_partial)
    }

    fn latest_handled_event_index(&self) -> Result<Option<u64>, StoreError> {
        let act = next_act(&self.index);
        self.act(&act, || self.real.latest_handled_event_index(), || {})
    }

    fn with_view(&self, use_view: &mut dyn FnMut(&dyn NodeView)) -> Result<(), StoreError> {
        let act = next_act(&self.view);
        self.act(&act, || self.real.with_view(use_view), || {})
    }
}
