//! Cross-checks the events of the replicas of one Raft group. This module covers logs, and its submodules
//! cover restarts, elections, commits, audits and restores.

mod applying;
mod auditing;
mod electing;
mod forcing;
mod recovering;
mod restoring;

use std::collections::BTreeMap;
use std::fmt;

use tidelog_broker::event::{Event, PlacementEvent};
use tidelog_protocol::id::{Index, NodeId, Offset, RaftGroupId, ReplicaId, Term};

use super::config::Config;
use super::latest::{self, LatestEvents};
use super::replica::Replica;
use crate::violation::Violations;
use crate::{Details, Fact, ReplicaField, Subject};
pub use restoring::RestoredGroup;

/// The time and broker of an event.
#[derive(Clone, Copy, Debug)]
pub(super) struct At {
    pub(super) now: u64,
    pub(super) node: NodeId,
}

impl At {
    /// `action` completes the sentence "Broker 1 ...".
    pub(super) fn fact(self, action: impl fmt::Display) -> Fact {
        Fact::broker(self.now, self.node, action)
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
    latest: LatestEvents,
    /// The first audit at each applied index.
    audits: BTreeMap<Index, Audited>,
    forced: forcing::Forced,
    /// The replicas that a restore has written, until the first of them is opened.
    unopened: Vec<(NodeId, ReplicaId)>,
}

/// A violation before it is collected: the property name, the message, and the details that
/// [`Group::report`] does not add.
type Finding = (&'static str, String, Details);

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
            latest: LatestEvents::default(),
            audits: BTreeMap::new(),
            forced: forcing::Forced::default(),
            unopened: Vec::new(),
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
        if let Some(event) = self.follow_recovery(at, event, &mut findings) {
            self.check(at, &event, started, &mut findings, work);
        }
        for finding in findings {
            self.report(at, finding, &latest::describe(self.id, event), violations);
        }
        self.latest.record(at.now, at.node, event);
    }

    /// Collects a violation, with the broker's earlier events that explain it and the `action` that completes it.
    fn report(&self, at: At, (kind, message, mut details): Finding, action: &str, violations: &mut Violations) {
        violations.add(kind, self.id.to_string(), || {
            details.subjects.insert(0, Subject::RaftGroup(self.id));
            let earlier = latest::context_of(kind).iter().filter_map(|kind| self.latest.fact(self.id, at.node, *kind));
            let details = details.about([Subject::Broker(at.node)]).facts(earlier).fact(at.fact(action));
            (format!("Raft group {}, broker {}: {message}", self.id, at.node), details)
        });
    }

    pub(super) fn accept_loss(&mut self) {
        self.forced.accepts_loss = true;
    }

    pub(super) fn suspend(&mut self, node: NodeId) {
        self.forced.suspended.insert(node);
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
        let durable = replica.hard.0;
        let message = format!("sent a message in term {term}, but its durable term is {durable}.");
        let details = Details::new(
            format!("term {term} is on disk before a message is sent in it"),
            format!("on disk: {}", latest::describe_vote(durable, replica.hard.1)),
        )
        .about([Subject::Term(term)])
        .field(ReplicaField::Term);
        let action = format!("sends a message for Raft group {} in term {term}, which it has not synced", self.id);
        self.report(at, ("spoke-early", message, details), &action, violations);
    }

    /// Checks that the record at `offset` is durable on `needed` replicas, if any replica has applied it.
    pub(super) fn acknowledged(&self, at: At, offset: Offset, needed: usize, violations: &mut Violations) {
        let position = self.applied.partition_point(|applied| applied.next_offset <= offset);
        let Some(entry) = self.applied.get(position) else { return };
        let index = Index(position as u64 + 1);
        let holders = self.replicas.values().filter(|replica| replica.holds(index, entry.term)).count();
        if holders >= needed {
            return;
        }
        let message =
            format!("acknowledged offset {offset}, which requires {needed} durable replicas but has {holders}.");
        let details = Details::new(
            format!("offset {offset} is on {needed} disks (min.insync.replicas)"),
            format!("it is on {holders}"),
        )
        .about([Subject::Offset(offset.0), Subject::Entry(index)])
        .field(ReplicaField::Durable)
        .facts(self.lagging(index, entry.term))
        .fact(entry.at.fact(format!("applies entry {index}, which stores the batch at offset {offset}")));
        let action = format!("acknowledges offset {offset} of Raft group {} with acks=all", self.id);
        self.report(at, ("too-few-copies", message, details), &action, violations);
    }

    /// Returns the last sync of up to two replicas that do not have an entry on disk.
    fn lagging(&self, index: Index, term: Term) -> impl Iterator<Item = Fact> {
        let lagging = self.replicas.values().filter(move |replica| !replica.holds(index, term));
        lagging.filter_map(|replica| self.latest.fact(self.id, replica.node, latest::Kind::Sync)).take(2)
    }

    fn check(&mut self, at: At, event: &Event, started: bool, findings: &mut Vec<Finding>, work: &mut u64) {
        if let Event::Recovered { .. } = event {
            return self.recovered(at, event, started, findings, work);
        }
        if let Event::Placement(PlacementEvent::Deleted { .. }) = event {
            return self.crashed(at.node);
        }
        let Some(&id) = self.current.get(&at.node) else {
            let details = Details::new("a recovery before any other event", "no recovery");
            findings.push(("unexplained", "emitted an event for a replica that it never recovered.".into(), details));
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
            | Event::MembershipChanged(_)
            | Event::Audit(_)
            | Event::Placement(_)
            | Event::DeadLetterWarning { .. }
            | Event::Committing(_)
            | Event::DeliveryLimitReached { .. }
            | Event::Progress(_) => {}
            Event::Appended { index, term, digest, .. } => self.appended(at, id, (*index, *term), *digest, findings),
            Event::Truncated { last, term, .. } => self.truncated(id, *last, *term, findings),
            Event::Persisted { index, term, .. } => {
                if !self.replica(id).persist(*index, *term, work) {
                    let message =
                        format!("reported entry {index} of term {term} as durable, but no write of it was pending.");
                    let details =
                        Details::new(format!("a pending write of entry {index} of term {term}"), "no such write")
                            .about([Subject::Entry(*index)])
                            .field(ReplicaField::Durable);
                    findings.push(("persisted-unknown", message, details));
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

    /// Checks that a replica drops no entry that it has applied. The checks of commits and elections cover the others.
    fn truncated(&mut self, id: ReplicaId, last: Index, term: Term, findings: &mut Vec<Finding>) {
        let replica = self.replica(id);
        if last < replica.applied {
            let details = Details::new(format!("a log up to entry {}", replica.applied), format!("one up to {last}"))
                .about([Subject::Entry(last.next())])
                .field(ReplicaField::LogEnd);
            findings.push(("committed-dropped", format!("dropped the applied entries after {last}."), details));
        } else if last > Index(0) && last <= replica.last() {
            // Writing the last remaining entry again has the same effect, before and after a crash.
            replica.append(last, term);
        }
    }

    /// Checks that a leader serves only after applying an entry of its own term.
    fn serving(&mut self, id: ReplicaId, term: Term, findings: &mut Vec<Finding>) {
        let replica = self.replica(id);
        let own = replica.slot(replica.applied).flatten() == Some(term);
        if replica.leads != Some(term) || !own {
            let message = format!("served as leader of term {term} before applying an entry of that term.");
            let details = Details::new(
                format!("an applied entry of term {term}"),
                format!("applied only up to entry {}", replica.applied),
            )
            .about([Subject::Term(term)])
            .field(ReplicaField::Commit);
            findings.push(("served-early", message, details));
        }
    }

    /// Checks that a replica that steps down was the leader, and that its term did not decrease.
    fn deposed(&mut self, id: ReplicaId, term: Term, findings: &mut Vec<Finding>) {
        match self.replica(id).leads.take() {
            None => findings.push((
                "unexplained",
                "stepped down without being the leader.".into(),
                Details::new("a leader steps down", "a follower steps down").field(ReplicaField::Role),
            )),
            Some(led) if term < led => {
                let details = Details::new(format!("term {led} or later"), format!("term {term}"))
                    .about([Subject::Term(led)])
                    .field(ReplicaField::Term);
                findings.push((
                    "term-went-back",
                    format!("led term {led}, but stepped down in the earlier term {term}."),
                    details,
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
            let details = Details::new(
                format!("a checkpoint up to entry {}", replica.applied),
                format!("one at entry {applied}"),
            )
            .about([Subject::Entry(applied)]);
            findings.push(("checkpoint-ahead", message, details));
        } else if applied < replica.checkpointed {
            let message = format!("the checkpoint went back from entry {} to entry {applied}.", replica.checkpointed);
            let details = Details::new(
                format!("a checkpoint at entry {} or later", replica.checkpointed),
                format!("one at entry {applied}"),
            )
            .about([Subject::Entry(applied)]);
            findings.push(("checkpoint-lost", message, details));
        }
        replica.checkpointed = applied;
    }

    fn replica(&mut self, id: ReplicaId) -> &mut Replica {
        self.replicas.get_mut(&id).expect("`current` holds only known replicas")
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
            let details = Details::new(format!("entry {} at most", replica.last().next()), format!("entry {index}"))
                .about([Subject::Entry(index)])
                .field(ReplicaField::LogEnd);
            findings.push(("log-gap", message, details));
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
                    let details =
                        Details::new(format!("entry {index} keeps term {old}"), format!("it has term {term}"))
                            .about([Subject::Entry(index)])
                            .field(ReplicaField::LogEnd)
                            .fact(
                                self.applied[position(index)].at.fact(format!("applies entry {index} of term {old}")),
                            );
                    findings.push(("committed-dropped", message, details));
                } else if old == term {
                    let message =
                        format!("appended entry {index} of term {term} again, which truncated the entries after it.");
                    let details = Details::new(
                        format!("the log keeps its entries up to {}", replica.last()),
                        format!("it is truncated to append entry {index}, which it already has"),
                    )
                    .about([Subject::Entry(index)])
                    .field(ReplicaField::LogEnd)
                    .facts(
                        self.entries
                            .get(&(index, term))
                            .map(|first| first.at.fact(format!("creates entry {index} of term {term}"))),
                    );
                    findings.push(("needless-truncation", message, details));
                }
            }
            replica.append(index, term);
        }
        let entry = Entry { digest, before, at };
        let first = self.entries.entry((index, term)).or_insert(entry);
        let differs = first.before.zip(before).is_some_and(|(a, b)| a != b);
        if first.digest != digest || differs {
            let detail = if differs { "a different predecessor" } else { "different contents" };

            let message = format!("entry {index} of term {term} has {detail} than on broker {}.", first.at.node);
            let details = Details::new(
                format!("the same entry {index} as on broker {}", first.at.node),
                format!("an entry with {detail}"),
            )
            .about([Subject::Entry(index)])
            .fact(first.at.fact(format!("creates entry {index} of term {term}")));
            findings.push(("log-mismatch", message, details));
        }
        first.before = first.before.or(before);
    }
}

/// Converts a 1-based log index to a vector position. Index 0 maps to a position that is out of bounds.
fn position(index: Index) -> usize {
    usize::try_from(index.0).ok().and_then(|index| index.checked_sub(1)).unwrap_or(usize::MAX)
}
