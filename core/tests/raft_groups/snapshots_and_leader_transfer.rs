//! Which snapshots a replica takes (Raft, section 7), and to whom a leader hands over (Ongaro's dissertation, 3.10).

use tidelog_broker::peer_protocol::MessageKind;
use tidelog_broker::raft::{Admission, Conf, Offered, Refused};
use tidelog_protocol::id::{Index, NodeId, ReplicaId, Term};

use crate::support::group::{Lone, follower, leader, voters};

fn offer(mut lone: Lone, term: u64, (index, index_term): (u64, u64), members: &[u32]) -> Result<Admission, Refused> {
    let offer = Offered { term: Term(term), index: Index(index), index_term: Term(index_term), conf: voters(members) };
    lone.group.offered(NodeId(1), ReplicaId(1), ReplicaId(3), &offer)
}

#[test]
fn a_snapshot_is_wanted_if_it_is_ahead_and_contradicts_nothing() {
    let all = &[1, 2, 3];
    assert_eq!(offer(follower(), 2, (9, 2), all), Ok(Admission::Wanted));
    assert_eq!(offer(follower(), 2, (5, 1), all), Ok(Admission::Held));
    assert_eq!(offer(follower(), 1, (9, 1), all), Ok(Admission::Late));
    assert_eq!(offer(follower(), 2, (5, 2), all), Err(Refused::Malformed), "another entry is committed there");
    assert_eq!(offer(follower(), 2, (9, 2), &[1, 2]), Err(Refused::Malformed), "it is no member of that");
    assert_eq!(offer(leader(), 2, (9, 2), all), Err(Refused::Malformed), "a term has one leader");
    assert_eq!(offer(leader(), 3, (9, 2), all), Ok(Admission::Wanted));
}

#[test]
fn a_snapshot_is_installed_by_a_follower_of_its_term_that_has_nothing_else_to_do() {
    let installable = |lone: &Lone, term, index| lone.group.installable(Term(term), Index(index), Term(1));
    let mut lone = follower();
    assert!(installable(&lone, 2, 9));
    assert!(!installable(&lone, 2, 5) && !installable(&lone, 1, 9) && !installable(&leader(), 2, 9));
    lone.say(1, MessageKind::Heartbeat, Term(2), Index(0)).expect("a leader's word");
    assert!(!installable(&lone, 2, 9), "it has yet to answer");
    lone.settle();
    lone.group.freeze();
    assert!(!installable(&lone, 2, 9), "one at a time");
    assert_eq!(offer(lone, 2, (9, 2), &[1, 2, 3]), Ok(Admission::Held));
}

#[test]
fn a_leader_hands_over_to_a_voter_that_keeps_up_and_not_amid_a_change() {
    assert!(!follower().group.transfer_leadership_to(ReplicaId(1)));
    let mut lone = leader();
    assert_eq!([1, 2, 3, 4].map(|id| lone.group.could_lead(ReplicaId(id))), [true, false, false, false]);
    assert!(!lone.group.transfer_leadership_to(ReplicaId(2)) && !lone.group.is_transferring_leadership());
    assert!(lone.group.transfer_leadership_to(ReplicaId(1)));
    assert!(!lone.group.transfer_leadership_to(ReplicaId(1)), "it was asked");

    let mut lone = leader();
    lone.group.reconfigure(&[1, 2, 3, 4].map(|id| (NodeId(id), ReplicaId(id.into()), true)), Index(1));
    assert!(!lone.group.transfer_leadership_to(ReplicaId(1)));
}

#[test]
fn a_sole_voter_is_not_told_to_campaign() {
    let members = [(NodeId(1), ReplicaId(1), false), (NodeId(3), ReplicaId(3), true)];
    let mut lone = Lone::new(ReplicaId(3), Conf::of(&members));
    assert_eq!(lone.say(1, MessageKind::TimeoutNow, Term(7), Index(0)), Err(Refused::Malformed));
}
