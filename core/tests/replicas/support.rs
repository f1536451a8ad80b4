//! Three brokers with little memory and short files, and a topic `t` that the first of them leads.

use tidelog_core::broker::{GroupStatus, Settings};
use tidelog_core::disk::DiskCommand;
use tidelog_core::effect::Input;
use tidelog_core::id::{ConnId, FileId, FileKind, Index, NodeId, RaftGroupId};
use tidelog_core::kafka::ResponseBody;
use tidelog_core::kafka::batch::Builder;
use tidelog_core::kafka::messages::*;
use tidelog_core::limits::LEASE_ELECTIONS;
use tidelog_core::peer::{Envelope, Offer, SnapshotBody, SnapshotMessage};
use tidelog_core::time::{Duration, Timestamp};

use crate::support::disk::MemoryDisk;
use crate::support::requests::{batch, produce};
use crate::support::test_cluster::TestCluster;

pub(super) const ONE: NodeId = NodeId(1);
pub(super) const TWO: NodeId = NodeId(2);
pub(super) const THREE: NodeId = NodeId(3);

/// So many brokers, without a topic.
pub(super) fn brokers(nodes: u32, tune: fn(&mut Settings)) -> TestCluster {
    let mut house = TestCluster::empty(nodes);
    house.strict = true;
    house.settings = Settings {
        election_ticks_min: 4,
        election_ticks_max: 8,
        heartbeat_ticks: 2,
        window_bytes: 4_096,
        checkpoint_bytes: 8_192,
        segment_bytes_max: 4_000,
        retention_look_every: Duration::from_millis(100),
        ..house.settings
    };
    tune(&mut house.settings);
    (1..=nodes).for_each(|node| house.start(NodeId(node), MemoryDisk::default(), 1));
    house.settle();
    house.ready();
    house
}

/// So many brokers, and `t` on all of them.
pub(super) fn with_topic(nodes: u32, configs: &[(&str, &str)], tune: fn(&mut Settings)) -> TestCluster {
    let mut house = brokers(nodes, tune);
    create(&mut house, "t", &[1, 2, 3][..nodes as usize], configs);
    house
}

pub(super) fn three(configs: &[(&str, &str)]) -> TestCluster {
    with_topic(3, configs, |_| {})
}

/// A connection of which no request was sent yet.
pub(super) fn open(house: &mut TestCluster, node: NodeId) -> ConnId {
    house.open(node, house.homes[&node].next_request)
}

/// Creates a topic of one partition on these brokers, and waits until the first leads.
pub(super) fn create(house: &mut TestCluster, name: &str, on: &[i32], configs: &[(&str, &str)]) {
    let config =
        |(name, value): &(&str, &str)| CreatableTopicConfig { name: (*name).into(), value: Some((*value).into()) };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: on.to_vec() }],
        configs: configs.iter().map(config).collect(),
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, validate_only: false };
    let first = NodeId(on[0] as u32);
    let conn = open(house, first);
    let ResponseBody::CreateTopics(response) = house.ask(first, conn, 7, request) else { panic!("another answer") };
    assert_eq!(response.topics[0].error_code, 0);
    until(house, |house| status(house, first, name).serving);
}

pub(super) fn delete(house: &mut TestCluster, name: &str) {
    let conn = open(house, ONE);
    let topics = vec![DeleteTopicState { name: Some(name.into()), ..DeleteTopicState::default() }];
    let request = DeleteTopicsRequest { topics, timeout_ms: 5_000, ..DeleteTopicsRequest::default() };
    let ResponseBody::DeleteTopics(response) = house.ask(ONE, conn, 6, request) else { panic!("another answer") };
    assert_eq!(response.responses[0].error_code, 0);
}

/// A request to have the log of `t` start at this offset.
pub(super) fn start_at(offset: i64) -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    DeleteRecordsRequest { topics: vec![DeleteRecordsTopic { name: "t".into(), partitions }], timeout_ms: 5_000 }
}

pub(super) fn delete_records(house: &mut TestCluster, offset: i64) {
    let conn = open(house, ONE);
    let answer = house.ask(ONE, conn, 2, start_at(offset));
    let ResponseBody::DeleteRecords(response) = answer else { panic!("another answer") };
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

/// Writes so many batches of a kilobyte to the first broker.
pub(super) fn write(house: &mut TestCluster, topic: &str, count: usize) {
    let mut builder = Builder::new();
    builder.push(Timestamp(1), Some(b"k"), Some(&[0; 1_000]), &[]);
    let (conn, records) = (open(house, ONE), builder.build());
    for _ in 0..count {
        assert_eq!(house.produce(ONE, conn, topic, records.clone()).error_code, 0);
    }
}

/// Sends a batch of exactly so many bytes, and waits for no answer.
pub(super) fn put(house: &mut TestCluster, node: NodeId, topic: &str, bytes: usize) {
    let around = batch(None, &[&"x".repeat(bytes)], 1).len() - bytes;
    let conn = open(house, node);
    house.send(node, conn, 11, &produce(topic, batch(None, &[&"x".repeat(bytes - around)], 1)));
}

pub(super) fn group(house: &TestCluster, topic: &str) -> RaftGroupId {
    house.homes.values().find_map(|home| home.broker.inspect().topic(topic)).expect("it is known").1[0]
}

pub(super) fn status(house: &TestCluster, node: NodeId, topic: &str) -> GroupStatus {
    let (id, groups) = (group(house, topic), house.homes[&node].broker.status().groups);
    groups.into_iter().find(|it| it.group == id).unwrap_or_default()
}

/// Whether a broker has applied the same as the first.
pub(super) fn is_level(house: &TestCluster, node: NodeId, topic: &str) -> bool {
    let [ours, theirs] = [node, ONE].map(|node| status(house, node, topic));
    (ours.applied, ours.digest) == (theirs.applied, theirs.digest)
}

pub(super) fn ticks(house: &mut TestCluster, count: u32) {
    house.pass(Duration(house.settings.tick.0 * u64::from(count)));
}

/// Lets time pass until this holds. Gives how many ticks that took.
#[track_caller]
pub(super) fn until(house: &mut TestCluster, holds: impl Fn(&TestCluster) -> bool) -> u32 {
    for passed in 0..1_000 {
        if holds(house) {
            return passed;
        }
        ticks(house, 1);
    }
    panic!("it never comes to that: {:?}", house.notes);
}

/// For how many ticks either side of a copy may be silent.
pub(super) fn lease_ticks(house: &TestCluster) -> u32 {
    house.settings.election_ticks_max * LEASE_ELECTIONS
}

pub(super) fn met(house: &TestCluster, node: NodeId, mark: &'static str) -> u32 {
    house.marks.get(&(node, mark)).copied().unwrap_or(0)
}

/// What a broker has noted with these words in it.
pub(super) fn noted<'a>(house: &'a TestCluster, node: NodeId, words: &str) -> Vec<&'a str> {
    house.notes.iter().filter(|(of, text)| *of == node && text.contains(words)).map(|(_, text)| &**text).collect()
}

pub(super) fn files(house: &TestCluster, node: NodeId, kind: FileKind) -> Vec<FileId> {
    house.homes[&node].disk.files.keys().copied().filter(|file| file.kind() == kind).collect()
}

pub(super) fn disk(house: &mut TestCluster, node: NodeId) -> &mut MemoryDisk {
    &mut house.homes.get_mut(&node).expect("it lives").disk
}

pub(super) fn writes_journal(command: &DiskCommand) -> bool {
    matches!(command, DiskCommand::Write { file, .. } if file.kind() == FileKind::Journal)
}

/// What a broker has said about files, of this kind.
pub(super) fn said(house: &TestCluster, node: NodeId, kind: fn(&SnapshotBody) -> bool) -> Vec<SnapshotMessage> {
    let of_kind = house.copies.iter().filter(|(_, from, _, copy)| *from == node && kind(&copy.body));
    of_kind.map(|(.., copy)| copy.clone()).collect()
}

pub(super) fn is_offer(body: &SnapshotBody) -> bool {
    matches!(body, SnapshotBody::Offer(_))
}

pub(super) fn is_pull(body: &SnapshotBody) -> bool {
    matches!(body, SnapshotBody::Pull { .. })
}

pub(super) fn is_piece(body: &SnapshotBody) -> bool {
    matches!(body, SnapshotBody::Piece { .. })
}

/// The checkpoint that the first broker offered last, of this topic.
pub(super) fn offer(house: &TestCluster, topic: &str) -> (Index, Offer) {
    match said(house, ONE, is_offer).into_iter().rfind(|it| it.group == group(house, topic)) {
        Some(SnapshotMessage { index, body: SnapshotBody::Offer(offer), .. }) => (index, offer),
        _ => panic!("nothing was offered"),
    }
}

/// One broker hears this of another, about the files of a topic.
pub(super) fn say(
    house: &mut TestCluster,
    (from, to): (NodeId, NodeId),
    topic: &str,
    index: Index,
    body: SnapshotBody,
) {
    let [sender, receiver] = [from, to].map(|node| status(house, node, topic).replica);
    let copies = vec![SnapshotMessage { group: group(house, topic), from: sender, to: receiver, index, body }];
    let envelope = Envelope { cluster: house.cluster(to), from, to, copies, ..Envelope::default() };
    house.inputs.push_back((to, Input::Peer { from, envelope }));
    house.settle();
}

/// Nothing that is said about files arrives: the test speaks for both sides.
pub(super) fn loses_copies(envelope: &mut Envelope) {
    envelope.copies.clear();
}

pub(super) fn loses_pieces(envelope: &mut Envelope) {
    envelope.copies.retain(|copy| !is_piece(&copy.body));
}

/// The second broker misses more of these topics than is kept in memory, and is offered files. What is said of them is spoiled so.
pub(super) fn fall_behind(house: &mut TestCluster, topics: &[&str], spoils: fn(&mut Envelope)) {
    house.spoils = |envelope| envelope.messages.retain(|it| envelope.to != TWO || it.group == RaftGroupId::CONTROLLER);
    topics.iter().for_each(|topic| write(house, topic, 10));
    ticks(house, 2);
    house.spoils = spoils;
    house.copies.clear();
    let is_offered =
        |house: &TestCluster, topic| said(house, ONE, is_offer).iter().any(|it| it.group == group(house, topic));
    until(house, |house| topics.iter().all(|topic| is_offered(house, topic)));
}
