//! The workload of a cluster of Connect workers, and the faults that are aimed at the workers.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{LivenessCheck, SECOND, Scenario};
use crate::random::streams;

/// The share of runs that have a cluster of workers, among those that can.
const CLUSTER_PER_MILLE: u64 = 170;

/// A cluster of distributed Connect workers. Durations are in microseconds, and zero disables a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConnectClusterSpec {
    /// The number of workers.
    pub workers: u32,
    /// The workers' `session.timeout.ms`.
    pub session: u64,
    /// The workers' `scheduled.rebalance.max.delay.ms`.
    pub reassign_delay: u64,
    /// The workers' `task.shutdown.graceful.timeout.ms`.
    pub grace: u64,
    /// The request timeout of the workers' Kafka clients. Zero selects the default.
    pub request_timeout: u64,
    /// The `transaction.boundary` of an exactly-once source. `None` selects at-least-once delivery.
    pub exactly_once: Option<TransactionBoundary>,
    /// The `segment.ms` of the internal topics, after which their records can be compacted. Zero selects the default.
    pub compact_after: u64,
    /// The `delete.retention.ms` of the internal topics. Zero selects the default. Workers measure this time with their
    /// own clocks, so it must be zero if the clocks of brokers leap or those of workers stand still.
    pub tombstone_retention: u64,
    /// [`TransactionSettings::id_expiration`](tidelog_broker::broker::TransactionSettings::id_expiration). Zero selects
    /// the default.
    pub id_expiration: u64,
    /// Whether the last worker lacks the class of the idle connectors.
    pub missing_class: bool,
    /// The mean time between two writes to the source system.
    pub row_pause: u64,
    /// The mean time between two REST requests for the source or the sink.
    pub pipeline_requests: u64,
    /// The mean time between two bursts of concurrent REST requests for an idle connector.
    pub request_bursts: u64,
    /// The share of a connector's steps, per thousand, that start late by up to twice `grace`.
    pub slow_steps: u64,
    /// The share of a connector's steps, per thousand, that fail the attempt.
    pub failed_steps: u64,
    /// The mean time between two kills of a worker.
    pub kills: u64,
    /// The mean time between two graceful restarts of a worker.
    pub stops: u64,
    /// The mean time between two pauses of a worker's process.
    pub pauses: u64,
    /// The mean time between two times that a worker is cut off from some brokers, or some of its connections stall.
    pub partitions: u64,
    /// The mean time between two suspensions of a worker's machine, during which its monotonic clock stands still.
    pub suspensions: u64,
    /// The mean time between two jumps of a worker's clocks.
    pub clock_jumps: u64,
    /// The share of faults, per thousand, that wait until a worker sends a critical request.
    pub aimed: u64,
    /// [`TransactionSpec::delayed_requests`](crate::TransactionSpec::delayed_requests).
    pub delayed_requests: u64,
    /// Whether a worker is killed after the cluster has recovered, to measure how soon its tasks run elsewhere.
    pub failover: bool,
    /// Whether the source also sends records that the brokers reject, which its tasks must skip.
    pub bad_records: bool,
    /// The fault that stays after the cluster has recovered, if there is one. It takes the place of `failover`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lasting_fault: Option<super::LastingWorkerFault>,
    /// The time between two checks of each worker's task statuses.
    pub(crate) status_polls: u64,
    /// The mean time between two kills of a worker as it writes a status, after which that request arrives late.
    pub(crate) late_statuses: u64,
}

/// When an exactly-once source commits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionBoundary {
    /// After each batch.
    Poll,
    /// Periodically.
    Interval,
    /// When the connector asks for it.
    Connector,
}

impl Default for ConnectClusterSpec {
    fn default() -> Self {
        Self {
            workers: 3,
            session: 6 * SECOND,
            reassign_delay: 0,
            grace: SECOND,
            request_timeout: 0,
            exactly_once: None,
            compact_after: 0,
            tombstone_retention: 0,
            id_expiration: 0,
            missing_class: false,
            row_pause: SECOND / 4,
            pipeline_requests: 0,
            request_bursts: 0,
            slow_steps: 0,
            failed_steps: 0,
            kills: 0,
            stops: 0,
            pauses: 0,
            partitions: 0,
            suspensions: 0,
            clock_jumps: 0,
            aimed: 0,
            delayed_requests: 0,
            failover: false,
            bad_records: false,
            status_polls: 0,
            late_statuses: 0,
            lasting_fault: None,
        }
    }
}

impl ConnectClusterSpec {
    fn draw(rng: &mut Rng) -> Self {
        use TransactionBoundary::{Connector, Interval, Poll};
        let workers = [2, 3, 3, 3, 4, 5][rng.below(6) as usize];
        let exactly_once = [None, None, Some(Poll), Some(Poll), Some(Interval), Some(Connector)][rng.below(6) as usize];
        let session = [2, 3, 6][rng.below(3) as usize] * SECOND;
        let mut some = |per_mille: u64, low: u64, high: u64| match rng.per_mille(per_mille) {
            true => rng.between(low, high),
            false => 0,
        };
        Self {
            workers,
            session,
            reassign_delay: some(200, SECOND / 2, 3 * SECOND),
            grace: some(1_000, SECOND / 4, 2 * SECOND),
            request_timeout: some(700, SECOND, 4 * SECOND),
            exactly_once,
            compact_after: some(600, 2 * SECOND, 8 * SECOND),
            tombstone_retention: some(700, 4 * SECOND, 10 * SECOND),
            id_expiration: some(250, 4 * SECOND, 10 * SECOND),
            missing_class: some(300, 1, 1) > 0 && workers > 2,
            row_pause: some(1_000, SECOND / 8, SECOND / 2),
            pipeline_requests: some(850, 2 * SECOND, 6 * SECOND),
            request_bursts: some(700, SECOND, 4 * SECOND),
            slow_steps: some(600, 5, 40),
            failed_steps: some(500, 3, 20),
            kills: some(700, 8 * SECOND, 25 * SECOND),
            stops: some(500, 10 * SECOND, 30 * SECOND),
            pauses: some(750, 6 * SECOND, 20 * SECOND),
            partitions: some(750, 6 * SECOND, 20 * SECOND),
            suspensions: some(300, 8 * SECOND, 20 * SECOND),
            clock_jumps: some(250, 10 * SECOND, 30 * SECOND),
            aimed: some(850, 400, 900),
            delayed_requests: some(400, 5, 30),
            failover: some(500, 1, 1) > 0,
            bad_records: some(400, 1, 1) > 0,
            status_polls: SECOND * 7 / 10,
            late_statuses: some(750, 12 * SECOND, 24 * SECOND),
            lasting_fault: None,
        }
    }
}

impl Scenario {
    /// Adds a cluster of workers to some runs. Everything else must have been drawn before.
    pub(super) fn draw_connect_cluster(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::CONNECT_CLUSTER]);
        if !shape.has(Feature::ConnectCluster, rng.per_mille(CLUSTER_PER_MILLE)) {
            return;
        }
        let mut spec = ConnectClusterSpec::draw(&mut rng);
        spec.late_statuses = self.paced(spec.late_statuses);
        if self.rates.leap > 0 || spec.suspensions > 0 {
            spec.tombstone_retention = 0;
        }
        self.variations.connect_cluster = Some(spec);
        // The cluster takes the place of half of the other records.
        self.producers.iter_mut().for_each(|producer| producer.pause *= 2);
        // Compaction and the expiry of transactional ids are writes that follow the last worker by seconds.
        self.ending.retain(|check| !matches!(check, LivenessCheck::Silence { .. }));
    }
}
