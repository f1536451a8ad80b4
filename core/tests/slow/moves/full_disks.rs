//! Moves away from a broker whose disk is full.

use tidelog_protocol::id::{FileKind, NodeId};

use super::support::{Fixture, MANY, RECORD_BYTES, SEND_RATE, freeze_replica};
use crate::support::disk::MemoryDisk;
use crate::support::requests::{batch, produce};

fn disk(fixture: &mut Fixture, node: u32) -> &mut MemoryDisk {
    fixture.cluster.disk(NodeId(node))
}

/// Lets no file on these brokers grow, whatever they free, and writes to `t` until a write fails.
fn fill(fixture: &mut Fixture, nodes: &[u32]) {
    nodes.iter().for_each(|node| disk(fixture, *node).full = true);
    for _ in 0..MANY {
        let value = format!("{:RECORD_BYTES$}", fixture.written.len());
        let leader = fixture.cluster.topic_leader("t");
        let conn = fixture.cluster.connect_to(leader);
        if fixture.cluster.produce(leader, conn, "t", batch(None, &[&value], 1)).error_code != 0 {
            break;
        }
        fixture.written.push(value);
    }
    fixture.pass(1_000);
}

/// Asserts that the move ends with all acknowledged records on `brokers`, and that broker 1 has no segment left.
#[track_caller]
fn assert_freed(fixture: &mut Fixture, brokers: &[u32]) {
    fixture.until("the move ends", |it| !it.is_moving());
    fixture.pass(1_000);
    // A write that timed out may have been committed since.
    let (records, _) = fixture.read();
    assert!(records.starts_with(&fixture.written), "acknowledged records are missing");
    fixture.written = records;
    fixture.assert_ends_on(brokers);
    assert!(disk(fixture, 1).files.keys().all(|file| file.kind() != FileKind::Segment));
}

#[test]
fn only_replica_moves_off_a_full_disk() {
    let mut fixture = Fixture::new(3, &[1], MANY);
    fill(&mut fixture, &[1]);
    fixture.move_to(&[2]);
    assert_freed(&mut fixture, &[2]);
}

#[test]
fn only_replica_moves_off_a_full_disk_after_a_restart() {
    let mut fixture = Fixture::new(3, &[1], MANY);
    fill(&mut fixture, &[1]);
    fixture.cluster.restart(NodeId(1));
    fixture.until("broker 1 leads", |it| it.leads(1));
    fixture.move_to(&[2, 3]);
    assert_freed(&mut fixture, &[2, 3]);
}

#[test]
fn leader_of_two_replicas_moves_off_a_full_disk() {
    let mut fixture = Fixture::new(3, &[1, 2], MANY);
    fill(&mut fixture, &[1]);
    fixture.move_to(&[3, 2]);
    assert_freed(&mut fixture, &[3, 2]);
}

#[test]
fn follower_of_two_replicas_moves_off_a_full_disk() {
    let mut fixture = Fixture::new(3, &[2, 1], MANY);
    fill(&mut fixture, &[1]);
    fixture.move_to(&[2, 3]);
    assert_freed(&mut fixture, &[2, 3]);
}

#[test]
fn one_of_three_replicas_moves_off_a_full_disk() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], MANY);
    fill(&mut fixture, &[1]);
    fixture.move_to(&[4, 2, 3]);
    assert_freed(&mut fixture, &[4, 2, 3]);
}

#[test]
fn partition_moves_although_all_its_disks_are_full() {
    let mut fixture = Fixture::new(5, &[1, 2, 3], MANY);
    fill(&mut fixture, &[1, 2, 3]);
    fixture.move_to(&[4, 5]);
    assert_freed(&mut fixture, &[4, 5]);
}

#[test]
fn broker_with_a_full_disk_is_decommissioned() {
    let mut fixture = Fixture::new(4, &[1], MANY);
    fill(&mut fixture, &[1]);
    fixture.cluster.decommission(1);
    assert!(fixture.read().0 == fixture.written, "the records differ");
    fixture.write(1);
}

#[test]
fn only_broker_with_a_full_disk_admits_another_and_moves_a_partition_there() {
    let mut fixture = Fixture::new(1, &[1], MANY);
    fill(&mut fixture, &[1]);
    fixture.cluster.join([2]);
    fixture.move_to(&[2]);
    assert_freed(&mut fixture, &[2]);
}

#[test]
fn unwritten_segments_and_batches_in_bulk_files_move_off_a_full_disk() {
    let mut fixture = Fixture::empty(2, |cluster| {
        cluster.settings.segment_bytes_max = 3_500;
        cluster.settings.copy_piece_bytes = 700;
        cluster.settings.bulk_batch_bytes_min = Some(512);
    });
    fixture.create("t", &[&[1]]);
    fixture.write(20);
    fill(&mut fixture, &[1]);
    fixture.move_to(&[2]);
    assert_freed(&mut fixture, &[2]);
}

#[test]
fn move_off_a_full_disk_ends_if_space_is_freed_during_the_copy() {
    let mut fixture = Fixture::new(2, &[1], MANY);
    fill(&mut fixture, &[1]);
    fixture.configure(SEND_RATE, Some("20000"));
    fixture.move_to(&[2]);
    fixture.until("the copy begins", |it| disk(it, 2).files.keys().any(|file| file.kind() == FileKind::Segment));
    disk(&mut fixture, 1).full = false;
    fixture.pass(1_000);
    fixture.configure(SEND_RATE, None);
    assert_freed(&mut fixture, &[2]);
}

#[test]
fn move_names_the_full_disk_for_which_earlier_records_wait() {
    // Otherwise the waiting records would arrive in one message with the configuration entry.
    let mut fixture = Fixture::empty(3, |cluster| cluster.settings.append_bytes = 1);
    fixture.create("t", &[&[2, 1]]);
    fixture.create("u", &[&[1]]);
    fixture.cluster.spoils = freeze_replica::<1>;
    let conn = fixture.cluster.connect_to(NodeId(2));
    fixture.cluster.send(NodeId(2), conn, 11, &produce("t", batch(None, &[&"x".repeat(100_000)], 1)));
    fixture.pass(20);
    // Another partition fills the disk before the batch arrives.
    disk(&mut fixture, 1).full = true;
    let conn = fixture.cluster.connect_to(NodeId(1));
    fixture.cluster.produce(NodeId(1), conn, "u", batch(None, &["x"], 1));
    fixture.set_free_space(1, 0);
    fixture.cluster.spoils = |_| {};
    fixture.move_to(&[2, 3]);
    assert!(fixture.until_state("disk of broker 1 is full"));
    disk(&mut fixture, 1).full = false;
    fixture.set_free_space(1, 1 << 30);
    fixture.until("the move ends", |it| !it.is_moving());
}
