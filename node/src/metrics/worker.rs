//! The channel through which scrapes reach a Connect worker.

use tidelog_core::connect::TaskStatus;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::limits::HEALTH_WAIT_MAX;

/// The scrapes that wait for a worker. The worker responds to each with the status of its tasks.
pub(crate) type Scrapes = mpsc::UnboundedReceiver<oneshot::Sender<Vec<TaskStatus>>>;

/// Reads the tasks of a worker, for its REST listener and for the admin port of a broker in the same process.
#[derive(Clone, Debug)]
pub(crate) struct WorkerScraper(mpsc::UnboundedSender<oneshot::Sender<Vec<TaskStatus>>>);

impl WorkerScraper {
    #[cfg_attr(madsim, allow(dead_code, reason = "simulated nodes have no worker"))]
    pub(crate) fn new() -> (Self, Scrapes) {
        let (sender, scrapes) = mpsc::unbounded_channel();
        (Self(sender), scrapes)
    }

    /// Returns `None` if the worker does not respond.
    pub(super) async fn tasks(&self) -> Option<Vec<TaskStatus>> {
        let (reply, tasks) = oneshot::channel();
        self.0.send(reply).ok()?;
        timeout(HEALTH_WAIT_MAX, tasks).await.ok()?.ok()
    }
}
