//! The controller is recovered from a node whose copy of the metadata lacks a move.

use tidelog_broker::membership::ControllerRecovery;
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;

use super::recovery::{RECOVER, RESTART_EMPTY};
use super::support::{Fixture, MANY, SEND_RATE, assert_error};
use crate::support::members::recover;
use crate::support::test_cluster::TestNode;

type Stopped = Vec<(u32, TestNode)>;

impl Fixture {
    /// Stops the node `survivor`, runs `forgotten`, and recovers the controller from that node. Returns the others.
    fn forget(&mut self, survivor: u32, forgotten: impl FnOnce(&mut Self)) -> Stopped {
        self.pass(500);
        let [(_, stopped)] = self.stop([survivor]);
        forgotten(self);
        let others = self.cluster.running().into_iter().map(|id| (id, self.cluster.stop(NodeId(id)))).collect();
        let recovered = recover(&mut self.cluster, survivor, Some(stopped), ControllerRecovery::Force);
        self.cluster.start_joiner(survivor, Some(recovered), |_| {});
        others
    }

    /// Starts nodes, and waits until they have the recovered image.
    fn resume(&mut self, stopped: Stopped) {
        stopped.into_iter().for_each(|(id, node)| self.cluster.start_joiner(id, Some(node), |_| {}));
        self.until("all nodes have the same image", |it| {
            let mut images = it.cluster.nodes.values().map(|node| node.broker.inspect().image());
            images.all(|image| image.is_some_and(|image| image.applied() == it.image().applied()))
        });
        self.pass(1_500);
    }

    fn move_and_write(&mut self, brokers: &[u32]) {
        self.move_to(&brokers.iter().map(|broker| broker.cast_signed()).collect::<Vec<_>>());
        self.assert_ends_on(brokers);
    }
}

#[test]
fn partition_stays_offline_until_the_broker_with_its_records_returns() {
    let mut fixture = Fixture::new(3, &[1], 5);
    let mut stopped = fixture.forget(3, |it| it.move_and_write(&[2]));
    let holder = stopped.split_off(1);
    fixture.resume(stopped);
    fixture.pass(3_000);
    assert!(!fixture.leads(1), "the partition must not restart empty");
    assert_error(&fixture.elect(RECOVER), ErrorCode::EligibleLeadersNotAvailable, "--empty");
    fixture.resume(holder);
    fixture.assert_ends_on(&[1]);
}

#[test]
fn partition_restarts_empty_only_if_the_operator_accepts_that() {
    let mut fixture = Fixture::new(3, &[1], 5);
    let mut stopped = fixture.forget(3, |it| it.move_and_write(&[2]));
    let holder = stopped.split_off(1);
    fixture.resume(stopped);
    assert_error(&fixture.elect(RESTART_EMPTY), ErrorCode::None, "");
    fixture.written.clear();
    fixture.resume(holder);
    fixture.assert_ends_on(&[1]);
}

#[test]
fn deleted_replicas_do_not_outvote_the_one_that_stayed() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], 5);
    fixture.cluster.join([4]);
    let mut stopped = fixture.forget(4, |it| it.move_and_write(&[3]));
    let holder = stopped.split_off(2);
    fixture.resume(stopped);
    fixture.pass(3_000);
    assert!(!fixture.leads(1) && !fixture.leads(2), "two empty replicas must not elect a leader");
    fixture.resume(holder);
    fixture.assert_ends_on(&[1, 2, 3]);
}

#[test]
fn replica_that_moved_away_and_back_keeps_its_newer_id() {
    let mut fixture = Fixture::new(3, &[1], 5);
    let mut newer = None;
    let stopped = fixture.forget(3, |it| {
        it.move_and_write(&[2]);
        it.move_and_write(&[1]);
        newer = it.replica(1).map(|own| own.replica);
    });
    fixture.resume(stopped);
    fixture.assert_ends_on(&[1]);
    assert_eq!(fixture.replica(1).map(|own| own.replica), newer);
}

#[test]
fn move_whose_end_was_forgotten_ends_again() {
    let mut fixture = Fixture::new(3, &[1], MANY);
    fixture.configure(SEND_RATE, Some("1"));
    fixture.move_to(&[2]);
    let stopped = fixture.forget(3, |it| {
        it.configure(SEND_RATE, None);
        it.assert_ends_on(&[2]);
    });
    fixture.resume(stopped);
    fixture.assert_ends_on(&[2]);
}

#[test]
fn forgotten_broker_joins_again_with_its_records() {
    let mut fixture = Fixture::new(3, &[1], 5);
    let stopped = fixture.forget(3, |it| {
        it.cluster.join([4]);
        it.move_and_write(&[4]);
    });
    fixture.resume(stopped);
    fixture.assert_ends_on(&[1]);
    assert_eq!(fixture.cluster.member_ids(), [1, 2, 3, 4]);
}

#[test]
fn partition_can_be_recovered_again_after_a_forgotten_recovery() {
    let mut fixture = Fixture::new(3, &[1, 2], 5);
    fixture.cluster.join([4]);
    let stopped = fixture.forget(4, |it| {
        let lost = it.stop([2]);
        it.pass(1_000);
        assert_error(&it.elect(RECOVER), ErrorCode::None, "");
        it.start(lost);
        it.assert_ends_on(&[1, 2]);
    });
    fixture.resume(stopped);
    fixture.assert_ends_on(&[1, 2]);
    let lost = fixture.stop([2]);
    fixture.pass(1_000);
    assert_error(&fixture.elect(RECOVER), ErrorCode::None, "");
    fixture.resume(lost.into());
    fixture.assert_ends_on(&[1, 2]);
}
