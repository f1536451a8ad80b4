//! Looks for hanging transactions and samples the last stable offsets, as Kafka's `find-hanging` tool would.
//!
//! Each round sends its requests to every broker and uses the responses of the leaders. Rounds that inspect the
//! partitions alternate with rounds that describe the transactional ids, as long as a transaction is open.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::Config;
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
use crate::workload::process::{InFlight, Process, Workload};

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

struct Monitor {
    brokers: i32,
    partitions: Vec<Partition>,
    rng: Rng,
    /// Whether the current or next round describes the transactional ids.
    describes: bool,
}

pub(super) fn workload(scenario: &Scenario, spec: &TransactionSpec, (config, rng): (Config, Rng)) -> Box<Workload> {
    let offsets = (0..scenario.settings().groups.offsets_partitions).map(|it| (OFFSETS_TOPIC.to_owned(), it));
    let partitions = checked_partitions(spec, spec.topic_changes).into_iter().chain(offsets).collect();
    let monitor = Monitor { brokers: scenario.brokers as i32, partitions, rng, describes: false };
    let workload = Workload::new("transaction monitor", config, monitor, Monitor::run);
    workload.connecting_as("txn-monitor", 9092).in_background()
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
    fn add(&mut self, process: &Process, (node, query): (i32, Query), response: Option<ResponseBody>) {
        match response {
            Some(ResponseBody::ListOffsets(response)) if query == Query::LastStable => {
                self.last_stable.extend(offsets(response).map(|(partition, offset)| ((node, partition), offset)));
            }
            Some(ResponseBody::ListOffsets(response)) => self.report_high_watermarks(process, node, response),
            Some(ResponseBody::DescribeProducers(response)) => self.add_producers(node, response),
            Some(ResponseBody::DescribeTransactions(response)) => self.add_descriptions(response.transaction_states),
            _ => {}
        }
    }

    fn report_high_watermarks(&self, process: &Process, node: i32, response: ListOffsetsResponse) {
        for (partition, high_watermark) in offsets(response) {
            let Some(&last_stable) = self.last_stable.get(&(node, partition.clone())) else { continue };
            process.shared(|shared| {
                if let Some(checker) = &mut shared.transactions.stable_offsets {
                    checker.sampled(&partition, (self.started, process.time()), last_stable, high_watermark);
                }
            });
        }
    }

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
    async fn run(&mut self, process: Process) {
        while !process.shared(|shared| shared.transactions.has_topics) {
            process.wait(PAUSE_MAX).await;
        }
        while !process.shared(|shared| shared.transactions.finished) {
            let round = self.run_round(&process).await;
            process.history(|history| {
                let now = history.stamp();
                let checker = history.open_transactions();
                if !std::mem::take(&mut self.describes) {
                    checker.observed(now, round.open);
                    self.describes = checker.has_open();
                } else if round.described.len() == transactional_ids().count() {
                    checker.described(round.described.into_values().flatten().collect());
                }
            });
            let pause_max = if self.describes { PAUSE_MAX / 20 } else { PAUSE_MAX };
            process.wait(self.rng.between(1, pause_max)).await;
        }
    }

    async fn run_round(&mut self, process: &Process) -> Round {
        let requests = self.requests();
        let mut responses = InFlight::new();
        for node in 1..=self.brokers {
            let connection = process.connection_to(node);
            for (query, version, body) in &requests {
                responses.push((node, *query), connection.request(*version, body));
            }
        }
        let mut round = Round { started: process.time(), ..Round::default() };
        let mut timeout = process.wait(ROUND_TIMEOUT);
        while !responses.is_empty() {
            let Some((source, response)) = responses.next_before(&mut timeout).await else {
                process.close_connections();
                break;
            };
            round.add(process, source, response);
        }
        round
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
}
