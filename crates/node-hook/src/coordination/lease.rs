//! Tracks the jobs that use the node's database (its [`NodeStore`]), so that the hook's shutdown
//! can wait until they have all released it.

use std::ops::Deref;
use std::sync::{Arc, Mutex};

use snapshot_store::node::NodeStore;
use tokio::sync::watch;

use crate::error::{HookError, Result};
use crate::panics::lock;

/// The hook's only handle of the node's store. Jobs borrow it through a [`Lease`].
pub(crate) struct SharedStore {
    /// `None` after [`release`](Self::release).
    store: Mutex<Option<Arc<dyn NodeStore>>>,
    /// Counts the leases, each of which holds a receiver. Nothing is ever sent.
    leases: watch::Sender<()>,
}

pub(crate) struct Lease {
    store: Arc<dyn NodeStore>,
    /// Fields are dropped in order, so the lease ends only after the store is dropped.
    _counted: watch::Receiver<()>,
}

impl SharedStore {
    pub(crate) fn new(store: Arc<dyn NodeStore>) -> Self {
        Self {
            store: Mutex::new(Some(store)),
            leases: watch::Sender::default(),
        }
    }

    pub(crate) fn lease(&self) -> Result<Lease> {
        let store = lock(&self.store);
        Ok(Lease {
            store: store.clone().ok_or(HookError::ShutDown)?,
            _counted: self.leases.subscribe(),
        })
    }

    /// Drops the handle, and waits until all leases have ended.
    pub(crate) async fn release(&self) {
        let store = lock(&self.store).take();
        drop(store);
        self.leases.closed().await;
    }
}

impl Deref for Lease {
    type Target = dyn NodeStore;

    fn deref(&self) -> &Self::Target {
        &*self.store
    }
}
