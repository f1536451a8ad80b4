//! Checks, also during the faults, that the coordinator of a KIP-848 group leaves no work undone.
//!
//! ConsumerGroupDescribe shows a group as its coordinator has stored it, so this oracle need not guess which requests took
//! effect. Work counts as undone once the same coordinator has described it twice, and had the time and the heartbeats to
//! do it in between.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::controller::image::Image;
use tidelog_broker::event::Event;
use tidelog_properties::model::{OFFSETS_TOPIC, partition_of_key};
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{Index, NodeId, RaftGroupId, Term, TopicId};
use tidelog_protocol::kafka::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DescribedAssignment, DescribedConsumerGroup,
    DescribedConsumerGroupMember, GroupHeartbeatTopic,
};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded};
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::{ConsumerProtocolSpec, SECOND, Scenario};

type Partitions = BTreeSet<(TopicId, i32)>;

#[derive(Default)]
struct Member {
    /// When its last heartbeat arrived.
    last_request: u64,
    received: Partitions,
    owned: Partitions,
    /// When the last two heartbeats arrived that found it in step: with its epoch, and with nothing to revoke.
    in_step: [u64; 2],
}

#[derive(Default)]
struct Group {
    members: BTreeMap<String, Member>,
    assigned: Partitions,
    user: Option<&'static str>,
    coordinator: Option<(NodeId, Term)>,
    /// The problems in the last description, each with the time of its first.
    problems: BTreeMap<Problem, u64>,
}

/// Each text completes the sentence "The group ...".
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    Wrong(String),
    /// The next heartbeats must resolve it, once the assignment interval is over.
    Unassigned(String),
    Silent(String),
}

#[derive(Default)]
pub(super) struct AssignmentsOracle {
    spec: ConsumerProtocolSpec,
    /// The latest entry of the metadata log that any broker has applied.
    metadata: Index,
    heartbeats: BTreeMap<RequestKey, (u64, ConsumerGroupHeartbeatRequest)>,
    groups: BTreeMap<String, Group>,
}

fn listed(topics: &[GroupHeartbeatTopic]) -> Partitions {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect()
}

fn described(assignment: &DescribedAssignment) -> BTreeSet<(&str, i32)> {
    let topics = assignment.topic_partitions.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_name.as_str(), *index))).collect()
}

/// The patterns of the workloads are alternatives of names.
fn subscribed(member: &DescribedConsumerGroupMember) -> impl Iterator<Item = &str> {
    let matched = member.subscribed_topic_regex.iter().flat_map(|pattern| pattern.split('|'));
    member.subscribed_topic_names.iter().map(String::as_str).chain(matched)
}

/// Finds a mistake in the targets, or a step that the coordinator could take. `assigned` collects the partitions that have
/// had a target, which every later assignment must know.
fn find_problem(group: &DescribedConsumerGroup, image: &Image, assigned: &mut Partitions) -> Option<Problem> {
    let unassigned = |text: String| Some(Problem::Unassigned(format!("{text}, in epoch {}", group.group_epoch)));
    if group.assignment_epoch != group.group_epoch {
        return unassigned("has no target assignment".to_owned());
    }
    let mut targets = BTreeSet::new();
    for member in &group.members {
        for (topic, index) in described(&member.target_assignment) {
            if !targets.insert((topic, index)) {
                return Some(Problem::Wrong(format!("has {topic}-{index} in the targets of two members")));
            } else if subscribed(member).all(|name| name != topic) {
                let id = &member.member_id;
                return unassigned(format!(
                    "has {topic}-{index} in the target of member {id}, which did not subscribe"
                ));
            }
        }
    }
    for topic in group.members.iter().flat_map(subscribed).filter_map(|name| image.topic_named(name)) {
        for index in 0..topic.partition_count() {
            if targets.contains(&(&topic.name, index)) {
                assigned.insert((topic.id, index));
                continue;
            }
            // A pattern is evaluated in the background.
            let is_named = group.members.iter().any(|member| member.subscribed_topic_names.contains(&topic.name));
            let text = format!("has {}-{index} in no member's target", topic.name);
            return if is_named && assigned.contains(&(topic.id, index)) {
                Some(Problem::Wrong(text))
            } else {
                unassigned(text)
            };
        }
    }
    let behind = group.members.iter().find(|member| {
        member.member_epoch != group.assignment_epoch
            || described(&member.assignment) != described(&member.target_assignment)
    })?;
    let held: Vec<_> =
        group.members.iter().map(|member| (member.member_epoch, described(&member.assignment).len())).collect();
    unassigned(format!("leaves member {} without its target (epochs and partition counts: {held:?})", behind.member_id))
}

impl AssignmentsOracle {
    fn on_heartbeat(&mut self, cx: &Context<'_>, sent: &Responded<'_>, response: &ConsumerGroupHeartbeatResponse) {
        let Some((at, request)) = self.heartbeats.remove(&(cx.node, sent.conn, sent.id)) else { return };
        let group = self.groups.entry(request.group_id).or_default();
        group.user = sent.user;
        let member = group.members.entry(request.member_id).or_default();
        if response.error_code != 0 {
            return;
        }
        if let Some(owned) = &request.topic_partitions {
            member.owned = listed(owned);
        }
        if let Some(assignment) = &response.assignment {
            member.received = listed(&assignment.topic_partitions);
        }
        if request.member_epoch > 0
            && response.member_epoch == request.member_epoch
            && member.owned.is_subset(&member.received)
        {
            member.in_step = [member.in_step[1], at];
        }
    }

    fn on_description(
        &mut self,
        cx: &mut Context<'_>,
        sent: &Responded<'_>,
        described: &DescribedConsumerGroup,
    ) -> Option<()> {
        let broker = sent.broker.inspect();
        let name = &described.group_id;
        let (_, partitions) = broker.topic(OFFSETS_TOPIC)?;
        let partition = partitions[partition_of_key(name, partitions.len())];
        let replica = sent.broker.status().groups.into_iter().find(|replica| replica.group == partition)?;
        let image = broker.image()?;
        let group = self.groups.get_mut(name)?;
        let mut before = std::mem::take(&mut group.problems);
        if group.coordinator.replace((cx.node, replica.term)) != Some((cx.node, replica.term)) {
            before.clear();
        }
        // `Ownership` checks the groups that have classic members.
        if described.members.iter().any(|member| member.member_type != 1) {
            return None;
        }
        let members = described.members.iter().map(|member| group.members.get(&member.member_id));
        let members: Vec<&Member> = members.collect::<Option<_>>()?;
        let in_step = members.iter().map(|member| member.in_step[0]).min()?;
        let silent = described.members.iter().zip(&members).map(|(it, member)| {
            Problem::Silent(format!(
                "keeps member {}, whose last heartbeat came at {} ms",
                it.member_id,
                member.last_request / 1_000
            ))
        });
        let found = find_problem(described, image, &mut group.assigned);
        for problem in silent.chain(found) {
            // A coordinator waits for the metadata that an earlier one has seen.
            let first = (image.applied() == self.metadata).then_some(cx.now);
            let Some(since) = before.get(&problem).copied().or(first) else { continue };
            let (text, is_due) = match &problem {
                Problem::Wrong(text) => {
                    let details =
                        Details::new("each subscribed partition is in one target", format!("the group {text}"))
                            .about([Subject::ConsumerGroup(name.clone())])
                            .fact(cx.fact(format!("describes group {name}, which {text}")));
                    cx.findings.invariant(
                        "stale-assignment",
                        cx.node,
                        format!("Consumer group {name} {text}."),
                        details,
                    );
                    continue;
                }
                Problem::Unassigned(text) => (text, in_step > since + self.spec.assignment_interval * 9 / 8),
                Problem::Silent(text) => (text, cx.now > since + self.spec.session * 9 / 8 + SECOND / 2),
            };
            let causes = [Disturbance::Slow(cx.node), Disturbance::FullDisk(cx.node)];
            let causes = causes.into_iter().chain(group.user.map(Disturbance::Revoked));
            // The entry in flight may resolve the problem, and so may one that waits for the end of a backup's hold.
            if is_due
                && replica.last == replica.applied
                && !broker.holds_proposals(partition)
                && !sent.disturbances.excuse(Rule::StaleAssignment, causes, since)
            {
                let millis = (cx.now - since) / 1_000;
                let details = Details::new("the coordinator resolves that", format!("the group still {text}"))
                    .about([Subject::ConsumerGroup(name.clone())])
                    .fact(Fact::broker(since, cx.node, format!("describes group {name}, which {text}")))
                    .fact(cx.fact("describes the same again, although it has no write in flight"));
                let message = format!("For {millis} ms, consumer group {name} {text}.");
                cx.findings.invariant("stale-assignment", cx.node, message, details);
            }
            group.problems.insert(problem, since);
        }
        cx.findings.situations.insert("consumer_group_described");
        Some(())
    }
}

impl Oracle for AssignmentsOracle {
    fn rules() -> &'static str {
        "stale-assignment"
    }

    fn new(scenario: &Scenario) -> Self {
        Self { spec: scenario.variations.consumer_protocol.unwrap_or_default(), ..Self::default() }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.heartbeats.retain(|(node, ..), _| *node != cx.node);
    }

    fn on_event(&mut self, _: &mut Context<'_>, emitted: &Emitted<'_>) {
        if let Event::Applied { group: RaftGroupId::CONTROLLER, index, .. } = *emitted.event {
            self.metadata = self.metadata.max(index);
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        // Only the misbehaving consumers describe groups often enough.
        if let RequestBody::ConsumerGroupHeartbeat(request) = &received.request.body
            && self.spec.misbehaviour > 0
            && !received.is_model_check()
        {
            let group = self.groups.entry(request.group_id.clone()).or_default();
            group.members.entry(request.member_id.clone()).or_default().last_request = cx.now;
            self.heartbeats.insert((cx.node, received.conn, received.id), (cx.now, request.clone()));
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        match &sent.response.body {
            ResponseBody::ConsumerGroupHeartbeat(response) => self.on_heartbeat(cx, sent, response),
            ResponseBody::ConsumerGroupDescribe(response) => {
                for group in response.groups.iter().filter(|group| group.error_code == 0) {
                    self.on_description(cx, sent, group);
                }
            }
            _ => {}
        }
    }
}
