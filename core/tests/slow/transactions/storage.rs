//! What a `read_committed` consumer reads while the log is deleted, compacted, transferred, repaired or out of space.

use tidelog_broker::coverage;
use tidelog_protocol::id::{FileKind, NodeId, Offset, ProducerId};
use tidelog_protocol::kafka::RequestBody;
use tidelog_protocol::kafka::batch::{Check, StoredView, views};
use tidelog_protocol::kafka::messages::*;

use super::support::{Fixture, Producer, STATE, init_request};
use crate::support::read_committed::visible_records;
use crate::support::requests;
use crate::support::requests::body_of;

const TOPIC: &str = "small-segments";
const UNCOMMITTED: i8 = 0;
const COMMITTED: i8 = 1;

/// Starts a cluster whose segments hold about two batches, and creates [`TOPIC`].
fn start(nodes: u32, configs: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::new(nodes, |cluster| cluster.settings.segment_bytes_max = 200);
    let conn = fixture.cluster.connect_to(NodeId(1));
    assert_eq!(fixture.cluster.create(NodeId(1), conn, (TOPIC, 1, nodes as i16), configs), 0);
    fixture
}

fn fetch_request(offset: i64, max_wait_ms: i32) -> FetchRequest {
    let RequestBody::Fetch(request) = requests::fetch(TOPIC, offset, max_wait_ms) else { unreachable!() };
    FetchRequest { isolation_level: COMMITTED, ..request }
}

fn batches(data: &PartitionData) -> Vec<StoredView> {
    let records = data.records.as_ref().map(|records| records.to_bytes()).unwrap_or_default();
    views(records, Check::Crc).map(Result::unwrap).collect()
}

impl Fixture {
    /// Begins a transaction that does not time out, and writes a record for each value.
    fn begin(&mut self, name: &'static str, values: &[&str]) -> Producer {
        let response = body_of!(InitProducerId, self.request(STATE, 5, init_request(name, None, 600_000)));
        assert_eq!(response.error_code, 0);
        let producer = Producer { name, id: response.producer_id, epoch: response.producer_epoch, v2: true };
        (0..).zip(values).for_each(|(sequence, value)| self.write(producer, TOPIC, sequence, value));
        producer
    }

    fn complete(&mut self, name: &'static str, values: &[&str], commit: bool) {
        let producer = self.begin(name, values);
        self.end(producer, commit).unwrap();
    }

    /// Writes a record without a key or a transaction, and returns the error code.
    fn try_write_plain(&mut self, value: &str) -> i16 {
        let request = requests::produce(TOPIC, requests::batch(None, &[value], 0));
        body_of!(Produce, self.request(TOPIC, 11, request)).responses[0].partition_responses[0].error_code
    }

    /// Writes enough to cause a checkpoint, and to push the earlier Raft entries out of memory.
    fn force_checkpoint(&mut self) {
        (0..4).for_each(|_| assert_eq!(self.try_write_plain(&"_".repeat(30_000)), 0));
        self.pass(1_000);
    }

    fn list_offset(&mut self, isolation_level: i8, timestamp: i64) -> i64 {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions }];
        let request = ListOffsetsRequest { isolation_level, topics, ..Default::default() };
        let response = body_of!(ListOffsets, self.request(TOPIC, 7, request));
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
        response.topics[0].partitions[0].offset
    }

    /// Reads the log as a `read_committed` consumer, and returns `offset:key` for each record that has a key.
    fn consume(&mut self) -> String {
        let (mut offset, mut words) = (self.list_offset(COMMITTED, -2), Vec::new());
        loop {
            let data = self.fetch(TOPIC, offset, COMMITTED);
            assert_eq!(data.error_code, 0);
            let batches = batches(&data);
            let Some(last) = batches.last() else {
                assert_eq!(offset, data.last_stable_offset, "the consumer reaches the last stable offset");
                return words.join(" ");
            };
            let aborted = data.aborted_transactions.iter().flatten();
            for record in
                visible_records(&batches, aborted.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset))))
            {
                words.extend(record.key.map(|key| format!("{}:{}", record.offset, String::from_utf8_lossy(&key))));
            }
            offset = last.last_offset().0 + 1;
        }
    }

    /// Forces elections until `node` leads [`TOPIC`].
    fn make_leader(&mut self, node: NodeId) {
        for _ in 0..30 {
            let leader = self.leader(TOPIC);
            if leader == node {
                return;
            }
            self.cluster.cut_off.insert(leader);
            self.pass(1_000);
            self.cluster.cut_off.clear();
            self.pass(500);
        }
        panic!("broker {node} was never elected");
    }

    fn follower(&mut self) -> NodeId {
        NodeId(self.leader(TOPIC).0 % 3 + 1)
    }

    fn has_reached(&self, node: NodeId, point: &'static str) -> bool {
        self.cluster.marks.contains_key(&(node, point))
    }

    /// Writes an aborted transaction over several segments, a committed one, and returns one that stays open.
    fn write_three_transactions(&mut self) -> Producer {
        let aborted = self.begin("aborted", &["a", "b"]);
        self.complete("committed", &["c"], true);
        self.end(aborted, false).unwrap();
        self.begin("open", &["d"])
    }

    /// Checks the result of [`Self::write_three_transactions`] before and after aborting the open transaction.
    fn assert_only_the_commit_is_visible(&mut self, open: Producer) {
        assert_eq!((self.consume().as_str(), self.list_offset(COMMITTED, -1)), ("2:c", 5));
        self.end(open, false).unwrap();
        self.pass(1_000);
        assert_eq!(self.list_offset(COMMITTED, -1), self.list_offset(UNCOMMITTED, -1));
        assert_eq!(self.consume(), "2:c");
    }
}

#[test]
fn only_read_committed_lists_aborted_transactions() {
    let mut fixture = start(1, &[]);
    assert_eq!(fixture.fetch(TOPIC, 0, COMMITTED).aborted_transactions, Some(Vec::new()));
    let producer = fixture.begin("a", &["a"]);
    fixture.end(producer, false).unwrap();
    let listed = vec![AbortedTransaction { producer_id: producer.id, first_offset: 0 }];
    assert_eq!(fixture.fetch(TOPIC, 0, COMMITTED).aborted_transactions, Some(listed));
    assert_eq!(fixture.fetch(TOPIC, 0, UNCOMMITTED).aborted_transactions, None);
}

#[test]
fn fetch_at_or_beyond_the_last_stable_offset_waits_for_the_marker() {
    for offset in 0..=2 {
        let mut fixture = start(1, &[]);
        let producer = fixture.begin("a", &["a", "b"]);
        let (consumer, coordinator) = (fixture.cluster.connect_to(NodeId(1)), fixture.cluster.connect_to(NodeId(1)));
        fixture.cluster.answers.clear();
        fixture.cluster.send(NodeId(1), consumer, 12, &fetch_request(offset, 5_000).into());
        fixture.pass(1_000);
        assert!(fixture.cluster.answers.is_empty(), "unstable records do not count towards min_bytes");
        fixture.cluster.send(NodeId(1), coordinator, 5, &producer.end_request(false).into());
        let (.., response) = fixture.cluster.answers.drain(..).find(|(_, conn, _)| *conn == consumer).unwrap();
        let data = body_of!(Fetch, response.body).responses.remove(0).partitions.remove(0);
        assert_eq!((data.error_code, data.last_stable_offset), (0, 3));
        assert_eq!(batches(&data)[0].base_offset(), Offset(offset));
        assert_eq!(data.aborted_transactions.map(|list| list.len()), Some(1));
    }
}

#[test]
fn list_offsets_returns_no_unstable_record_to_read_committed() {
    let mut fixture = start(1, &[]);
    assert_eq!(fixture.try_write_plain("at time 0"), 0);
    let producer = fixture.begin("a", &["at time 1"]);
    // The earliest offset, the latest, two timestamps and the largest timestamp.
    let offsets = |fixture: &mut Fixture, level| [-2, -1, 0, 1, -3].map(|query| fixture.list_offset(level, query));
    assert_eq!(offsets(&mut fixture, UNCOMMITTED), [0, 2, 0, 1, 1]);
    assert_eq!(offsets(&mut fixture, COMMITTED), [0, 1, 0, -1, -1]);
    fixture.end(producer, true).unwrap();
    assert_eq!(offsets(&mut fixture, COMMITTED), [0, 3, 0, 1, 2]);
}

#[test]
fn delete_records_inside_open_transactions_keeps_their_outcomes() {
    let mut fixture = start(1, &[]);
    let (aborted, committed) = (fixture.begin("aborted", &["a"]), fixture.begin("committed", &["b", "c"]));
    fixture.write(aborted, TOPIC, 1, "d");
    fixture.write(committed, TOPIC, 2, "e");
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 3 }];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    let response =
        body_of!(DeleteRecords, fixture.request(TOPIC, 2, DeleteRecordsRequest { topics, timeout_ms: 5_000 }));
    assert_eq!(response.topics[0].partitions[0].low_watermark, 3);
    assert_eq!((fixture.consume().as_str(), fixture.list_offset(COMMITTED, -1)), ("", 3));
    fixture.end(aborted, false).unwrap();
    fixture.end(committed, true).unwrap();
    assert_eq!(fixture.consume(), "4:e");
    fixture.cluster.restart(NodeId(1));
    assert_eq!(fixture.consume(), "4:e");
}

#[test]
fn retention_deletes_the_first_records_of_an_open_transaction() {
    let mut fixture = start(1, &[("retention.bytes", "200")]);
    fixture.complete("earlier", &["a", "b"], false);
    let open = fixture.begin("open", &["c", "d", "e", "f", "g", "h"]);
    fixture.pass(5_000);
    let log_start = fixture.list_offset(COMMITTED, -2);
    assert!((4..9).contains(&log_start), "{log_start}");
    assert_eq!(fixture.list_offset(COMMITTED, -1), log_start);
    fixture.end(open, false).unwrap();
    fixture.complete("open", &["i"], true);
    assert_eq!(fixture.consume(), "10:i");
    fixture.cluster.assert_files_accounted_for(NodeId(1));
}

#[test]
fn compaction_waits_for_an_open_transaction_and_keeps_the_committed_records() {
    let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("delete.retention.ms", "0")];
    let mut fixture = start(3, &configs);
    fixture.complete("a", &["k", "k", "l"], true);
    fixture.complete("a", &["k", "k"], false);
    let open = fixture.begin("open", &["l"]);
    fixture.complete("a", &["m", "m", "m", "m"], true);
    fixture.pass(6_000);
    assert_eq!(fixture.consume(), "1:k 2:l");
    fixture.end(open, false).unwrap();
    for _ in 0..3 {
        fixture.complete("a", &["z", "z", "z"], false);
        fixture.pass(6_000);
    }
    for node in (1..=3).map(NodeId) {
        fixture.make_leader(node);
        assert_eq!(fixture.consume(), "1:k 2:l 11:m");
        let first = batches(&fixture.fetch(TOPIC, 4, COMMITTED))[0].base_offset();
        assert_eq!(first, Offset(11), "the aborted records and the first abort marker are removed");
        fixture.cluster.assert_files_accounted_for(node);
    }
}

#[test]
fn transaction_log_is_compacted() {
    let mut fixture = start(1, &[]);
    (0..10).for_each(|_| fixture.complete("a", &["a"], true));
    fixture.pass(6_000);
    let data = fixture.fetch(STATE, 0, UNCOMMITTED);
    let first = batches(&data)[0].base_offset();
    assert!(data.log_start_offset == 0 && first.0 > data.high_watermark / 2, "{first} of {}", data.high_watermark);
}

#[test]
fn snapshot_transfer_carries_open_and_aborted_transactions() {
    let mut fixture = start(3, &[]);
    let follower = fixture.follower();
    let stopped = fixture.cluster.stop(follower);
    fixture.cluster.lose(follower);
    fixture.pass(1_000);
    let open = fixture.write_three_transactions();
    fixture.force_checkpoint();
    fixture.cluster.start_again(follower, stopped);
    fixture.pass(3_000);
    assert!(fixture.has_reached(follower, coverage::SEGMENTS_COPIED));
    fixture.make_leader(follower);
    fixture.assert_only_the_commit_is_visible(open);
}

#[test]
fn damaged_index_of_aborted_transactions_is_repaired() {
    let mut fixture = start(3, &[]);
    let open = fixture.write_three_transactions();
    fixture.force_checkpoint();
    let follower = fixture.follower();
    let mut stopped = fixture.cluster.stop(follower);
    // An index file with aborted transactions has version 2, and the first one's producer id ends at byte 23.
    let mut files = stopped.disk.files.iter_mut();
    files.find(|(id, file)| id.kind() == FileKind::SegmentIndex && file[7] == 2).unwrap().1.flip(23);
    fixture.cluster.start_again(follower, stopped);
    fixture.pass(5_000);
    assert!(fixture.has_reached(follower, coverage::HEALED), "{:?}", fixture.cluster.notes);
    fixture.make_leader(follower);
    fixture.assert_only_the_commit_is_visible(open);
    fixture.cluster.assert_files_accounted_for(follower);
}

#[test]
fn aborted_transactions_survive_damage_to_their_index_on_all_replicas() {
    let mut fixture = start(3, &[]);
    let open = fixture.write_three_transactions();
    fixture.force_checkpoint();
    for (node, mut stopped) in [1, 2, 3].map(|node| (NodeId(node), fixture.cluster.stop(NodeId(node)))) {
        let mut files = stopped.disk.files.iter_mut();
        let (_, index) = files.find(|(id, file)| id.kind() == FileKind::SegmentIndex && file[7] == 2).unwrap();
        // Only the third replica keeps the aborted transactions, which come before the index entries.
        let at = if node == NodeId(3) { index.len() - 1 } else { 23 };
        index.flip(at);
        fixture.cluster.start_again(node, stopped);
    }
    for node in [1, 2, 3].map(NodeId) {
        fixture.cluster.assert_files_accounted_for(node);
    }
    fixture.assert_only_the_commit_is_visible(open);
}

#[test]
fn transaction_is_aborted_and_skipped_on_a_full_disk() {
    let mut fixture = start(1, &[]);
    let open = fixture.write_three_transactions();
    let set_full = |fixture: &mut Fixture, full| fixture.cluster.disk(NodeId(1)).full = full;
    set_full(&mut fixture, true);
    let is_refused = (0..100).any(|_| {
        fixture.pass(100);
        fixture.try_write_plain(&"_".repeat(1_000)) != 0
    });
    assert!(is_refused);
    fixture.assert_only_the_commit_is_visible(open);
    set_full(&mut fixture, false);
    fixture.pass(2_000);
    fixture.force_checkpoint();
    fixture.cluster.restart(NodeId(1));
    assert_eq!(fixture.consume(), "2:c");
    fixture.cluster.assert_files_accounted_for(NodeId(1));
}
