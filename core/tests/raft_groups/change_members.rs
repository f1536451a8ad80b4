//! How the members of a Raft group change (Ongaro's dissertation, chapter 4), who of them counts, and where they are found.

use bytes::Bytes;
use tidelog_broker::event::Event;
use tidelog_broker::journal::HardState;
use tidelog_broker::peer_protocol::{GroupMessage, MessageKind, RaftEntry, RaftMessage};
use tidelog_broker::raft::{Change, Conf, Recovered, Refused};
use tidelog_protocol::id::{Index, NodeId, ReplicaId, Term};

use crate::support::group::{GROUP, Lone, follower, leader, leader_of, member, voters};

/// The entry of term 2 for a change.
fn entry_of(change: &Change) -> RaftEntry {
    RaftEntry { term: Term(2), kind: 2, context: Bytes::new(), data: change.encode() }
}

fn admission(node: u32, replica: u64) -> Change {
    Change { learning: vec![ReplicaId(replica)], nodes: vec![(NodeId(node), ReplicaId(replica))], ..Change::default() }
}

/// Three voters, and replica 4, which learns.
fn with_learner() -> Conf {
    Conf::of(&[member(1, true), member(2, true), member(3, true), member(4, false)])
}

/// From which entry the configuration is that it reported last.
fn configured(lone: &Lone) -> Option<u64> {
    let index = |event: &Event| if let Event::Configured { index, .. } = event { Some(index.0) } else { None };
    lone.events.events.iter().rev().find_map(index)
}

/// The nodes that a leader tells to take over.
fn heirs(lone: &mut Lone, unfit: &[ReplicaId]) -> Vec<u32> {
    assert!(lone.group.transfer_leadership(unfit));
    lone.pump();
    lone.sent(MessageKind::TimeoutNow).iter().map(|(node, _)| *node).collect()
}

#[test]
fn a_group_is_formed_when_it_has_just_the_members_it_shall_have_each_in_its_role() {
    let target = [member(1, true), member(2, true), member(3, true), member(4, false)];
    let formed = |conf| Lone::new(ReplicaId(3), conf).group.matches_target(&target);
    assert!(formed(with_learner()));
    assert!(!formed(voters(&[1, 2, 3, 4])));
    assert!(!formed(Conf::of(&[&target[..], &[member(5, false)]].concat())));
    assert!(!formed(Conf { outgoing: vec![ReplicaId(3)], ..with_learner() }));
}

#[test]
fn a_change_holds_from_its_commit_on_and_after_a_restart() {
    let mut lone = follower();
    lone.append(2, (5, 1), &[entry_of(&admission(4, 4))], 5);
    lone.settle();
    assert_eq!((lone.group.conf(), configured(&lone)), (&voters(&[1, 2, 3]), None));
    lone.append(2, (6, 2), &[], 6);
    assert_eq!((lone.group.conf(), configured(&lone)), (&with_learner(), Some(6)));

    // Without a configuration of its checkpoint, a group has the one it began with.
    let before = voters(&[1, 2, 3]);
    for (applied, conf, from) in [(6, Some(before.clone()), 6), (5, Some(before.clone()), 5), (5, None, 0)] {
        let hard = HardState { term: Term(2), vote: ReplicaId(0), commit: Index(applied) };
        let (base, entries) = (lone.group.base(), lone.group.entries_after(Index(5)));
        let recovered = Recovered { hard, applied: Index(applied), base, entries, conf };
        let mut again = Lone::start(ReplicaId(3), [1, 2, 3].map(|id| member(id, true)).to_vec(), recovered);
        again.group.emit_configured(&mut again.events);
        assert_eq!(configured(&again), Some(from));
        assert_eq!(again.group.conf(), if applied == 6 { lone.group.conf() } else { &before });
        again.append(2, (6, 2), &[], 6);
        assert_eq!(again.group.conf(), &with_learner());
    }
}

#[test]
fn a_learner_keeps_its_leader_through_a_change() {
    let mut lone = Lone::new(ReplicaId(4), with_learner());
    lone.append(2, (5, 1), &[entry_of(&admission(5, 5))], 6);
    lone.settle();
    assert_eq!((configured(&lone), lone.group.leader()), (Some(6), Some((NodeId(1), ReplicaId(1)))));
}

#[test]
fn a_leader_that_inherits_its_own_removal_leads_until_the_joint_configuration_is_left() {
    let mut lone = Lone::new(ReplicaId(3), with_learner());
    let change = Change { promoted: vec![ReplicaId(4)], removed: vec![ReplicaId(3)], ..Change::default() };
    lone.append(2, (5, 1), &[entry_of(&change)], 5);
    lone.write();
    lone.elect();
    lone.held_by(1, 7);
    assert!(lone.group.serving() && !lone.group.conf().outgoing.is_empty());
    assert!(!lone.group.could_lead(ReplicaId(1)), "not amid a change");
    for from in [1, 2] {
        lone.say(from, MessageKind::AppendResponse, Term(3), Index(8)).expect("a member's answer");
    }
    lone.pump_without_applying();
    assert_eq!(lone.group.conf(), &voters(&[1, 2, 4]));
    assert_eq!((lone.group.leading(), lone.group.leader()), (false, None));
}

#[test]
fn a_leader_changes_nothing_before_it_serves() {
    // An earlier leader's change may yet be committed: Ongaro's correction of 2015.
    let mut lone = follower();
    lone.elect();
    for last in [6, 7] {
        lone.group.reconfigure(&[member(1, true), member(2, true), member(3, true), member(4, false)], Index(1));
        assert_eq!(lone.group.last(), Index(last));
        lone.held_by(1, 6);
    }
}

#[test]
fn a_learner_neither_counts_as_a_holder_nor_takes_over() {
    let mut lone = leader_of(with_learner());
    lone.held_by(4, 6);
    assert_eq!(lone.group.holders(Index(6)), 2);
    assert!(!lone.group.could_lead(ReplicaId(4)));
    assert_eq!(heirs(&mut lone, &[]), [1]);
}

#[test]
fn a_leader_asks_one_heir_at_a_time_that_is_fit_and_was_heard_lately() {
    let both = || {
        let mut lone = leader();
        lone.held_by(2, 6);
        lone
    };
    for (unfit, heir) in [(1, 2), (2, 1)] {
        let mut lone = both();
        assert_eq!(heirs(&mut lone, &[ReplicaId(unfit)]), [heir]);
        assert!(heirs(&mut lone, &[ReplicaId(heir.into())]).is_empty());
    }
    let mut lone = both();
    lone.lead_for(20, &[1]);
    assert_eq!([1, 2, 3].map(|id| lone.group.could_lead(ReplicaId(id))), [true, false, false]);
    assert_eq!(heirs(&mut lone, &[]), [1]);
}

#[test]
fn a_member_that_lacks_more_than_64_committed_entries_could_not_lead() {
    let mut lone = leader();
    lone.held_by(2, 6);
    (0..65).for_each(|token| lone.propose(token));
    lone.settle();
    for (lacks, could) in [(64, true), (65, false)] {
        lone.held_by(1, 6 + lacks);
        assert_eq!(lone.group.could_lead(ReplicaId(2)), could);
    }
}

#[test]
fn a_stranger_does_not_displace_a_replica_that_is_known_at_its_node() {
    let speaks = |lone: &mut Lone, node, from| {
        let raft = RaftMessage { kind: MessageKind::HeartbeatResponse, term: Term(2), ..RaftMessage::default() };
        lone.group.receive(NodeId(node), GroupMessage { group: GROUP, from: ReplicaId(from), to: ReplicaId(9), raft })
    };
    for admitted in [true, false] {
        // It is no member yet, and so listens to replicas that it does not know.
        let mut lone = Lone::new(ReplicaId(9), voters(&[1, 2, 3]));
        if !admitted {
            lone.group.set_addresses([(NodeId(4), ReplicaId(7))]);
        }
        assert_eq!(speaks(&mut lone, 4, 7), Ok(()));
        if admitted {
            lone.append(2, (5, 1), &[entry_of(&admission(4, 7))], 6);
            lone.settle();
        }
        assert_eq!(speaks(&mut lone, 4, 8), Ok(()));
        assert_eq!(speaks(&mut lone, 5, 7), Err(Refused::Stranger), "it is at node 4");
    }
}

#[test]
fn a_change_names_no_replica_without_an_id_or_a_node() {
    assert!(Change::decode(Change { removed: vec![ReplicaId(0)], ..Change::default() }.encode()).is_err());
    // A context of node 4 and replica 7, and one of the node alone.
    assert!(Change::decode(Bytes::from_static(b"\x1a\x06\x0a\x01\x04\x12\x01\x07")).is_ok());
    assert!(Change::decode(Bytes::from_static(b"\x1a\x03\x0a\x01\x04")).is_err());
}

#[test]
fn a_configuration_that_is_refused_is_told_what_is_wrong_with_it() {
    let good = voters(&[1, 2]);
    // The bytes begin with the version, 1, and the nodes, 1 and 2.
    let rest = good.encode().strip_prefix(b"\x08\x01\x12\x02\x01\x02").expect("the format is stable").to_vec();
    let with = |head: &[u8]| Bytes::from([head, &rest].concat());
    let placed = |ids: &[u64]| {
        Conf { nodes: ids.iter().map(|id| (NodeId(1), ReplicaId(*id))).collect(), ..good.clone() }.encode()
    };
    for (bytes, what) in [
        (with(b"\x08\x02\x12\x02\x01\x02"), "version"),
        (with(b"\x08\x01\x12\x03\x01\x02\x03"), "different numbers"),
        (placed(&[2, 1]), "ascend"),
        (placed(&[1, 1, 2]), "ascend"),
        (voters(&[0, 1]).encode(), "ascend"),
        (Conf::of(&[member(1, false)]).encode(), "no voters"),
    ] {
        let refusal = Conf::decode(bytes).expect_err(what);
        assert!(refusal.contains(what), "{refusal}");
    }
}
