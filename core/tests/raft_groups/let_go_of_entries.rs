//! What of its log a Raft replica keeps in memory, and how a member that needs more gets a snapshot (Raft, section 7).

use bytes::Bytes;
use tidelog_broker::journal::{HardState, Mark};
use tidelog_broker::peer_protocol::MessageKind;
use tidelog_broker::raft::{Admission, Offered, Recovered, Token};
use tidelog_protocol::id::{Index, NodeId, ReplicaId, Term};

use crate::support::group::{GROUP, Lone, entry, follower, leader, member, voters};

const BEHIND: ReplicaId = ReplicaId(2);

fn checkpoint(lone: &mut Lone, index: u64) {
    lone.group.checkpointed(Index(index), Term(2), &voters(&[1, 2, 3]));
}

/// A leader that has applied ten entries and has a checkpoint of nine, and what each of the last four takes in memory.
fn laden_leader() -> (Lone, u64) {
    let mut lone = leader();
    let before = lone.group.window_bytes();
    (0..4).for_each(|token| lone.propose(token));
    lone.settle();
    lone.held_by(1, 10);
    checkpoint(&mut lone, 9);
    let each = (lone.group.window_bytes() - before) / 4;
    (lone, each)
}

/// A leader that has let go of entry 6, which its checkpoint does not cover and replica 2 asks for.
fn leader_without_checkpoint() -> Lone {
    let mut lone = leader();
    lone.group.trim(0, &[], 0);
    lone.lead_for(1, &[BEHIND.0]);
    lone
}

#[test]
fn a_leader_keeps_what_fits_and_what_copiers_will_need_if_it_can_afford_that() {
    // In entries: what may be kept, the checkpoints that are copied, and what may be kept for them.
    for (keep, pinned, for_pinned, base, done) in [
        (2, &[][..], 0, 8, true),
        (0, &[], 0, 10, true),
        (0, &[8, 7], 3, 7, true),
        (0, &[8, 7], 2, 8, true),
        (0, &[7], 2, 9, false),
        (1, &[7], 2, 9, true),
        (0, &[3], 99, 9, false),
        (0, &[9], 99, 9, false),
    ] {
        let (mut lone, each) = laden_leader();
        let pinned: Vec<_> = pinned.iter().copied().map(Index).collect();
        let trimmed = lone.group.trim(keep * each, &pinned, for_pinned * each);
        assert_eq!((lone.group.base().0, trimmed), (Index(base), done), "{keep}, {pinned:?}, {for_pinned}");
    }
}

#[test]
fn a_member_that_has_just_installed_files_gets_what_follows_from_memory() {
    for (installed, deposed, base) in [(true, false, 7), (false, false, 10), (true, true, 10)] {
        let (mut lone, _) = laden_leader();
        lone.held_by(BEHIND.0, 7);
        lone.group.report_snapshot(BEHIND, installed);
        if deposed {
            lone.append(3, (10, 2), &[], 10);
        }
        assert_eq!(lone.group.is_sending_snapshot(), base == 7);
        assert!(lone.group.trim(0, if deposed { &[Index(7)] } else { &[] }, u64::MAX));
        assert_eq!(lone.group.base().0, Index(base));
    }
}

#[test]
fn a_leader_lacks_a_checkpoint_while_it_leads_and_a_member_asks_for_one() {
    let mut lone = leader_without_checkpoint();
    lone.lead_for(10, &[1]);
    assert!(lone.group.lacks_checkpoint() && !lone.group.is_settled(), "a few heartbeats may be lost");
    lone.lead_for(100, &[1]);
    assert!(!lone.group.lacks_checkpoint() && lone.group.is_settled());

    let mut lone = leader_without_checkpoint();
    lone.append(3, (6, 2), &[], 6);
    assert!(!lone.group.lacks_checkpoint());
}

#[test]
fn a_snapshot_that_failed_is_offered_again_and_one_that_was_installed_is_followed_by_entries() {
    let mut lone = leader_without_checkpoint();
    checkpoint(&mut lone, 6);
    for installed in [false, true] {
        lone.lead_for(1, &[BEHIND.0]);
        assert_eq!(std::mem::take(&mut lone.output.snapshots), [(NodeId(2), BEHIND)]);
        lone.group.report_snapshot(BEHIND, installed);
    }
    lone.lead_for(1, &[BEHIND.0]);
    assert_eq!(lone.output.snapshots, []);
    assert_eq!(lone.sent(MessageKind::Append).pop().map(|(to, raft)| (to, raft.index)), Some((2, Index(6))));
}

#[test]
fn the_checkpoint_that_a_replica_starts_from_can_be_offered_however_short() {
    let hard = HardState { term: Term(1), vote: ReplicaId(0), commit: Index(1) };
    let recovered = Recovered { hard, applied: Index(1), base: (Index(1), Term(1)), ..Recovered::default() };
    let mut lone = Lone::start(ReplicaId(3), [1, 2, 3].map(|id| member(id, true)).to_vec(), recovered);
    lone.elect();
    lone.lacked_by(BEHIND.0, 1, 0);
    assert_eq!(lone.output.snapshots, [(NodeId(2), BEHIND)]);
}

#[test]
fn a_snapshot_is_needed_only_for_an_entry_that_is_neither_committed_nor_in_the_log() {
    let mut lone = follower();
    lone.append(2, (5, 1), &[entry(2), entry(2)], 5);
    for (index, term, needs, agrees) in
        [(3, 1, false, true), (5, 2, false, false), (7, 2, false, true), (7, 3, true, false), (8, 2, true, true)]
    {
        let (index, term) = (Index(index), Term(term));
        assert_eq!((lone.group.needs(index, term), lone.group.agrees(index, term)), (needs, agrees), "{index:?}");
    }
}

#[test]
fn nothing_moves_while_a_snapshot_is_installed_and_then_the_group_is_what_it_says() {
    // A newcomer, which knows neither its leader 4 nor the member 5.
    let mut lone = Lone::new(ReplicaId(3), voters(&[1, 2]));
    lone.say(1, MessageKind::Heartbeat, Term(2), Index(0)).expect("a member's word");
    lone.settle();
    let offer = Offered { term: Term(2), index: Index(9), index_term: Term(2), conf: voters(&[3, 4, 5]) };
    assert_eq!(lone.group.offered(NodeId(4), ReplicaId(4), ReplicaId(3), &offer), Ok(Admission::Wanted));
    assert!(lone.say(4, MessageKind::Heartbeat, Term(2), Index(0)).is_ok() && lone.group.is_settled());
    lone.settle();
    lone.output.messages.clear();

    lone.group.freeze();
    lone.journal.install(GROUP, Mark { applied: offer.index, applied_term: offer.index_term, body: Bytes::new() });
    lone.say(1, MessageKind::Heartbeat, Term(3), Index(0)).expect("as if it were lost");
    lone.settle();
    assert!(lone.output.messages.is_empty() && lone.group.term() == Term(2) && !lone.group.is_settled());

    lone.group.install(ReplicaId(4), &offer, &mut lone.journal, &mut lone.output);
    assert_eq!(lone.sent(MessageKind::AppendResponse).pop().map(|(to, raft)| (to, raft.index)), Some((4, Index(9))));
    assert_eq!((lone.group.conf(), lone.group.base()), (&offer.conf, (Index(9), Term(2))));
    assert_eq!(lone.say(5, MessageKind::Heartbeat, Term(3), Index(0)), Ok(()));
    lone.append(4, (9, 2), &[entry(4)], 10);
    lone.settle();
    assert_eq!(lone.group.applied_index(), Index(10));
}

#[test]
fn a_voter_does_not_campaign_or_answer_while_it_installs_a_snapshot() {
    let mut lone = follower();
    lone.group.read(Token(1));
    lone.group.freeze();
    lone.lead_for(40, &[]);
    assert!(!lone.group.campaigning() && lone.output.unreadable.is_empty());
}

#[test]
fn a_newcomer_answers_the_offer_of_a_leader_that_it_does_not_know() {
    let mut lone = Lone::new(ReplicaId(3), voters(&[1, 2]));
    let offer = Offered { term: Term(2), index: Index(5), index_term: Term(1), conf: voters(&[3, 4]) };
    assert_eq!(lone.group.offered(NodeId(4), ReplicaId(4), ReplicaId(3), &offer), Ok(Admission::Held));
    lone.settle();
    assert_eq!(lone.sent(MessageKind::AppendResponse).pop().map(|(to, raft)| (to, raft.index)), Some((4, Index(5))));
}
