//! Checks, also during the faults, that a follower which has fallen behind leaves the ISR and stops serving consumers.

use std::collections::{BTreeMap, VecDeque};

use tidelog_broker::broker::{Broker, GroupStatus};
use tidelog_broker::event::Event;
use tidelog_properties::fields::Topic;
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_protocol::kafka::messages::MetadataResponsePartition;
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::level::FeatureLevel;

use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded};
use crate::disturbances::{Disturbance, Rule};
use crate::machine::host;
use crate::report::invariants::group_name;
use crate::scenario::{SECOND, Scenario};

/// The time between two samples of a broker's leaders, in microseconds.
const SAMPLE_INTERVAL: u64 = SECOND / 4;

/// Why a follower must not serve each of its partitions, with the term in which that is so.
type Unreadable = BTreeMap<RaftGroupId, (Term, &'static str)>;

pub(super) struct FollowersOracle {
    /// How long a member of the ISR may lack an entry, in microseconds.
    limit: u64,
    /// The highest index that each broker has ever stored.
    stored: BTreeMap<(RaftGroupId, NodeId), Index>,
    /// The replicas that each broker led at some times within `limit`.
    samples: BTreeMap<NodeId, VecDeque<(u64, Vec<GroupStatus>)>>,
    /// The pending fetches of consumers with a rack, each with its time.
    fetches: BTreeMap<RequestKey, (u64, Unreadable)>,
}

/// Returns what a broker's Metadata response has for each partition, if its feature level has a true ISR.
fn reports(broker: &Broker) -> BTreeMap<RaftGroupId, MetadataResponsePartition> {
    let broker = broker.inspect();
    let mut reports = BTreeMap::new();
    if broker.image().is_some_and(|image| image.level() >= FeatureLevel::BROKER_STATE) {
        for topic in broker.metadata().into_iter().flat_map(|it| it.topics) {
            for partition in topic.partitions {
                reports.extend(broker.partition_group(topic.topic_id, partition.partition_index).zip(Some(partition)));
            }
        }
    }
    reports
}

fn unreadable(broker: &Broker) -> Unreadable {
    let status = broker.status();
    let reports = reports(broker);
    let Some(image) = broker.inspect().image() else { return Unreadable::new() };
    let reason = |replica: &GroupStatus| {
        if replica.leader == ReplicaId(0) {
            return Some("it knows of no leader");
        }
        // Metadata also leaves out a fenced broker and a new replica, which may be up to date.
        let is_listed = !image.is_fenced(status.node) && image.move_of(replica.group).is_none();
        let report = reports.get(&replica.group)?;
        let node = status.node.0.cast_signed();
        (is_listed && report.replica_nodes.contains(&node) && !report.isr_nodes.contains(&node))
            .then_some("it knows that it is not in the ISR")
    };
    let followers = status.groups.iter().filter(|replica| !replica.leading);
    followers.filter_map(|replica| Some((replica.group, (replica.term, reason(replica)?)))).collect()
}

impl FollowersOracle {
    fn check_isr(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let samples = self.samples.entry(cx.node).or_default();
        if samples.back().is_some_and(|(at, _)| cx.now < at + SAMPLE_INTERVAL) {
            return;
        }
        let mut led = sent.broker.status().groups;
        led.retain(|replica| replica.serving);
        samples.push_back((cx.now, led));
        let due = samples.partition_point(|(at, _)| at + self.limit <= cx.now);
        let Some((since, before)) = samples.drain(..due).next_back() else { return };
        // A leader counts the lag in ticks, which it misses while it is paused or overloaded.
        if before.is_empty() || sent.disturbances.excuse(Rule::StaleIsr, [Disturbance::Paused(cx.node)], since) {
            return;
        }
        let reports = reports(sent.broker);
        let still_leads = |it: &&GroupStatus| {
            samples.back().is_some_and(|(_, led)| led.iter().any(|now| (now.group, now.term) == (it.group, it.term)))
        };
        for &GroupStatus { group, last, .. } in before.iter().filter(still_leads) {
            // A leader that has learned of its successor reports the ISR that the successor has announced.
            let Some(report) = reports.get(&group).filter(|it| it.leader_id == cx.node.0.cast_signed()) else {
                continue;
            };
            let lacks = |node: &NodeId| *node != cx.node && self.stored.get(&(group, *node)) < Some(&last);
            let Some(follower) = report.isr_nodes.iter().map(|id| NodeId(id.cast_unsigned())).find(lacks) else {
                continue;
            };
            let name = group_name(group);
            let millis = (cx.now - since) / 1_000;
            let action =
                format!("has broker {follower} in the ISR of {name}, which has lacked entry {last} for {millis} ms");
            let details = Details::new("the follower leaves the ISR after replica.lag.time.max.ms", "it stays")
                .about([Subject::RaftGroup(group), Subject::Broker(follower)])
                .fact(Fact::broker(since, cx.node, format!("leads {name}, whose log ends at entry {last}")))
                .fact(cx.fact(&action));
            cx.findings.invariant("stale-isr", cx.node, format!("Broker {} {action}.", cx.node), details);
        }
    }

    fn check_fetch(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let ResponseBody::Fetch(fetch) = &sent.response.body else { return };
        let Some((since, before)) = self.fetches.remove(&(cx.node, sent.conn, sent.id)) else { return };
        for topic in &fetch.responses {
            let named = if topic.topic.is_empty() { Topic::Id(topic.topic_id) } else { Topic::Name(&topic.topic) };
            for data in topic.partitions.iter().filter(|data| data.error_code == 0) {
                let group = (sent.raft_groups)(named, data.partition_index);
                let Some((group, state)) = group.and_then(|group| before.get_key_value(&group)) else { continue };
                // During a slow read, the follower may have been readable for a while.
                if unreadable(sent.broker).get(group) != Some(state)
                    || sent.disturbances.excuse(Rule::StaleFollower, [Disturbance::Slow(cx.node)], since)
                {
                    continue;
                }
                let action = format!("serves a consumer of {} as a follower, although {}", group_name(*group), state.1);
                let details = Details::new("NOT_LEADER_OR_FOLLOWER", "no error")
                    .about([Subject::RaftGroup(*group), Subject::Request(cx.node, sent.conn, sent.id)])
                    .fact(Fact::broker(since, cx.node, "receives a Fetch of a consumer in its rack"))
                    .fact(cx.fact(&action));
                cx.findings.invariant("stale-follower", cx.node, format!("Broker {} {action}.", cx.node), details);
            }
        }
    }
}

impl Oracle for FollowersOracle {
    fn rules() -> &'static str {
        "stale-isr stale-follower"
    }

    fn new(scenario: &Scenario) -> Self {
        // A follower may reach its previous goal just in time, and then has the same time for the next.
        let lag = 2 * host::settings(scenario).replica_lag_time_max.0;
        Self {
            limit: lag + lag / 8 + SECOND / 4,
            stored: BTreeMap::new(),
            samples: BTreeMap::new(),
            fetches: BTreeMap::new(),
        }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.samples.remove(&cx.node);
        self.fetches.retain(|(node, ..), _| *node != cx.node);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if let Event::Persisted { group, index, .. }
        | Event::Installed { group, index, .. }
        | Event::Healed { group, index, .. }
        | Event::Recovered { group, last: index, .. } = *emitted.event
        {
            let stored = self.stored.entry((group, cx.node)).or_default();
            *stored = index.max(*stored);
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        if matches!(&received.request.body, RequestBody::Fetch(fetch) if !fetch.rack_id.is_empty()) {
            self.fetches.insert((cx.node, received.conn, received.id), (cx.now, unreadable(received.broker)));
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        self.check_isr(cx, sent);
        self.check_fetch(cx, sent);
    }
}
