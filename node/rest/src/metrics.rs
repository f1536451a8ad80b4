//! The Prometheus metrics of a service. A scrape reads a copy of them, so it never waits for the service's thread.

use std::fmt::{self, Debug};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use tidelog_service::metrics::{Exporter, Metric, Sample, encode, encode_metric, number};

const STATUS_CLASSES: [&str; 3] = ["2xx", "4xx", "5xx"];

/// `S` holds the values that the service's state machine reports.
#[derive(Clone, Copy, Debug, Default)]
pub struct Snapshot<S> {
    pub status: S,
    /// By the values of [`STATUS_CLASSES`].
    responses: [u64; 3],
}

pub type Source<S> = fn(&Snapshot<S>) -> Vec<Sample<'static>>;

/// Defines a metric without labels.
pub const fn metric<S>(
    name: &'static str,
    kind: MetricType,
    help: &'static str,
    source: Source<S>,
) -> Metric<Source<S>> {
    Metric { name, kind, labels: &[], help, source }
}

/// Defines the number of responses, with the class of their status as the label.
pub const fn responses<S>(name: &'static str) -> Metric<Source<S>> {
    let help = "Responses of the REST API: 2xx, 4xx or 5xx.";
    let source: Source<S> = |snapshot| {
        STATUS_CLASSES.into_iter().zip(snapshot.responses).map(|(class, count)| number([class.into()], count)).collect()
    };
    metric(name, MetricType::Counter, help, source).by(&["status"])
}

/// A handle to the metrics of a service.
#[derive(Clone)]
pub struct ServiceMetrics<S: 'static> {
    table: &'static [Metric<Source<S>>],
    snapshot: Arc<Mutex<Snapshot<S>>>,
}

impl<S: Clone + Default + Send> ServiceMetrics<S> {
    pub fn new(table: &'static [Metric<Source<S>>]) -> Self {
        Self { table, snapshot: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Snapshot<S>> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn status(&self) -> S {
        self.lock().status.clone()
    }

    pub fn set_status(&self, status: S) {
        self.lock().status = status;
    }

    pub(crate) fn count_response(&self, status: u16) {
        self.lock().responses[usize::from(status >= 400) + usize::from(status >= 500)] += 1;
    }

    pub(crate) fn text(&self) -> String {
        encode(self.clone())
    }
}

impl<S> Debug for ServiceMetrics<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceMetrics").finish_non_exhaustive()
    }
}

impl<S: Clone + Default + Send> Collector for ServiceMetrics<S> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let snapshot = self.lock().clone();
        self.table.iter().try_for_each(|metric| encode_metric(metric, (metric.source)(&snapshot), &mut encoder))
    }
}

impl<S: Clone + Default + Send> Exporter for ServiceMetrics<S> {
    fn scrape(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>> {
        Box::pin(async { Some(self.text()) })
    }
}
