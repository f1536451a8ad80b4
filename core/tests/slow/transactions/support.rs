//! A cluster with a transaction coordinator, and producers that send raw requests to it.

use tidelog_protocol::id::{NodeId, ProducerId};
use tidelog_protocol::kafka::batch::{Builder, Check, Marker, views};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::time::{Duration, Timestamp};

use crate::support::requests::{self, body_of, error_of};
use crate::support::test_cluster::{ONE, TestCluster};

pub(crate) const STATE: &str = "__transaction_state";
pub(crate) const OFFSETS: &str = "__consumer_offsets";
pub(crate) const OK: ErrorCode = ErrorCode::None;
pub(crate) const TIMEOUT_MS: i32 = 10_000;

/// A transactional producer. `v2` selects the protocol of KIP-890.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Producer {
    pub(crate) name: &'static str,
    pub(crate) id: i64,
    pub(crate) epoch: i16,
    pub(crate) v2: bool,
}

impl Producer {
    pub(crate) fn add_request(self, topics: &[&str]) -> AddPartitionsToTxnRequest {
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.into(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: topics.iter().map(|topic| first_partition(topic)).collect(),
            ..Default::default()
        }
    }

    pub(crate) fn end_request(self, committed: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: self.name.into(),
            committed,
            producer_id: self.id,
            producer_epoch: self.epoch,
        }
    }

    /// A Produce request with one record, whose key and value are `value`.
    pub(crate) fn produce_request(self, topic: &str, sequence: i32, value: &str) -> ProduceRequest {
        let mut batch = Builder::new().producer(ProducerId(self.id), self.epoch, sequence).transactional();
        batch.push(Timestamp(1), Some(value.as_bytes()), Some(value.as_bytes()), &[]);
        let RequestBody::Produce(request) = requests::produce(topic, batch.build()) else { unreachable!() };
        ProduceRequest { transactional_id: Some(self.name.into()), ..request }
    }
}

pub(crate) fn first_partition(topic: &str) -> TxnTopic {
    TxnTopic { name: topic.into(), partitions: vec![0] }
}

pub(crate) fn init_request(name: &str, current: Option<Producer>, timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(name.into()),
        transaction_timeout_ms: timeout_ms,
        producer_id: current.map_or(-1, |it| it.id),
        producer_epoch: current.map_or(-1, |it| it.epoch),
    }
}

/// A cluster with the topics `t` and `u`. All topics have one partition, with a replica on every broker.
pub(crate) struct Fixture {
    pub(crate) cluster: TestCluster,
}

impl Fixture {
    pub(crate) fn new(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> Self {
        let mut cluster = TestCluster::empty(nodes);
        (cluster.settings.groups.offsets_partitions, cluster.settings.transactions.log_partitions) = (1, 1);
        prepare(&mut cluster);
        cluster.start_all();
        let mut fixture = Self { cluster };
        fixture.create("t");
        fixture.create("u");
        fixture.find_coordinator(3);
        fixture.pass(1_000);
        fixture
    }

    pub(crate) fn single() -> Self {
        Self::new(1, |_| {})
    }

    pub(crate) fn find_coordinator(&mut self, version: i16) -> FindCoordinatorResponse {
        let request = FindCoordinatorRequest { key: "a".into(), coordinator_keys: vec!["a".into()], key_type: 1 };
        body_of!(FindCoordinator, self.cluster.request(NodeId(1), version, request))
    }

    pub(crate) fn create(&mut self, name: &str) {
        let replicas = self.cluster.nodes.len() as i16;
        let conn = self.cluster.connect_to(ONE);
        assert_eq!(self.cluster.create(ONE, conn, (name, 1, replicas), &[]), 0);
    }

    pub(crate) fn pass(&mut self, millis: u64) {
        self.cluster.pass(Duration::from_millis(millis));
    }

    /// Waits until a topic has a leader that is not cut off.
    pub(crate) fn leader(&mut self, topic: &str) -> NodeId {
        for _ in 0..500 {
            let leader = self.cluster.nodes.iter().find(|(node, it)| {
                let group = it.broker.inspect().topic(topic).map(|(_, groups)| groups[0]);
                let leads = it.broker.status().groups.iter().any(|it| Some(it.group) == group && it.serving);
                leads && !self.cluster.cut_off.contains(node)
            });
            match leader {
                Some((node, _)) => return *node,
                None => self.pass(20),
            }
        }
        panic!("{topic} has no leader");
    }

    /// Sends a request to the leader of a topic on a new connection, and waits for the response.
    pub(crate) fn request(&mut self, topic: &str, version: i16, body: impl Into<RequestBody>) -> ResponseBody {
        let node = self.leader(topic);
        self.cluster.request(node, version, body)
    }

    pub(crate) fn try_init(&mut self, name: &'static str, current: Option<Producer>) -> Result<Producer, ErrorCode> {
        let response = body_of!(InitProducerId, self.request(STATE, 5, init_request(name, current, TIMEOUT_MS)));
        let (id, epoch, v2) = (response.producer_id, response.producer_epoch, current.is_some_and(|it| it.v2));
        if response.error_code == 0 { Ok(Producer { name, id, epoch, v2 }) } else { Err(error_of(response.error_code)) }
    }

    pub(crate) fn init(&mut self, name: &'static str, v2: bool) -> Producer {
        Producer { v2, ..self.try_init(name, None).unwrap() }
    }

    pub(crate) fn add(&mut self, producer: Producer, topics: &[&str]) -> Vec<ErrorCode> {
        let response = body_of!(AddPartitionsToTxn, self.request(STATE, 3, producer.add_request(topics)));
        response.results_by_topic_v3_and_below.iter().map(|topic| error_of(topic.partitions[0].error_code)).collect()
    }

    /// Sends one record without adding its partition.
    pub(crate) fn produce(&mut self, producer: Producer, topic: &str, sequence: i32, value: &str) -> ErrorCode {
        let request = producer.produce_request(topic, sequence, value);
        let response = body_of!(Produce, self.request(topic, if producer.v2 { 12 } else { 9 }, request));
        error_of(response.responses[0].partition_responses[0].error_code)
    }

    /// Adds a partition if the protocol needs that, and writes one record to it.
    #[track_caller]
    pub(crate) fn write(&mut self, producer: Producer, topic: &str, sequence: i32, value: &str) {
        if !producer.v2 {
            assert_eq!(self.add(producer, &[topic]), [OK]);
        }
        assert_eq!(self.produce(producer, topic, sequence, value), OK);
    }

    /// Sends EndTxn, and returns the producer for the next transaction.
    pub(crate) fn end(&mut self, producer: Producer, commit: bool) -> Result<Producer, ErrorCode> {
        let response = self.request(STATE, if producer.v2 { 5 } else { 3 }, producer.end_request(commit));
        match body_of!(EndTxn, response) {
            response if response.error_code != 0 => Err(error_of(response.error_code)),
            response if producer.v2 => {
                Ok(Producer { id: response.producer_id, epoch: response.producer_epoch, ..producer })
            }
            _ => Ok(producer),
        }
    }

    pub(crate) fn fetch(&mut self, topic: &str, offset: i64, isolation_level: i8) -> PartitionData {
        let RequestBody::Fetch(request) = requests::fetch(topic, offset, 0) else { unreachable!() };
        let response = self.request(topic, 12, FetchRequest { isolation_level, ..request });
        body_of!(Fetch, response).responses.remove(0).partitions.remove(0)
    }

    /// Returns the log as its values and the words `commit` and `abort`, with `|` before the last stable offset if that
    /// is not the end.
    pub(crate) fn log(&mut self, topic: &str) -> String {
        let (mut words, mut next) = (Vec::new(), 0);
        loop {
            let data = self.fetch(topic, next, 0);
            assert_eq!(error_of(data.error_code), OK);
            if next == data.high_watermark {
                return words.join(" ");
            }
            for view in views(data.records.unwrap_or_default().0.concat().into(), Check::Crc).map(Result::unwrap) {
                next = view.last_offset().0 + 1;
                words.extend((view.base_offset().0 == data.last_stable_offset).then(|| "|".to_owned()));
                words.push(match Marker::read(&view) {
                    Some(marker) => if marker.committed { "commit" } else { "abort" }.to_owned(),
                    None => String::from_utf8_lossy(view.records().unwrap()[0].value.as_ref().unwrap()).into_owned(),
                });
            }
        }
    }

    pub(crate) fn describe(&mut self, name: &str) -> DescribedTransaction {
        let request = DescribeTransactionsRequest { transactional_ids: vec![name.into()] };
        body_of!(DescribeTransactions, self.request(STATE, 0, request)).transaction_states.remove(0)
    }

    pub(crate) fn state(&mut self, name: &str) -> String {
        self.describe(name).transaction_state
    }
}
