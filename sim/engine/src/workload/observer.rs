//! A client that keeps reading the state of all partitions, groups and transactional ids from every broker, as a
//! monitoring tool does. The `reads` and `timers` oracles check the responses.
//!
//! No read waits behind another on its connection, so a slow broker gets new reads while earlier ones are unconfirmed.

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::kafka::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, DescribeProducersRequest, DescribeTransactionsRequest,
    ListGroupsRequest, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic, ListTransactionsRequest,
    MetadataRequest, ShareGroupDescribeRequest, TopicRequest,
};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::program::{Program, WorkloadContext, client_config};
use super::raw_connections::RawConnections;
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

#[derive(Debug)]
struct Observer {
    brokers: u32,
    expires_producers: bool,
    config: Config,
    rng: Rng,
    connections: RawConnections<()>,
    topics: Vec<TopicRequest>,
    /// The latest kind of each group and transactional id, by whether it is a group and by its name.
    kinds: BTreeMap<(bool, String), String>,
    rounds: u64,
    /// The earliest time at which it stops.
    stays_until: u64,
    is_draining: bool,
    has_stopped: bool,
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
    Some(Box::new(Observer {
        stays_until: if expires_data && rng.per_mille(500) { scenario.chaos + LINGER } else { 0 },
        brokers: scenario.brokers,
        expires_producers,
        config: client_config(scenario, CLIENT_ID, &mut rng),
        rng,
        connections: RawConnections::named(CLIENT_ID),
        topics: Vec::new(),
        kinds: BTreeMap::new(),
        rounds: 0,
        is_draining: false,
        has_stopped: false,
    }))
}

impl Observer {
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

    fn send(&mut self, node: i32, version: i16, body: &RequestBody, cx: &mut WorkloadContext<'_>) {
        let open = self.connections.to(node);
        if open.len() > CONNECTIONS_MAX {
            self.connections.close(open[0], &mut cx.net_effects);
        }
        let idle = self.connections.to(node).into_iter().find(|conn| self.connections.pending_on(*conn) == 0);
        let conn = idle.unwrap_or_else(|| self.connections.open(node, &mut cx.net_effects));
        self.connections.send(conn, version, body, (), &mut cx.net_effects);
    }
}

impl Program for Observer {
    fn label(&self) -> String {
        "monitoring client".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.connections.reset();
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(PAUSE)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.is_draining && cx.now >= self.stays_until {
            self.has_stopped = true;
            return self.connections.close_all(&mut cx.net_effects);
        }
        cx.wake = Some(cx.now + self.rng.between(PAUSE / 2, 3 * PAUSE / 2));
        if self.rounds.is_multiple_of(LISTING_ROUNDS) {
            let node = self.rng.between(1, self.brokers.into()) as i32;
            self.send(node, 12, &MetadataRequest { topics: None, ..MetadataRequest::default() }.into(), cx);
        }
        for (version, body) in self.next_round() {
            (1..=self.brokers.cast_signed()).for_each(|node| self.send(node, version, &body, cx));
        }
        self.rounds += 1;
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        for ((), response) in self.connections.handle(input, &mut cx.net_effects) {
            match response {
                ResponseBody::Metadata(response) => {
                    self.topics.clear();
                    for topic in response.topics.into_iter().filter(|topic| !topic.is_internal) {
                        let partition_indexes = (0..topic.partitions.len() as i32).collect();
                        self.topics.push(TopicRequest { name: topic.name.unwrap_or_default(), partition_indexes });
                    }
                }
                ResponseBody::ListGroups(response) => {
                    for group in response.groups {
                        self.kinds.insert((true, group.group_id), group.group_type.to_lowercase());
                    }
                }
                ResponseBody::ListTransactions(response) => {
                    for transaction in response.transaction_states {
                        self.kinds.insert((false, transaction.transactional_id), TRANSACTION.to_owned());
                    }
                }
                _ => {}
            }
        }
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls, but {call:?} completed");
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.has_stopped
    }

    fn waiting_for(&self) -> String {
        "the end of its observation".to_owned()
    }
}
