//! Checks that a broker serves no linearizable read of the [observer](crate::workload::observer) once another broker
//! has replaced it as the leader.
//!
//! A new leader serves only after a majority has entered its term, and that majority confirms no later read of the old
//! leader. The rule therefore needs no write in between, which would have made the result wrong.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::event::{Event, PlacementEvent};
use tidelog_properties::model::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, partition_of_key};
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId, Term};
use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::kafka::messages::{
    DescribedConsumerGroup, DescribedGroup, DescribedShareGroup, DescribedTransaction, ProducerState,
};

use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded};
use crate::report::invariants::group_name;
use crate::scenario::Scenario;
use crate::workload::observer::CLIENT_ID;

/// A part of a response that was read from one Raft group without an error.
#[derive(Clone, Copy)]
pub(super) enum Read<'a> {
    LogOffset,
    CommittedOffsets,
    ClassicGroup(&'a DescribedGroup),
    ConsumerGroup(&'a DescribedConsumerGroup),
    ShareGroup(&'a DescribedShareGroup),
    Transaction(&'a DescribedTransaction),
    /// Followers serve this too.
    Producers(&'a [ProducerState]),
}

/// Returns the successful reads in a response, each with its Raft group.
pub(super) fn reads<'a>(sent: &Responded<'a>) -> Vec<(RaftGroupId, Read<'a>)> {
    let broker = sent.broker.inspect();
    let partition = |topic: &str, index: i32| broker.partition_group(broker.topic(topic)?.0, index);
    let coordinator =
        |topic: &str, key: &str| broker.topic(topic).map(|(_, all)| all[partition_of_key(key, all.len())]);
    let mut reads = Vec::new();
    let mut add = |error_code: i16, group: Option<RaftGroupId>, read: Read<'a>| {
        if let (0, Some(group)) = (error_code, group) {
            reads.push((group, read));
        }
    };
    match &sent.response.body {
        ResponseBody::ListOffsets(response) => {
            for topic in &response.topics {
                for it in &topic.partitions {
                    add(it.error_code, partition(&topic.name, it.partition_index), Read::LogOffset);
                }
            }
        }
        ResponseBody::DescribeProducers(response) => {
            for topic in &response.topics {
                for it in &topic.partitions {
                    add(
                        it.error_code,
                        partition(&topic.name, it.partition_index),
                        Read::Producers(&it.active_producers),
                    );
                }
            }
        }
        ResponseBody::OffsetFetch(response) => {
            for it in &response.groups {
                add(it.error_code, coordinator(OFFSETS_TOPIC, &it.group_id), Read::CommittedOffsets);
            }
        }
        ResponseBody::DescribeGroups(response) => {
            for it in &response.groups {
                add(it.error_code, coordinator(OFFSETS_TOPIC, &it.group_id), Read::ClassicGroup(it));
            }
        }
        ResponseBody::ConsumerGroupDescribe(response) => {
            for it in &response.groups {
                add(it.error_code, coordinator(OFFSETS_TOPIC, &it.group_id), Read::ConsumerGroup(it));
            }
        }
        ResponseBody::ShareGroupDescribe(response) => {
            for it in &response.groups {
                add(it.error_code, coordinator(OFFSETS_TOPIC, &it.group_id), Read::ShareGroup(it));
            }
        }
        ResponseBody::DescribeTransactions(response) => {
            for it in &response.transaction_states {
                add(it.error_code, coordinator(TRANSACTIONS_TOPIC, &it.transactional_id), Read::Transaction(it));
            }
        }
        _ => {}
    }
    reads
}

#[derive(Default)]
pub(super) struct ReadsOracle {
    /// The last term in which each broker has served, and since when.
    leaders: BTreeMap<(RaftGroupId, NodeId), (Term, u64)>,
    /// The Raft groups whose majority was given up. It may return, and confirm a leader of its own.
    given_up: BTreeSet<RaftGroupId>,
    /// When each pending request arrived.
    requests: BTreeMap<RequestKey, u64>,
}

impl Oracle for ReadsOracle {
    fn rules() -> &'static str {
        "stale-read"
    }

    fn new(_: &Scenario) -> Self {
        Self::default()
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.requests.retain(|(node, ..), _| *node != cx.node);
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.requests.retain(|key, _| (key.0, key.1) != (cx.node, conn));
    }

    fn on_loss_accepted(&mut self, _: &mut Context<'_>, group: RaftGroupId) {
        self.given_up.insert(group);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        match *emitted.event {
            Event::Serving { group, term } => _ = self.leaders.insert((group, cx.node), (term, cx.now)),
            Event::Placement(PlacementEvent::Forcing { group, .. }) => _ = self.given_up.insert(group),
            _ => {}
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        if received.request.header.client_id.as_deref() == Some(CLIENT_ID) {
            self.requests.insert((cx.node, received.conn, received.id), cx.now);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let Some(requested_at) = self.requests.remove(&(cx.node, sent.conn, sent.id)) else { return };
        for (group, read) in reads(sent) {
            let Some(&(term, _)) = self.leaders.get(&(group, cx.node)) else { continue };
            if matches!(read, Read::Producers(_)) || self.given_up.contains(&group) {
                continue;
            }
            let mut leaders = self.leaders.range((group, NodeId(0))..=(group, NodeId(u32::MAX)));
            let successor = leaders.find(|(_, (later, since))| *later > term && *since < requested_at);
            let Some((&(_, successor), &(later, since))) = successor else { continue };
            let api = sent.response.body.api_key();
            let name = group_name(group);
            let action = format!("serves {api:?} from {name} as its leader in term {term}");
            let details = Details::new("an error that sends the client to the new leader", "the read succeeds")
                .about([Subject::RaftGroup(group), Subject::Request(cx.node, sent.conn, sent.id)])
                .fact(Fact::broker(since, successor, format!("begins to serve {name} in term {later}")))
                .fact(Fact::broker(requested_at, cx.node, format!("receives {api:?}")))
                .fact(cx.fact(&action));
            let message = format!("Broker {} {action}, although broker {successor} has replaced it.", cx.node);
            return cx.findings.invariant("stale-read", cx.node, message, details);
        }
    }
}
