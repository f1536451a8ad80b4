//! Checks the fields of every response, such as offsets, epochs and leaders, against the brokers' events.

use std::collections::BTreeSet;

use tidelog_broker::broker::Broker;
use tidelog_broker::event::{Event, PlacementEvent};
use tidelog_broker::peer_protocol::{GroupMessage, MessageKind};
use tidelog_properties::fields::Fields;
use tidelog_properties::{DetailedViolation, Details, Subject};
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId, Term};
use tidelog_protocol::kafka::messages::MetadataResponse;
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded, Restoration};
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::Scenario;

/// How long a broker may keep a connection muted after its quota is removed, in microseconds.
const MUTE_LINGERS: u64 = 2_000_000;

pub(super) struct FieldsOracle {
    checker: Fields,
    /// Whether an operator changes preferred leaders.
    has_moves: bool,
    /// The Metadata requests since which their broker's metadata has not changed. Kept only if `has_moves`, because a
    /// response can wait behind others after it was built.
    current: BTreeSet<RequestKey>,
}

impl Oracle for FieldsOracle {
    fn rules() -> &'static str {
        "wrong-field"
    }

    fn new(scenario: &Scenario) -> Self {
        let mut checker = Fields::new();
        (scenario.brokers + 1..=scenario.nodes()).for_each(|node| checker.separate_controller(NodeId(node)));
        Self { checker, has_moves: scenario.variations.scaling.is_some(), current: BTreeSet::new() }
    }

    fn on_start(&mut self, cx: &mut Context<'_>) {
        self.checker.started(cx.now, cx.node);
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.checker.crashed(cx.node);
    }

    /// The recovery may have applied a move that no broker has reported.
    fn on_controller_recovered(&mut self, _: &mut Context<'_>, _: u64) {
        self.checker.reassigned();
    }

    fn on_restore(&mut self, _: &mut Context<'_>, restored: &Restoration<'_>) {
        self.checker.restored(restored.cluster);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if let Event::Applied { group, .. } | Event::Installed { group, .. } | Event::Healed { group, .. } =
            emitted.event
            && *group == RaftGroupId::CONTROLLER
        {
            self.current.retain(|(node, ..)| *node != cx.node);
            // A node that joins again with its former id applies its former registration, and then its removal.
            if emitted.broker.inspect().image().is_some_and(|image| !image.brokers().contains_key(&cx.node)) {
                self.checker.unregistered(cx.node);
            }
        }
        match emitted.event {
            Event::Elected { group, term } => self.checker.elected(cx.now, *group, cx.node, leader_epoch(*term)),
            // Recovery counts too, because the broker may have lost power before it reported an append.
            Event::Appended { group: RaftGroupId::CONTROLLER, index, .. }
            | Event::Installed { group: RaftGroupId::CONTROLLER, index, .. }
            | Event::Recovered { group: RaftGroupId::CONTROLLER, last: index, .. } => {
                self.checker.held(cx.node, *index)
            }
            Event::Applied { group, term, next_offset, log_start, .. } => {
                self.checker.applied(*group, leader_epoch(*term), next_offset.0, log_start.0);
            }
            Event::Placement(PlacementEvent::Listed { group, .. }) => {
                if let Some((topic, ..)) = emitted.broker.inspect().image().and_then(|image| image.partition_of(*group))
                {
                    self.checker.moved(&topic.name);
                }
            }
            _ => {}
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        self.checker.at(cx.stamp());

        if self.has_moves && matches!(received.request.body, RequestBody::Metadata(_)) {
            self.current.insert((cx.node, received.conn, received.id));
        }
        let reads_log = matches!(received.request.body, RequestBody::Fetch(_) | RequestBody::OffsetForLeaderEpoch(_));
        if received.is_model_check() || (reads_log && received.may_lose_state()) {
            self.checker.overheard(received.request);
        } else {
            self.checker.asked(cx.node, received.conn, received.id, received.request);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        self.checker.at(cx.stamp());

        let node = cx.node;
        let Responded { conn, id, response, leaders_known_until: settled, raft_groups, .. } = *sent;
        if let Some(user) = sent.user {
            let may_be_throttled = match &response.body {
                ResponseBody::Produce(it) => it.throttle_time_ms != 0,
                ResponseBody::Fetch(it) => it.throttle_time_ms != 0 || it.responses.is_empty(),
                _ => false,
            };
            let has_quota = |received: u64| {
                let quota = may_be_throttled.then_some(Disturbance::Quota(user));
                sent.disturbances.excuse(Rule::WrongField, quota, received.saturating_sub(MUTE_LINGERS))
            };
            self.checker.responded_to_user((node, conn), id, response, settled, raft_groups, &has_quota);
        } else {
            self.checker.answered((node, conn), id, response, settled, raft_groups);
        }
        if let ResponseBody::Metadata(metadata) = &sent.response.body
            && (!self.has_moves || self.current.remove(&(node, sent.conn, sent.id)))
            && let Some(details) = misordered_replicas(sent.broker, metadata)
        {
            let message = format!("Broker {node} sent a wrong Metadata response: {}.", details.observed);
            let fact = cx.fact(format!("responds to Metadata: {}", details.observed));
            cx.findings.invariant(
                "wrong-field",
                node,
                message,
                details.about([Subject::Request(node, sent.conn, sent.id)]).fact(fact),
            );
        }
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.checker.closed(cx.node, conn);
    }

    fn on_raft_message(&mut self, _: &mut Context<'_>, message: &GroupMessage) {
        let term = match message.raft.kind {
            MessageKind::PreVote | MessageKind::PreVoteResponse => return,
            // A leadership transfer starts the next election, so the partition may be leaderless from now on.
            MessageKind::TimeoutNow => Term(message.raft.term.0 + 1),
            _ => message.raft.term,
        };
        self.checker.spoke(message.group, leader_epoch(term));
    }

    fn is_clean(&self) -> bool {
        self.checker.is_clean()
    }

    fn violations(&self) -> Vec<DetailedViolation> {
        self.checker.detailed_violations()
    }
}

fn leader_epoch(term: Term) -> i32 {
    i32::try_from(term.0).unwrap_or(i32::MAX)
}

/// Describes a partition whose replica list does not start with its preferred leader. Kafka's tools rely on that order.
fn misordered_replicas(broker: &Broker, metadata: &MetadataResponse) -> Option<Details> {
    let mut partitions = metadata.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    partitions.find_map(|(topic, partition)| {
        let group = broker.inspect().partition_group(topic.topic_id, partition.partition_index)?;
        let preferred = i32::try_from(broker.inspect().preferred_leader(group)?.0).ok()?;
        let (name, index) = (topic.name.as_deref().unwrap_or(""), partition.partition_index);
        let replicas = &partition.replica_nodes;
        (replicas.first() != Some(&preferred)).then(|| {
            Details::new(
                format!("the preferred leader, broker {preferred}, is listed first"),
                format!("the replicas of {name}-{index} are listed as {replicas:?}"),
            )
            .about([Subject::RaftGroup(group)])
        })
    })
}
