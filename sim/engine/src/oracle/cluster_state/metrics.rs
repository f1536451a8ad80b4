//! Compares a broker's metrics with its replicas, its disk and its Metadata response.

use std::collections::BTreeSet;

use tidelog_broker::broker::{Broker, Metrics, MetricsScan, Status};
use tidelog_broker::controller::moves::Cause;
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::kafka::messages::MetadataResponse;

use crate::machine::host::Host;
use crate::scenario::SECOND;

/// A disk is full if it has refused an operation within this many ticks. A broker retries its writes on every tick.
///
/// Compaction retries less often. If only its allocations fail, writes still succeed, and the metric stays on between
/// the attempts only if the host measures the free space, as a real node does.
const REFUSED_WITHIN_TICKS: u64 = 3;
/// How long a broker may report a full disk after it has space again, in microseconds.
const ALARM_HOLD: u64 = 3 * SECOND;

pub(crate) fn metrics_of(broker: &Broker) -> Metrics {
    let mut scan = MetricsScan::default();
    while !scan.is_complete() {
        broker.scan_metrics(&mut scan);
    }
    scan.finish()
}

/// Returns the name of each wrong metric, with a phrase that follows "broker 1". `fenced` holds the brokers that the
/// controller must have fenced, if it can.
pub(super) fn wrong_metrics(
    host: &Host,
    status: &Status,
    metadata: &MetadataResponse,
    fenced: Option<&BTreeSet<NodeId>>,
    now: u64,
) -> Vec<(&'static str, String)> {
    let Some(broker) = host.process.as_ref().map(|process| &process.broker) else { return Vec::new() };
    let Some(image) = broker.inspect().image() else { return Vec::new() };
    let is_serving = |group| status.groups.iter().any(|replica| replica.group == group && replica.serving);
    let mut expected = Metrics::default();
    for topic in &metadata.topics {
        let configured = image.topic(topic.topic_id).and_then(|it| it.configs.get("min.insync.replicas")?.parse().ok());
        for partition in &topic.partitions {
            let group = broker.inspect().partition_group(topic.topic_id, partition.partition_index);
            // The replicas that a move is adding do not make a partition under-replicated, unless it rebuilds them.
            let established = group.and_then(|group| {
                let running = image.move_of(group).filter(|running| running.cause != Cause::Restore)?;
                Some(running.original.len().min(image.partition_of(group)?.2.replicas.len()))
            });
            let replicas = established.unwrap_or(partition.replica_nodes.len());
            let in_sync = partition.isr_nodes.len();
            expected.partitions += u64::from(partition.replica_nodes.contains(&status.node.0.cast_signed()));
            expected.offline += u64::from(partition.leader_id < 0);
            if group.is_some_and(is_serving) {
                expected.leaders += 1;
                expected.under_replicated += u64::from(in_sync < replicas);
                expected.under_min_isr += u64::from(in_sync < configured.unwrap_or(1).min(replicas));
            }
        }
    }
    let is_full = match host.refused_at {
        Some(at) if now < at + REFUSED_WITHIN_TICKS * host.config.settings.tick.0 => Some(1),
        _ => (host.full_until + ALARM_HOLD < now).then_some(0),
    };
    let is_registered = |node: &&NodeId| image.brokers().contains_key(node);
    let reported = metrics_of(broker);
    let comparisons = [
        ("its partitions", reported.partitions, Some(expected.partitions)),
        ("the partitions that it leads", reported.leaders, Some(expected.leaders)),
        ("offline partitions", reported.offline, Some(expected.offline)),
        ("under-replicated partitions", reported.under_replicated, Some(expected.under_replicated)),
        ("partitions below min.insync.replicas", reported.under_min_isr, Some(expected.under_min_isr)),
        ("fenced brokers", reported.fenced_brokers, fenced.map(|it| it.iter().filter(is_registered).count() as u64)),
        ("active controllers", reported.is_controller_leader.into(), Some(is_serving(RaftGroupId::CONTROLLER).into())),
        ("damaged partitions", reported.damaged, (!host.is_corrupt()).then_some(0)),
        ("full disks", reported.is_disk_full.into(), is_full),
    ];
    let wrong = comparisons.into_iter().filter_map(|(name, reported, expected)| {
        let expected = expected.filter(|expected| *expected != reported)?;
        Some((name, format!("has a metric that counts {name} as {reported} instead of {expected}")))
    });
    wrong.collect()
}
