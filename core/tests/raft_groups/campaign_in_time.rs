//! When a Raft replica campaigns and when it holds back, when it is level with its leader, and when its group may fall silent.

use tidelog_broker::journal::HardState;
use tidelog_broker::peer_protocol::{MessageKind, RaftMessage};
use tidelog_broker::raft::{Admission, Conf, Offered, Recovered};
use tidelog_protocol::id::{Index, NodeId, ReplicaId, Term};
use tidelog_protocol::limits::LAST_RESORT_ELECTIONS;

use crate::support::group::{Lone, entry, follower, leader, leader_of, member, voters};

/// The shortest and the longest election time of a [`Lone`], in ticks.
const SHORTEST: u32 = 10;
const LONGEST: u32 = 20;
const LAST_RESORT: u32 = LAST_RESORT_ELECTIONS * LONGEST;

/// After how many ticks it asks for votes, if it does within `limit`.
fn campaigns_within(lone: &mut Lone, limit: u32) -> Option<u32> {
    lone.output.messages.clear();
    (1..=limit).find(|_| {
        lone.group.tick();
        lone.pump();
        lone.write();
        !lone.sent(MessageKind::PreVote).is_empty()
    })
}

/// A member of a group that was founded by the replicas 3, 1 and 2, in that order.
fn founder(own: u64, recovered: Recovered) -> Lone {
    Lone::start(ReplicaId(own), [3, 1, 2].map(|id| member(id, true)).to_vec(), recovered)
}

fn heartbeat(lone: &mut Lone, term: u64, committed: u64) {
    lone.say(1, MessageKind::Heartbeat, Term(term), Index(committed)).expect("a leader's word");
}

/// A member answers a heartbeat: it has committed this much.
fn committed_by(lone: &mut Lone, member: u64, commit: u64) {
    let (kind, term, commit) = (MessageKind::HeartbeatResponse, lone.group.term(), Index(commit));
    lone.hear(member, RaftMessage { kind, term, commit, ..RaftMessage::default() }).expect("a member's answer");
    lone.settle();
}

#[test]
fn only_the_first_member_of_a_new_group_campaigns_at_once_and_only_once() {
    let mut first = founder(3, Recovered::default());
    assert_eq!(campaigns_within(&mut first, LONGEST), Some(2), "the others have a tick to begin");
    assert!(campaigns_within(&mut first, LONGEST).is_some());
    assert_eq!(campaigns_within(&mut first, SHORTEST - 1), None);
    first.elect();
    first.held_by(1, 1);
    assert!(first.group.could_lead(ReplicaId(1)), "one entry is all there is");

    let in_a_term = Recovered { hard: HardState { term: Term(1), ..HardState::default() }, ..Recovered::default() };
    let with_a_log = Recovered { applied: Index(5), base: (Index(5), Term(1)), ..Recovered::default() };
    for (own, recovered) in [(1, Recovered::default()), (3, in_a_term), (3, with_a_log)] {
        assert_eq!(campaigns_within(&mut founder(own, recovered), SHORTEST - 1), None);
    }
}

#[test]
fn a_replica_without_a_state_campaigns_only_as_a_last_resort() {
    let mut lone = follower();
    lone.group.disable_campaigns(true);
    // Times without a leader do not add up.
    for _ in 0..2 {
        assert_eq!(campaigns_within(&mut lone, LAST_RESORT), None);
        heartbeat(&mut lone, 2, 0);
    }
    assert!(campaigns_within(&mut lone, LAST_RESORT + LONGEST).is_some_and(|ticks| ticks > LAST_RESORT));
    assert_eq!(campaigns_within(&mut lone, 2 * LAST_RESORT), Some(LAST_RESORT));

    let mut alone = Lone::new(ReplicaId(3), voters(&[3]));
    alone.group.disable_campaigns(true);
    campaigns_within(&mut alone, 2 * LAST_RESORT);
    assert_eq!(alone.group.term(), Term(1), "it could hand over to nobody");
}

#[test]
fn a_sole_voter_leads_at_once_when_all_that_it_wrote_is_durable() {
    let mut lone = Lone::new(ReplicaId(3), Conf::of(&[member(1, false), member(3, true)]));
    lone.append(2, (5, 1), &[entry(2)], 5);
    for leads in [false, true] {
        lone.group.tick_if_alone();
        lone.settle();
        assert_eq!(lone.group.leading(), leads);
    }
}

#[test]
fn a_voter_is_alone_only_if_it_is_so_in_both_halves_of_a_joint_configuration() {
    for (outgoing, alone) in [(&[3][..], true), (&[1, 3], false)] {
        let before = voters(outgoing);
        let conf = Conf { voters: vec![ReplicaId(3)], outgoing: before.voters.clone(), ..before };
        let mut lone = Lone::new(ReplicaId(3), conf);
        lone.group.tick_if_alone();
        lone.settle();
        assert_eq!((lone.group.leading(), lone.group.campaigning()), (alone, false));
    }
}

#[test]
fn news_of_a_broker_count_only_with_those_that_follow_it() {
    for (node, leads) in [(1, true), (2, false)] {
        let mut lone = follower();
        let patient = (0..LONGEST).all(|_| {
            lone.group.reset_election_timer(NodeId(node));
            campaigns_within(&mut lone, 1).is_none()
        });
        assert_eq!(patient, leads);
        let mut lone = follower();
        assert_eq!((lone.group.lost(NodeId(node)), lone.group.leader().is_none()), (leads, leads));
    }
    let mut lone = leader();
    assert!(!lone.group.lost(NodeId(3)));
    for _ in 0..2 * SHORTEST {
        lone.group.reset_election_timer(NodeId(3));
        lone.lead_for(1, &[]);
    }
    assert!(!lone.group.leading(), "a leader needs a quorum, whatever it hears of itself");
}

#[test]
fn the_time_of_a_campaign_is_not_left_to_chance() {
    // raft-rs draws a time of its own whenever a role or a term changes.
    let without_quorum = || campaigns_within(&mut leader(), 2 * SHORTEST + LONGEST);
    let after_an_offer = || {
        let mut lone = follower();
        let offer = Offered { term: Term(3), index: Index(5), index_term: Term(1), conf: voters(&[1, 2, 3]) };
        assert_eq!(lone.group.offered(NodeId(2), ReplicaId(2), ReplicaId(3), &offer), Ok(Admission::Held));
        assert!(lone.group.term() == Term(3) && lone.group.lost(NodeId(2)));
        campaigns_within(&mut lone, LONGEST)
    };
    let first = (without_quorum().expect("it steps down"), after_an_offer().expect("it has no leader"));
    for _ in 0..16 {
        assert_eq!(without_quorum().zip(after_an_offer()), Some(first));
    }
}

#[test]
fn a_follower_is_level_when_it_has_what_the_leader_of_its_term_had_at_first() {
    let mut lone = founder(2, Recovered::default());
    heartbeat(&mut lone, 1, 1);
    assert!(!lone.group.is_caught_up());
    lone.append(1, (0, 0), &[entry(1)], 1);
    assert!(lone.group.is_caught_up());

    heartbeat(&mut lone, 2, 0);
    assert!(!lone.group.is_caught_up(), "this leader does not know yet how far the group is");
    heartbeat(&mut lone, 1, 1);
    assert!(!lone.group.is_caught_up(), "the one before does not know any more");
    heartbeat(&mut lone, 2, 3);
    lone.append(2, (1, 1), &[entry(2), entry(2)], 2);
    heartbeat(&mut lone, 2, 9);
    assert!(!lone.group.is_caught_up());
    lone.append(2, (3, 2), &[], 3);
    assert!(lone.group.is_caught_up(), "or it would never be while the group is busy");
}

#[test]
fn a_group_falls_silent_only_when_no_heartbeat_has_anything_to_say() {
    let mut lone = leader();
    committed_by(&mut lone, 1, 6);
    assert!(!lone.group.all_members_active());
    committed_by(&mut lone, 2, 6);
    assert!(lone.group.all_members_active() && !lone.group.may_quiesce(), "it is not known what 2 holds");
    lone.held_by(2, 6);
    assert!(lone.group.may_quiesce());

    lone.propose(1);
    lone.settle();
    for member in [1, 2] {
        lone.held_by(member, 7);
    }
    for member in [1, 2] {
        assert!(!lone.group.may_quiesce(), "{member} does not know that the entry is committed");
        committed_by(&mut lone, member, 7);
    }
    assert!(lone.group.may_quiesce());
    assert!(lone.group.transfer_leadership(&[]) && !lone.group.may_quiesce());

    let mut joint = leader_of(Conf { outgoing: vec![ReplicaId(3)], ..voters(&[1, 3]) });
    committed_by(&mut joint, 1, 6);
    assert!(joint.group.is_settled() && !joint.group.may_quiesce());
}

#[test]
fn the_only_member_needs_no_ticks_once_it_serves() {
    let mut lone = Lone::new(ReplicaId(3), voters(&[3]));
    assert!(!lone.group.is_at_rest());
    lone.group.tick();
    lone.settle();
    assert!(lone.group.is_at_rest() && !leader().group.is_at_rest());
}

#[test]
fn a_vote_that_comes_before_the_log_is_durable_elects_nobody() {
    let mut lone = follower();
    lone.append(2, (5, 1), &[entry(2)], 5);
    lone.say(1, MessageKind::TimeoutNow, Term(2), Index(0)).expect("a leader hands over");
    lone.pump();
    // The request for it waits for the disk, behind the entry.
    let _ = lone.say(1, MessageKind::VoteResponse, Term(3), Index(0));
    lone.settle();
    assert!(!lone.group.leading());
}
