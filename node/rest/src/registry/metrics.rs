//! The Prometheus metrics of a registry.

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use tidelog_registry::Status;
use tidelog_service::metrics::{Metric, number};

use crate::metrics::{ServiceMetrics, Source, metric, responses};

pub(super) type Metrics = ServiceMetrics<Status>;

pub static METRICS: &[Metric<Source<Status>>] = &[
    metric::<Status>("tidelog_registry_loaded", Gauge, "1 once the registry has read its topic to the end.", |it| {
        vec![number([], it.status.is_loaded.into())]
    }),
    metric::<Status>(
        "tidelog_registry_read_only",
        Gauge,
        "1 if a problem with its topic keeps the registry from writing. The log has the remedy.",
        |it| vec![number([], it.status.is_read_only.into())],
    ),
    metric::<Status>("tidelog_registry_subjects", Gauge, "Subjects, including the soft-deleted ones.", |it| {
        vec![number([], it.status.subjects as u64)]
    }),
    metric::<Status>("tidelog_registry_schemas", Gauge, "Schema ids that resolve.", |it| {
        vec![number([], it.status.schemas as u64)]
    }),
    responses("tidelog_registry_responses_total"),
    metric::<Status>(
        "tidelog_registry_writes_total",
        Counter,
        "Transactions on the registry's topic: committed, or aborted and tried again. Concurrent requests share one.",
        |it| {
            let Status { committed_writes, aborted_writes, .. } = it.status;
            vec![number(["committed".into()], committed_writes), number(["aborted".into()], aborted_writes)]
        },
    )
    .by(&["result"]),
    metric::<Status>(
        "tidelog_registry_skipped_records_total",
        Counter,
        "Records of the registry's topic whose key type is unknown or whose value is invalid.",
        |it| vec![number([], it.status.skipped_records)],
    ),
];
