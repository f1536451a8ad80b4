//! The controller leader keeps the wanted number of voters, and an operator can change them.

use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use crate::support::members::{assert_refused, demote, promote};
use crate::support::test_cluster::TestCluster;

#[test]
fn founders_keep_their_votes() {
    for founders in [2, 4] {
        let mut cluster = TestCluster::with(founders, |_| {});
        cluster.pass(Duration::from_secs(3));
        assert_eq!(cluster.running_voters(), (1..=founders).collect::<Vec<_>>());
    }
}

#[test]
fn setting_raises_the_number_of_voters() {
    let mut cluster = TestCluster::with(3, |cluster| cluster.settings.membership.voters = Some(5));
    cluster.join(4..=6);
    cluster.wait_for_voters(&[1, 2, 3, 4, 5]);
}

#[test]
fn voters_are_spread_over_racks() {
    let racks = (1..).map(NodeId).zip(["a", "a", "a", "b", "c"]).collect();
    let mut cluster = TestCluster::with(3, |cluster| cluster.racks = racks);
    cluster.join([4, 5]);
    cluster.wait_until("each rack has a voter", |cluster| matches!(cluster.running_voters()[..], [_, 4, 5]));
}

#[test]
fn voter_is_replaced_only_after_the_timeout() {
    let mut cluster =
        TestCluster::with(3, |cluster| cluster.settings.membership.voter_timeout = Duration::from_secs(20));
    cluster.join([4]);
    let stopped = cluster.stop(NodeId(3));
    cluster.pass(Duration::from_secs(15));
    assert_eq!(cluster.running_voters(), [1, 2]);
    cluster.wait_for_voters(&[1, 2, 4]);
    cluster.start_again(NodeId(3), stopped);
    cluster.ready();
    cluster.wait_for_voters(&[1, 2, 4]);
    // Nodes 2 and 4 are a majority.
    cluster.stop(NodeId(1));
    assert_eq!(cluster.create_topic("t", 1, 1), 0);
}

#[test]
fn promotion_and_demotion_set_the_wanted_number() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.join([4, 5]);
    assert_eq!(promote(&mut cluster, 5), Ok(()));
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.running_voters(), [1, 2, 3, 5]);
    for remaining in (1..=3).rev() {
        let leader = cluster.controller_leader();
        assert_eq!(demote(&mut cluster, leader.0), Ok(()));
        cluster.pass(Duration::from_secs(3));
        let voters = cluster.running_voters();
        assert!(voters.len() == remaining && !voters.contains(&leader.0), "{voters:?} after {leader}");
    }
    let last = cluster.controller_leader().0;
    assert_refused(demote(&mut cluster, last), ErrorCode::InvalidRequest, "needs 1 to");
    assert_refused(demote(&mut cluster, 4), ErrorCode::VoterNotFound, "not a voter");
    assert_refused(demote(&mut cluster, 9), ErrorCode::VoterNotFound, "not a member");
}

#[test]
fn change_that_would_leave_no_running_majority_is_refused() {
    let mut cluster = TestCluster::with(3, |_| {});
    cluster.join([4, 5]);
    cluster.stop(NodeId(3));
    cluster.stop(NodeId(4));
    cluster.wait_until("both are fenced", |cluster| cluster.metadata_at(NodeId(1)).brokers.len() == 3);
    cluster.pass(Duration::from_secs(10));
    assert_refused(demote(&mut cluster, 2), ErrorCode::InvalidRequest, "not a majority");
    assert_refused(promote(&mut cluster, 4), ErrorCode::InvalidRequest, "not running");
    assert_eq!(demote(&mut cluster, 3), Ok(()));
}

#[test]
fn change_that_depends_on_a_crashed_node_is_refused_before_that_is_fenced() {
    for is_disconnected in [true, false] {
        let mut cluster = TestCluster::with(3, |_| {});
        let leader = cluster.controller_leader().0;
        let crashed = leader % 3 + 1;
        let other = crashed % 3 + 1;
        cluster.stop(NodeId(crashed));
        if is_disconnected {
            cluster.lose(NodeId(crashed));
        } else {
            cluster.pass(Duration::from_secs(2));
        }
        assert_refused(demote(&mut cluster, other), ErrorCode::InvalidRequest, &format!("unreachable: {crashed}."));
        assert_eq!(demote(&mut cluster, crashed), Ok(()));
        assert_eq!(demote(&mut cluster, other), Ok(()));
        assert_refused(promote(&mut cluster, crashed), ErrorCode::InvalidRequest, "not a majority");
        assert_eq!(cluster.create_topic("t", 1, 1), 0);
    }
}
