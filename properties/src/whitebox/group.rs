//! Cross-checks the events of the replicas of one Raft group. This module covers logs and restarts, and its submodules
//! cover elections, commits and audits.

mod applying;
mod auditing;
mod electing;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use tidelog_core::event::Event;
use tidelog_core::id::{Index, NodeId, Offset, RaftGroupId, ReplicaId, Term};

use super::config::Config;
use super::replica::Replica;
use crate::violation::Violations;

/// The number of recent events that are kept as evidence.
const RECENT_KEPT: usize = 64;
/// The maximum number of recent events that a violation shows.
const RECENT_SHOWN: usize = 4;

/// The time and broker of an event.
#[derive(Clone, Copy, Debug)]
pub(super) struct At {
    pub(super) now: u64,
    pub(super) node: NodeId,
}

impl At {
    pub(super) fn describe(self, event: impl fmt::Display) -> String {
        format!("{}.{:06}s broker {}: {event}", self.now / 1_000_000, self.now % 1_000_000, self.node)
    }
}

/// An entry as it was first appended on any replica.
#[derive(Clone, Copy, Debug)]
struct Entry {
    digest: u64,
    /// The term of the preceding entry, if known.
    before: Option<Term>,
    at: At,
}

/// An entry as it was first applied on any replica, and the resulting state.
#[derive(Clone, Copy, Debug)]
struct Applied {
    term: Term,
    digest: u64,
    next_offset: Offset,
    log_start: Offset,
    at: At,
}

/// The state digest and segment boundaries of the first replica that was audited at an index.
#[derive(Debug)]
struct Audited {
    state: u64,
    segments: Vec<(Offset, u64)>,
    compacted_to: Offset,
    at: At,
}

/// The checker state of one Raft group.
#[derive(Debug)]
pub(super) struct Group {
    id: RaftGroupId,
    entries: BTreeMap<(Index, Term), Entry>,
    /// The committed entries that any replica has applied, starting at index 1.
    applied: Vec<Applied>,
    /// An upper bound on the term of the leader that committed the entries from each index on: the newest term when
    /// they were first applied.
    committers: BTreeMap<Index, Term>,
    leaders: BTreeMap<Term, At>,
    configs: BTreeMap<Index, Config>,
    replicas: BTreeMap<ReplicaId, Replica>,
    /// The replica that each running broker hosts.
    current: BTreeMap<NodeId, ReplicaId>,
    recent: VecDeque<(At, Event)>,
    /// The first audit at each applied index.
    audits: BTreeMap<Index, Audited>,
}

/// A violation before it is collected: the property name, the message, and earlier events as evidence.
type Finding = (&'static str, String, Vec<String>);

impl Group {
    pub(super) fn new(id: RaftGroupId) -> Self {
        Self {
            id,
            entries: BTreeMap::new(),
            applied: Vec::new(),
            committers: BTreeMap::new(),
            leaders: BTreeMap::new(),
            configs: BTreeMap::new(),
            replicas: BTreeMap::new(),
            current: BTreeMap::new(),
            recent: VecDeque::new(),
            audits: BTreeMap::new(),
        }
    }

    pub(super) fn observe(
        &mut self,
        at: At,
        event: &Event,
        started: bool,
        violations: &mut Violations,
        work: &mut u64,
    ) {
        let mut findings: Vec<Finding> = Vec::new();
        self.check(at, event, started, &mut findings, work);
        for (kind, message, proof) in findings {
            violations.add(kind, format!("{:?}", self.id), || {
                let mut evidence = proof;
                let latest = self
                    .recent
                    .iter()
                    .rev()
                    .filter(|(when, _)| when.node == at.node)
                    .take(RECENT_SHOWN - evidence.len().min(2));
                let mut context: Vec<_> =
                    latest.map(|(when, event)| when.describe(format_args!("{event:?}"))).collect();
                context.reverse();
                evidence.extend(context);
                evidence.push(at.describe(format_args!("{event:?}")));
                (format!("Raft group {}, broker {}: {message}", self.id, at.node), evidence)
            });
        }
        if self.recent.len() == RECENT_KEPT {
            self.recent.pop_front();
        }
        self.recent.push_back((at, event.clone()));
    }

    pub(super) fn crashed(&mut self, node: NodeId) {
        if let Some(replica) = self.current.remove(&node).and_then(|id| self.replicas.get_mut(&id)) {
            // A leadership whose term never became durable leaves no trace, because no message was sent in it
            // (`spoke-early`).
            if let Some(term) = replica.leads.filter(|term| *term > replica.hard.0) {
                self.leaders.remove(&term);
                self.entries.retain(|(_, of), _| *of != term);
            }
            replica.crash();
        }
    }

    pub(super) fn started(&mut self, node: NodeId, work: &mut u64) {
        if let Some(replica) = self.current.get(&node).and_then(|id| self.replicas.get_mut(id)) {
            replica.start(work);
        }
    }

    /// Checks that `term` is durable on a replica that sends a message in it.
    pub(super) fn sent(&self, at: At, term: Term, violations: &mut Violations) {
        let replica = self.current.get(&at.node).and_then(|id| self.replicas.get(id));
        let Some(replica) = replica.filter(|replica| replica.started && replica.hard.0 < term) else {
            return;
        };
        violations.add("spoke-early", format!("{:?}", self.id), || {
            let durable = replica.hard.0;
            let message = format!(
                "Raft group {}, broker {}: sent a message in term {term}, but its durable term is {durable}.",
                self.id, at.node
            );
            (message, vec![at.describe(format_args!("sends a message in term {term}"))])
        });
    }

    /// Returns the number of replicas on which the record at `offset` is durable, or `None` if no replica has applied
    /// it.
    pub(super) fn holders(&self, offset: Offset) -> Option<usize> {
        let at = self.applied.partition_point(|applied| applied.next_offset <= offset);
        let entry = self.applied.get(at)?;
        let index = Index(at as u64 + 1);
        Some(self.replicas.values().filter(|replica| replica.holds(index, entry.term)).count())
    }

    fn check(&mut self, at: At, event: &Event, started: bool, findings: &mut Vec<Finding>, work: &mut u64) {
        if let Event::Recovered { .. } = event {
            return self.recovered(at, event, started, findings, work);
        }
        let Some(&id) = self.current.get(&at.node) else {
            findings.push((
                "unexplained",
                "emitted an event for a replica that it never recovered.".into(),
                Vec::new(),
            ));
            return;
        };
        match event {
            Event::Recovered { .. }
            | Event::Chartered { .. }
            | Event::Started
            | Event::Judged { .. }
            | Event::Commanded { .. }
            | Event::Sometimes(_)
            | Event::Note(_)
            | Event::MemberRemoved { .. }
            | Event::NoRoom { .. }
            | Event::LevelRaised { .. }
            | Event::Progress(_) => {}
            Event::Appended { index, term, digest, .. } => self.appended(at, id, (*index, *term), *digest, findings),
            Event::Persisted { index, term, .. } => {
                if !self.replica(id).persist(*index, *term, work) {
                    let message =
                        format!("reported entry {index} of term {term} as durable, but no write of it was pending.");
                    findings.push(("persisted-unknown", message, Vec::new()));
                }
            }
            Event::HardStatePersisted { term, vote, .. } => self.hard_state(id, *term, *vote, findings),
            Event::Applied { index, term, digest, next_offset, log_start, .. } => {
                let applied =
                    Applied { term: *term, digest: *digest, next_offset: *next_offset, log_start: *log_start, at };
                self.applied(id, *index, applied, findings);
            }
            Event::Installing { index, repairs_files: true, .. } => self.replica(id).repairing = Some(*index),
            Event::Installing { index, term, .. } => self.replica(id).installing = Some((*index, *term)),
            Event::Installed { index, term, digest, next_offset, log_start, .. } => {
                let state =
                    Applied { term: *term, digest: *digest, next_offset: *next_offset, log_start: *log_start, at };
                self.installed(id, *index, state, findings, work);
            }
            Event::Healed { index, term, digest, next_offset, log_start, .. } => {
                let state =
                    Applied { term: *term, digest: *digest, next_offset: *next_offset, log_start: *log_start, at };
                self.repaired(id, *index, &state, findings);
            }
            Event::Elected { term, .. } => self.elected(at, id, *term, findings),
            Event::Serving { term, .. } => self.serving(id, *term, findings),
            Event::Deposed { term, .. } => self.deposed(id, *term, findings),
            Event::Configured { index, voters, outgoing, .. } => {
                self.configured(id, *index, Config::new(voters, outgoing), findings);
            }
            Event::Checkpointed { applied, .. } => self.checkpointed(id, *applied, findings),
        }
    }

    /// Checks that a leader serves only after applying an entry of its own term.
    fn serving(&mut self, id: ReplicaId, term: Term, findings: &mut Vec<Finding>) {
        let replica = self.replica(id);
        let own = replica.slot(replica.applied).flatten() == Some(term);
        if replica.leads != Some(term) || !own {
            let message = format!("served as leader of term {term} before applying an entry of that term.");
            findings.push(("served-early", message, Vec::new()));
        }
    }

    /// Checks that a replica that steps down was the leader, and that its term did not decrease.
    fn deposed(&mut self, id: ReplicaId, term: Term, findings: &mut Vec<Finding>) {
        match self.replica(id).leads.take() {
            None => findings.push(("unexplained", "stepped down without being the leader.".into(), Vec::new())),
            Some(led) if term < led => {
                findings.push((
                    "term-went-back",
                    format!("led term {led}, but stepped down in the earlier term {term}."),
                    Vec::new(),
                ));
            }
            Some(_) => {}
        }
    }

    /// Checks that a checkpoint covers only applied entries, and no fewer than the previous checkpoint.
    fn checkpointed(&mut self, id: ReplicaId, applied: Index, findings: &mut Vec<Finding>) {
        let replica = self.replica(id);
        if applied > replica.applied {
            let message =
                format!("wrote a checkpoint at entry {applied}, but has only applied up to entry {}.", replica.applied);
            findings.push(("checkpoint-ahead", message, Vec::new()));
        } else if applied < replica.checkpointed {
            let message = format!("the checkpoint went back from entry {} to entry {applied}.", replica.checkpointed);
            findings.push(("checkpoint-lost", message, Vec::new()));
        }
        replica.checkpointed = applied;
    }

    fn replica(&mut self, id: ReplicaId) -> &mut Replica {
        self.replicas.get_mut(&id).expect("`current` holds only known replicas")
    }

    fn recovered(&mut self, at: At, event: &Event, started: bool, findings: &mut Vec<Finding>, work: &mut u64) {
        let &Event::Recovered { replica: id, term, vote, commit, applied, last, .. } = event else {
            return;
        };
        if let Some(old) = self.current.insert(at.node, id).filter(|&old| old != id) {
            self.replica(old).crash();
        }
        let replica = self.replicas.entry(id).or_insert_with(|| Replica::new(at.node));
        if replica.alive || replica.node != at.node {
            let message = format!(
                "recovered replica {id}, which is already running or belongs elsewhere (last seen on broker {}).",
                replica.node
            );
            findings.push(("unexplained", message, Vec::new()));
            replica.crash();
            replica.node = at.node;
        }
        // A snapshot's checkpoint record may have become durable just before the crash, without an event.
        if let Some(index) = replica.repairing.take().filter(|index| *index == applied) {
            replica.applied_ever = replica.applied_ever.max(index);
        }
        if let Some((index, _)) = replica.installing.take().filter(|(index, _)| *index == applied) {
            let terms = self.committed_to(index);
            *work += terms.len() as u64;
            self.replica(id).install(&terms);
        }
        let replica = self.replica(id);
        let (old_term, old_vote) = replica.hard;
        if term < old_term {
            findings.push((
                "term-went-back",
                format!("recovered term {term}, but term {old_term} was durable before the restart."),
                Vec::new(),
            ));
        } else if term == old_term && old_vote != ReplicaId(0) && vote != old_vote {
            let message =
                format!("recovered a vote for replica {vote} in term {term}, but had voted for replica {old_vote}.");
            findings.push(("vote-twice", message, Vec::new()));
        }
        replica.recover_hard(term, vote);
        let durable = replica.durable_last();
        if !replica.recover(last, work) {
            let message =
                format!("recovered a log that ends at entry {last}, but the durable log ended at entry {durable}.");
            findings.push(("durable-lost", message, Vec::new()));
        }
        if replica.slot(last).flatten().is_some_and(|there| there > term) {
            let message = format!("recovered term {term}, but the last log entry has a later term.");
            findings.push(("term-went-back", message, Vec::new()));
        }
        if applied < replica.checkpointed || applied > replica.applied_ever {
            let message = format!(
                "recovered applied index {applied}; expected at least {} (the last checkpoint) and at most {} \
                 (the highest applied entry).",
                replica.checkpointed, replica.applied_ever
            );
            findings.push(("checkpoint-lost", message, Vec::new()));
        }
        if applied > commit || commit > last {
            let message =
                format!("recovered inconsistent indexes: applied {applied}, committed {commit}, last {last}.");
            findings.push(("unexplained", message, Vec::new()));
        }
        replica.applied = applied;
        if started {
            replica.start(work);
        }
    }

    fn appended(
        &mut self,
        at: At,
        id: ReplicaId,
        (index, term): (Index, Term),
        digest: u64,
        findings: &mut Vec<Finding>,
    ) {
        // An entry may be committed by a later leader while a replica outside that leader's majority still follows the
        // leader of an intermediate term (Raft section 5.4.2). That replica may truncate the entry, because the commit
        // did not rely on it.
        let replica = self.replicas.get_mut(&id).expect("`current` holds only known replicas");
        let followed_term = if replica.started { term.max(replica.hard.0) } else { term };
        let committer = self.committers.range(..=index).next_back().map(|(_, term)| *term);
        let binds = |committed: &Term| *committed == term || committer <= Some(followed_term.max(*committed));
        let committed = self.applied.get(position(index)).map(|applied| applied.term).filter(binds);
        if index == Index(0) || index > replica.last().next() {
            let message = format!("appended entry {index} to a log that ends at entry {}.", replica.last());
            findings.push(("log-gap", message, Vec::new()));
            return;
        }
        let there = replica.slot(index);
        let replayed = !replica.started && there.is_some_and(|slot| slot.is_none_or(|t| t == term));
        let before = replica.slot(Index(index.0 - 1)).flatten();
        if replayed {
            replica.settle_slot(index, term);
        } else {
            if let Some(Some(old)) = there {
                if committed == Some(old) {
                    let message =
                        format!("replaced the committed entry {index} of term {old} with an entry of term {term}.");
                    findings.push(("committed-dropped", message, Vec::new()));
                } else if old == term {
                    let message =
                        format!("appended entry {index} of term {term} again, which truncated the entries after it.");
                    findings.push(("needless-truncation", message, Vec::new()));
                }
            }
            replica.append(index, term);
        }
        let entry = Entry { digest, before, at };
        let first = self.entries.entry((index, term)).or_insert(entry);
        let differs = first.before.zip(before).is_some_and(|(a, b)| a != b);
        if first.digest != digest || differs {
            let detail = if differs { "a different predecessor" } else { "different contents" };
            let proof = vec![first.at.describe(format_args!(
                "first appended entry {index} of term {term}; previous entry's term: {:?}",
                first.before
            ))];
            let message = format!("entry {index} of term {term} has {detail} than on broker {}.", first.at.node);
            findings.push(("log-mismatch", message, proof));
        }
        first.before = first.before.or(before);
    }
}

/// Converts a 1-based log index to a vector position. Index 0 maps to a position that is out of bounds.
fn position(index: Index) -> usize {
    usize::try_from(index.0).ok().and_then(|index| index.checked_sub(1)).unwrap_or(usize::MAX)
}
