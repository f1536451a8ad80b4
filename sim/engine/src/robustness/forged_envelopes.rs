//! Checks that a broker rejects forged envelopes, such as a misconfigured broker, a buggy one or one from another
//! cluster might send.
//!
//! Most forgeries are messages that would depose a leader if they did not have one flaw. The receiver must not change
//! its state, write to disk or respond, and it must log the problem. The simulated network cannot test this: it delays,
//! duplicates and drops messages, but never falsifies them.

use bytes::Bytes;
use tidelog_broker::broker::{Broker, GroupStatus, Status};
use tidelog_broker::effect::{Effect, Effects, Input};
use tidelog_broker::event::Event;
use tidelog_broker::formation::{BootstrapRecord, Message};
use tidelog_broker::peer_protocol::{
    Envelope, EnvelopeFormat, GroupMessage, MessageKind, Offer, RaftEntry, RaftMessage, SnapshotBody, SnapshotMessage,
};
use tidelog_protocol::id::{ClusterId, DirectoryId, Index, NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Now;

const UNKNOWN_NODE: NodeId = NodeId(77);
const OTHER_CLUSTER: ClusterId = ClusterId([7; 16]);
const DISK: DirectoryId = DirectoryId([7; 16]);
const UNKNOWN_REPLICA: ReplicaId = ReplicaId(1 << 60);
const HUGE: Index = Index(1 << 63);
const GARBAGE: Bytes = Bytes::from_static(b"\xff\xff\xff");

use super::TestFailure;

/// The description of a flaw, and a function that introduces it.
type Flaw<T> = (&'static str, fn(&mut T));

/// Flaws of an append, in a new term, of one entry after the receiver's last.
const FLAWS: &[Flaw<RaftMessage>] = &[
    ("no term", |it| *it = RaftMessage { kind: MessageKind::Heartbeat, ..RaftMessage::default() }),
    ("a term too large for a leader epoch", |it| it.term = Term(1 << 30)),
    ("a huge index", |it| it.index = HUGE),
    ("a huge commit index", |it| it.commit = HUGE),
    ("a huge rejection hint", |it| it.reject_hint = HUGE),
    ("entries in a heartbeat", |it| it.kind = MessageKind::Heartbeat),
    ("a context in an append", |it| it.context = GARBAGE),
    ("a context in a vote", |it| (it.kind, it.context, it.entries) = (MessageKind::Vote, GARBAGE, Vec::new())),
    ("a log term at index 0", |it| it.index = Index(0)),
    ("no log term for the preceding entry", |it| it.log_term = Term(0)),
    ("an entry with term 0", |it| (it.index, it.log_term, it.entries[0].term) = (Index(0), Term(0), Term(0))),
    ("an entry from a later term", |it| it.entries[0].term.0 += 1),
    ("decreasing entry terms", |it| it.entries.push(RaftEntry { term: it.log_term, ..it.entries[0].clone() })),
    ("an entry of an unsupported kind", |it| it.entries[0].kind = 1),
    ("an undecodable configuration change", |it| (it.entries[0].kind, it.entries[0].data) = (2, GARBAGE)),
];

/// Flaws of an empty append in the term that the receiver leads.
const FLAWS_FOR_LEADERS: &[Flaw<RaftMessage>] = &[
    ("an append in the term that it leads", |_| ()),
    ("a heartbeat in the term that it leads", |it| it.kind = MessageKind::Heartbeat),
    ("a leadership transfer in the term that it leads", |it| it.kind = MessageKind::TimeoutNow),
];

const MISADDRESSED: &[Flaw<Envelope>] = &[
    ("a wrong cluster id", |it| it.cluster = OTHER_CLUSTER),
    ("a wrong receiver id", |it| it.to = UNKNOWN_NODE),
    ("a wrong sender id", |it| it.from = UNKNOWN_NODE),
];

/// The broker under test. Its clock does not advance.
struct Receiver<'a> {
    broker: &'a mut Broker,
    now: Now,
    /// An empty envelope from the impersonated broker.
    blank: Envelope,
}

/// The observed effects of one envelope.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Reaction {
    /// Whether the broker changed a replica, issued a disk operation, or sent anything other than its bootstrap record.
    accepted: bool,
    notes: usize,
    strays: u64,
    copies_refused: u64,
    bootstrap_records: usize,
    applicants: usize,
}

impl Reaction {
    fn describe(self) -> String {
        let Self { accepted, notes, strays, copies_refused, bootstrap_records, applicants } = self;
        let verb = if accepted { "acts on" } else { "ignores" };
        format!(
            "{verb} it ({notes} log lines, {strays} stray messages, {copies_refused} refused \
             snapshots, {bootstrap_records} bootstrap records sent, {applicants} applicants)"
        )
    }
}

/// Sends forged envelopes to `broker`, impersonating `other`. Both brokers must be ready, and `broker` must not be used
/// afterwards.
pub(crate) fn check(
    broker: &mut Broker,
    now: Now,
    other: &Status,
    level: FeatureLevel,
    rng: &mut Rng,
) -> Result<(), TestFailure> {
    let (cluster, from, to) = (other.cluster, other.node, broker.status().node);
    let format = EnvelopeFormat::at(level);
    let blank = Envelope { cluster, from, to, format, newest: FeatureLevel::NEWEST, ..Envelope::default() };
    let mut receiver = Receiver { broker, now, blank };
    receiver.catch_up(None);
    let mut shared = Vec::new();
    for own in receiver.broker.status().groups.into_iter().filter(|own| own.votes && own.last.0 > 0) {
        let theirs = other.groups.iter().find(|it| it.group == own.group && it.votes && it.applied == own.applied);
        shared.extend(theirs.map(|theirs| (own, theirs.replica)));
    }
    for leading in [false, true] {
        let candidates: Vec<_> = shared.iter().filter(|(own, _)| own.leading == leading).collect();
        if let Some((own, from)) = rng.pick(&candidates) {
            receiver.check_raft_messages(own, *from)?;
            receiver.check_snapshot_messages(own, *from)?;
        }
    }
    receiver.check_leader_announcements();
    receiver.check_non_members()
}

impl Receiver<'_> {
    /// Lets the broker finish work that is already due, including the work triggered by any access to the replica that
    /// `message` addresses. That work must not be attributed to a forgery.
    fn catch_up(&mut self, message: Option<GroupMessage>) {
        for _ in 0..3 {
            self.deliver(
                self.blank.from,
                Envelope { messages: message.iter().cloned().collect(), ..self.blank.clone() },
            );
        }
    }

    fn deliver(&mut self, from: NodeId, envelope: Envelope) -> (Reaction, Option<BootstrapRecord>) {
        let (before, mut out) = (self.broker.status(), Effects::default());
        self.broker.step(self.now, Input::Peer { from, envelope }, &mut out);
        let after = self.broker.status();
        let (mut accepted, mut bootstrap_records) = (after.groups != before.groups, Vec::new());
        for effect in out.effects {
            match effect {
                Effect::WakeAt(_) => {}
                Effect::Send { to, envelope: Envelope { formation: Some(Message::Formed { charter, .. }), .. } }
                    if to == from =>
                {
                    bootstrap_records.push(charter);
                }
                // These responses to a node that wants to join disclose nothing and change nothing.
                Effect::Send {
                    to,
                    envelope:
                        Envelope { formation: Some(Message::ApplicationWanted { .. } | Message::Refused { .. }), .. },
                } if to == from => {}
                _ => accepted = true,
            }
        }
        let names_sender = |event: &&Event| matches!(event, Event::Note(note) if note.contains(&from.to_string()));
        let reaction = Reaction {
            accepted,
            notes: out.events.iter().filter(names_sender).count(),
            strays: after.strays - before.strays,
            copies_refused: after.copies_refused - before.copies_refused,
            bootstrap_records: bootstrap_records.len(),
            applicants: after.applicants.len() - before.applicants.len(),
        };
        (reaction, bootstrap_records.pop())
    }

    fn expect(
        &mut self,
        description: &str,
        envelope: Envelope,
        expected: Reaction,
    ) -> Result<Option<BootstrapRecord>, TestFailure> {
        let (reaction, charter) = self.deliver(envelope.from, envelope);
        compare(description, reaction, expected).map(|()| charter)
    }

    fn check_raft_messages(&mut self, own: &GroupStatus, from: ReplicaId) -> Result<(), TestFailure> {
        let (blank, term) = (self.blank.clone(), Term(own.term.0 + 1));
        let empty = RaftMessage { term: own.term, log_term: own.term, index: own.last, ..RaftMessage::default() };
        let entry = RaftEntry { term, kind: 0, context: Bytes::new(), data: Bytes::new() };
        let append = RaftMessage { term, entries: vec![entry], ..empty.clone() };
        let message = |from, to, raft| GroupMessage { group: own.group, from, to, raft };
        let envelope = |from, to, raft| Envelope { messages: vec![message(from, to, raft)], ..blank.clone() };
        self.catch_up(Some(message(UNKNOWN_REPLICA, UNKNOWN_REPLICA, RaftMessage::default())));
        let for_leaders = FLAWS_FOR_LEADERS.iter().filter(|_| own.leading).map(|flaw| (flaw, empty.clone()));
        for ((description, flaw), mut raft) in FLAWS.iter().map(|flaw| (flaw, append.clone())).chain(for_leaders) {
            flaw(&mut raft);
            self.expect(description, envelope(from, own.replica, raft), Reaction { notes: 1, ..Reaction::default() })?;
        }
        for (from, to) in [(non_member(own), own.replica), (from, UNKNOWN_REPLICA), (own.replica, own.replica)] {
            self.expect("wrong replica ids", envelope(from, to, append.clone()), Reaction::default())?;
        }
        for (description, flaw) in MISADDRESSED {
            let mut forged = envelope(from, own.replica, append.clone());
            flaw(&mut forged);
            // The broker logs each unexpected sender only once, and may have done so earlier.
            let reaction = Reaction { notes: 0, ..self.deliver(blank.from, forged).0 };
            compare(description, reaction, Reaction { strays: 1, ..Reaction::default() })?;
        }
        Ok(())
    }

    fn check_snapshot_messages(&mut self, own: &GroupStatus, from: ReplicaId) -> Result<(), TestFailure> {
        let offer = Offer { term: Term(own.term.0 + 1), index_term: own.term, conf: GARBAGE, manifest: GARBAGE };
        let forged = [
            ("an undecodable snapshot offer", from, SnapshotBody::Offer(offer)),
            ("a snapshot read of an invalid file", from, SnapshotBody::Pull { file: 0, at: 0, len: 1 }),
            ("a snapshot request from a non-member", non_member(own), SnapshotBody::Want),
        ];
        for (description, from, body) in forged {
            // A move can make a correct broker send a message as a stranger.
            let notes = usize::from(from != non_member(own));
            let copies =
                vec![SnapshotMessage { group: own.group, from, to: own.replica, index: own.last.next(), body }];
            let refused = Reaction { notes, copies_refused: 1, ..Reaction::default() };
            self.expect(description, Envelope { copies, ..self.blank.clone() }, refused)?;
        }
        Ok(())
    }

    /// Announces leaders of Raft groups that do not exist, the last with a term too large for a leader epoch. The
    /// broker's own invariant checks decide what it may retain.
    fn check_leader_announcements(&mut self) {
        let leading = [(1, 1), (2, i32::MAX as u64), (3, 1 << 31)]
            .map(|(nth, term)| (RaftGroupId(UNKNOWN_REPLICA.0 + nth), Term(term)));
        let envelope = Envelope { leading: leading.into(), ..self.blank.clone() };
        let (input, mut out) = (Input::Peer { from: self.blank.from, envelope }, Effects::default());
        let before = self.broker.check_before(self.now, &input);
        self.broker.step(self.now, input, &mut out);
        before.iter().for_each(|before| self.broker.check_after(before, &out));
        self.catch_up(None);
    }

    /// Sends messages from a broker that is not a member. The receiver must respond with its bootstrap record, and log
    /// each such sender once.
    fn check_non_members(&mut self) -> Result<(), TestFailure> {
        let (blank, ignored) = (Envelope { from: UNKNOWN_NODE, ..self.blank.clone() }, Reaction::default());
        let formation_envelope =
            |message| Envelope { cluster: ClusterId::ZERO, formation: Some(message), ..blank.clone() };
        let join = |cluster| {
            formation_envelope(Message::Join { directory: DISK, cluster, host: "h".to_owned(), port: 1, renews: 0 })
        };
        let hello = Message::Hello { directory: DISK, voters: vec![UNKNOWN_NODE], pledge: None, nonce: 1, echo: 0 };
        self.expect(
            "a request to join another cluster",
            join(OTHER_CLUSTER),
            Reaction { bootstrap_records: 1, ..ignored },
        )?;
        for (description, flaw) in &MISADDRESSED[1..] {
            let mut forged = Envelope { from: self.blank.from, ..formation_envelope(hello.clone()) };
            flaw(&mut forged);
            let reaction = Reaction { notes: 0, ..self.deliver(self.blank.from, forged).0 };
            compare(&format!("a hello and {description}"), reaction, Reaction { strays: 1, ..ignored })?;
        }
        let charter = self.expect(
            "a hello from a non-member",
            formation_envelope(hello),
            Reaction { bootstrap_records: 1, ..ignored },
        )?;
        let charter = charter.expect("the reaction counted one bootstrap record");
        let formed = |cluster| {
            formation_envelope(Message::Formed {
                directory: DISK,
                charter: BootstrapRecord { cluster, ..charter.clone() },
            })
        };
        self.expect("its own bootstrap record", formed(blank.cluster), ignored)?;
        for notes in [1, 0] {
            self.expect(
                "the bootstrap record of another cluster",
                formed(OTHER_CLUSTER),
                Reaction { notes, ..ignored },
            )?;
            self.expect("a non-member as sender", blank.clone(), Reaction { notes, strays: 1, ..ignored })?;
            // Only a broker that cannot add nodes logs the request, and only once.
            let (reaction, _) = self.deliver(blank.from, join(blank.cluster));
            let expected = Reaction { notes: reaction.notes.min(notes), applicants: notes, ..ignored };
            compare("a join request", reaction, expected)?;
        }
        for voter in &charter.members {
            let (cluster, admitted) = (blank.cluster, voter.directory);
            let admission =
                Message::Admitted { directory: DISK, cluster, admitted, replica: UNKNOWN_REPLICA, renews: 0 };
            self.expect("an unsolicited admission", formation_envelope(admission), ignored)?;
        }
        Ok(())
    }
}

fn compare(description: &str, reaction: Reaction, expected: Reaction) -> Result<(), TestFailure> {
    match reaction == expected {
        true => Ok(()),
        false => Err(TestFailure::new(
            format!("receives a forged envelope with {description}"),
            format!("it {}", expected.describe()),
            reaction.describe(),
        )),
    }
}

/// Returns a replica id from which a replica must accept no message. The controller's replica accepts ids above those of
/// its members, because it may have missed an admission.
fn non_member(own: &GroupStatus) -> ReplicaId {
    if own.group == tidelog_protocol::id::RaftGroupId::CONTROLLER { ReplicaId(0) } else { UNKNOWN_REPLICA }
}
