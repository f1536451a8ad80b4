//! Looks for hanging transactions and samples the last stable offsets, as Kafka's `find-hanging` tool would.
//!
//! Each round sends its requests to every broker and uses the responses of the leaders. Rounds that inspect the
//! partitions alternate with rounds that describe the transactional ids, as long as a transaction is open.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_properties::model::OFFSETS_TOPIC;
use tidelog_properties::transactions::Partition;
use tidelog_protocol::id::ProducerId;
use tidelog_protocol::kafka::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest, DescribedTransaction,
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic, ListTransactionsRequest,
    TopicRequest,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::{ABANDONED_ID, COPY_IDS, MIXED_ID, RAW_ID, TRANSFER_IDS, checked_partitions};
use crate::scenario::{SECOND, Scenario, TransactionSpec};
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::raw_connections::RawConnections;

/// The time after which a round ends without the missing responses, in microseconds.
const ROUND_TIMEOUT: u64 = 5 * SECOND / 2;
/// The longest pause between two rounds, in microseconds.
const PAUSE_MAX: u64 = SECOND;
const LIST_OFFSETS_VERSION: i16 = 7;
const LATEST: i64 = -1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Query {
    LastStable,
    HighWatermark,
    Producers,
    Transactions,
    /// A listing, which only exercises its API.
    Listing,
}

/// The results of one round.
#[derive(Debug, Default)]
struct Round {
    started: u64,
    /// The last stable offset that each broker has returned. It had to confirm its leadership for that, so its later
    /// responses on the connection are up to date.
    last_stable: BTreeMap<(i32, Partition), i64>,
    open: BTreeSet<(Partition, ProducerId, i64)>,
    /// The description of each transactional id that a coordinator responded for. `None` if the id does not exist.
    described: BTreeMap<String, Option<DescribedTransaction>>,
}

#[derive(Debug)]
pub(super) struct Monitor {
    brokers: i32,
    partitions: Vec<Partition>,
    config: Config,
    rng: Rng,
    connections: RawConnections<(i32, Query)>,
    round: Option<Round>,
    /// Whether the current or next round describes the transactional ids.
    describes: bool,
}

fn transactional_ids() -> impl Iterator<Item = &'static str> {
    TRANSFER_IDS.into_iter().chain(COPY_IDS).chain([RAW_ID, ABANDONED_ID, MIXED_ID])
}

fn offsets(response: ListOffsetsResponse) -> impl Iterator<Item = (Partition, i64)> {
    response.topics.into_iter().flat_map(|topic| {
        let found = topic.partitions.into_iter().filter(|it| it.error_code == 0);
        found.map(move |it| ((topic.name.clone(), it.partition_index), it.offset))
    })
}

impl Round {
    fn add_producers(&mut self, node: i32, response: DescribeProducersResponse) {
        for topic in response.topics {
            for described in topic.partitions {
                let partition = (topic.name.clone(), described.partition_index);
                if self.last_stable.contains_key(&(node, partition.clone())) {
                    let open = described.active_producers.iter().filter(|it| it.current_txn_start_offset >= 0);
                    let open =
                        open.map(|it| (partition.clone(), ProducerId(it.producer_id), it.current_txn_start_offset));
                    self.open.extend(open);
                }
            }
        }
    }

    fn add_descriptions(&mut self, descriptions: Vec<DescribedTransaction>) {
        for described in descriptions {
            if [0, ErrorCode::TransactionalIdNotFound.code()].contains(&described.error_code) {
                let id = described.transactional_id.clone();
                self.described.insert(id, Some(described).filter(|it| it.error_code == 0));
            }
        }
    }
}

impl Monitor {
    pub(super) fn new(scenario: &Scenario, spec: &TransactionSpec, (config, rng): (Config, Rng)) -> Self {
        let offsets = (0..scenario.settings().groups.offsets_partitions).map(|it| (OFFSETS_TOPIC.to_owned(), it));
        Self {
            brokers: scenario.brokers as i32,
            partitions: checked_partitions(spec, spec.topic_changes).into_iter().chain(offsets).collect(),
            config,
            rng,
            connections: RawConnections::named("txn-monitor"),
            round: None,
            describes: false,
        }
    }

    fn requests(&mut self) -> Vec<(Query, i16, RequestBody)> {
        if self.describes {
            let describe =
                DescribeTransactionsRequest { transactional_ids: transactional_ids().map(str::to_owned).collect() };
            let list = (Query::Listing, self.rng.below(3) as i16, ListTransactionsRequest::default().into());
            let list = self.rng.per_mille(200).then_some(list);
            return [(Query::Transactions, 0, describe.into())].into_iter().chain(list).collect();
        }
        let by_topic = || self.partitions.chunk_by(|one, other| one.0 == other.0);
        let list_offsets = |isolation_level| {
            let latest = |(_, index): &Partition| ListOffsetsPartition {
                partition_index: *index,
                current_leader_epoch: -1,
                timestamp: LATEST,
            };
            let topic = |all: &[Partition]| ListOffsetsTopic {
                name: all[0].0.clone(),
                partitions: all.iter().map(latest).collect(),
            };
            let topics = by_topic().map(topic).collect();
            ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() }.into()
        };
        let topic = |all: &[Partition]| TopicRequest {
            name: all[0].0.clone(),
            partition_indexes: all.iter().map(|(_, index)| *index).collect(),
        };
        vec![
            (Query::LastStable, LIST_OFFSETS_VERSION, list_offsets(1)),
            (Query::HighWatermark, LIST_OFFSETS_VERSION, list_offsets(0)),
            (Query::Producers, 0, DescribeProducersRequest { topics: by_topic().map(topic).collect() }.into()),
        ]
    }

    fn start_round(&mut self, cx: &mut WorkloadContext<'_>) {
        let requests = self.requests();
        for node in 1..=self.brokers {
            let conn = self.connections.get_or_open(node, &mut cx.net_effects);
            for (query, version, body) in &requests {
                self.connections.send(conn, *version, body, (node, *query), &mut cx.net_effects);
            }
        }
        self.round = Some(Round { started: cx.now, ..Round::default() });
        cx.wake = Some(cx.now + ROUND_TIMEOUT);
    }

    fn end_round(&mut self, round: Round, cx: &mut WorkloadContext<'_>) {
        let now = cx.recorder.stamp();
        let checker = cx.recorder.open_transactions();
        if !std::mem::take(&mut self.describes) {
            checker.observed(now, round.open);
            self.describes = checker.has_open();
        } else if round.described.len() == transactional_ids().count() {
            checker.described(round.described.into_values().flatten().collect());
        }
        let pause_max = if self.describes { PAUSE_MAX / 20 } else { PAUSE_MAX };
        cx.wake = Some(cx.now + self.rng.between(1, pause_max));
    }
}

impl Program for Monitor {
    fn label(&self) -> String {
        "transaction monitor".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _incarnation: u64) -> Config {
        self.connections.reset();
        self.round = None;
        self.config.clone()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if let Some(round) = self.round.take() {
            self.connections.all().into_iter().for_each(|conn| self.connections.close(conn, &mut cx.net_effects));
            self.end_round(round, cx);
        } else if !cx.shared.transactions.has_topics {
            cx.wake = Some(cx.now + PAUSE_MAX);
        } else if !cx.shared.transactions.finished {
            self.start_round(cx);
        }
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        let responses = self.connections.handle(input, &mut cx.net_effects);
        let Some(round) = &mut self.round else { return };
        for ((node, query), body) in responses {
            match body {
                ResponseBody::ListOffsets(response) if query == Query::LastStable => {
                    round.last_stable.extend(offsets(response).map(|(partition, offset)| ((node, partition), offset)));
                }
                ResponseBody::ListOffsets(response) => {
                    for (partition, high_watermark) in offsets(response) {
                        let last_stable = round.last_stable.get(&(node, partition.clone()));
                        if let Some((checker, offset)) = cx.shared.transactions.stable_offsets.as_mut().zip(last_stable)
                        {
                            checker.sampled(&partition, (round.started, cx.now), *offset, high_watermark);
                        }
                    }
                }
                ResponseBody::DescribeProducers(response) => round.add_producers(node, response),
                ResponseBody::DescribeTransactions(response) => round.add_descriptions(response.transaction_states),
                _ => {}
            }
        }
        if let Some(round) = self.round.take_if(|_| !self.connections.has_pending()) {
            self.end_round(round, cx);
        }
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program has no Kafka client that could complete {call:?}")
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        "nothing".to_owned()
    }
}
