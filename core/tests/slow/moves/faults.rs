//! Moves while brokers are down, behind or out of disk space.

use tidelog_broker::disk::DiskSpace;
use tidelog_broker::effect::Input;
use tidelog_client::{Election, Reassignment, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;

use super::support::{Fixture, MANY, RECORD_BYTES, SEND_RATE, assert_error, freeze_image};

#[test]
fn cancel_after_the_voters_have_changed_returns_to_the_old_replica() {
    let mut fixture = Fixture::new(3, &[1], MANY);
    let before = fixture.replica(1).map(|it| it.replica);
    fixture.configure(SEND_RATE, Some("1"));
    fixture.move_to(&[3]);
    fixture.until_state("copying");
    // Broker 3 takes over, but cannot report that the move is done.
    fixture.cluster.spoils = freeze_image::<3>;
    fixture.pass(1_000);
    fixture.configure(SEND_RATE, None);
    fixture.until("broker 3 leads", |it| it.leads(3));
    fixture.pass(1_000);
    fixture.write(3);
    fixture.change("t", Reassignment::Cancel);
    fixture.cluster.spoils = |_| {};
    fixture.assert_ends_on(&[1]);
    assert_eq!(fixture.replica(1).map(|it| it.replica), before);
}

#[test]
fn leader_with_an_old_image_does_not_resume_a_cancelled_move() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], MANY);
    fixture.configure(SEND_RATE, Some("1"));
    fixture.move_to(&[2, 1, 4]);
    fixture.until_state("copying");
    fixture.cluster.spoils = freeze_image::<2>;
    fixture.pass(1_000);
    fixture.change("t", Reassignment::Cancel);
    // Broker 2 does not know of the cancellation, so another one must lead to complete it.
    fixture.cluster.restart(NodeId(2));
    fixture.until("the cancellation ends", |it| !it.is_moving());
    fixture.move_to(&[2, 1, 3]);
    let result = fixture.elect(Election::Preferred);
    assert!([ErrorCode::None, ErrorCode::ElectionNotNeeded].contains(&result.error), "{result:?}");
    let last = fixture.replica(2).expect("it leads").last;
    fixture.pass(2_000);
    assert!(fixture.leads(2) && fixture.replica(3).is_some_and(|it| it.votes));
    assert_eq!(fixture.replica(2).map(|it| it.last), Some(last), "it must propose no configuration");
    fixture.cluster.spoils = |_| {};
    fixture.assert_ends_on(&[2, 1, 3]);
}

#[test]
fn new_replicas_elect_a_leader_if_the_old_ones_vanish_as_the_move_ends() {
    let mut fixture = Fixture::new(5, &[1, 2], 5);
    fixture.move_to(&[4, 5]);
    fixture.until("the move ends", |it| !it.is_moving());
    let _lost = [1, 2].map(|node| fixture.cluster.stop(NodeId(node)));
    let restarted = [4, 5].map(|node| (node, fixture.cluster.stop(NodeId(node))));
    fixture.start(restarted);
    fixture.assert_ends_on(&[4, 5]);
}

#[test]
fn shrinking_waits_until_a_majority_of_the_remaining_voters_runs() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], 5);
    let stopped = fixture.stop([3]);
    fixture.move_to(&[1, 3]);
    assert!(fixture.until_state("too few"));
    fixture.write(5);
    fixture.start(stopped);
    fixture.assert_ends_on(&[1, 3]);
}

#[test]
fn move_ends_although_a_replica_that_stays_is_down() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], 5);
    let stopped = fixture.stop([3]);
    fixture.move_to(&[2, 3, 4]);
    fixture.until("the move ends", |it| !it.is_moving());
    fixture.write(1);
    fixture.start(stopped);
    fixture.assert_ends_on(&[2, 3, 4]);
}

#[test]
fn broker_that_was_down_deletes_its_removed_replica_and_does_not_recreate_it() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], MANY);
    let stopped = fixture.stop([3]);
    fixture.move_to(&[1, 2, 4]);
    fixture.assert_ends_on(&[1, 2, 4]);
    fixture.start(stopped);
    fixture.assert_ends_on(&[1, 2, 4]);
    fixture.cluster.restart(NodeId(3));
    fixture.assert_ends_on(&[1, 2, 4]);
}

#[test]
fn replica_that_moved_away_and_back_does_not_use_its_old_state() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], 5);
    // The first replica on broker 3 has no id in the journal, and the second has one.
    for _ in 0..2 {
        let old = fixture.replica(3).expect("it has a replica");
        let stopped = fixture.stop([3]);
        fixture.move_to(&[1, 2, 4]);
        fixture.assert_ends_on(&[1, 2, 4]);
        fixture.move_to(&[1, 2, 3]);
        assert!(fixture.until_state("broker 3 is down"));
        fixture.cluster.spoils = super::support::freeze_replica::<3>;
        fixture.start(stopped);
        fixture.until("the new replica starts", |it| it.replica(3).is_some_and(|new| new.replica != old.replica));
        assert_eq!(fixture.replica(3).map(|new| new.next_offset.0), Some(0));
        fixture.cluster.spoils = |_| {};
        fixture.assert_ends_on(&[1, 2, 3]);
    }
}

#[test]
fn move_survives_a_restart_of_any_broker_at_any_moment() {
    let mut fixture = Fixture::new(3, &[1, 2], MANY);
    for (turn, target) in [[3, 2], [3, 1], [2, 1]].into_iter().cycle().take(6).enumerate() {
        fixture.move_to(&target);
        fixture.pass(turn as u64 * 30);
        fixture.cluster.restart(NodeId(target[turn % 2].cast_unsigned()));
        fixture.pass(turn as u64 * 70);
        fixture.cluster.restart(NodeId(turn as u32 % 3 + 1));
        fixture.until("the move ends", |it| !it.is_moving());
    }
    fixture.assert_ends_on(&[2, 1]);
}

#[test]
fn move_that_is_outpaced_by_writes_is_stalled_and_does_not_delay_them() {
    let mut fixture = Fixture::new(2, &[1], MANY);
    fixture.configure(SEND_RATE, Some(&RECORD_BYTES.to_string()));
    fixture.move_to(&[2]);
    fixture.cluster.checks_invariants = false;
    for _ in 0..130 {
        let before = fixture.cluster.now.mono;
        fixture.write(1);
        assert_eq!(fixture.cluster.now.mono, before);
        fixture.pass(500);
    }
    fixture.cluster.checks_invariants = true;
    assert!(fixture.until_state("raise the throttle"));
    fixture.configure(SEND_RATE, None);
    fixture.assert_ends_on(&[2]);
}

#[test]
fn move_waits_while_the_disk_of_its_target_is_full() {
    let mut fixture = Fixture::new(3, &[1], MANY);
    fixture.configure(SEND_RATE, Some("1"));
    fixture.move_to(&[3]);
    fixture.until_state("copying");
    fixture.set_free_space(3, 0);
    fixture.configure(SEND_RATE, None);
    assert!(fixture.until_state("disk of broker 3 is full"));
    fixture.write(5);
    fixture.create("u", &[&[2]]);
    let result = fixture.try_change("u", Reassignment::Brokers(vec![3]));
    assert_error(&result, ErrorCode::InvalidReplicaAssignment, "disk of broker 3 is full");
    fixture.set_free_space(3, 1 << 30);
    fixture.assert_ends_on(&[3]);
}

#[test]
fn moves_that_do_not_fit_on_the_target_are_refused() {
    let mut fixture = Fixture::new(3, &[1], MANY);
    fixture.create("empty", &[&[1]]);
    let reserve = 1 << 30;
    for (node, usable) in [(1, 2 * reserve), (2, 2 * reserve), (3, reserve + (MANY * RECORD_BYTES / 2) as u64)] {
        fixture.cluster.inputs.push_back((NodeId(node), Input::DiskSpace(DiskSpace::new(100 * reserve, usable))));
    }
    let changes = ["t", "empty"].map(|topic| (topic.to_owned(), 0, Reassignment::Brokers(vec![3])));
    let results = fixture.request(call::reassign(changes.into()));
    let result_of = |topic| results.iter().find(|it| it.topic == topic).expect("it has a result");
    assert_error(result_of("t"), ErrorCode::InvalidReplicaAssignment, "disk of broker 3 is too full");
    assert_error(result_of("empty"), ErrorCode::None, "");
    let result = fixture.try_change("t", Reassignment::ReplicationFactor(3));
    assert_error(&result, ErrorCode::InvalidReplicationFactor, "have the space");
    fixture.change("t", Reassignment::ReplicationFactor(2));
    fixture.assert_ends_on(&[1, 2]);
}

#[test]
fn partition_moves_away_from_a_full_disk() {
    let mut fixture = Fixture::new(3, &[1], MANY);
    fixture.set_free_space(1, 0);
    fixture.move_to(&[2]);
    fixture.assert_ends_on(&[2]);
}

#[test]
fn move_of_a_partition_without_a_leader_says_so_and_can_be_cancelled() {
    let mut fixture = Fixture::new(3, &[1], 5);
    let stopped = fixture.stop([1]);
    fixture.move_to(&[2]);
    assert!(fixture.until_state("no leader"));
    assert_error(&fixture.try_change("t", Reassignment::Cancel), ErrorCode::None, "");
    fixture.start(stopped);
    fixture.assert_ends_on(&[1]);
}

#[test]
fn leader_epoch_does_not_go_back_when_a_broker_deletes_its_replica() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], 1);
    fixture.cluster.spoils = |envelope| {
        if envelope.to == NodeId(2) {
            envelope.leading.clear();
            envelope.status.iter_mut().for_each(|status| status.lists_all_leaders = false);
        }
    };
    fixture.move_to(&[3, 2, 1]);
    fixture.elect(Election::Preferred);
    fixture.until("broker 3 leads", |it| it.leads(3));
    fixture.pass(500);
    let epoch = fixture.cluster.metadata_at(NodeId(2)).topics[0].partitions[0].leader_epoch;
    fixture.move_to(&[3, 1, 4]);
    fixture.until("broker 2 deletes its replica", |it| it.replica(2).is_none());
    let partition = fixture.cluster.metadata_at(NodeId(2)).topics.remove(0).partitions.remove(0);
    assert!(partition.leader_id == -1 || partition.leader_epoch >= epoch, "{partition:?} after epoch {epoch}");
}
