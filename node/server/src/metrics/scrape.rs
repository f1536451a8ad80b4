//! Serves scrapes without stalling the driver.
//!
//! The driver scans the broker in short slices, and each slice queues behind the messages that arrived meanwhile. Only
//! one scan runs at a time, however many clients scrape.

use std::sync::Arc;

use tidelog_broker::broker::{Metrics, MetricsScan};
use tidelog_service::metrics::encode;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::counters::Counters;
use super::table::Snapshot;
use crate::host::run_blocking;
use crate::inbox::{Inbox, Message};
use crate::limits::METRICS_SCAN_MAX;

/// Produces the body of `/metrics`.
#[derive(Debug)]
pub(crate) struct Scraper {
    inbox: Inbox,
    pub(crate) counters: Counters,
    connections_max: u64,
    /// When the latest scan started, and its result. Locked during a scan.
    latest: Mutex<Option<(Instant, Arc<str>)>>,
}

impl Scraper {
    pub(crate) fn new(inbox: Inbox, counters: Counters, connections_max: u32) -> Self {
        Self { inbox, counters, connections_max: connections_max.into(), latest: Mutex::new(None) }
    }

    /// Returns the metrics in the Prometheus text format. No value is older than this call.
    pub(crate) async fn scrape(&self) -> Arc<str> {
        let requested = Instant::now();
        let mut latest = self.latest.lock().await;
        // Scrapes that waited together share one scan.
        if let Some((_, text)) = latest.as_ref().filter(|(started, _)| *started > requested) {
            return Arc::clone(text);
        }
        let started = Instant::now();
        let worker = async { self.counters.worker.get()?.scrape().await };
        let (broker, worker) = tokio::join!(self.scan(requested + METRICS_SCAN_MAX), worker);
        let snapshot = Snapshot { node: self.counters.clone(), connections_max: self.connections_max, broker };
        // Thousands of series take milliseconds, during which this thread would serve no connection.
        let text: Arc<str> = run_blocking(move || (encode(snapshot) + &worker.unwrap_or_default()).into()).await;
        *latest = Some((started, Arc::clone(&text)));
        text
    }

    /// Returns `None` if the driver does not respond, or the scan is not complete by `deadline`.
    async fn scan(&self, deadline: Instant) -> Option<Metrics> {
        let mut scan = Box::<MetricsScan>::default();
        while !scan.is_complete() {
            if Instant::now() >= deadline {
                return None;
            }
            scan = self.inbox.query(|reply| Message::Metrics(scan, reply)).await?;
        }
        Some(scan.finish())
    }
}
