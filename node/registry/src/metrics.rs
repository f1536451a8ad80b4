//! The Prometheus metrics of a registry. A scrape reads a copy of them, so it never waits for the registry's thread.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::{self, Counter, Gauge};
use tidelog_registry::Status;
use tidelog_service::metrics::{Exporter, Metric, Sample, encode, encode_metric, number};

#[derive(Clone, Copy, Debug, Default)]
pub struct Snapshot {
    status: Status,
    /// By the values of [`STATUS_CLASSES`].
    responses: [u64; 3],
}

const STATUS_CLASSES: [&str; 3] = ["2xx", "4xx", "5xx"];

type Source = fn(&Snapshot) -> Vec<Sample<'static>>;

const fn metric(name: &'static str, kind: MetricType, help: &'static str, source: Source) -> Metric<Source> {
    Metric { name, kind, labels: &[], help, source }
}

pub static METRICS: &[Metric<Source>] = &[
    metric("tidelog_registry_loaded", Gauge, "1 once the registry has read its topic to the end.", |it| {
        vec![number([], it.status.is_loaded.into())]
    }),
    metric(
        "tidelog_registry_read_only",
        Gauge,
        "1 if a problem with its topic keeps the registry from writing. The log has the remedy.",
        |it| vec![number([], it.status.is_read_only.into())],
    ),
    metric("tidelog_registry_subjects", Gauge, "Subjects, including the soft-deleted ones.", |it| {
        vec![number([], it.status.subjects as u64)]
    }),
    metric("tidelog_registry_schemas", Gauge, "Schema ids that resolve.", |it| {
        vec![number([], it.status.schemas as u64)]
    }),
    metric("tidelog_registry_responses_total", Counter, "Responses of the REST API: 2xx, 4xx or 5xx.", |it| {
        STATUS_CLASSES.into_iter().zip(it.responses).map(|(class, count)| number([class.into()], count)).collect()
    })
    .by(&["status"]),
    metric(
        "tidelog_registry_writes_total",
        Counter,
        "Transactions on the registry's topic: committed, or aborted and tried again. Concurrent requests share one.",
        |it| {
            let Status { committed_writes, aborted_writes, .. } = it.status;
            vec![number(["committed".into()], committed_writes), number(["aborted".into()], aborted_writes)]
        },
    )
    .by(&["result"]),
    metric(
        "tidelog_registry_skipped_records_total",
        Counter,
        "Records of the registry's topic whose key type is unknown or whose value is invalid.",
        |it| vec![number([], it.status.skipped_records)],
    ),
];

impl Collector for Snapshot {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        METRICS.iter().try_for_each(|metric| encode_metric(metric, (metric.source)(self), &mut encoder))
    }
}

/// A handle to the metrics of a registry.
#[derive(Clone, Debug, Default)]
pub struct Metrics(Arc<Mutex<Snapshot>>);

impl Metrics {
    fn lock(&self) -> MutexGuard<'_, Snapshot> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_status(&self, status: Status) {
        self.lock().status = status;
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.lock().status.is_loaded
    }

    pub(crate) fn count_response(&self, status: u16) {
        self.lock().responses[usize::from(status >= 400) + usize::from(status >= 500)] += 1;
    }

    pub(crate) fn text(&self) -> String {
        let snapshot = *self.lock();
        encode(snapshot)
    }
}

impl Exporter for Metrics {
    fn scrape(&self) -> Pin<Box<dyn Future<Output = Option<String>> + Send + '_>> {
        Box::pin(async { Some(self.text()) })
    }
}
