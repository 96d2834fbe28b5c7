//! Probes that record, fail or pause the hook's work.
//!
//! The hook calls its [`Probe`] before each [`Step`] on disk, such as a write or a rename. If the
//! probe returns an error, the step fails with that error.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};

use node_hook::{Probe, Step};

/// A probe that calls a closure at each step.
pub(crate) struct FnProbe<F>(pub(crate) F);

impl<F: Fn(Step, &Path) -> io::Result<()> + Send + Sync + 'static> Probe for FnProbe<F> {
    fn step(&self, step: Step, path: &Path) -> io::Result<()> {
        (self.0)(step, path)
    }
}

/// A probe that records all steps, and can inject failures.
#[derive(Default)]
pub(crate) struct Recorder {
    recorded: Mutex<Vec<(Step, PathBuf)>>,
    plan: Mutex<FaultPlan>,
}

#[derive(Default)]
enum FaultPlan {
    #[default]
    Succeed,
    /// Fails this step the given number of times.
    Fail(Step, u32),
    /// Simulates a crash: the step with this index and all later steps fail.
    CrashAt(usize),
}

impl Recorder {
    pub(crate) fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Returns a recorder that fails the first `times` occurrences of `step`.
    pub(crate) fn failing(step: Step, times: u32) -> Arc<Self> {
        let recorder = Self::new();
        *recorder.plan.lock().expect("no panic") = FaultPlan::Fail(step, times);
        recorder
    }

    /// Returns a recorder that simulates a crash by failing every step from index `at` on.
    pub(crate) fn crashing_at(at: usize) -> Arc<Self> {
        let recorder = Self::new();
        *recorder.plan.lock().expect("no panic") = FaultPlan::CrashAt(at);
        recorder
    }

    pub(crate) fn recorded(&self) -> Vec<(Step, PathBuf)> {
        self.recorded.lock().expect("no panic").clone()
    }

    /// Returns the recorded steps, each with the file name of its path.
    pub(crate) fn steps(&self) -> Vec<(Step, String)> {
        let name = |path: PathBuf| -> String {
            let name = path.file_name().expect("a name").to_str().expect("text");
            name.to_owned()
        };
        let recorded = self.recorded().into_iter();
        recorded.map(|(step, path)| (step, name(path))).collect()
    }

    /// Returns how often `step` was recorded.
    pub(crate) fn count(&self, step: Step) -> usize {
        self.recorded()
            .iter()
            .filter(|(recorded, _)| *recorded == step)
            .count()
    }
}

impl Probe for Recorder {
    fn step(&self, step: Step, path: &Path) -> io::Result<()> {
        let mut recorded = self.recorded.lock().expect("no panic");
        let number = recorded.len();
        recorded.push((step, path.to_path_buf()));
        let fails = match &mut *self.plan.lock().expect("no panic") {
            FaultPlan::Succeed => false,
            FaultPlan::Fail(_, 0) => false,
            FaultPlan::Fail(failing, times) => {
                let fails = *failing == step;
                *times -= u32::from(fails);
                fails
            }
            FaultPlan::CrashAt(at) => number >= *at,
        };
        if fails {
            return Err(io::Error::other("injected"));
        }
        Ok(())
    }
}

/// A probe that blocks the first thread to reach `step`, until the test opens the gate.
pub(crate) struct Gate {
    step: Step,
    /// Signals that a thread has reached the gate. `None` once that has happened.
    reached: Mutex<Option<Sender<()>>>,
    resume: Mutex<Receiver<()>>,
    /// Reports every step that follows the blocked one, on any thread.
    later_steps: Sender<Step>,
}

/// The test's handle to a [`Gate`].
pub(crate) struct GateKeeper {
    reached: Receiver<()>,
    resume: Sender<()>,
    later_steps: Receiver<Step>,
}

impl Gate {
    pub(crate) fn at(step: Step) -> (Arc<Self>, GateKeeper) {
        let (reached_sender, reached_receiver) = mpsc::channel();
        let (resume_sender, resume_receiver) = mpsc::channel();
        let (step_sender, step_receiver) = mpsc::channel();
        let gate = Self {
            step,
            reached: Mutex::new(Some(reached_sender)),
            resume: Mutex::new(resume_receiver),
            later_steps: step_sender,
        };
        let keeper = GateKeeper {
            reached: reached_receiver,
            resume: resume_sender,
            later_steps: step_receiver,
        };
        (Arc::new(gate), keeper)
    }
}

impl GateKeeper {
    /// Waits until a thread is blocked at the gate.
    pub(crate) fn wait(&self) {
        self.reached.recv().expect("somebody comes");
    }

    /// Lets the blocked thread continue.
    pub(crate) fn open(&self) {
        self.resume.send(()).expect("somebody waits");
    }

    /// Waits until the hook reports `step`. Only steps after the gate was reached count.
    pub(crate) fn wait_for(&self, step: Step) {
        while self.later_steps.recv().expect("somebody is at work") != step {}
    }

    /// Takes the steps that the hook has reported since the gate was reached.
    pub(crate) fn later_steps(&self) -> Vec<Step> {
        self.later_steps.try_iter().collect()
    }
}

impl Probe for Gate {
    fn step(&self, step: Step, _: &Path) -> io::Result<()> {
        let mut reached = self.reached.lock().expect("no panic");
        if reached.is_none() {
            // The test may have dropped its `GateKeeper`.
            let _ = self.later_steps.send(step);
            return Ok(());
        }
        if step != self.step {
            return Ok(());
        }
        let sender = reached.take().expect("not none");
        // Release the lock, so that other threads can pass while this one is blocked.
        drop(reached);
        sender.send(()).expect("the keeper is there");
        let resumed = self.resume.lock().expect("no panic").recv();
        resumed.expect("told to go on");
        Ok(())
    }
}
