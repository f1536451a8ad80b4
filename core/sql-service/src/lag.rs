//! Measures the lag of the queries that have no running task to report it: paused and failed ones, and those on Flink.

use std::collections::BTreeMap;
use std::task::{Poll, ready};

use tidelog_client::call::Output as _;
use tidelog_client::{Input, Offset, Operation};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_rest::service::SERVER_LOGIN;
use tidelog_sql::catalog::Query;
use tidelog_sql_connect::{Cluster, QueryState, QueryStatus};

use crate::access::{self, Offsets, Topics};
use crate::context::Context;
use crate::job::Job;

const INTERVAL: Duration = Duration::from_secs(5);

/// The topic, the partition and the next offset, for each partition of each input of a query.
type Positions = Vec<(String, u32, i64)>;

/// Returns whether the lag of a query is known only from its positions.
pub(crate) fn needs_measuring(query: &Query, status: &QueryStatus) -> bool {
    query.is_paused || query.plan.flink.is_some() || matches!(status.state, QueryState::Failed | QueryState::Restarting)
}

/// The positions of some queries, and the offsets of their inputs.
pub(crate) struct Measurement {
    pub(crate) offsets: Offsets,
    /// By the id of the query.
    positions: BTreeMap<String, Positions>,
}

impl Measurement {
    /// `topics` has the inputs of the queries.
    pub(crate) fn read(cx: &mut Context<'_>, cluster: &Cluster, topics: &Topics, queries: &[&Query]) -> Poll<Self> {
        let on_flink = queries.iter().filter(|query| query.plan.flink.is_some());
        let groups = on_flink.map(|query| Operation::GroupPositions { group: cluster.service().consumer_group(query) });
        // The ends are read last, so that they are not behind the positions.
        let mut groups = ready!(cx.run_all(SERVER_LOGIN, groups.collect())).into_iter();
        let inputs = queries.iter().flat_map(|query| &query.plan.inputs);
        let offsets = ready!(access::read_offsets(cx, inputs.filter_map(|input| topics.get(&input.source.topic))));
        let mut all = BTreeMap::new();
        for query in queries {
            let mut positions = cluster.status(query).positions;
            if query.plan.flink.is_some() {
                let Some(Ok(found)) = groups.next().map(Vec::<(String, i32, Offset)>::from_result) else { continue };
                positions.extend(found.into_iter().map(|(topic, index, at)| (topic, index.cast_unsigned(), at.0)));
            }
            let committed = positions.len();
            for (index, input) in query.plan.inputs.iter().enumerate() {
                let topic = &input.source.topic;
                for partition in 0..topics.get(topic).map_or(0, |topic| topic.partitions.len() as u32) {
                    if !positions[..committed].iter().any(|(known, number, _)| known == topic && *number == partition) {
                        let oldest = offsets.get(&(topic.clone(), partition as i32)).map_or(0, |range| range.start.0);
                        let start = cluster.start_offset(query, index, partition).unwrap_or(oldest);
                        positions.push((topic.clone(), partition, start));
                    }
                }
            }
            all.insert(query.id.clone(), positions);
        }
        Poll::Ready(Self { offsets, positions: all })
    }

    /// Completes the status of a query that has been measured. A partition without a commit is at the query's start.
    pub(crate) fn apply(&self, query: &Query, status: &mut QueryStatus) {
        let Some(positions) = self.positions.get(&query.id).filter(|positions| !positions.is_empty()) else { return };
        let lag = |(topic, partition, offset): &(String, u32, i64)| {
            let log = self.offsets.get(&(topic.clone(), *partition as i32))?;
            Some(log.end.0.saturating_sub(log.start.0.max(*offset)).max(0).unsigned_abs())
        };
        status.lag = positions.iter().map(lag).sum::<Option<u64>>().or(status.lag);
        status.positions.clone_from(positions);
    }
}

/// Keeps the measurement for the metrics recent.
#[derive(Default)]
pub(crate) struct LagMeter {
    next_at: Instant,
    /// The state that the measurement in progress is for.
    cluster: Option<Cluster>,
}

impl Job for LagMeter {
    fn advance(&mut self, cx: &mut Context<'_>, _: Option<&Input>) -> Poll<()> {
        while cx.has_reached(self.next_at) {
            let cluster = self.cluster.get_or_insert_with(|| cx.cluster().clone());
            let own = cluster.own_queries().filter(|(query, status)| needs_measuring(query, status));
            let queries: Vec<&Query> = own.map(|(query, _)| query).collect();
            let inputs = queries.iter().flat_map(|query| &query.plan.inputs).map(|input| &*input.source.topic);
            let topics = if queries.is_empty() { None } else { ready!(Topics::describe(cx, inputs)).ok() };
            cx.shared.lags = match topics {
                Some(topics) => Some(ready!(Measurement::read(cx, cluster, &topics, &queries))),
                None => None,
            };
            cx.forget();
            *self = Self { next_at: cx.now.mono + INTERVAL, cluster: None };
        }
        Poll::Pending
    }
}
