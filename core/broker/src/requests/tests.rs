//! Each kind of request by itself: a handler is given a request and a few facts, and says what it answers and asks for.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::connections::Connections;
use super::view::{ControllerView, PartitionView, View};
use super::{Ask, Caller, Cx, Key, Numbers, Outcome, Requests, Search, Waiter};
use crate::config::{Config, Settings};
use crate::controller::answers::Leader;
use crate::controller::command::{Command, CreateTopic, Defaults, Origin, RegisterBroker};
use crate::controller::configs::TopicConfig;
use crate::controller::image::{Applied, Image};
use crate::effect::{Effect, Effects};
use crate::id::{ClusterId, ConnId, DirectoryId, Index, NodeId, Offset, RaftGroupId, ReplicaId, RequestId, Term};
use crate::kafka::batch::{Batch, Builder, validate};
use crate::kafka::messages::{
    AddRaftVoterRequest, CreatableTopic, CreateTopicsRequest, DeleteRecordsPartition, DeleteRecordsRequest,
    DeleteRecordsTopic, FeatureUpdateKey, FetchPartition, FetchRequest, FetchTopic, InitProducerIdRequest,
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic, MetadataRequest, MetadataRequestTopic,
    PartitionProduceData, ProduceRequest, TopicProduceData, UpdateFeaturesRequest,
};
use crate::kafka::{ApiKey, ErrorCode, RequestBody, RequestHeader, ResponseBody};
use crate::level::{FEATURE, FeatureLevel};
use crate::log::{Lookup, Read, ReadId};
use crate::mutants::Mutants;
use crate::partition::producers::Producers;
use crate::partition::state_machine::Placed;
use crate::time::{Duration, Instant, Now, Timestamp, WallClock};

const HERE: NodeId = NodeId(1);
const CONN: ConnId = ConnId(1);
const WALL: Timestamp = Timestamp(1_750_000_000_000);

/// A few facts instead of a broker.
struct Facts {
    image: Image,
    partitions: BTreeMap<RaftGroupId, PartitionView>,
    holders: usize,
    /// What the other brokers know.
    newest: Option<FeatureLevel>,
}

impl View for Facts {
    fn producers(&self, _: RaftGroupId) -> Option<&Producers> {
        None
    }

    fn compacted(&self, _: RaftGroupId) -> Option<(Offset, u64)> {
        unreachable!()
    }

    fn bytes(&self, _: RaftGroupId) -> Option<u64> {
        None
    }

    fn image(&self) -> Option<&Image> {
        Some(&self.image)
    }

    fn leader(&self, group: RaftGroupId) -> Option<Leader> {
        self.partitions.get(&group).map(|_| Leader { node: HERE, epoch: 4 })
    }

    fn partition(&self, group: RaftGroupId) -> Result<PartitionView, ErrorCode> {
        self.partitions.get(&group).copied().ok_or(ErrorCode::NotLeaderOrFollower)
    }

    fn holders(&self, _: RaftGroupId, _: Index) -> usize {
        self.holders
    }

    fn epoch_end(&self, _: RaftGroupId, epoch: i32) -> Option<(i32, Offset)> {
        Some((epoch, Offset(100)))
    }

    fn begins_anywhere(&self, _: RaftGroupId, _: &Batch) -> bool {
        false
    }

    fn controller(&self) -> Option<ControllerView> {
        Some(ControllerView { serving: true, commit: Index(9) })
    }

    fn matched(&self, _: ReplicaId) -> Option<Index> {
        None
    }

    fn groups(&self, _: RaftGroupId) -> Option<&crate::coordinator::groups::table::Groups> {
        None
    }

    fn group_time(&self, _: RaftGroupId) -> Timestamp {
        Timestamp(0)
    }

    fn newest_level(&self, _: NodeId) -> Option<FeatureLevel> {
        self.newest
    }

    fn applicants(&self) -> Vec<(NodeId, DirectoryId)> {
        Vec::new()
    }
}

/// Handlers with one connection, and what they said last.
struct Harness {
    facts: Facts,
    config: Config,
    now: Now,
    connections: Connections,
    requests: Requests,
    numbers: Numbers,
    asked: u64,
    /// The connection that asks.
    conn: ConnId,
}

/// What a handler said.
struct Said {
    answers: Vec<ResponseBody>,
    asks: Vec<Ask>,
}

impl Harness {
    /// Topic `t` has one partition, led here, with offsets 10 to 99.
    fn new() -> Self {
        let directory = DirectoryId([1; 16]);
        let mut image = Image::new(ClusterId([7; 16]));
        let register = RegisterBroker { node: HERE, host: "a".into(), port: 9092, rack: None, directory, boot: 1 };
        image.apply(Index(1), Command::RegisterBroker(register)).expect("it is registered");
        let create = CreateTopic {
            origin: Origin { node: HERE, boot: 1, sequence: 1 },
            name: "t".into(),
            partitions: 1,
            replication_factor: 1,
            assignment: Vec::new(),
            configs: BTreeMap::new(),
            defaults: Defaults::default(),
            heirs: true,
            kind: None,
        };
        image.apply(Index(2), Command::CreateTopic(create)).expect("it is created");
        let partition = PartitionView {
            config: TopicConfig::default(),
            term: Term(4),
            leading: true,
            serves_in: Ok(Term(4)),
            voters: 3,
            log_start: Offset(10),
            next_offset: Offset(100),
            last_stable: Offset(90),
            full: false,
        };
        let group = image.topic_named("t").expect("it was created").partitions[0].group;
        let config = Config {
            node: HERE,
            directory,
            voters: Vec::new(),
            host: "a".into(),
            port: 9092,
            rack: None,
            log_dir: "/data".into(),
            auto_create: true,
            settings: Settings::simulation(),
            newest_level: FeatureLevel::NEWEST,
            mutants: Mutants::default(),
        };
        let mut connections = Connections::default();
        connections.opened(CONN, "client:1");
        Self {
            facts: Facts { image, partitions: BTreeMap::from([(group, partition)]), holders: 2, newest: None },
            config,
            now: Now { mono: Instant(1_000_000), wall: WALL },
            connections,
            requests: Requests::default(),
            numbers: Numbers::new(HERE, directory, 1),
            asked: 0,
            conn: CONN,
        }
    }

    fn group(&self) -> RaftGroupId {
        *self.facts.partitions.keys().next().expect("there is one")
    }

    fn partition(&mut self) -> &mut PartitionView {
        self.facts.partitions.values_mut().next().expect("there is one")
    }

    fn with(&mut self, work: impl FnOnce(&mut Requests, &mut Cx<'_>)) -> Said {
        let (mut asks, mut out) = (Vec::new(), Effects::default());
        let mut cx = Cx {
            now: self.now,
            clock: WallClock::new(Duration::ZERO),
            config: &self.config,
            view: &self.facts,
            connections: &mut self.connections,
            numbers: &mut self.numbers,
            asks: &mut asks,
            out: &mut out,
        };
        work(&mut self.requests, &mut cx);
        self.connections.check();
        let answer = |effect| match effect {
            Effect::Respond { response, .. } => Some(response.body),
            _ => None,
        };
        Said { answers: out.effects.into_iter().filter_map(answer).collect(), asks }
    }

    fn ask(&mut self, api_key: ApiKey, api_version: i16, body: RequestBody, batches: Vec<Batch>) -> Said {
        self.asked += 1;
        let id = RequestId(self.asked);
        assert!(self.connections.enqueue(self.conn, id, 100, &mut Effects::default()));
        let header = RequestHeader { api_key, api_version, correlation_id: 1, client_id: None };
        let caller = Caller { conn: self.conn, id, header };
        let batches = batches.into_iter().map(Ok).collect();
        self.with(|requests, cx| requests.start(cx, caller, body, batches))
    }

    fn tell(&mut self, waiter: Waiter, outcome: Outcome) -> Said {
        self.with(|requests, cx| requests.resume(cx, waiter, outcome))
    }

    /// Time goes on by so many ms, and one deadline with it, if it has come.
    fn wait(&mut self, ms: u64) -> Said {
        self.now.mono = self.now.mono + Duration::from_millis(ms);
        self.with(|requests, cx| {
            requests.expire_next(cx);
        })
    }

    fn produce(&mut self, acks: i16, sequence: i32) -> Said {
        let mut builder = Builder::new().producer(crate::id::ProducerId(7), 0, sequence);
        builder.push(WALL, None, Some(b"value"), &[]);
        let batch = validate(Some(builder.build())).expect("a good batch");
        let data = PartitionProduceData { index: 0, records: None };
        let topic_data =
            vec![TopicProduceData { name: "t".into(), partition_data: vec![data], ..TopicProduceData::default() }];
        let request = ProduceRequest { transactional_id: None, acks, timeout_ms: 1_000, topic_data };
        self.ask(ApiKey::Produce, 9, RequestBody::Produce(request), vec![batch])
    }

    fn fetch(&mut self, offset: i64, max_wait_ms: i32) -> Said {
        self.fetch_bytes(offset, max_wait_ms, 1, 1_000)
    }

    fn fetch_bytes(&mut self, offset: i64, max_wait_ms: i32, min_bytes: i32, max_bytes: i32) -> Said {
        let wanted =
            FetchPartition { fetch_offset: offset, partition_max_bytes: max_bytes, ..FetchPartition::default() };
        let topics = vec![FetchTopic { topic: "t".into(), partitions: vec![wanted], ..FetchTopic::default() }];
        let request = FetchRequest { max_wait_ms, min_bytes, max_bytes, topics, ..FetchRequest::default() };
        self.ask(ApiKey::Fetch, 11, RequestBody::Fetch(request), Vec::new())
    }

    /// Another connection asks from now on.
    fn connect(&mut self, conn: u64) {
        self.conn = ConnId(conn);
        self.connections.opened(self.conn, "client:1");
    }

    /// The client of a connection has taken its answer.
    fn flushed(&mut self, conn: ConnId) -> Said {
        self.with(|requests, cx| requests.flushed(cx, conn))
    }
}

impl Said {
    fn nothing(&self) {
        assert!(self.answers.is_empty() && self.asks.is_empty(), "{:?} {:?}", self.answers, self.asks);
    }

    /// The only thing it asks for.
    fn ask(mut self) -> Ask {
        assert!(self.answers.is_empty(), "{:?}", self.answers);
        assert_eq!(self.asks.len(), 1, "{:?}", self.asks);
        self.asks.remove(0)
    }

    fn answer(mut self) -> ResponseBody {
        assert!(self.asks.is_empty(), "{:?}", self.asks);
        assert_eq!(self.answers.len(), 1, "{:?}", self.answers);
        self.answers.remove(0)
    }

    /// Code and base offset of a batch.
    fn produced(self) -> (i16, i64) {
        let ResponseBody::Produce(response) = self.answer() else { panic!("an answer to a Produce") };
        let partition = &response.responses[0].partition_responses[0];
        (partition.error_code, partition.base_offset)
    }

    /// Code and number of bytes of a partition.
    fn fetched(self) -> (i16, usize) {
        let ResponseBody::Fetch(response) = self.answer() else { panic!("an answer to a Fetch") };
        let partition = &response.responses[0].partitions[0];
        let records = partition.records.as_ref().map_or(0, |records| records.0.iter().map(Bytes::len).sum());
        (partition.error_code, records)
    }
}

fn placed(base_offset: i64) -> Outcome {
    let placed = Placed {
        duplicate: false,
        base_offset: Offset(base_offset),
        log_append_time: Timestamp(-1),
        log_start: Offset(10),
    };
    Outcome::Applied { index: Index(50), result: Ok(placed) }
}

fn proposed(said: Said) -> Waiter {
    let Ask::Propose { waiter, .. } = said.ask() else { panic!("it is proposed") };
    waiter
}

#[test]
fn a_waiter_travels_as_a_token() {
    for (kind, slot) in [(super::Kind::AddVoter, u32::MAX), (super::Kind::Nothing, 0), (super::Kind::Fetch, 7)] {
        let waiter = Waiter { kind, key: Key(u64::MAX - 3), slot };
        assert_eq!(Waiter::from(crate::raft::Token::from(waiter)), waiter);
    }
}

#[test]
fn a_produce_is_answered_when_its_batch_is_applied() {
    let mut harness = Harness::new();
    let waiter = proposed(harness.produce(1, 0));
    assert_eq!(harness.tell(waiter, placed(100)).produced(), (0, 100));
}

#[test]
fn records_are_deleted_although_the_client_waits_for_no_time() {
    let mut harness = Harness::new();
    harness.facts.image = harness.facts.image.clone().founded_by(FeatureLevel::NEWEST, []);
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 0 };
    let asked = harness.ask(ApiKey::DeleteRecords, 2, request.into(), Vec::new()).ask();
    let Ask::StartLogAt { waiter, .. } = asked else { panic!("{asked:?}") };
    harness.wait(999).nothing();
    let told = harness.tell(waiter, Outcome::LogStarts(Offset(20))).answer();
    let ResponseBody::DeleteRecords(told) = told else { panic!("{told:?}") };
    let partition = &told.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.low_watermark), (0, 20));
}

#[test]
fn acks_all_waits_for_min_insync_replicas() {
    let mut harness = Harness::new();
    harness.partition().config.min_insync_replicas = 3;
    let waiter = proposed(harness.produce(-1, 0));
    harness.tell(waiter, placed(100)).nothing();
    harness.with(Requests::replicas_moved).nothing();
    harness.facts.holders = 3;
    assert_eq!(harness.with(Requests::replicas_moved).produced(), (0, 100));
}

#[test]
fn a_produce_that_times_out_may_still_be_applied() {
    let mut harness = Harness::new();
    let waiter = proposed(harness.produce(-1, 0));
    harness.wait(999).nothing();
    assert_eq!(harness.wait(1).produced(), (ErrorCode::RequestTimedOut.code(), -1));
    harness.tell(waiter, placed(100)).nothing();
}

/// It has a gap before it only because the first was refused: both are to be sent again.
#[test]
fn a_batch_behind_one_that_was_refused_is_not_called_out_of_order() {
    let mut harness = Harness::new();
    let away = ErrorCode::NotLeaderOrFollower;
    harness.partition().serves_in = Err(away);
    assert_eq!(harness.produce(1, 0).produced().0, away.code());
    harness.partition().serves_in = Ok(Term(4));
    let waiter = proposed(harness.produce(1, 1));
    let gap = Outcome::Applied { index: Index(51), result: Err(ErrorCode::OutOfOrderSequenceNumber) };
    assert_eq!(harness.tell(waiter, gap).produced().0, away.code());
}

#[test]
fn a_fetch_waits_for_records() {
    let mut harness = Harness::new();
    let Ask::Read { waiter, from: Offset(100), .. } = harness.fetch(100, 500).ask() else { panic!("it reads") };
    harness.tell(waiter, Outcome::Read(Read::AtEnd)).nothing();
    let group = harness.group();
    let woken = harness.requests.waiting_for(group);
    assert_eq!(woken.len(), 1);
    let Ask::Read { waiter, .. } = harness.with(|requests, cx| requests.wake(cx, woken[0])).ask() else {
        panic!("it reads again")
    };
    let records = vec![Bytes::from_static(b"records")];
    assert_eq!(harness.tell(waiter, Outcome::Read(Read::Ready(records))).fetched(), (0, 7));
}

#[test]
fn a_fetch_that_waited_long_enough_gets_nothing() {
    let mut harness = Harness::new();
    let Ask::Read { waiter, .. } = harness.fetch(100, 500).ask() else { panic!("it reads") };
    harness.tell(waiter, Outcome::Read(Read::AtEnd)).nothing();
    harness.wait(499).nothing();
    assert_eq!(harness.wait(1).fetched(), (0, 0));
}

/// A client may ask for many answers and take none of them: only one of them takes memory.
#[test]
fn a_fetch_reads_when_the_answer_before_it_has_been_sent() {
    let mut harness = Harness::new();
    let records = || Outcome::Read(Read::Ready(vec![Bytes::from_static(b"records")]));
    let Ask::Read { waiter, .. } = harness.fetch(10, 500).ask() else { panic!("it reads") };
    harness.fetch(10, 500).nothing();
    harness.fetch(10, 500).nothing();
    assert_eq!(harness.tell(waiter, records()).fetched(), (0, 7));
    assert!(harness.connections.is_flushing(CONN));
    harness.wait(500).nothing();
    for _ in 0..2 {
        let Ask::Read { waiter, .. } = harness.flushed(CONN).ask() else { panic!("the next one reads") };
        assert_eq!(harness.tell(waiter, records()).fetched(), (0, 7));
    }
    // Nobody waits behind the last, and it is small: it is not asked when that has been sent.
    assert!(!harness.connections.is_flushing(CONN));
    let Ask::Read { .. } = harness.fetch(10, 500).ask() else { panic!("it reads at once") };
}

#[test]
fn clients_that_take_no_answers_leave_memory_to_others() {
    let mut harness = Harness::new();
    let mut read = |conn: u64| {
        harness.connect(conn);
        let said = harness.fetch_bytes(10, 0, 1, 50 * 1024 * 1024);
        let Ask::Read { waiter, max_bytes, at_least_one: true, .. } = said.ask() else { panic!("it reads") };
        let records = vec![Bytes::from(vec![0; max_bytes as usize])];
        assert_eq!(harness.tell(waiter, Outcome::Read(Read::Ready(records))).fetched(), (0, max_bytes as usize));
        max_bytes
    };
    let all: Vec<u64> = (2..22).map(&mut read).collect();
    let most = Settings::simulation().fetch_bytes;
    assert!(all.iter().sum::<u64>() <= most, "{all:?} is more than {most}");
    assert!(all.iter().all(|bytes| *bytes > 0), "each gets something: {all:?}");
    let (first, last) = (all[0], all[19]);
    harness.flushed(ConnId(2)).nothing();
    harness.with(|requests, _| requests.closed(ConnId(3))).nothing();
    harness.connect(22);
    let Ask::Read { max_bytes, .. } = harness.fetch_bytes(10, 0, 1, 50 * 1024 * 1024).ask() else { panic!("it reads") };
    assert!(max_bytes > 50 * last, "what two of them had is free again: {first}, {last}, {max_bytes}");
}

/// A client that is told no error goes on from where it is.
#[test]
fn a_partition_for_which_no_bytes_are_left_is_looked_at() {
    let mut harness = Harness::new();
    let wanted = FetchPartition { fetch_offset: 10, partition_max_bytes: 1_000, ..FetchPartition::default() };
    let topics = vec![FetchTopic { topic: "t".into(), partitions: vec![wanted; 2], ..FetchTopic::default() }];
    let request = FetchRequest { min_bytes: 1, max_bytes: 7, topics, ..FetchRequest::default() };
    let said = harness.ask(ApiKey::Fetch, 11, RequestBody::Fetch(request), Vec::new());
    let Ask::Read { waiter, max_bytes: 7, at_least_one: true, .. } = said.ask() else { panic!("it reads") };
    let said = harness.tell(waiter, Outcome::Read(Read::Ready(vec![Bytes::from_static(b"records")])));
    let Ask::Read { waiter, max_bytes: 0, at_least_one: false, .. } = said.ask() else { panic!("it looks") };
    let Ask::Barrier { .. } = harness.tell(waiter, Outcome::Read(Read::OutOfRange)).ask() else {
        panic!("it asks whether this broker leads")
    };
}

#[test]
fn a_fetch_does_not_wait_for_more_than_it_may_have() {
    let mut harness = Harness::new();
    let most = i32::try_from(harness.config.settings.fetch_bytes).expect("a small number");
    let Ask::Read { waiter, .. } = harness.fetch_bytes(10, 500, most, most).ask() else { panic!("it reads") };
    let records = vec![Bytes::from_static(b"records")];
    assert_eq!(harness.tell(waiter, Outcome::Read(Read::Ready(records))).fetched(), (0, 7));
}

/// A client that asked by name knows no topic ids.
#[test]
fn a_topic_that_is_deleted_under_a_fetch_by_name_is_unknown_by_name() {
    let mut harness = Harness::new();
    let Ask::Read { waiter, .. } = harness.fetch(100, 500).ask() else { panic!("it reads") };
    harness.tell(waiter, Outcome::Read(Read::AtEnd)).nothing();
    harness.facts.partitions.clear();
    assert_eq!(harness.wait(500).fetched(), (ErrorCode::UnknownTopicOrPartition.code(), 0));
}

#[test]
fn out_of_range_is_said_only_by_a_leader_that_still_leads() {
    for (leads, error) in [(true, ErrorCode::OffsetOutOfRange), (false, ErrorCode::NotLeaderOrFollower)] {
        let mut harness = Harness::new();
        let Ask::Read { waiter, .. } = harness.fetch(101, 500).ask() else { panic!("it reads") };
        let Ask::Barrier { waiter, .. } = harness.tell(waiter, Outcome::Read(Read::OutOfRange)).ask() else {
            panic!("it asks whether this broker leads")
        };
        let mut said = harness.tell(waiter, Outcome::Confirmed(leads));
        if leads {
            let Ask::Read { waiter, .. } = said.ask() else { panic!("it looks again") };
            said = harness.tell(waiter, Outcome::Read(Read::OutOfRange));
        }
        assert_eq!(said.fetched(), (error.code(), 0));
    }
}

/// What an older read gives is not taken for the newer one's.
#[test]
fn a_fetch_takes_only_the_read_it_waits_for() {
    let mut harness = Harness::new();
    let Ask::Read { waiter, .. } = harness.fetch(10, 500).ask() else { panic!("it reads") };
    harness.tell(waiter, Outcome::Read(Read::Pending(ReadId(5)))).nothing();
    let records = || Ok(vec![Bytes::from_static(b"records")]);
    harness.tell(waiter, Outcome::ReadDone(ReadId(4), records())).nothing();
    assert_eq!(harness.tell(waiter, Outcome::ReadDone(ReadId(5), records())).fetched(), (0, 7));
}

#[test]
fn offsets_are_listed_behind_a_barrier() {
    let found = |timestamp: i64| {
        let mut harness = Harness::new();
        let partition = ListOffsetsPartition { timestamp, ..ListOffsetsPartition::default() };
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions: vec![partition] }];
        let request = ListOffsetsRequest { replica_id: -1, isolation_level: 0, topics };
        let said = harness.ask(ApiKey::ListOffsets, 5, RequestBody::ListOffsets(request), Vec::new());
        let Ask::Barrier { waiter, .. } = said.ask() else { panic!("it asks whether this broker leads") };
        let mut said = harness.tell(waiter, Outcome::Confirmed(true));
        if timestamp >= 0 {
            let Ask::Find { waiter, search, .. } = said.ask() else { panic!("the log is searched") };
            assert_eq!(search, Search::Since(Offset(10), Timestamp(timestamp)));
            said = harness.tell(waiter, Outcome::Found(Lookup::None));
        }
        let ResponseBody::ListOffsets(response) = said.answer() else { panic!("an answer to a ListOffsets") };
        (response.topics[0].partitions[0].error_code, response.topics[0].partitions[0].offset)
    };
    assert_eq!(found(-1), (0, 100));
    assert_eq!(found(-2), (0, 10));
    assert_eq!(found(WALL.0), (0, -1));
    assert_eq!(found(-9), (ErrorCode::InvalidRequest.code(), -1));
}

#[test]
fn a_topic_is_created_once_it_has_leaders() {
    let mut harness = Harness::new();
    let topic =
        CreatableTopic { name: "new".into(), num_partitions: 1, replication_factor: 1, ..CreatableTopic::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, ..CreateTopicsRequest::default() };
    let said = harness.ask(ApiKey::CreateTopics, 5, RequestBody::CreateTopics(request), Vec::new());
    let Ask::Command { waiter, command, .. } = said.ask() else { panic!("the controller is asked") };
    let result = harness.facts.image.apply(Index(3), command);
    let Ok(Applied::TopicCreated { .. }) = result else { panic!("{result:?}") };
    harness.tell(waiter, Outcome::Commanded(result)).nothing();
    harness.with(Requests::image_moved).nothing();
    let group = harness.facts.image.topic_named("new").expect("it was created").partitions[0].group;
    let partition = *harness.partition();
    harness.facts.partitions.insert(group, partition);
    let ResponseBody::CreateTopics(response) = harness.with(Requests::image_moved).answer() else {
        panic!("an answer to a CreateTopics")
    };
    assert_eq!(response.topics[0].error_code, 0);
}

#[test]
fn metadata_creates_a_topic_once() {
    let mut harness = Harness::new();
    let mut ask = || {
        let topics = Some(vec![MetadataRequestTopic { name: Some("new".into()), ..MetadataRequestTopic::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..MetadataRequest::default() };
        harness.ask(ApiKey::Metadata, 5, RequestBody::Metadata(request), Vec::new())
    };
    let (first, second) = (ask(), ask());
    assert_eq!((first.answers.len(), first.asks.len()), (1, 1));
    assert_eq!((second.answers.len(), second.asks.len()), (1, 0));
}

#[test]
fn producer_ids_are_given_from_one_block_in_line() {
    let mut harness = Harness::new();
    let id = |said: Said| match said.answer() {
        ResponseBody::InitProducerId(response) => (response.error_code, response.producer_id),
        other => panic!("an answer to an InitProducerId: {other:?}"),
    };
    let ask = |harness: &mut Harness| {
        let request = RequestBody::InitProducerId(InitProducerIdRequest::default());
        harness.ask(ApiKey::InitProducerId, 4, request, Vec::new())
    };
    let Ask::Command { waiter, .. } = ask(&mut harness).ask() else { panic!("the controller is asked") };
    ask(&mut harness).nothing();
    let said = harness.tell(waiter, Outcome::Commanded(Ok(Applied::ProducerIds { first: 2_000, count: 3 })));
    assert_eq!(said.answers.len(), 2);
    assert_eq!(id(ask(&mut harness)), (0, 2_002));
}

#[test]
fn a_broker_that_nobody_heard_of_is_not_admitted() {
    let mut harness = Harness::new();
    let request = AddRaftVoterRequest { voter_id: 9, timeout_ms: 1_000, ..AddRaftVoterRequest::default() };
    let said = harness.ask(ApiKey::AddRaftVoter, 0, RequestBody::AddRaftVoter(request), Vec::new());
    let ResponseBody::AddRaftVoter(response) = said.answer() else { panic!("an answer to an AddRaftVoter") };
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn a_feature_level_is_raised_once_every_broker_knows_it() {
    let directory = DirectoryId([2; 16]);
    let other = RegisterBroker { node: NodeId(2), host: "b".into(), port: 9092, rack: None, directory, boot: 1 };
    let ask = |newest: Option<FeatureLevel>, feature: &str, level: i16, version: i16| {
        let mut harness = Harness::new();
        harness.facts.newest = newest;
        harness.facts.image.apply(Index(3), Command::RegisterBroker(other.clone())).expect("it is registered");
        let update =
            FeatureUpdateKey { feature: feature.into(), max_version_level: level, ..FeatureUpdateKey::default() };
        let request = UpdateFeaturesRequest { timeout_ms: 1_000, feature_updates: vec![update], validate_only: false };
        harness.ask(ApiKey::UpdateFeatures, version, RequestBody::UpdateFeatures(request), Vec::new())
    };
    let (first, newest) = (Some(FeatureLevel::FIRST), Some(FeatureLevel::NEWEST));
    for (known, feature, level) in
        [(None, FEATURE, 1), (first, FEATURE, 1), (newest, "other", 1), (newest, FEATURE, 99)]
    {
        let ResponseBody::UpdateFeatures(response) = ask(known, feature, level, 2).answer() else {
            panic!("an answer")
        };
        assert_eq!(response.error_code, ErrorCode::InvalidUpdateVersion.code(), "{feature} {level} {known:?}");
        let ResponseBody::UpdateFeatures(response) = ask(known, feature, level, 1).answer() else {
            panic!("an answer")
        };
        assert_eq!(response.results[0].error_code, ErrorCode::InvalidUpdateVersion.code());
    }
    let Ask::Command { command: Command::RaiseLevel(raise), .. } = ask(newest, FEATURE, 1, 2).ask() else {
        panic!("the controller is asked")
    };
    assert_eq!(raise.level, FeatureLevel(1));
}

/// A client may name one partition many times: each is read twice, not once for every barrier.
#[test]
fn many_offsets_out_of_range_are_looked_at_twice() {
    let mut harness = Harness::new();
    let wanted = FetchPartition { fetch_offset: 1_000, partition_max_bytes: 1_000, ..FetchPartition::default() };
    let topics = vec![FetchTopic { topic: "t".into(), partitions: vec![wanted; 50], ..FetchTopic::default() }];
    let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, topics, ..FetchRequest::default() };
    let mut said = harness.ask(ApiKey::Fetch, 11, RequestBody::Fetch(request), Vec::new());
    let (mut reads, mut barriers) = (0, Vec::new());
    while said.answers.is_empty() {
        let mut next = Vec::new();
        for ask in said.asks.drain(..) {
            match ask {
                Ask::Read { waiter, .. } => next.push((waiter, Outcome::Read(Read::OutOfRange))),
                Ask::Barrier { waiter, .. } => barriers.push(waiter),
                other => panic!("{other:?}"),
            }
        }
        reads += next.len();
        if next.is_empty() {
            next.extend(barriers.pop().map(|waiter| (waiter, Outcome::Confirmed(true))));
        }
        for (waiter, outcome) in next {
            let Said { answers, asks } = harness.tell(waiter, outcome);
            said.answers.extend(answers);
            said.asks.extend(asks);
        }
    }
    assert_eq!(reads, 100);
    assert_eq!(said.answers.len(), 1);
}
