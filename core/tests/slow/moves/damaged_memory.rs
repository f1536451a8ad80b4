//! A batch that is damaged in its leader's memory is neither stored nor acknowledged, and its partition continues.

use tidelog_broker::broker::LeaderMemory;
use tidelog_protocol::id::{Index, NodeId};
use tidelog_protocol::kafka::ErrorCode;

use super::support::Fixture;
use crate::support::requests::{batch, body_of, produce};
use crate::support::test_cluster::ONE;

impl Fixture {
    /// Sends a record to broker 1, and does not wait for the response.
    fn send(&mut self, value: &str) {
        let conn = self.cluster.connect_to(ONE);
        self.cluster.answers.clear();
        self.cluster.send(ONE, conn, 11, &produce("t", batch(None, &[value], 1)));
    }

    /// Flips a bit in the entry that broker 1 has appended so many entries after the last applied one.
    fn flip(&mut self, after_applied: u64, byte: usize) {
        let group = self.group();
        let mut memory = LeaderMemory::of(&mut self.cluster.nodes.get_mut(&ONE).unwrap().broker, group).unwrap();
        let index = Index(memory.applied().end - 1 + after_applied);
        memory.damage(index, &mut |batch| batch[byte] ^= 1).expect("the entry has a batch");
    }

    /// Waits for the response to [`Self::send`], and returns its error code.
    fn response(&mut self) -> i16 {
        self.until("the producer has a response", |it| !it.cluster.answers.is_empty());
        let response = body_of!(Produce, self.cluster.answers.remove(0).2.body);
        response.responses[0].partition_responses[0].error_code
    }

    #[track_caller]
    fn assert_recovers(&mut self, brokers: &[u32]) {
        let is_reported = |it: &mut Self| it.cluster.notes.iter().any(|note| note.1.contains("damaged in memory"));
        self.until("the damage is reported", is_reported);
        self.pass(3_000);
        self.assert_ends_on(brokers);
    }
}

#[test]
fn batch_that_no_follower_has_is_refused() {
    for (brokers, value_bytes) in [(&[1, 2, 3][..], 100), (&[1, 2], 5_000)] {
        let mut fixture = Fixture::new(3, brokers, 2);
        fixture.cluster.cut_off.insert(ONE);
        fixture.send(&"x".repeat(value_bytes));
        fixture.flip(1, 100);
        fixture.cluster.cut_off.clear();
        assert_eq!(fixture.response(), ErrorCode::NotLeaderOrFollower.code());
        fixture.assert_recovers(&[1, 2, 3][..brokers.len()]);
    }
}

#[test]
fn leader_that_is_elected_again_drops_its_earlier_damaged_batch() {
    let mut fixture = Fixture::new(3, &[1, 2], 2);
    fixture.cluster.cut_off.insert(NodeId(2));
    fixture.send(&"x".repeat(100));
    fixture.flip(1, 100);
    fixture.until("the leader steps down", |it| !it.leads(1));
    fixture.cluster.cut_off.clear();
    fixture.assert_recovers(&[1, 2]);
}

#[test]
fn batch_that_is_damaged_while_it_waits_for_its_acknowledgements_is_taken_from_a_follower() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], 2);
    let value = "x".repeat(5_000);
    fixture.cluster.slow = |_| true;
    fixture.send(&value);
    fixture.flip(1, 100);
    fixture.pass(500);
    fixture.cluster.slow = |_| false;
    fixture.cluster.release_disk_commands();
    assert_eq!(fixture.response(), ErrorCode::NotLeaderOrFollower.code());
    fixture.written.push(value);
    fixture.assert_recovers(&[1, 2, 3]);
}

#[test]
fn former_leader_does_not_acknowledge_its_damaged_copy_to_the_next_one() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], 2);
    let value = "x".repeat(5_000);
    fixture.cluster.loses = |_, to, _| to == ONE;
    fixture.send(&value);
    fixture.flip(1, 100);
    fixture.until("another broker leads", |it| it.leads(2) || it.leads(3));
    fixture.cluster.loses = |_, _, _| false;
    fixture.written.push(value);
    fixture.assert_recovers(&[1, 2, 3]);
}

#[test]
fn follower_that_lacks_an_applied_batch_gets_a_snapshot() {
    // The first of these bytes is in the leader epoch, which the batch's CRC does not cover.
    for byte in [14, 500] {
        let mut fixture = Fixture::new(3, &[1, 2, 3], 2);
        fixture.cluster.cut_off.insert(NodeId(3));
        fixture.write(1);
        fixture.flip(0, byte);
        // The next append refers to the damaged entry, which broker 2 has intact.
        fixture.write(1);
        fixture.cluster.cut_off.clear();
        fixture.assert_recovers(&[1, 2, 3]);
        assert!(fixture.cluster.members().iter().all(|member| member.problem.is_empty()));
    }
}
