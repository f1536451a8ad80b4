//! The Prometheus metrics of a server.

use std::sync::Arc;

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use tidelog_rest_server::metrics::{ServiceMetrics, Snapshot, Source, metric, responses};
use tidelog_service::metrics::{Metric, Sample, number};
use tidelog_sql_connect::{QueryState, QueryStatus};
use tidelog_sql_service::Status;

pub(crate) type Metrics = ServiceMetrics<Values>;

const STATES: [(QueryState, &str); 5] = [
    (QueryState::Starting, "starting"),
    (QueryState::Running, "running"),
    (QueryState::Paused, "paused"),
    (QueryState::Restarting, "restarting"),
    (QueryState::Failed, "failed"),
];

#[derive(Clone, Default)]
pub struct Values {
    pub(crate) service: Status,
    /// The persistent queries of this server, each with its id.
    pub(crate) queries: Arc<[(String, QueryStatus)]>,
}

fn per_query(snapshot: &Snapshot<Values>, value: fn(&QueryStatus) -> Option<u64>) -> Vec<Sample<'static>> {
    let queries = snapshot.status.queries.iter();
    queries.filter_map(|(id, status)| Some(number([id.clone().into()], value(status)?))).collect()
}

fn per_query_and<I: IntoIterator<Item = (String, u64)>>(
    snapshot: &Snapshot<Values>,
    values: impl Fn(&QueryStatus) -> I,
) -> Vec<Sample<'static>> {
    let samples = |(id, status): &(String, QueryStatus)| {
        values(status)
            .into_iter()
            .map(|(label, value)| number([id.clone().into(), label.into()], value))
            .collect::<Vec<_>>()
    };
    snapshot.status.queries.iter().flat_map(samples).collect()
}

pub static METRICS: &[Metric<Source<Values>>] = &[
    responses("tidelog_sql_responses_total"),
    metric::<Values>("tidelog_sql_transient_queries", Gauge, "Running queries of clients: push or pull.", |it| {
        let Status { push_queries, pull_queries, .. } = it.status.service;
        vec![number(["push".into()], push_queries as u64), number(["pull".into()], pull_queries as u64)]
    })
    .by(&["kind"]),
    metric::<Values>("tidelog_sql_table_copies", Gauge, "Local copies of tables for pull queries.", |it| {
        vec![number([], it.status.service.table_copies as u64)]
    }),
    metric::<Values>("tidelog_sql_returned_rows_total", Counter, "Rows of push and pull queries.", |it| {
        vec![number([], it.status.service.returned_rows)]
    }),
    metric::<Values>("tidelog_sql_inserted_rows_total", Counter, "Rows that clients have inserted.", |it| {
        vec![number([], it.status.service.inserted_rows)]
    }),
    metric::<Values>(
        "tidelog_sql_query_state",
        Gauge,
        "1 for the state of a persistent query, and 0 for the others: starting, running, paused, restarting or failed.",
        |it| per_query_and(it, |query| STATES.map(|(state, name)| (name.to_owned(), u64::from(query.state == state)))),
    )
    .by(&["query", "state"]),
    metric::<Values>("tidelog_sql_query_lag", Gauge, "The offsets that a query has yet to process.", |it| {
        per_query(it, |query| query.lag)
    })
    .by(&["query"]),
    metric::<Values>(
        "tidelog_sql_query_state_bytes",
        Gauge,
        "The size of the keys and values of a query's state.",
        |it| per_query(it, |query| Some(query.state_bytes)),
    )
    .by(&["query"]),
    metric::<Values>("tidelog_sql_query_read_records_total", Counter, "Records that a query has processed.", |it| {
        per_query(it, |query| Some(query.counters.read))
    })
    .by(&["query"]),
    metric::<Values>("tidelog_sql_query_written_records_total", Counter, "Records that a query has committed.", |it| {
        per_query(it, |query| Some(query.counters.written))
    })
    .by(&["query"]),
    metric::<Values>(
        "tidelog_sql_query_errors_total",
        Counter,
        "The error records of a query, by their problem.",
        |it| per_query_and(it, |query| query.counters.errors.clone()),
    )
    .by(&["query", "problem"]),
    metric::<Values>(
        "tidelog_sql_query_watermark_timestamp_seconds",
        Gauge,
        "The time up to which a query's windows have closed.",
        |it| per_query(it, |query| u64::try_from(query.watermark? / 1_000).ok()),
    )
    .by(&["query"]),
    metric::<Values>(
        "tidelog_sql_query_slowest_partition",
        Gauge,
        "The partition of this topic that holds back a query's watermark.",
        |it| per_query_and(it, |query| query.slowest.clone().map(|(topic, partition)| (topic, partition.into()))),
    )
    .by(&["query", "topic"]),
];
