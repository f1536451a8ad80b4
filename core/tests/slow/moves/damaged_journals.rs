//! Damage in the journals of several brokers at once. It may make records unavailable, but no broker deletes them.

use tidelog_broker::coverage;
use tidelog_broker::effect::Input;
use tidelog_broker::halt::Halt;
use tidelog_broker::membership::ControllerRecovery;
use tidelog_broker::peer_protocol::{Envelope, MessageKind};
use tidelog_protocol::id::{FileKind, NodeId};
use tidelog_protocol::kafka::ErrorCode;

use super::recovery::RECOVER;
use super::support::{Fixture, assert_error, freeze_replica};
use crate::support::disk::MemoryDisk;
use crate::support::members::{members_known_to, recover};
use crate::support::requests::{batch, produce};
use crate::support::test_cluster::TestNode;

const RECORDS: usize = 10;

/// Starts brokers whose records stay in the journal, and writes some to `t`.
fn fixture(nodes: u32, brokers: &[i32]) -> Fixture {
    let mut fixture = Fixture::empty(nodes, |cluster| {
        cluster.settings.checkpoint_bytes = 1 << 30;
        cluster.settings.window_bytes = 1 << 26;
        cluster.settings.journal_file_bytes = 1 << 20;
        cluster.settings.journal_file_bytes_first = 1 << 20;
        cluster.settings.journal_rest_bytes = 1 << 24;
    });
    fixture.create("t", &[brokers]);
    fixture.write(RECORDS);
    fixture.pass(2_000);
    fixture
}

fn position(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|window| window == text.as_bytes())
}

/// Flips a bit of `text` in the journal.
fn flip(disk: &mut MemoryDisk, text: &str) {
    let journal = disk.files.iter_mut().filter(|(file, _)| file.kind() == FileKind::Journal);
    let flipped = journal.filter_map(|(_, bytes)| position(bytes, text).map(|at| bytes.flip(at))).count();
    assert!(flipped > 0, "the journal lacks {text:?}");
}

/// Destroys the block with `text` and its outline, which suspends the groups in it.
fn destroy(disk: &mut MemoryDisk, text: &str) {
    for (_, bytes) in disk.files.iter_mut().filter(|(file, _)| file.kind() == FileKind::Journal) {
        let Some(at) = position(bytes, text) else { continue };
        let next_block = at + position(&bytes[at..], "tlBK").unwrap();
        let is_outline = |header: &[u8]| header.starts_with(b"tlFR") && header[12] == 11;
        let outline = next_block + bytes[next_block..].windows(13).position(is_outline).unwrap();
        bytes.flip(at);
        bytes.flip(outline + 4);
    }
}

/// Kills all brokers, and starts them again after `harm`.
fn crash(fixture: &mut Fixture, harm: impl Fn(u32, &mut MemoryDisk)) {
    let mut stopped: Vec<(u32, TestNode)> = Vec::new();
    for node in fixture.cluster.running() {
        stopped.push((node, fixture.cluster.stop(NodeId(node))));
    }
    for (node, mut state) in stopped {
        harm(node, &mut state.disk);
        fixture.cluster.start_again(NodeId(node), state);
    }
}

fn count(fixture: &Fixture, point: &'static str) -> u32 {
    fixture.cluster.total_mark_count(point)
}

fn has_in_files(fixture: &Fixture, node: u32, value: &str, is_set_aside: bool) -> bool {
    let mut files = fixture.cluster.nodes[&NodeId(node)].disk.files.iter();
    files.any(|(file, bytes)| file.is_set_aside() == is_set_aside && position(bytes, value).is_some())
}

#[test]
fn replicas_with_different_holes_fill_them_from_each_other() {
    for brokers in [&[1, 2, 3][..], &[1, 2]] {
        let mut fixture = fixture(3, brokers);
        let written = fixture.written.clone();
        crash(&mut fixture, |node, disk| {
            if node as usize <= brokers.len() {
                flip(disk, &written[2 * node as usize]);
            }
        });
        fixture.cluster.ready();
        fixture.assert_ends_on(&brokers.iter().map(|node| *node as u32).collect::<Vec<_>>());
        assert_eq!(count(&fixture, coverage::HOLE_FILLED) as usize, brokers.len());
        assert_eq!(count(&fixture, coverage::SUSPENDED), 0);
    }
}

#[test]
fn controller_replicas_fill_their_holes_before_any_broker_has_metadata() {
    let mut fixture = fixture(3, &[1, 2, 3]);
    let topics = ["first-topic", "second-topic", "third-topic"];
    topics.iter().for_each(|topic| fixture.create(topic, &[&[1]]));
    fixture.pass(2_000);
    crash(&mut fixture, |node, disk| flip(disk, topics[node as usize - 1]));
    fixture.cluster.ready();
    assert!(topics.iter().all(|topic| fixture.image().topic_named(topic).is_some()));
    assert_eq!(count(&fixture, coverage::HOLE_FILLED), 3);
    fixture.assert_ends_on(&[1, 2, 3]);
}

fn stop_gracefully(fixture: &mut Fixture, node: u32) -> TestNode {
    fixture.cluster.inputs.push_back((NodeId(node), Input::Stop));
    fixture.until("the broker stops", |it| it.cluster.nodes[&NodeId(node)].stopped);
    fixture.cluster.lose(NodeId(node));
    fixture.cluster.stop(NodeId(node))
}

#[test]
fn damaged_majority_with_the_longest_log_hands_over_to_the_replica_whose_segments_have_the_entry() {
    let mut fixture = fixture(3, &[1, 2, 3]);
    let intact = stop_gracefully(&mut fixture, 3);
    fixture.write(2);
    fixture.pass(2_000);
    let value = fixture.written[3].clone();
    crash(&mut fixture, |_, disk| flip(disk, &value));
    fixture.cluster.start_again(NodeId(3), intact);
    fixture.until("the intact replica leads", |it| it.leads(3));
    fixture.assert_ends_on(&[1, 2, 3]);
    assert_eq!(count(&fixture, coverage::HEALED), 2);
}

#[test]
fn damaged_segment_is_rebuilt_from_an_entry_behind_a_hole() {
    // The flipped byte is in the value, in the CRC, or in the length.
    for in_header in [None, Some(18), Some(10)] {
        let mut fixture = fixture(3, &[1, 2]);
        let [(_, mut holed)] = fixture.stop([2]);
        let mut checkpointed = stop_gracefully(&mut fixture, 1);
        flip(&mut holed.disk, &fixture.written[2]);
        // No checkpoint has synced these files.
        holed.disk.files.retain(|file, _| file.kind() != FileKind::Segment);
        for (_, bytes) in checkpointed.disk.files.iter_mut().filter(|(file, _)| file.kind() == FileKind::Segment) {
            let Some(value) = position(bytes, &fixture.written[6]) else { continue };
            let batch = bytes.windows(8).position(|it| it == 6_i64.to_be_bytes()).unwrap();
            bytes.flip(in_header.map_or(value, |at| batch + at));
        }
        fixture.start([(1, checkpointed), (2, holed)]);
        fixture.until("the hole is replaced", |it| count(it, coverage::HEALED) == 2);
        fixture.assert_ends_on(&[1, 2]);
    }
}

#[test]
fn hole_that_a_snapshot_has_replaced_is_never_sent_to_a_follower() {
    let mut fixture = fixture(3, &[1, 2, 3]);
    let [(_, lagging)] = fixture.stop([3]);
    fixture.write(4);
    fixture.pass(2_000);
    let mut holed = fixture.cluster.stop(NodeId(2));
    flip(&mut holed.disk, &fixture.written[RECORDS + 1]);
    fixture.cluster.spoils = |envelope| envelope.messages.retain(|it| it.raft.kind != MessageKind::Entries);
    fixture.cluster.start_again(NodeId(2), holed);
    fixture.until("a snapshot replaces the hole", |it| count(it, coverage::HEALED) == 1);

    let former_leader = fixture.cluster.stop(NodeId(1));
    fixture.cluster.start_again(NodeId(3), lagging);
    fixture.until("the repaired replica leads", |it| it.leads(2));
    fixture.pass(2_000);
    fixture.start([(1, former_leader)]);
    fixture.assert_ends_on(&[1, 2, 3]);
}

fn freeze_followers(envelope: &mut Envelope) {
    freeze_replica::<2>(envelope);
    freeze_replica::<3>(envelope);
}

#[test]
fn hole_that_was_never_committed_is_truncated() {
    let mut fixture = fixture(3, &[1, 2, 3]);
    fixture.cluster.spoils = freeze_followers;
    let conn = fixture.cluster.connect_to(NodeId(1));
    fixture.cluster.send(NodeId(1), conn, 9, &produce("t", batch(None, &["in flight"], 1)));
    fixture.pass(2_000);
    crash(&mut fixture, |node, disk| {
        if node == 1 {
            flip(disk, "in flight");
        }
    });
    fixture.cluster.spoils = |_| {};
    fixture.cluster.ready();
    fixture.assert_ends_on(&[1, 2, 3]);
    assert_eq!((count(&fixture, coverage::HOLES_FOUND), count(&fixture, coverage::HOLE_FILLED)), (1, 0));
}

#[test]
fn after_a_graceful_stop_no_record_depends_on_the_journal() {
    let mut fixture = fixture(1, &[1]);
    let mut stopped = stop_gracefully(&mut fixture, 1);
    fixture.written.iter().for_each(|value| flip(&mut stopped.disk, value));
    fixture.cluster.start_again(NodeId(1), stopped);
    fixture.cluster.ready();
    fixture.assert_ends_on(&[1]);
}

#[test]
fn flipped_bit_in_every_state_blob_is_corrected() {
    for brokers in [&[1][..], &[1, 2, 3]] {
        let nodes: Vec<u32> = (1..=brokers.len() as u32).collect();
        let mut fixture = fixture(nodes.len() as u32, brokers);
        // The second round would be too much for a file that the first has left in place.
        for at in [9, 60] {
            let stopped: Vec<_> = nodes.iter().map(|node| (*node, stop_gracefully(&mut fixture, *node))).collect();
            for (node, mut state) in stopped {
                let blobs = state.disk.files.iter_mut().filter(|(file, _)| file.kind() == FileKind::State);
                blobs.filter(|(_, bytes)| bytes.len() > at).for_each(|(_, bytes)| bytes.flip(at));
                fixture.cluster.start_again(NodeId(node), state);
            }
            fixture.cluster.ready();
            fixture.assert_ends_on(&nodes);
        }
        assert!(count(&fixture, coverage::STATE_CORRECTED) as usize >= 2 * nodes.len());
        assert_eq!(count(&fixture, coverage::DAMAGE_FOUND), 0);
    }
}

#[test]
fn intact_member_names_the_damaged_journals_of_a_majority() {
    let mut fixture = fixture(3, &[1, 2, 3]);
    crash(&mut fixture, |node, disk| {
        if node != 3 {
            disk.files.retain(|file, _| file.kind() != FileKind::Journal);
        }
    });
    fixture.pass(10_000);
    let members = members_known_to(&mut fixture.cluster, NodeId(3));
    let is_named: Vec<bool> = members.iter().map(|it| it.problem.contains("has a damaged journal")).collect();
    assert_eq!(is_named, [true, true, false], "{members:?}");
}

#[test]
fn entry_that_every_replica_has_lost_needs_the_operator_and_later_batches_are_set_aside() {
    for harm in [flip, destroy] {
        for brokers in [&[1][..], &[1, 2, 3]] {
            let nodes = brokers.len() as u32;
            let mut fixture = fixture(nodes, brokers);
            fixture.create("other", &[brokers]);
            fixture.pass(2_000);
            let written = fixture.written.clone();
            crash(&mut fixture, |_, disk| harm(disk, &written[4]));
            fixture.pass(20_000);
            assert_eq!(fixture.cluster.append("other", "still served"), 0);
            crash(&mut fixture, |_, _| {});
            fixture.pass(10_000);
            for node in 1..=nodes {
                assert!(!fixture.leads(node));
                assert!(written.iter().all(|value| has_in_files(&fixture, node, value, false) || *value == written[4]));
            }

            let result = fixture.elect(RECOVER);
            assert_error(&result, ErrorCode::None, "");
            fixture.written.truncate(4);
            let all: Vec<u32> = (1..=nodes).collect();
            fixture.until("the replicas are rebuilt", |it| !it.is_moving() && it.targets("t")[0].len() == all.len());
            let targets = fixture.targets("t").remove(0);
            fixture.assert_ends_on(&targets);
            let survivor = result.new_leader.unwrap() as u32;
            assert!(written[5..].iter().all(|value| has_in_files(&fixture, survivor, value, true)));
            crash(&mut fixture, |_, _| {});
            fixture.cluster.ready();
            fixture.assert_ends_on(&targets);
            assert!(all.iter().all(|node| !fixture.cluster.nodes[&NodeId(*node)].broker.inspect().is_damaged()));
        }
    }
}

#[test]
fn suspended_replica_keeps_its_records_until_its_replacement_votes() {
    let mut fixture = fixture(3, &[1, 2, 3]);
    let written = fixture.written.clone();
    let old = fixture.replica(3).unwrap().replica;
    fixture.cluster.spoils = freeze_replica::<3>;
    crash(&mut fixture, |node, disk| {
        if node == 3 {
            destroy(disk, &written[4]);
        }
    });
    for _ in 0..2 {
        fixture.until("the replica is replaced", |it| it.replica(3).is_some_and(|new| new.replica != old));
        fixture.pass(5_000);
        assert!(written[5..].iter().all(|value| has_in_files(&fixture, 3, value, false)));
        fixture.cluster.restart(NodeId(3));
    }
    fixture.cluster.spoils = |_| {};
    fixture.assert_ends_on(&[1, 2, 3]);
    assert!(!fixture.cluster.nodes[&NodeId(3)].broker.inspect().is_damaged());
}

#[test]
fn sole_controller_with_a_damaged_log_halts_until_it_is_recovered() {
    for harm in [flip, destroy] {
        let mut fixture = fixture(1, &[1]);
        fixture.create("lost-topic", &[&[1]]);
        fixture.pass(2_000);
        crash(&mut fixture, |_, disk| harm(disk, "lost-topic"));
        let stopped = fixture.cluster.stop(NodeId(1));
        assert!(matches!(stopped.halted, Some(Halt::Corrupt(_))), "{:?}", stopped.halted);
        let stopped = recover(&mut fixture.cluster, 1, Some(stopped), ControllerRecovery::Force);
        assert_eq!(stopped.halted, Some(Halt::Stopped));
        fixture.cluster.start_again(NodeId(1), stopped);
        fixture.cluster.ready();
        assert!(fixture.image().topic_named("lost-topic").is_none());
        assert!(fixture.read().0 == fixture.written, "the records differ");
        fixture.write(1);
    }
}
