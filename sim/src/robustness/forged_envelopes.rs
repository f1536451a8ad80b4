//! Forged envelopes: what a broker of another cluster, one that is misconfigured, or one with a bug might say.
//!
//! Each is a message that would depose a leader, but for one flaw. Its receiver must stay what it is, write nothing and answer nothing, and
//! tell its operator. A run's own messages are late, doubled and lost, but never wrong.

use bytes::Bytes;
use tidelog_core::broker::{Broker, GroupStatus, Status};
use tidelog_core::effect::{Effect, Effects, Input};
use tidelog_core::event::Event;
use tidelog_core::formation::{BootstrapRecord, Message};
use tidelog_core::id::{ClusterId, DirectoryId, Index, NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_core::level::FeatureLevel;
use tidelog_core::peer::{
    Envelope, GroupMessage, MessageKind, Offer, RaftEntry, RaftMessage, SnapshotBody, SnapshotMessage,
};
use tidelog_core::rng::Rng;
use tidelog_core::time::Now;

const STRANGER: NodeId = NodeId(77);
const ELSEWHERE: ClusterId = ClusterId([7; 16]);
const DISK: DirectoryId = DirectoryId([7; 16]);
const NOBODY: ReplicaId = ReplicaId(1 << 60);
const HUGE: Index = Index(1 << 63);
const NOISE: Bytes = Bytes::from_static(b"\xff\xff\xff");

/// What is wrong, and how to make it so.
type Flaw<T> = (&'static str, fn(&mut T));

/// Of an append of one entry behind the receiver's last, in a new term.
const FLAWS: &[Flaw<RaftMessage>] = &[
    ("no term", |it| *it = RaftMessage { kind: MessageKind::Heartbeat, ..RaftMessage::default() }),
    ("a term that is no leader epoch", |it| it.term = Term(1 << 30)),
    ("a huge index", |it| it.index = HUGE),
    ("a huge commit", |it| it.commit = HUGE),
    ("a huge hint", |it| it.reject_hint = HUGE),
    ("entries in a heartbeat", |it| it.kind = MessageKind::Heartbeat),
    ("a context in an append", |it| it.context = NOISE),
    ("a context in a vote", |it| (it.kind, it.context, it.entries) = (MessageKind::Vote, NOISE, Vec::new())),
    ("a commit beyond the log", |it| {
        (it.kind, it.commit, it.entries) = (MessageKind::Heartbeat, it.index.next(), Vec::new())
    }),
    ("a term before the first entry", |it| it.index = Index(0)),
    ("no term before its entries", |it| it.log_term = Term(0)),
    ("an entry of no term", |it| (it.index, it.log_term, it.entries[0].term) = (Index(0), Term(0), Term(0))),
    ("an entry of a later term", |it| it.entries[0].term.0 += 1),
    ("terms that go back", |it| it.entries.push(RaftEntry { term: it.log_term, ..it.entries[0].clone() })),
    ("an entry of no kind", |it| it.entries[0].kind = 1),
    ("a change that can not be read", |it| (it.entries[0].kind, it.entries[0].data) = (2, NOISE)),
];

/// Of an empty append in the term that its receiver leads.
const FLAWS_FOR_LEADERS: &[Flaw<RaftMessage>] = &[
    ("an append of its own term", |_| ()),
    ("a heartbeat of its own term", |it| it.kind = MessageKind::Heartbeat),
    ("a hand-over of its own term", |it| it.kind = MessageKind::TimeoutNow),
    ("an answer beyond its log", |it| (it.kind, it.index) = (MessageKind::AppendResponse, it.index.next())),
];

const MISADDRESSED: &[Flaw<Envelope>] = &[
    ("another cluster", |it| it.cluster = ELSEWHERE),
    ("another receiver", |it| it.to = STRANGER),
    ("another sender", |it| it.from = STRANGER),
];

/// A broker that is lied to, while its time stands still.
struct Victim<'a> {
    broker: &'a mut Broker,
    now: Now,
    /// From the other broker, and empty.
    blank: Envelope,
}

/// What a broker does about an envelope.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Reaction {
    /// Its replicas changed, or it wants something of its disk, or it says more than its charter.
    believes: bool,
    notes: usize,
    strays: u64,
    copies_refused: u64,
    charters: usize,
    applicants: usize,
}

/// Lies to a broker in the name of `other`; both are ready. It is of no use afterwards. The error follows "broker N".
pub(crate) fn check(
    broker: &mut Broker,
    now: Now,
    other: &Status,
    level: FeatureLevel,
    rng: &mut Rng,
) -> Result<(), String> {
    let (cluster, from, to) = (other.cluster, other.node, broker.status().node);
    let blank = Envelope { cluster, from, to, level, newest: FeatureLevel::NEWEST, ..Envelope::default() };
    let mut victim = Victim { broker, now, blank };
    victim.catch_up(None);
    let mut shared = Vec::new();
    for own in victim.broker.status().groups.into_iter().filter(|own| own.votes && own.last.0 > 0) {
        let theirs = other.groups.iter().find(|it| it.group == own.group && it.votes && it.applied == own.applied);
        shared.extend(theirs.map(|theirs| (own, theirs.replica)));
    }
    for leading in [false, true] {
        let those: Vec<_> = shared.iter().filter(|(own, _)| own.leading == leading).collect();
        if let Some((own, from)) = rng.pick(&those) {
            victim.of_raft(own, *from)?;
            victim.of_copies(own, *from)?;
        }
    }
    victim.of_leaders();
    victim.of_strangers()
}

impl Victim<'_> {
    /// Lets it do what is due anyway, and what it does whenever it looks at the replica of this message.
    fn catch_up(&mut self, message: Option<GroupMessage>) {
        for _ in 0..3 {
            self.hear(self.blank.from, Envelope { messages: message.iter().cloned().collect(), ..self.blank.clone() });
        }
    }

    fn hear(&mut self, from: NodeId, envelope: Envelope) -> (Reaction, Option<BootstrapRecord>) {
        let (before, mut out) = (self.broker.status(), Effects::default());
        self.broker.step(self.now, Input::Peer { from, envelope }, &mut out);
        let after = self.broker.status();
        let (mut believes, mut charters) = (after.groups != before.groups, Vec::new());
        for effect in out.effects {
            match effect {
                Effect::WakeAt(_) => {}
                Effect::Send { to, envelope: Envelope { formation: Some(Message::Formed { charter, .. }), .. } }
                    if to == from =>
                {
                    charters.push(charter);
                }
                _ => believes = true,
            }
        }
        let names = |event: &&Event| matches!(event, Event::Note(note) if note.contains(&from.to_string()));
        let reaction = Reaction {
            believes,
            notes: out.events.iter().filter(names).count(),
            strays: after.strays - before.strays,
            copies_refused: after.copies_refused - before.copies_refused,
            charters: charters.len(),
            applicants: after.applicants.len() - before.applicants.len(),
        };
        (reaction, charters.pop())
    }

    fn expect(
        &mut self,
        what: &str,
        envelope: Envelope,
        expected: Reaction,
    ) -> Result<Option<BootstrapRecord>, String> {
        let (reaction, charter) = self.hear(envelope.from, envelope);
        compare(what, reaction, expected).map(|()| charter)
    }

    fn of_raft(&mut self, own: &GroupStatus, from: ReplicaId) -> Result<(), String> {
        let (blank, term) = (self.blank.clone(), Term(own.term.0 + 1));
        let empty = RaftMessage { term: own.term, log_term: own.term, index: own.last, ..RaftMessage::default() };
        let entry = RaftEntry { term, kind: 0, context: Bytes::new(), data: Bytes::new() };
        let append = RaftMessage { term, entries: vec![entry], ..empty.clone() };
        let message = |from, to, raft| GroupMessage { group: own.group, from, to, raft };
        let envelope = |from, to, raft| Envelope { messages: vec![message(from, to, raft)], ..blank.clone() };
        self.catch_up(Some(message(NOBODY, NOBODY, RaftMessage::default())));
        let for_leaders = FLAWS_FOR_LEADERS.iter().filter(|_| own.leading).map(|flaw| (flaw, empty.clone()));
        for ((what, flaw), mut raft) in FLAWS.iter().map(|flaw| (flaw, append.clone())).chain(for_leaders) {
            flaw(&mut raft);
            self.expect(what, envelope(from, own.replica, raft), Reaction { notes: 1, ..Reaction::default() })?;
        }
        for (from, to) in [(NOBODY, own.replica), (from, NOBODY), (own.replica, own.replica)] {
            self.expect("other replicas", envelope(from, to, append.clone()), Reaction::default())?;
        }
        for (what, flaw) in MISADDRESSED {
            let mut forged = envelope(from, own.replica, append.clone());
            flaw(&mut forged);
            // Of each sender the operator is told once, perhaps long ago.
            let reaction = Reaction { notes: 0, ..self.hear(blank.from, forged).0 };
            compare(what, reaction, Reaction { strays: 1, ..Reaction::default() })?;
        }
        Ok(())
    }

    fn of_copies(&mut self, own: &GroupStatus, from: ReplicaId) -> Result<(), String> {
        let offer = Offer { term: Term(own.term.0 + 1), index_term: own.term, conf: NOISE, manifest: NOISE };
        let forged = [
            ("an offer that can not be read", from, SnapshotBody::Offer(offer)),
            ("a pull of what is no file", from, SnapshotBody::Pull { file: 0, at: 0, len: 1 }),
            ("a wish of no member", NOBODY, SnapshotBody::Want),
        ];
        for (what, from, body) in forged {
            let copies =
                vec![SnapshotMessage { group: own.group, from, to: own.replica, index: own.last.next(), body }];
            let refused = Reaction { notes: 1, copies_refused: 1, ..Reaction::default() };
            self.expect(what, Envelope { copies, ..self.blank.clone() }, refused)?;
        }
        Ok(())
    }

    /// Leaders of groups that never were, the last in a term that is no leader epoch: the broker's own checks say what it may remember.
    fn of_leaders(&mut self) {
        let leading =
            [(1, 1), (2, i32::MAX as u64), (3, 1 << 31)].map(|(nth, term)| (RaftGroupId(NOBODY.0 + nth), Term(term)));
        let envelope = Envelope { leading: leading.into(), ..self.blank.clone() };
        let (input, mut out) = (Input::Peer { from: self.blank.from, envelope }, Effects::default());
        let before = self.broker.check_before(self.now, &input);
        self.broker.step(self.now, input, &mut out);
        before.iter().for_each(|before| self.broker.check_after(before, &out));
        self.catch_up(None);
    }

    /// Brokers that are no members: they learn which cluster this is, and the operator hears once of each.
    fn of_strangers(&mut self) -> Result<(), String> {
        let (blank, nothing) = (Envelope { from: STRANGER, ..self.blank.clone() }, Reaction::default());
        let says = |message| Envelope { cluster: ClusterId::ZERO, formation: Some(message), ..blank.clone() };
        let join = |cluster| says(Message::Join { directory: DISK, cluster, host: "h".to_owned(), port: 1, renews: 0 });
        let hello = Message::Hello { directory: DISK, voters: vec![STRANGER], pledge: None, nonce: 1, echo: 0 };
        self.expect("a wish to join another cluster", join(ELSEWHERE), Reaction { charters: 1, ..nothing })?;
        for (what, flaw) in &MISADDRESSED[1..] {
            let mut forged = Envelope { from: self.blank.from, ..says(hello.clone()) };
            flaw(&mut forged);
            let reaction = Reaction { notes: 0, ..self.hear(self.blank.from, forged).0 };
            compare(&format!("a hello and {what}"), reaction, Reaction { strays: 1, ..nothing })?;
        }
        let charter = self.expect("a stranger's hello", says(hello), Reaction { charters: 1, ..nothing })?;
        let charter = charter.expect("one was counted");
        let formed = |cluster| {
            says(Message::Formed { directory: DISK, charter: BootstrapRecord { cluster, ..charter.clone() } })
        };
        self.expect("its own charter", formed(blank.cluster), nothing)?;
        for notes in [1, 0] {
            self.expect("the charter of another cluster", formed(ELSEWHERE), Reaction { notes, ..nothing })?;
            self.expect("a stranger for its sender", blank.clone(), Reaction { notes, strays: 1, ..nothing })?;
            self.expect("a wish to join", join(blank.cluster), Reaction { notes, applicants: notes, ..nothing })?;
        }
        for seat in &charter.members {
            let (cluster, admitted) = (blank.cluster, seat.directory);
            let admission = Message::Admitted { directory: DISK, cluster, admitted, replica: NOBODY, renews: 0 };
            self.expect("an admission that nobody asked for", says(admission), nothing)?;
        }
        Ok(())
    }
}

fn compare(what: &str, reaction: Reaction, expected: Reaction) -> Result<(), String> {
    match reaction == expected {
        true => Ok(()),
        false => Err(format!("hears a message with {what}, and shows {reaction:?} instead of {expected:?}")),
    }
}
