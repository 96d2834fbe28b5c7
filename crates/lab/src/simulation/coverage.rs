//! The states that the nodes with the guide's set-up must reach, so that their checks prove
//! something. Each state has a counter in the [`Statistics`].

use anyhow::{Result, ensure};

use super::report::Statistics;

/// Declares [`Reached`], and lists its variants with the names of their counters.
macro_rules! states {
    ($($state:ident => $name:literal,)+) => {
        #[derive(Clone, Copy, Debug)]
        pub(super) enum Reached {
            $($state,)+
        }

        const COUNTERS: &[&str] = &[$(concat!("states: ", $name),)+];
    };
}

states! {
    HookFile => "the hook returns the file",
    Checkpoint => "the hook takes a checkpoint before the node's writer",
    Fallback => "the node's writer steps in after a failure",
    ExistingFile => "a replayed boundary finds its file",
    LiveTimeout => "timeout in mode live",
    CheckpointTimeout => "timeout in mode checkpoint",
    HookEncodes => "the hook encodes the file",
    EncoderFallback => "the node's encoder steps in after a failure",
    EncodingTimeout => "timeout of the encoding",
    EncodingAbandoned => "the hook gives up the encoding after two crashes",
    StuckWorker => "a boundary finds the previous worker stuck",
    Rollback => "rollback to a backup",
    LaterFileAtBoundary => "a boundary finds a file of a later epoch",
    LaterFileAtStart => "startup finds a file of a later epoch",
    SwitchToLive => "switch to live",
    SwitchToCheckpoint => "switch to checkpoint",
    SwitchOff => "switch off",
    CheckpointAfterSwitch => "a checkpoint is left after a switch",
    ShutdownAtBoundary => "shutdown while the handler waits",
    ShutdownInBackground => "shutdown during background work",
    StartupOverlaps => "startup overlaps the node's writer",
    WorkerOverlaps => "a boundary's work overlaps the node's writer",
}

impl Statistics {
    pub(super) fn count_state(&mut self, state: Reached) {
        self.add(COUNTERS[state as usize], 1);
    }

    /// Fails if the nodes have never reached one of the states.
    pub fn require_all_states(&self) -> Result<()> {
        let mut missing = COUNTERS.to_vec();
        missing.retain(|name| !self.0.contains_key(*name));
        ensure!(
            missing.is_empty(),
            "no seed has reached {missing:?}; run more seeds, or make these states more likely"
        );
        Ok(())
    }
}
