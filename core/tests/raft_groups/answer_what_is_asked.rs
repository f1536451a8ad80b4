//! Every proposal to a Raft replica and every read from it is answered once, and the replica claims nothing, to its owner or to
//! other members, before it is so: durable, committed, applied.

use bytes::Bytes;
use tidelog_broker::event::Event;
use tidelog_broker::peer_protocol::{MessageKind, RaftEntry, RaftMessage};
use tidelog_broker::raft::{Conf, Output, Token};
use tidelog_protocol::id::{Index, ReplicaId, Term};

use crate::support::group::{APPEND_BYTES, Lone, entry, follower, leader, member};

/// Asks to read, and gives the answer to the heartbeat that the read brings about.
fn read(lone: &mut Lone, token: u128) -> RaftMessage {
    lone.group.read(Token(token));
    lone.pump_without_applying();
    let (_, heartbeat) = lone.sent(MessageKind::Heartbeat).pop().expect("the members are asked");
    let (term, context) = (heartbeat.term, heartbeat.context);
    RaftMessage { kind: MessageKind::HeartbeatResponse, term, context, ..RaftMessage::default() }
}

/// A leader that has committed entry 7, and not applied it.
fn slow_leader() -> Lone {
    let mut lone = leader();
    lone.propose(0);
    lone.settle();
    lone.say(1, MessageKind::AppendResponse, Term(2), Index(7)).expect("a member's answer");
    lone.pump_without_applying();
    lone
}

/// A leader with reads 1 to 3 and proposals 4 and 5, no two of which have come equally far.
fn busy_leader() -> Lone {
    let mut lone = slow_leader();
    let answer = read(&mut lone, 1);
    lone.hear(1, answer).expect("a member's answer");
    lone.propose(4);
    read(&mut lone, 2);
    lone.group.read(Token(3));
    lone.propose(5);
    lone
}

#[track_caller]
fn assert_all_given_up(mut output: Output) {
    output.unreadable.sort_unstable();
    output.lost.sort_unstable();
    assert_eq!((output.unreadable, output.lost), ([1, 2, 3].map(Token).to_vec(), [4, 5].map(Token).to_vec()));
    assert_eq!(output.readable, []);
}

#[test]
fn a_proposal_is_under_way_until_it_is_applied() {
    let mut lone = leader();
    assert!(lone.group.is_settled() && !lone.group.awaits_proposals());
    lone.propose(1);
    assert!(!lone.group.is_settled() && lone.group.awaits_proposals());
    lone.pump();
    assert_eq!((lone.group.persisted(), lone.group.holders(Index(7))), (Index(6), 0));
    lone.write();
    assert_eq!((lone.group.persisted(), lone.group.holders(Index(7))), (Index(7), 1));
    let matched = [1, 2, 3, 4].map(|id| lone.group.matched(ReplicaId(id)));
    assert_eq!(matched, [Some(Index(6)), Some(Index(0)), Some(Index(7)), None]);
    lone.say(1, MessageKind::AppendResponse, Term(2), Index(7)).expect("a member's answer");
    lone.pump_without_applying();
    assert_eq!(lone.output.committed.last().and_then(|entry| entry.token), Some(Token(1)));
    assert!(!lone.group.is_settled());
    lone.apply(7);
    assert!(lone.group.is_settled() && !lone.group.awaits_proposals());
}

#[test]
fn a_read_waits_for_a_round_of_its_own_and_for_what_was_committed_before_it() {
    let mut lone = slow_leader();
    let (first, second) = (read(&mut lone, 1), read(&mut lone, 2));
    lone.hear(1, first).expect("a member's answer");
    lone.pump_without_applying();
    assert_eq!(lone.output.readable, []);
    lone.apply(7);
    assert_eq!(lone.output.readable, [Token(1)]);
    assert!(!lone.group.is_settled());
    lone.hear(1, second).expect("a member's answer");
    lone.pump();
    assert_eq!(lone.output.readable, [Token(1), Token(2)]);
}

#[test]
fn a_follower_answers_no_read_and_knows_only_of_its_own_log() {
    let mut lone = follower();
    lone.group.read(Token(1));
    lone.pump();
    assert_eq!(lone.output.unreadable, [Token(1)]);
    assert_eq!([1, 3].map(|id| lone.group.matched(ReplicaId(id))), [None, Some(Index(5))]);
}

#[test]
fn a_leader_that_is_deposed_or_abandoned_gives_back_all_that_was_asked() {
    let mut lone = busy_leader();
    lone.say(1, MessageKind::Heartbeat, Term(3), Index(0)).expect("a leader's word");
    lone.pump();
    assert_all_given_up(lone.output);
    assert_all_given_up(busy_leader().group.abandon());
}

#[test]
fn a_leader_that_is_deposed_and_elected_again_in_one_step_begins_anew() {
    let mut lone = busy_leader();
    lone.write();
    // The vote was not asked for yet, but a member may say anything.
    lone.say(1, MessageKind::TimeoutNow, Term(3), Index(0)).expect("a leader hands over");
    lone.say(1, MessageKind::VoteResponse, Term(4), Index(0)).expect("a member's vote");
    lone.settle();
    assert!(lone.group.leading() && !lone.group.serving());
    assert_all_given_up(lone.output);
}

#[test]
fn a_leader_serves_once_its_own_first_entry_is_applied() {
    let mut lone = follower();
    lone.append(2, (5, 1), &[entry(2)], 5);
    lone.write();
    lone.elect();
    lone.say(1, MessageKind::AppendResponse, Term(3), Index(7)).expect("a member's answer");
    lone.pump_without_applying();
    // Until then it tells no follower how far the group is, and does not hand over to one.
    for (applied, serving, told) in [(6, None, 0), (7, Some(Term(3)), 7), (7, Some(Term(3)), 7)] {
        lone.apply(applied);
        assert_eq!(lone.group.serves_in(), serving);
        assert_eq!(lone.group.could_lead(ReplicaId(1)), serving.is_some());
        (0..2).for_each(|_| lone.group.tick());
        lone.pump_without_applying();
        assert_eq!(lone.sent(MessageKind::Heartbeat).pop().map(|(_, raft)| raft.index), Some(Index(told)));
    }
    assert_eq!(lone.events.events.iter().filter(|event| matches!(event, Event::Serving { .. })).count(), 1);
}

#[test]
fn a_sole_voter_sends_nothing_until_its_term_is_durable() {
    let mut lone = Lone::new(ReplicaId(3), Conf::of(&[member(1, false), member(3, true)]));
    lone.group.tick();
    lone.pump();
    assert!(lone.group.leading());
    // What was durable before does not count.
    lone.group.durable(lone.journal.durable(), &mut lone.events, &mut lone.output);
    assert_eq!(lone.output.messages, []);
    lone.write();
    assert_eq!(lone.sent(MessageKind::Append).len(), 1);
    let voted = |event: &Event| matches!(event, Event::HardStatePersisted { term: Term(2), vote: ReplicaId(3), .. });
    assert!(lone.events.events.iter().any(voted));
}

#[test]
fn entries_that_are_replaced_do_not_count_as_durable() {
    for (written, durable) in [(true, 6), (false, 5)] {
        let mut lone = follower();
        lone.append(2, (5, 1), &[entry(2), entry(2), entry(2)], 5);
        if written {
            lone.write();
        }
        lone.append(3, (6, 2), &[entry(3)], 5);
        assert_eq!(lone.group.persisted(), Index(durable));
        lone.write();
        assert_eq!(lone.group.persisted(), Index(7));
        let log: Vec<_> = lone.group.entries_after(Index(5)).iter().map(|it| (it.index.0, it.term.0)).collect();
        assert_eq!(log, [(6, 2), (7, 3)]);
    }
}

#[test]
fn entries_that_differ_are_reported_with_different_digests() {
    let of = |context: &'static [u8], length| RaftEntry {
        context: Bytes::from_static(context),
        data: vec![1; length].into(),
        ..entry(2)
    };
    let mut lone = follower();
    lone.append(2, (5, 1), &[of(b"a", 100), of(b"a", 100), of(b"b", 100), of(b"a", 101)], 5);
    let digest = |event: &Event| if let Event::Appended { digest, .. } = event { Some(*digest) } else { None };
    let digests: Vec<_> = lone.events.events.iter().filter_map(digest).collect();
    assert_eq!(digests.iter().map(|it| *it == digests[0]).collect::<Vec<_>>(), [true, true, false, false]);
    assert_eq!(digests[0], 0x256f_65ab_d866_1bff, "it goes into the digests that checkpoints store");
}

#[test]
fn a_leader_goes_on_where_a_member_says_that_its_log_ends() {
    let mut lone = follower();
    lone.append(2, (5, 1), &vec![entry(2); 4], 5);
    lone.write();
    lone.elect();
    lone.lacked_by(2, 9, 7);
    assert_eq!(lone.sent(MessageKind::Append).pop().map(|(to, raft)| (to, raft.index)), Some((2, Index(7))));
}

#[test]
fn a_message_holds_as_many_entries_as_fit_and_at_least_one() {
    let mut lone = leader();
    for (token, fifths) in (0..).zip([2, 2, 2, 9, 2]) {
        let length = usize::try_from(APPEND_BYTES / 5 * fifths).expect("a small number");
        lone.group.propose(Token(token), Bytes::new(), vec![0; length].into());
    }
    lone.settle();
    lone.output.messages.clear();
    lone.held_by(2, 6);
    let sizes: Vec<_> = lone.sent(MessageKind::Append).iter().map(|(_, raft)| raft.entries.len()).collect();
    assert_eq!(sizes, [2, 1, 1, 1]);
}

#[test]
fn late_answers_are_no_lies_and_take_nothing_back() {
    let mut lone = leader();
    lone.propose(1);
    lone.settle();
    lone.lacked_by(1, 7, 6);
    lone.lacked_by(1, 6, 2);
    assert_eq!(lone.output.snapshots, [], "the member is known to hold entry 6");
    // Both are about a log that was longer in an earlier term; a member refuses those in its own term.
    lone.lacked_by(2, 50, 5);
    assert_eq!(lone.say(2, MessageKind::AppendResponse, Term(1), Index(50)), Ok(()));
    assert!(lone.group.serving());
}

#[test]
fn a_refusal_tells_of_a_newer_term() {
    for (mut lone, kind) in [(leader(), MessageKind::PreVoteResponse), (follower(), MessageKind::AppendResponse)] {
        lone.hear(2, RaftMessage { kind, term: Term(7), reject: true, ..RaftMessage::default() }).expect("an answer");
        lone.pump();
        assert_eq!((lone.group.term(), lone.group.leading()), (Term(7), false));
        assert!(!lone.group.is_settled(), "the term is not durable yet");
    }
}

#[test]
fn a_follower_learns_from_a_candidate_what_is_committed() {
    let mut lone = follower();
    lone.append(2, (5, 1), &[entry(2)], 5);
    let (term, index) = (Term(2), Index(6));
    let vote = RaftMessage { kind: MessageKind::Vote, term, index, log_term: term, ..RaftMessage::default() };
    lone.hear(2, RaftMessage { commit: index, commit_term: term, ..vote }).expect("a member asks");
    assert_eq!(lone.group.commit(), index);
}

fn responds_to_heartbeat(lone: &mut Lone, term: u64) -> bool {
    lone.output.messages.clear();
    lone.group.tick();
    lone.say(1, MessageKind::Heartbeat, Term(term), Index(0)).expect("a valid heartbeat");
    lone.pump();
    assert!(lone.output.messages.iter().all(|(_, message)| message.raft.kind == MessageKind::HeartbeatResponse));
    !lone.output.messages.is_empty()
}

#[test]
fn follower_responds_to_heartbeats_during_a_write_until_it_stalls() {
    let mut lone = follower();
    for previous in [(5, 1), (6, 2)] {
        lone.append(2, previous, &[entry(2)], previous.0);
        assert_eq!((1..100).find(|_| !responds_to_heartbeat(&mut lone, 2)), Some(60));
        lone.settle();
    }
}

#[test]
fn heartbeat_responses_wait_until_their_term_is_durable() {
    let mut lone = follower();
    lone.append(2, (5, 1), &[entry(2)], 5);
    assert!((0..2).all(|_| !responds_to_heartbeat(&mut lone, 3)));
    lone.write();
    assert_eq!(lone.sent(MessageKind::HeartbeatResponse).len(), 2);
}
