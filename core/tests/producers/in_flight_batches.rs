//! Several batches of an idempotent producer in flight, while the reason to refuse them passes.

use tidelog_broker::coverage;
use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::MessageKind;
use tidelog_protocol::id::{ConnId, NodeId};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::time::Duration;

use crate::support::requests::{batch, body_of, produce};
use crate::support::test_cluster::TestCluster;

const NONE: i16 = 0;
const MOMENT: Duration = Duration::from_millis(10);

/// Three brokers, a partition, a producer whose first record is in it, and a broker that does not lead, but will.
fn new_cluster() -> (TestCluster, NodeId) {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(NodeId(1), 1);
    assert_eq!(cluster.create(NodeId(1), conn, ("t", 1, 3), &[]), 0);
    cluster.pass(Duration::from_secs(1));
    let first = cluster.leader();
    let conn = cluster.open(first, 2);
    assert_eq!(send(&mut cluster, first, conn, 0), NONE);
    let next = cluster.nodes.keys().copied().find(|node| *node != first).expect("there are three");
    (cluster, next)
}

/// Sends one record with this sequence.
fn send(cluster: &mut TestCluster, node: NodeId, conn: ConnId, sequence: i32) -> i16 {
    cluster.produce(node, conn, "t", batch(Some((7, 0, sequence)), &["x"], 1)).error_code
}

/// The error codes of what was answered.
fn told(cluster: &TestCluster) -> Vec<i16> {
    let code = |response: &ResponseBody| body_of!(Produce, response).responses[0].partition_responses[0].error_code;
    cluster.answers.iter().map(|(.., response)| code(&response.body)).collect()
}

#[test]
fn what_follows_a_batch_that_found_no_leader_is_to_be_sent_again_with_it() {
    let (mut cluster, node) = new_cluster();
    let (conn, other) = (cluster.open(node, 3), cluster.open(node, 4));
    let (away, early) = (ErrorCode::NotLeaderOrFollower.code(), ErrorCode::OutOfOrderSequenceNumber.code());
    assert_eq!(send(&mut cluster, node, conn, 1), away);
    cluster.until_leads(node);
    // They were on their way already.
    assert_eq!((send(&mut cluster, node, conn, 2), send(&mut cluster, node, conn, 3)), (away, away));
    // On a connection where nothing was turned away it is what it seems to be.
    assert_eq!(send(&mut cluster, node, other, 2), early);
    assert_eq!((send(&mut cluster, node, conn, 1), send(&mut cluster, node, conn, 2)), (NONE, NONE));
    // From then on a gap is a gap.
    assert_eq!((send(&mut cluster, node, conn, 4), send(&mut cluster, node, conn, 3)), (early, NONE));
}

/// A broker that leads what another should, and is about to ask that one to.
fn about_to_go_home() -> (TestCluster, NodeId) {
    let leading = |node| {
        let (mut cluster, _) = new_cluster();
        cluster.until_leads(node);
        cluster
    };
    let asked = |cluster: &TestCluster| {
        cluster.marks.iter().filter(|((_, mark), _)| *mark == coverage::PREFERRED_ASKED).count()
    };
    for node in (1..=3).map(NodeId) {
        let mut cluster = leading(node);
        let before = asked(&cluster);
        let moments = (0..500).position(|_| {
            cluster.pass(MOMENT);
            asked(&cluster) > before
        });
        if let Some(moments) = moments {
            let mut cluster = leading(node);
            (0..moments).for_each(|_| cluster.pass(MOMENT));
            return (cluster, node);
        }
    }
    panic!("whoever leads it should");
}

#[test]
fn who_passes_the_first_over_hears_of_the_gap() {
    let (mut cluster, node) = new_cluster();
    let conn = cluster.open(node, 3);
    let (away, early) = (ErrorCode::NotLeaderOrFollower.code(), ErrorCode::OutOfOrderSequenceNumber.code());
    assert_eq!((send(&mut cluster, node, conn, 1), send(&mut cluster, node, conn, 2)), (away, away));
    cluster.until_leads(node);
    assert_eq!(send(&mut cluster, node, conn, 3), away);
    // The producer has heard of both, and gives the first up.
    assert_eq!((send(&mut cluster, node, conn, 2), send(&mut cluster, node, conn, 3)), (early, early));
    assert_eq!((send(&mut cluster, node, conn, 1), send(&mut cluster, node, conn, 2)), (NONE, NONE));
}

#[test]
fn more_than_can_be_under_way_is_not_behind_the_first() {
    let (mut cluster, node) = new_cluster();
    let conn = cluster.open(node, 3);
    let (away, early) = (ErrorCode::NotLeaderOrFollower.code(), ErrorCode::OutOfOrderSequenceNumber.code());
    let told: Vec<_> = (1..=3).map(|sequence| send(&mut cluster, node, conn, sequence)).collect();
    assert_eq!(told, [away; 3]);
    cluster.until_leads(node);
    let told: Vec<_> = (4..=8).map(|sequence| send(&mut cluster, node, conn, sequence)).collect();
    assert_eq!(told, [away, away, early, early, early]);
}

#[test]
fn what_comes_again_and_is_refused_again_is_the_first_again() {
    let (mut cluster, node) = new_cluster();
    let conn = cluster.open(node, 3);
    let away = ErrorCode::NotLeaderOrFollower.code();
    for sequence in [1, 2, 1] {
        assert_eq!(send(&mut cluster, node, conn, sequence), away);
    }
    cluster.until_leads(node);
    assert_eq!(send(&mut cluster, node, conn, 2), away);
    assert_eq!((send(&mut cluster, node, conn, 1), send(&mut cluster, node, conn, 2)), (NONE, NONE));
}

#[test]
fn a_connection_that_is_gone_is_forgotten() {
    let (mut cluster, _) = new_cluster();
    let node = NodeId(1);
    cluster.until_leads(node);
    for (conn, span) in [(3, Duration::from_secs(6)), (4, Duration::from_secs(1))] {
        let conn = cluster.open(node, conn);
        cluster.loses = |_, _, envelope| envelope.messages.iter().any(|said| !said.raft.entries.is_empty());
        cluster.send(node, conn, 11, &produce("t", batch(Some((7, 0, 1)), &["x"], 1)));
        cluster.inputs.push_back((node, Input::Closed { conn }));
        // The request times out, or all messages of the leader are lost: the checks after every step hold.
        cluster.pass(span);
        cluster.loses = |_, _, _| true;
        cluster.pass(Duration::from_secs(1));
        cluster.loses = |_, _, _| false;
        cluster.pass(Duration::from_secs(2));
        cluster.until_leads(node);
    }
}

#[test]
fn what_follows_a_batch_that_ran_out_of_time_is_to_be_sent_again_with_it() {
    let (mut cluster, _) = new_cluster();
    let (node, late) = (NodeId(1), ErrorCode::RequestTimedOut.code());
    cluster.until_leads(node);
    let conn = cluster.open(node, 3);
    cluster.answers.clear();
    // It comes to be in no other log, and goes from this one when another leads meanwhile.
    cluster.loses = |_, _, envelope| envelope.messages.iter().any(|said| !said.raft.entries.is_empty());
    cluster.send(node, conn, 11, &produce("t", batch(Some((7, 0, 1)), &["x"], 1)));
    cluster.pass(Duration::from_secs(6));
    assert_eq!(told(&cluster), [late]);
    cluster.loses = |from, to, _| [from, to].contains(&NodeId(1));
    cluster.pass(Duration::from_secs(2));
    cluster.loses = |_, _, _| false;
    cluster.until_leads(node);
    assert_eq!(send(&mut cluster, node, conn, 2), late);
    assert_eq!((send(&mut cluster, node, conn, 1), send(&mut cluster, node, conn, 2)), (NONE, NONE));
}

#[test]
fn a_batch_before_it_that_was_on_its_way_does_not_make_up_for_it() {
    let (mut cluster, node) = about_to_go_home();
    let away = ErrorCode::NotLeaderOrFollower.code();
    let conn = cluster.open(node, 5);
    cluster.answers.clear();
    cluster.loses = |_, _, _| true;
    cluster.send(node, conn, 11, &produce("t", batch(Some((7, 0, 1)), &["x"], 1)));
    cluster.pass(MOMENT);
    cluster.send(node, conn, 11, &produce("t", batch(Some((7, 0, 2)), &["x"], 1)));
    assert!(cluster.answers.is_empty(), "the first is on its way, and the second waits for it");
    // The other never hears that it shall lead, and so this one leads on.
    cluster.loses = |_, _, envelope| envelope.messages.iter().any(|said| said.raft.kind == MessageKind::TimeoutNow);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(told(&cluster), [NONE, away]);
    assert!(cluster.partition(node).serving);
    assert_eq!(send(&mut cluster, node, conn, 3), away);
    assert_eq!((send(&mut cluster, node, conn, 2), send(&mut cluster, node, conn, 3)), (NONE, NONE));
}

/// Batches of these sequences are both proposed, and both lost with their leader. When that leads again: how many of those that follow
/// the second are told to come again, before one hears of the gap.
fn behind_two_that_were_lost(sequences: [i32; 2]) -> usize {
    let (mut cluster, _) = new_cluster();
    let node = cluster.leader();
    let conn = cluster.open(node, 3);
    cluster.answers.clear();
    cluster.cut_off.insert(node);
    for sequence in sequences {
        cluster.send(node, conn, 11, &produce("t", batch(Some((7, 0, sequence)), &["x"], 1)));
    }
    cluster.pass(Duration::from_secs(6));
    let lost = told(&cluster)[1];
    cluster.cut_off.clear();
    cluster.pass(Duration::from_secs(1));
    cluster.until_leads(node);
    (1..10).take_while(|nth| send(&mut cluster, node, conn, sequences[1] + nth) == lost).count()
}

#[test]
fn batches_that_are_lost_together_both_count_among_the_five_under_way() {
    assert_eq!(behind_two_that_were_lost([1, 2]), 3);
}

#[test]
fn a_lost_batch_that_does_not_follow_the_one_before_is_the_first_of_five() {
    assert_eq!(behind_two_that_were_lost([1, 70]), 4);
}

#[test]
fn the_sixth_that_is_turned_away_is_the_first_of_five_again() {
    let (mut cluster, node) = new_cluster();
    let conn = cluster.open(node, 3);
    let (away, early) = (ErrorCode::NotLeaderOrFollower.code(), ErrorCode::OutOfOrderSequenceNumber.code());
    (1..=6).for_each(|sequence| assert_eq!(send(&mut cluster, node, conn, sequence), away));
    cluster.until_leads(node);
    assert_eq!(
        [7, 8, 9, 10, 11].map(|sequence| send(&mut cluster, node, conn, sequence)),
        [away, away, away, away, early]
    );
}

/// A new epoch begins at zero, whatever became of the old one.
#[test]
fn a_batch_of_another_epoch_is_not_behind_one_that_was_refused() {
    let (mut cluster, node) = new_cluster();
    let conn = cluster.open(node, 3);
    assert_eq!(send(&mut cluster, node, conn, 1), ErrorCode::NotLeaderOrFollower.code());
    cluster.until_leads(node);
    let told = cluster.produce(node, conn, "t", batch(Some((7, 1, 2)), &["x"], 1));
    assert_eq!(told.error_code, ErrorCode::OutOfOrderSequenceNumber.code());
}
