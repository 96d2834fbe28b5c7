//! Checks whether a snapshot is too old to restore. A restored node replays all events since its
//! snapshot, but the network stores only the events of its most recent epochs.

use snapshot_format::Epoch;

/// The number of epochs for which Mainnet and Testnet keep their events.
const ASSUMED_LENGTH: u32 = 53;

/// The epochs whose events the network still stores.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventWindow {
    pub(crate) current: Epoch,
    /// The number of these epochs; `None` if the chain does not report it.
    length: Option<u32>,
}

impl EventWindow {
    pub(crate) const fn of(chain: &snapshot_transport::ChainState) -> Self {
        Self {
            current: chain.epoch,
            length: chain.event_epochs,
        }
    }

    /// Explains why a node cannot resume from a snapshot of `epoch`. Returns `None` if the snapshot
    /// is recent enough.
    pub(crate) fn why_too_old(self, epoch: Epoch) -> Option<String> {
        let length = self.length.unwrap_or(ASSUMED_LENGTH);
        let age = self.current.0.saturating_sub(epoch.0);
        if age < length {
            return None;
        }

        let because = if self.length.is_some() {
            "because"
        } else {
            "assuming that"
        };
        Some(format!(
            "the events that the node must replay are no longer stored, {because} the network \
             keeps them for {length} epochs"
        ))
    }
}
