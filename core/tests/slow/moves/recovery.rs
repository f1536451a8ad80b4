//! Forced recovery of partitions that have lost their majority.

use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::Envelope;
use tidelog_client::{Election, Operation, Reassignment};
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::kafka::messages::{ElectLeadersRequest, ElectLeadersTopic};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};

use super::support::{Fixture, MANY, assert_error, freeze_image, freeze_replica};
use crate::support::members::{CANCEL, DECOMMISSION};
use crate::support::requests::{batch, body_of};

pub(super) const RECOVER: Election = Election::Unclean { is_dry_run: false, may_be_empty: false };
const DRY_RUN: Election = Election::Unclean { is_dry_run: true, may_be_empty: false };
pub(super) const RESTART_EMPTY: Election = Election::Unclean { is_dry_run: false, may_be_empty: true };

#[test]
fn survivor_takes_over_and_the_lost_majority_is_rebuilt_when_it_returns() {
    let mut fixture = Fixture::new(5, &[1, 2, 3], MANY);
    assert_error(&fixture.elect(RECOVER), ErrorCode::ElectionNotNeeded, "");
    fixture.cluster.spoils = freeze_replica::<3>;
    fixture.cluster.append("t", "only the lost replicas have this");
    let term = fixture.replica(1).expect("it leads").term;
    let lost = fixture.stop([1, 2]);
    fixture.cluster.spoils = |_| {};

    let plan = fixture.elect(DRY_RUN);
    let ends: Vec<_> = plan.candidates.iter().map(|it| (it.broker, it.is_running, it.end.map(|end| end.0))).collect();
    assert_eq!(ends, [(1, false, None), (2, false, None), (3, true, Some(MANY as i64))]);
    assert_eq!((plan.error, plan.new_leader, fixture.is_moving()), (ErrorCode::None, Some(3), false));

    assert_error(&fixture.elect(RECOVER), ErrorCode::None, "");
    assert!(fixture.replica(3).is_some_and(|it| it.serving && it.term.0 > term.0 + 1_000));
    fixture.write(3);
    assert!(fixture.until_state("is down"));
    fixture.start(lost);
    fixture.assert_ends_on(&[1, 2, 3]);
}

#[test]
fn most_advanced_survivor_is_chosen_and_lost_brokers_can_be_replaced() {
    let mut fixture = Fixture::new(5, &[1, 2, 3, 4], 5);
    fixture.cluster.spoils = freeze_replica::<4>;
    fixture.write(2);
    let _lost = fixture.stop([1, 2]);
    fixture.cluster.spoils = |_| {};
    assert_eq!(fixture.elect(RECOVER).new_leader, Some(3));
    fixture.move_to(&[3, 4, 5]);
    fixture.assert_ends_on(&[3, 4, 5]);
}

#[test]
fn configuration_entries_in_the_survivors_log_are_ignored() {
    let mut fixture = Fixture::new(4, &[1, 2], 5);
    fixture.cluster.spoils = freeze_replica::<2>;
    fixture.move_to(&[1, 2, 3]);
    fixture.until("the leader proposes a learner", |it| it.replica(1).is_some_and(|own| own.last > own.commit));
    let lost = fixture.stop([2]);
    fixture.cluster.spoils = |_| {};
    assert_eq!(fixture.elect(RECOVER).new_leader, Some(1));
    fixture.write(2);
    fixture.start(lost);
    fixture.assert_ends_on(&[1, 2, 3]);
}

#[test]
fn recovery_survives_a_restart_of_the_survivor_at_any_moment() {
    let mut fixture = Fixture::new(3, &[1, 2], 5);
    for delay_ms in [0, 20, 40, 300] {
        let lost = fixture.stop([2]);
        fixture.pass(1_000);
        let request = ElectLeadersRequest { election_type: 1, ..Default::default() };
        let conn = fixture.cluster.connect_to(NodeId(3));
        fixture.cluster.send(NodeId(3), conn, 2, &request.into());
        fixture.until("the recovery starts", |it| it.is_moving());
        fixture.pass(delay_ms);
        fixture.cluster.restart(NodeId(1));
        fixture.until("the survivor leads", |it| it.leads(1));
        fixture.start(lost);
        fixture.assert_ends_on(&[1, 2]);
    }
}

#[test]
fn partition_without_a_survivor_restarts_empty_only_on_request() {
    let mut fixture = Fixture::new(3, &[1], 5);
    let lost = fixture.stop([1]);
    assert_error(&fixture.elect(RECOVER), ErrorCode::EligibleLeadersNotAvailable, "--empty");
    let result = fixture.elect(RESTART_EMPTY);
    assert_error(&result, ErrorCode::None, "");
    fixture.written.clear();
    fixture.write(2);
    fixture.start(lost);
    fixture.assert_ends_on(&[result.new_leader.expect("it has a leader").cast_unsigned()]);
}

#[test]
fn partition_with_two_replicas_is_recovered_after_a_disk_was_replaced() {
    let mut fixture = Fixture::new(3, &[1, 2], 5);
    let _lost = fixture.stop([2]);
    let directory = DirectoryId([102; 16]);
    fixture.cluster.directories.insert(NodeId(2), directory);
    fixture.cluster.start_empty(NodeId(2));
    fixture.pass(2_000);
    fixture.client().ok(&mut fixture.cluster, Operation::Admit { node: NodeId(2), directory });
    fixture.pass(2_000);
    assert_eq!(fixture.elect(RECOVER).new_leader, Some(1));
    fixture.assert_ends_on(&[1, 2]);
    fixture.change("t", Reassignment::ReplicationFactor(3));
    fixture.assert_ends_on(&[1, 2, 3]);
}

#[test]
fn decommission_before_the_recovery_keeps_the_replication_factor() {
    let mut fixture = Fixture::new(5, &[1, 2, 3], 5);
    let _lost = fixture.stop([2, 3]);
    for id in [2, 3] {
        assert_eq!(fixture.cluster.unregister(id, DECOMMISSION), Ok(()));
    }
    assert_eq!(fixture.elect(RECOVER).new_leader, Some(1));
    fixture.until("the brokers are removed", |it| it.cluster.member_ids() == [1, 4, 5]);
    assert_eq!(fixture.cluster.replica_lists("t"), [[1, 4, 5]]);
    let target = fixture.targets("t").remove(0);
    fixture.assert_ends_on(&target);
}

#[test]
fn cancelled_decommission_of_the_survivor_keeps_the_replication_factor() {
    let mut fixture = Fixture::new(4, &[1, 2], 5);
    let lost = fixture.stop([2]);
    assert_eq!(fixture.elect(RECOVER).new_leader, Some(1));
    // No move can finish while the new replica on broker 2 stays empty.
    fixture.cluster.spoils = freeze_replica::<2>;
    fixture.start(lost);
    fixture.until("the replica is being rebuilt", |it| it.targets("t") == [[1, 2]] && !it.image().is_fenced(NodeId(2)));
    assert_eq!(fixture.cluster.unregister(1, DECOMMISSION), Ok(()));
    fixture.until("the survivor leaves the target", |it| !it.targets("t")[0].contains(&1));
    assert_eq!(fixture.cluster.unregister(1, CANCEL), Ok(()));
    fixture.pass(2_000);

    let target = fixture.targets("t").remove(0);
    assert_eq!(target.len(), 2, "{target:?}");
    fixture.cluster.spoils = |_| {};
    fixture.assert_ends_on(&target);
}

fn drop_commands<const NODE: u32>(envelope: &mut Envelope) {
    if envelope.from == NodeId(NODE) {
        envelope.commands.clear();
    }
}

fn restart_empty_request() -> ElectLeadersRequest {
    ElectLeadersRequest { election_type: 101, ..Default::default() }
}

/// Requests an empty restart from broker 2 or 3, whose command does not reach the controller for now.
fn delay_empty_restart(fixture: &mut Fixture) {
    let requester = if fixture.cluster.controller_leader() == NodeId(2) { NodeId(3) } else { NodeId(2) };
    fixture.cluster.spoils = if requester == NodeId(2) { drop_commands::<2> } else { drop_commands::<3> };
    let conn = fixture.cluster.connect_to(requester);
    fixture.cluster.send(requester, conn, 2, &restart_empty_request().into());
    fixture.pass(2_000);
    assert!(!fixture.is_moving());
}

#[track_caller]
fn assert_delayed_restart_is_rejected(fixture: &mut Fixture) {
    fixture.cluster.answers.clear();
    fixture.cluster.spoils = |_| {};
    fixture.until("the delayed request ends", |it| !it.cluster.answers.is_empty());
    let (.., response) = fixture.cluster.answers.pop().expect("it has ended");
    let response = body_of!(ElectLeaders, response.body);
    let result = &response.replica_election_results[0].partition_result[0];
    assert_eq!(result.error_code, ErrorCode::ReassignmentInProgress.code(), "{result:?}");
}

#[test]
fn late_recovery_is_rejected_if_a_lost_broker_has_returned() {
    let mut fixture = Fixture::new(3, &[1], 5);
    let lost = fixture.stop([1]);
    delay_empty_restart(&mut fixture);
    fixture.start(lost);
    fixture.until("the broker is back", |it| it.leads(1) && !it.image().is_fenced(NodeId(1)));
    assert_delayed_restart_is_rejected(&mut fixture);
    fixture.assert_ends_on(&[1]);
}

#[test]
fn late_recovery_is_rejected_if_another_one_has_restarted_the_partition() {
    let mut fixture = Fixture::new(3, &[1], 0);
    let _lost = fixture.stop([1]);
    delay_empty_restart(&mut fixture);
    let controller = fixture.cluster.controller_leader();
    let conn = fixture.cluster.connect_to(controller);
    fixture.cluster.send(controller, conn, 2, &restart_empty_request().into());
    fixture.until("the partition has restarted", |it| (it.leads(2) || it.leads(3)) && !it.is_moving());
    fixture.write(2);
    let target = fixture.targets("t").remove(0);
    assert_delayed_restart_is_rejected(&mut fixture);
    fixture.assert_ends_on(&target);
}

/// Returns an unclean election for partition 0 of `t`, which restarts it empty if it has no survivor.
fn election_request() -> ElectLeadersRequest {
    let topic = ElectLeadersTopic { topic: "t".to_owned(), partitions: vec![0] };
    let mut request = restart_empty_request();
    request.topic_partitions = Some(vec![topic]);
    request
}

#[track_caller]
fn assert_election_result(response: ResponseBody, error: ErrorCode) {
    let response = body_of!(ElectLeaders, response);
    let result = &response.replica_election_results[0].partition_result[0];
    assert_eq!(result.error_code, error.code(), "{result:?}");
}

fn is_survivors_status<const TO: u32>(envelope: &Envelope) -> bool {
    envelope.from == NodeId(1) && envelope.to == NodeId(TO) && envelope.status.is_some()
}

#[test]
fn reports_from_before_another_recovery_are_not_used() {
    let mut fixture = Fixture::new(5, &[1, 2], 5);
    let lost = fixture.stop([2]);
    fixture.pass(2_000);
    // The controller leader must receive the survivor's status, or it could fence that broker.
    let requester = if fixture.cluster.controller_leader() == NodeId(3) { NodeId(4) } else { NodeId(3) };
    fixture.cluster.delays = if requester == NodeId(3) { is_survivors_status::<3> } else { is_survivors_status::<4> };
    let conn = fixture.cluster.connect_to(requester);
    fixture.cluster.answers.clear();
    fixture.cluster.send(requester, conn, 2, &election_request().into());
    fixture.pass(1_000);
    assert!(fixture.cluster.answers.is_empty() && !fixture.is_moving());
    let old_reports = std::mem::take(&mut fixture.cluster.delayed);

    assert_election_result(fixture.cluster.request(NodeId(1), 2, election_request()), ErrorCode::None);
    fixture.write(2);
    fixture.pass(200);

    fixture.cluster.answers.clear();
    fixture.cluster.delays = |_| false;
    for envelope in old_reports {
        fixture.cluster.inputs.push_back((requester, Input::Peer { from: NodeId(1), envelope }));
        fixture.cluster.settle();
    }
    fixture.until("the first request ends", |it| !it.cluster.answers.is_empty());
    let (.., response) = fixture.cluster.answers.pop().expect("it has ended");
    assert_election_result(response.body, ErrorCode::ElectionNotNeeded);
    fixture.start(lost);
    fixture.assert_ends_on(&[1, 2]);
}

#[test]
fn recovery_is_not_replaced_while_its_survivor_has_older_metadata() {
    let mut fixture = Fixture::new(5, &[1, 2], 5);
    let lost = fixture.stop([2]);
    fixture.cluster.spoils = freeze_image::<1>;
    fixture.pass(2_000);
    let conn = fixture.cluster.connect_to(NodeId(3));
    fixture.cluster.send(NodeId(3), conn, 2, &election_request().into());
    fixture.until("the recovery starts", |it| it.is_moving());
    fixture.pass(200);

    assert_election_result(fixture.cluster.request(NodeId(4), 2, election_request()), ErrorCode::ElectionNotNeeded);
    fixture.cluster.spoils = |_| {};
    fixture.until("the survivor leads", |it| it.leads(1));
    fixture.start(lost);
    fixture.assert_ends_on(&[1, 2]);
}

#[test]
fn recovered_partition_keeps_its_min_insync_replicas() {
    let mut fixture = Fixture::new(5, &[1, 2, 3], 1);
    fixture.configure("min.insync.replicas", Some("2"));
    let lost = fixture.stop([1, 2]);
    assert_error(&fixture.elect(RECOVER), ErrorCode::None, "");
    let conn = fixture.cluster.connect_to(NodeId(3));
    let response = fixture.cluster.produce(NodeId(3), conn, "t", batch(None, &["one copy"], 1));
    assert_eq!(response.error_code, ErrorCode::NotEnoughReplicas.code());
    fixture.start(lost);
    fixture.assert_ends_on(&[1, 2, 3]);
}
