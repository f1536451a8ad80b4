//! A client that keeps reading the state of all partitions, groups and transactional ids from every broker, as a
//! monitoring tool does. The `reads` and `timers` oracles check the responses.
//!
//! No read waits behind another on its connection, so a slow broker gets new reads while earlier ones are unconfirmed.

use std::collections::BTreeMap;

use tidelog_protocol::kafka::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, DescribeProducersRequest, DescribeTransactionsRequest,
    ListGroupsRequest, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic, ListTransactionsRequest,
    MetadataRequest, ShareGroupDescribeRequest, TopicRequest,
};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::process::{InFlight, Pending, Process, Workload};
use super::program::{Program, client_config};
use super::raw_member::{FETCH_VERSION, offset_fetch};
use crate::random::streams;
use crate::scenario::{SECOND, Scenario};

pub(crate) const CLIENT_ID: &str = "observer";
/// The mean time between two rounds of reads, in microseconds.
const PAUSE: u64 = SECOND / 2;
/// One in this many rounds also looks for new topics, groups and transactional ids.
const LISTING_ROUNDS: u64 = 3;
/// The most connections to each broker. Beyond that, the oldest reads are abandoned.
const CONNECTIONS_MAX: usize = 24;
/// How long the observer may stay after the faults, in microseconds. Retention and expiry take longer than most terms.
const LINGER: u64 = 9 * SECOND;
/// The kind of a transactional id. The other kinds are the group types of ListGroups.
const TRANSACTION: &str = "transaction";

struct Observer {
    brokers: u32,
    expires_producers: bool,
    rng: Rng,
    topics: Vec<TopicRequest>,
    /// The latest kind of each group and transactional id, by whether it is a group and by its name.
    kinds: BTreeMap<(bool, String), String>,
    rounds: u64,
    /// The earliest time at which it stops.
    stays_until: u64,
}

pub(super) fn program(scenario: &Scenario) -> Option<Box<dyn Program>> {
    if !scenario.variations.observer {
        return None;
    }
    let mut rng = Rng::stream(scenario.seed, &[streams::TIMERS, 1]);
    let expires_producers = scenario.sizes.producer_silence < scenario.chaos;
    let expires_data = expires_producers
        || scenario.transaction_spec().id_expiration > 0
        || scenario.groups.iter().any(|group| group.kept > 0)
        || scenario.topics.iter().any(|topic| topic.kept_ms > 0 || topic.kept_bytes > 0);
    let stays_until = if expires_data && rng.per_mille(500) { scenario.chaos + LINGER } else { 0 };
    let config = client_config(scenario, CLIENT_ID, &mut rng);
    let observer = Observer {
        brokers: scenario.brokers,
        expires_producers,
        rng,
        topics: Vec::new(),
        kinds: BTreeMap::new(),
        rounds: 0,
        stays_until,
    };
    let workload = Workload::new("monitoring client", config, observer, Observer::run);
    Some(workload.connecting_as(CLIENT_ID, 9092).with_turns(PAUSE))
}

impl Observer {
    async fn run(&mut self, process: Process) {
        process.waits_for("the end of its observation");
        let mut requests = InFlight::new();
        while !process.is_draining() || process.time() < self.stays_until {
            let mut pause = process.wait(self.rng.between(PAUSE / 2, 3 * PAUSE / 2));
            if self.rounds.is_multiple_of(LISTING_ROUNDS) {
                let node = self.rng.between(1, self.brokers.into()) as i32;
                let body = MetadataRequest { topics: None, ..MetadataRequest::default() }.into();
                requests.push((), send(&process, node, 12, &body));
            }
            for (version, body) in self.next_round() {
                for node in 1..=self.brokers.cast_signed() {
                    requests.push((), send(&process, node, version, &body));
                }
            }
            self.rounds += 1;
            while let Some(((), response)) = requests.next_before(&mut pause).await {
                self.note_names(response);
            }
        }
        process.close_connections();
    }

    /// Notes the topics, groups or transactional ids that a response lists.
    fn note_names(&mut self, response: Option<ResponseBody>) {
        match response {
            Some(ResponseBody::Metadata(response)) => {
                self.topics.clear();
                for topic in response.topics.into_iter().filter(|topic| !topic.is_internal) {
                    let partition_indexes = (0..topic.partitions.len() as i32).collect();
                    self.topics.push(TopicRequest { name: topic.name.unwrap_or_default(), partition_indexes });
                }
            }
            Some(ResponseBody::ListGroups(response)) => {
                for group in response.groups {
                    self.kinds.insert((true, group.group_id), group.group_type.to_lowercase());
                }
            }
            Some(ResponseBody::ListTransactions(response)) => {
                for transaction in response.transaction_states {
                    self.kinds.insert((false, transaction.transactional_id), TRANSACTION.to_owned());
                }
            }
            _ => {}
        }
    }

    fn names(&self, kind: &str) -> Option<Vec<String>> {
        let names: Vec<String> =
            self.kinds.iter().filter(|(_, it)| *it == kind).map(|(key, _)| key.1.clone()).collect();
        (!names.is_empty()).then_some(names)
    }

    fn list_offsets(&mut self) -> RequestBody {
        // The latest or the earliest offset.
        let timestamp = if self.rng.per_mille(800) { -1 } else { -2 };
        let mut topics = Vec::new();
        for TopicRequest { name, partition_indexes } in &self.topics {
            let wanted =
                |&partition_index| ListOffsetsPartition { partition_index, current_leader_epoch: -1, timestamp };
            let partitions = partition_indexes.iter().map(wanted).collect();
            topics.push(ListOffsetsTopic { name: name.clone(), partitions });
        }
        ListOffsetsRequest { replica_id: -1, isolation_level: self.rng.below(2) as i8, topics, ..Default::default() }
            .into()
    }

    /// Returns the requests of the next round, each with its version.
    fn next_round(&mut self) -> Vec<(i16, RequestBody)> {
        let mut round = vec![(7, self.list_offsets())];
        if self.rounds.is_multiple_of(LISTING_ROUNDS) {
            round.push((5, ListGroupsRequest::default().into()));
            round.push((0, ListTransactionsRequest::default().into()));
        } else if self.kinds.keys().any(|(is_group, _)| *is_group) {
            round.push((FETCH_VERSION, offset_fetch(CLIENT_ID)));
        }
        if self.expires_producers {
            round.push((0, DescribeProducersRequest { topics: self.topics.clone() }.into()));
        }
        if let Some(groups) = self.names("classic") {
            round.push((6, DescribeGroupsRequest { groups, include_authorized_operations: false }.into()));
        }
        if let Some(names) = self.names("consumer") {
            let request = ConsumerGroupDescribeRequest { group_ids: names, ..Default::default() };
            round.push((1, request.into()));
        }
        if let Some(names) = self.names("share") {
            let request = ShareGroupDescribeRequest { group_ids: names, ..Default::default() };
            round.push((1, request.into()));
        }
        if let Some(names) = self.names(TRANSACTION) {
            let request = DescribeTransactionsRequest { transactional_ids: names };
            round.push((0, request.into()));
        }
        round
    }
}

/// Sends a request on a connection that has no other pending.
fn send(process: &Process, node: i32, version: i16, body: &RequestBody) -> Pending<Option<ResponseBody>> {
    let mut open = process.connections_to(node);
    if open.len() > CONNECTIONS_MAX {
        open.remove(0).close();
    }
    let idle = open.into_iter().find(|connection| connection.pending_requests() == 0);
    idle.unwrap_or_else(|| process.connect(node)).request(version, body)
}
