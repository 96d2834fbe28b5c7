//! The epochs whose events a network still stores, and from which a node can therefore resume.

use snapshot_format::Epoch;

/// The number of epochs for which Mainnet and Testnet keep their events.
const ASSUMED_LENGTH: u32 = 53;

#[derive(Clone, Copy, Debug)]
pub(crate) struct EventWindow {
    pub(crate) current: Epoch,
    /// In epochs; `None` if the chain's answer does not show it.
    length: Option<u32>,
}

impl EventWindow {
    pub(crate) const fn of(chain: &snapshot_transport::ChainState) -> Self {
        Self {
            current: chain.epoch,
            length: chain.event_epochs,
        }
    }

    /// Why a node cannot resume from a snapshot of `epoch`, if that is too old.
    pub(crate) fn why_too_old(self, epoch: Epoch) -> Option<String> {
        let length = self.length.unwrap_or(ASSUMED_LENGTH);
        if self.current.0.saturating_sub(epoch.0) < length {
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
