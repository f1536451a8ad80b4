//! Checks that a partition accepts writes if a majority of its replicas has disk space.
//!
//! A partition may refuse writes briefly, until its leader has noticed the full disk and transferred its leadership.
//! The oracle reports a partition that keeps refusing them while no other fault is active.

use std::collections::BTreeMap;

use tidelog_properties::{Details, Fact, ReplicaField, Subject};
use tidelog_protocol::id::{NodeId, RaftGroupId, TopicId};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::level::FeatureLevel;

use super::hooks::{Context, Oracle, Responded};
use crate::disturbances::{Disturbance, Rule};
use crate::machine::host;
use crate::report::invariants;
use crate::scenario::{SECOND, Scenario};

/// Election timeouts allowed for the transfer. A first attempt may fail because a message is lost.
const ELECTIONS: u64 = 8;
/// Time until all brokers know that a disk has space again, in microseconds.
const SPACE_KNOWN_WITHIN: u64 = 2 * SECOND;

pub(super) struct FullDisksOracle {
    /// How long a partition may refuse writes, in microseconds.
    limit: u64,
    /// When each partition first refused a write without an excuse. It has accepted none since.
    refusing_since: BTreeMap<RaftGroupId, u64>,
}

impl Oracle for FullDisksOracle {
    fn rules() -> &'static str {
        "refused-despite-space"
    }

    fn new(scenario: &Scenario) -> Self {
        Self { limit: ELECTIONS * host::longest_election(scenario) + SECOND, refusing_since: BTreeMap::new() }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let ResponseBody::Produce(produce) = &sent.response.body else { return };
        for (topic, partition) in
            produce.responses.iter().flat_map(|it| it.partition_responses.iter().map(move |one| (it, one)))
        {
            let refused = partition.error_code == ErrorCode::KafkaStorageError.code();
            let accepted = partition.error_code == ErrorCode::None.code();
            if !refused && (!accepted || self.refusing_since.is_empty()) {
                continue;
            }
            let Some(image) = sent.broker.inspect().image().filter(|it| it.level() >= FeatureLevel::BROKER_STATE)
            else {
                return;
            };
            let known = if topic.topic_id == TopicId::ZERO {
                image.topic_named(&topic.name)
            } else {
                image.topic(topic.topic_id)
            };
            let Some(info) = known.and_then(|known| known.partitions.get(usize::try_from(partition.index).ok()?))
            else {
                continue;
            };
            if accepted {
                self.refusing_since.remove(&info.group);
                continue;
            }
            let since = self.refusing_since.entry(info.group).or_insert(cx.now);
            let host = |node: NodeId| &sent.hosts[node.0 as usize - 1];
            let has_space = |node: NodeId| host(node).full_until + SPACE_KNOWN_WITHIN <= *since;
            let of_replicas = image.listed_replicas(info).flat_map(|(node, _)| Disturbance::of_broker(node));
            let causes = of_replicas.chain([Disturbance::Network]);
            let with_space = info.replicas.iter().filter(|(node, _)| has_space(*node)).count();
            // The target replicas of a move cannot take over before they have the data, and a leader without space may
            // be unable to write the checkpoint that they copy.
            let former_lack_space = image.move_of(info.group).is_some_and(|running| {
                running.original.iter().filter(|node| has_space(**node)).count() * 2 <= running.original.len()
            });
            let lacks_space = former_lack_space || with_space * 2 <= info.replicas.len();
            // Without a majority that has space, the refusal is right and needs no excuse.
            if sent.disturbances.excuse(Rule::RefusedDespiteSpace, causes.filter(|_| !lacks_space), *since)
                || lacks_space
            {
                *since = cx.now;
            } else if cx.now - *since > self.limit {
                let problem = format!(
                    "{} still refuses writes with KAFKA_STORAGE_ERROR, although {with_space} of its {} replicas have \
                     disk space",
                    invariants::group_name(info.group),
                    info.replicas.len()
                );
                let details = Details::new("a replica with disk space takes over and accepts writes", problem)
                    .about([Subject::Broker(cx.node), Subject::RaftGroup(info.group)])
                    .field(ReplicaField::Role)
                    .fact(Fact::new(
                        *since,
                        format!("Raft group {} refuses a write with KAFKA_STORAGE_ERROR", info.group),
                    ));
                cx.findings.late("refused-despite-space", cx.now, self.limit, details);
            }
        }
    }
}
