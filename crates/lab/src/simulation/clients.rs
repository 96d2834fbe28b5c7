//! Simulated clients, which make a node store blob metadata concurrently with its event processing.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{io, panic};

use anyhow::Result;
use snapshot_format::Epoch;

use crate::node::tables::Tables;

/// The time between two requests. Without a pause, the merge operands of a row would pile up.
const PAUSE: Duration = Duration::from_micros(100);

/// The thread on which a node answers the requests of clients.
#[derive(Debug)]
pub(super) struct Clients {
    thread: JoinHandle<Result<()>>,
    /// Dropping the sender ends the requests. Nothing is ever sent.
    stop_sender: Sender<()>,
}

impl Clients {
    pub(super) fn new(tables: Tables) -> io::Result<Self> {
        let (stop_sender, stop_receiver) = mpsc::channel();
        let thread = thread::Builder::new().spawn(move || {
            // Pauses, and returns `false` if the clients must stop.
            let wait_for_next_request =
                || stop_receiver.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout);
            while wait_for_next_request() {
                // Nothing has expired in epoch 0, so this selects every blob that has an object.
                let blobs = tables.blobs(|info| info.is_registered_at(Epoch(0)))?;
                for blob_id in blobs.iter().take_while(|_| wait_for_next_request()) {
                    tables.store_metadata(blob_id)?;
                }
            }
            Ok(())
        })?;
        Ok(Self {
            thread,
            stop_sender,
        })
    }

    /// Waits until the current request has ended and the thread has dropped its clone of the
    /// tables.
    pub(super) fn stop(self) -> Result<()> {
        drop(self.stop_sender);
        let joined = self.thread.join();
        joined.unwrap_or_else(|panic| panic::resume_unwind(panic))
    }
}
