//! The Prometheus metrics of a proxy.

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use tidelog_proxy::Status;
use tidelog_service::metrics::{Metric, number};

use crate::metrics::{ServiceMetrics, Source, metric, responses};

pub(super) type Metrics = ServiceMetrics<Status>;

pub static METRICS: &[Metric<Source<Status>>] = &[
    responses("tidelog_proxy_responses_total"),
    metric::<Status>(
        "tidelog_proxy_produced_records_total",
        Counter,
        "Records of produce requests: acknowledged or failed. A request that cannot be parsed has none.",
        |it| {
            let Status { produced_records, failed_records, .. } = it.status;
            vec![number(["acknowledged".into()], produced_records), number(["failed".into()], failed_records)]
        },
    )
    .by(&["result"]),
    metric::<Status>(
        "tidelog_proxy_buffered_bytes",
        Gauge,
        "The size of the produce requests that wait for the brokers.",
        |it| vec![number([], it.status.buffered_bytes as u64)],
    ),
    metric::<Status>("tidelog_proxy_fetched_records_total", Counter, "Records in responses to consumers.", |it| {
        vec![number([], it.status.fetched_records)]
    }),
    metric::<Status>(
        "tidelog_proxy_rewinds_total",
        Counter,
        "Responses to consumers that could not be sent, so that the next fetch repeats their records.",
        |it| vec![number([], it.status.rewinds)],
    ),
    metric::<Status>("tidelog_proxy_consumers", Gauge, "Consumer instances.", |it| {
        vec![number([], it.status.instances as u64)]
    }),
    metric::<Status>(
        "tidelog_proxy_expired_consumers_total",
        Counter,
        "Consumer instances that were deleted because they were idle.",
        |it| vec![number([], it.status.expired_instances)],
    ),
];
