//! One replica of a Raft group on its own: its journal's disk does everything at once, and the test sends the messages of the
//! other members.

use bytes::Bytes;
use tidelog_broker::disk::DiskOutput;
use tidelog_broker::effect::Effects;
use tidelog_broker::journal::{Done, HardState, Identity, Journal, Mark, Settings};
use tidelog_broker::peer_protocol::{GroupMessage, MessageKind, RaftEntry, RaftMessage};
use tidelog_broker::raft::{Conf, Member, Output, RaftGroup, Recovered, Refused, Setup, Token};
use tidelog_protocol::id::{ClusterId, DirectoryId, FileIds, Index, NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_protocol::mutants::Mutants;

pub(crate) const GROUP: RaftGroupId = RaftGroupId(7);
/// The most bytes of entries in one message.
pub(crate) const APPEND_BYTES: u64 = 1024;

/// A replica, and the journal below it.
pub(crate) struct Lone {
    pub(crate) group: RaftGroup,
    pub(crate) journal: Journal,
    ids: FileIds,
    /// The events it reported.
    pub(crate) events: Effects,
    /// All that it has put out, and the test has not taken.
    pub(crate) output: Output,
}

/// The replica at the node of its number.
pub(crate) fn member(id: u32, votes: bool) -> Member {
    (NodeId(id), ReplicaId(id.into()), votes)
}

pub(crate) fn voters(ids: &[u32]) -> Conf {
    Conf::of(&ids.iter().map(|id| member(*id, true)).collect::<Vec<_>>())
}

/// An entry that carries a command.
pub(crate) fn entry(term: u64) -> RaftEntry {
    RaftEntry { term: Term(term), data: Bytes::from_static(b"data"), ..RaftEntry::default() }
}

/// Replica 3 of three, in term 2, with five entries of term 1.
pub(crate) fn follower() -> Lone {
    let mut lone = Lone::new(ReplicaId(3), voters(&[1, 2, 3]));
    lone.say(1, MessageKind::Heartbeat, Term(2), Index(0)).expect("a leader's word");
    lone.settle();
    lone
}

/// The same as the leader of term 2, which serves: replica 1 has its first entry, and 2 is not heard.
pub(crate) fn leader() -> Lone {
    leader_of(voters(&[1, 2, 3]))
}

/// The same with other members.
pub(crate) fn leader_of(conf: Conf) -> Lone {
    let mut lone = Lone::new(ReplicaId(3), conf);
    lone.elect();
    lone.held_by(1, 6);
    assert!(lone.group.serving());
    lone
}

impl Lone {
    /// The replica `own` as it comes back with a checkpoint of its first five entries, all of term 1.
    pub(crate) fn new(own: ReplicaId, conf: Conf) -> Self {
        let members = conf.nodes.iter().map(|(node, replica)| (*node, *replica, true)).collect();
        let base = (Index(5), Term(1));
        let hard = HardState { term: Term(1), vote: ReplicaId(0), commit: Index(5) };
        Self::start(own, members, Recovered { hard, applied: Index(5), base, entries: Vec::new(), conf: Some(conf) })
    }

    /// The replica `own` of a group that began with `members`, as it comes back with this.
    pub(crate) fn start(own: ReplicaId, members: Vec<Member>, recovered: Recovered) -> Self {
        let settings = Settings {
            file_bytes: 64 * 1024,
            file_bytes_first: 16 * 1024,
            rest_bytes: 128 * 1024,
            files_max: 16,
            files_target: 4,
            sector_bytes: 512,
            block_bytes_max: 4096,
        };
        let identity = Identity { cluster: ClusterId([7; 16]), directory: DirectoryId([9; 16]), boot: 1 };
        let setup = Setup {
            group: GROUP,
            replica: own,
            members,
            seed: 1,
            election_ticks_min: 10,
            election_ticks_max: 20,
            heartbeat_ticks: 2,
            append_bytes: APPEND_BYTES,
            limits: Default::default(),
            mutants: Mutants::default(),
        };
        let ((applied, applied_term), entries) = (recovered.base, recovered.entries.clone());
        let mut lone = Self {
            group: RaftGroup::new(setup, recovered),
            journal: Journal::open(settings, identity, Vec::new()),
            ids: FileIds::new(1),
            events: Effects::default(),
            output: Output::default(),
        };
        assert!(lone.disk().iter().any(|done| matches!(done, Done::Recovered(_))));
        lone.journal.mark(GROUP, Mark { applied, applied_term, body: Bytes::new() });
        if !entries.is_empty() {
            lone.journal.append(GROUP, entries, None, None);
        }
        lone.disk();
        lone
    }

    /// Carries the group through the crate, and applies what is committed.
    pub(crate) fn pump(&mut self) {
        self.pump_without_applying();
        if let Some(last) = self.output.committed.last().filter(|last| last.index > self.group.applied_index()) {
            self.apply(last.index.0);
            self.pump_without_applying();
        }
    }

    /// Carries the group through the crate, as if its state machine were slow.
    pub(crate) fn pump_without_applying(&mut self) {
        self.group.pump(&mut self.journal, &mut self.events, &mut self.output);
        self.group.check();
    }

    /// Its state machine has come this far.
    pub(crate) fn apply(&mut self, index: u64) {
        self.group.applied(Index(index), &mut self.events, &mut self.output);
    }

    /// Lets the disk do everything it is asked for.
    pub(crate) fn disk(&mut self) -> Vec<Done> {
        let mut done = Vec::new();
        loop {
            let mut commands = Vec::new();
            self.journal.commands(&mut self.ids, &mut commands);
            if commands.is_empty() {
                return done;
            }
            for (tag, _) in commands {
                done.extend(self.journal.done(tag, Ok(DiskOutput::Done)));
            }
        }
    }

    /// Writes what was given to the journal, and tells the group.
    pub(crate) fn write(&mut self) {
        self.disk();
        let durable = self.journal.durable();
        self.group.durable(durable, &mut self.events, &mut self.output);
    }

    /// Pumps and writes until nothing is left to do.
    pub(crate) fn settle(&mut self) {
        for _ in 0..20 {
            self.pump();
            self.write();
        }
    }

    /// Lets time pass until it asks for votes in `term`, those of `friends` being promised.
    pub(crate) fn campaign(&mut self, term: Term, friends: &[u64]) {
        let mut ticks = 0;
        while self.group.term() < term {
            self.group.tick();
            self.pump();
            ticks += 1;
            assert!(ticks < 100, "it campaigns");
            if ticks >= 20 {
                for from in friends {
                    let _ = self.say(*from, MessageKind::PreVoteResponse, term, Index(0));
                }
                self.pump();
            }
        }
        self.write();
    }

    /// A member, at the node of its number, says something short.
    pub(crate) fn say(&mut self, from: u64, kind: MessageKind, term: Term, index: Index) -> Result<(), Refused> {
        self.hear(from, RaftMessage { kind, term, index, ..RaftMessage::default() })
    }

    /// A member, at the node of its number, says this.
    pub(crate) fn hear(&mut self, from: u64, raft: RaftMessage) -> Result<(), Refused> {
        let message = GroupMessage { group: GROUP, from: ReplicaId(from), to: self.group.replica(), raft };
        self.group.receive(NodeId(u32::try_from(from).expect("a small number")), message)
    }

    /// Replica 1, as the leader of `term`, sends what follows the entry of this index and term.
    pub(crate) fn append(&mut self, term: u64, (index, log_term): (u64, u64), entries: &[RaftEntry], commit: u64) {
        let (term, index, log_term, commit) = (Term(term), Index(index), Term(log_term), Index(commit));
        let raft = RaftMessage { term, index, log_term, commit, entries: entries.to_vec(), ..RaftMessage::default() };
        self.hear(1, raft).expect("a leader's entries");
        self.pump();
    }

    /// Wins the next term with the vote of replica 1.
    pub(crate) fn elect(&mut self) {
        let term = Term(self.group.term().0 + 1);
        self.campaign(term, &[1]);
        self.say(1, MessageKind::VoteResponse, term, Index(0)).expect("a member's vote");
        self.settle();
    }

    /// A member answers that it holds the log up to `index`.
    pub(crate) fn held_by(&mut self, member: u64, index: u64) {
        self.say(member, MessageKind::AppendResponse, self.group.term(), Index(index)).expect("a member's answer");
        self.settle();
    }

    /// A member answers that it lacks the entry at `index`: its log ends at `last`.
    pub(crate) fn lacked_by(&mut self, member: u64, index: u64, last: u64) {
        let (kind, term) = (MessageKind::AppendResponse, self.group.term());
        let (index, reject_hint) = (Index(index), Index(last));
        let raft = RaftMessage { kind, term, index, reject: true, reject_hint, ..RaftMessage::default() };
        self.hear(member, raft).expect("a member's answer");
        self.settle();
    }

    /// Lets time pass for a leader, whose heartbeats these members answer.
    pub(crate) fn lead_for(&mut self, ticks: u32, members: &[u64]) {
        for _ in 0..ticks {
            self.group.tick();
            for from in members {
                self.say(*from, MessageKind::HeartbeatResponse, self.group.term(), Index(0)).expect("an answer");
            }
            self.pump();
        }
    }

    /// Proposes a command.
    pub(crate) fn propose(&mut self, token: u128) {
        self.group.propose(Token(token), Bytes::from_static(b"head"), Bytes::from_static(b"data"));
    }

    /// Takes the messages that it has sent, and gives those of this kind, with the nodes they go to.
    pub(crate) fn sent(&mut self, kind: MessageKind) -> Vec<(u32, RaftMessage)> {
        let all = self.output.messages.drain(..).map(|(node, message)| (node.0, message.raft));
        all.filter(|(_, raft)| raft.kind == kind).collect()
    }
}
