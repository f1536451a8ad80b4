//! The channel through which scrapes reach a Connect worker.

use std::pin::Pin;

use tidelog_connect::TaskStatus;
use tidelog_service::metrics::Exporter;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::table::{NamedStores, encode_tasks};
use crate::host::run_blocking;
use crate::limits::HEALTH_WAIT_MAX;

/// The scrapes that wait for a worker. The worker responds to each with the status of its tasks.
pub(crate) type Scrapes = mpsc::UnboundedReceiver<oneshot::Sender<Vec<TaskStatus>>>;

/// Reads the tasks of a worker, for its REST listener and for the admin port of a broker in the same process.
#[derive(Clone, Debug)]
pub struct WorkerScraper {
    requests: mpsc::UnboundedSender<oneshot::Sender<Vec<TaskStatus>>>,
    stores: NamedStores,
}

impl WorkerScraper {
    pub(crate) fn new(stores: NamedStores) -> (Self, Scrapes) {
        let (requests, scrapes) = mpsc::unbounded_channel();
        (Self { requests, stores }, scrapes)
    }
}

impl Exporter for WorkerScraper {
    fn scrape(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>> {
        Box::pin(async {
            let (reply, tasks) = oneshot::channel();
            self.requests.send(reply).ok()?;
            let tasks = timeout(HEALTH_WAIT_MAX, tasks).await.ok()?.ok()?;
            let stores = self.stores.clone();
            Some(run_blocking(move || encode_tasks(tasks, stores)).await)
        })
    }
}
