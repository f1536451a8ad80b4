//! The channel through which scrapes reach a Connect worker.

use std::pin::Pin;

use tidelog_connect::TaskStatus;
use tidelog_service::metrics::Exporter;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::table::encode_tasks;
use crate::host::run_blocking;
use crate::limits::HEALTH_WAIT_MAX;

/// The scrapes that wait for a worker. The worker responds to each with the status of its tasks.
pub(crate) type Scrapes = mpsc::UnboundedReceiver<oneshot::Sender<Vec<TaskStatus>>>;

/// Reads the tasks of a worker, for its REST listener and for the admin port of a broker in the same process.
#[derive(Clone, Debug)]
pub struct WorkerScraper(mpsc::UnboundedSender<oneshot::Sender<Vec<TaskStatus>>>);

impl WorkerScraper {
    pub(crate) fn new() -> (Self, Scrapes) {
        let (sender, scrapes) = mpsc::unbounded_channel();
        (Self(sender), scrapes)
    }
}

impl Exporter for WorkerScraper {
    fn scrape(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>> {
        Box::pin(async {
            let (reply, tasks) = oneshot::channel();
            self.0.send(reply).ok()?;
            let tasks = timeout(HEALTH_WAIT_MAX, tasks).await.ok()?.ok()?;
            Some(run_blocking(move || encode_tasks(tasks)).await)
        })
    }
}
