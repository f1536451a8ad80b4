//! Checks Raft safety and storage invariants on the live event stream of all brokers in a cluster.
//!
//! Call [`Whitebox::observe`] with every event of every broker, in order, starting when the disks are first formatted.
//! Call [`Whitebox::crashed`] whenever a broker stops for any reason, and [`Whitebox::wiped`] when its disk is
//! replaced. Each event takes O(log n).
//!
//! | property | invariant |
//! |---|---|
//! | `spoke-early` | a message is sent only after its term is durable |
//! | `too-few-copies` | an acknowledged record is durable on `min.insync.replicas` replicas |
//! | `two-leaders` | a Raft group has at most one leader per term |
//! | `vote-twice` | a durable vote is not changed or lost within its term, even across restarts |
//! | `elected-without-votes` | a leader has durable votes from a quorum (its own vote is assumed) |
//! | `leader-incomplete` | a leader has every entry committed in earlier terms |
//! | `served-early` | a leader serves requests only after applying an entry of its own term |
//! | `term-went-back` | terms never decrease, even across restarts |
//! | `log-mismatch` | logs that share an index and term are identical up to that entry |
//! | `log-gap` | a log has no gaps |
//! | `needless-truncation` | a log is truncated only at a conflicting entry |
//! | `committed-dropped` | no replica discards a committed entry |
//! | `persisted-unknown` | an entry that is reported durable was appended before |
//! | `durable-lost` | an entry that was reported durable survives a restart |
//! | `commit-without-quorum` | an applied entry is durable on a quorum |
//! | `applied-out-of-order` | entries are applied in index order, without gaps |
//! | `applied-other-entry` | the applied entry is the one in the log |
//! | `divergence` | all replicas have the same state, log end offset and log start offset at the same index |
//! | `offset-went-back` | the log start and end offsets never decrease, and the start never passes the end |
//! | `checkpoint-ahead` | a checkpoint covers only applied entries |
//! | `checkpoint-lost` | a replica recovers at least its last checkpoint, and no more than it ever applied |
//! | `snapshot-regress` | a snapshot never replaces newer state |
//! | `configuration-split` | all replicas have the same configuration at the same index |
//! | `configuration-jump` | the quorums of successive configurations overlap |
//! | `configuration-forgotten` | a restarted replica uses the last configuration that it applied |
//! | `state-differs` | replicas at the same applied index have the same state, including producer state |
//! | `segments-differ` | replicas at the same applied index have the same uncompacted segment boundaries |
//! | `epochs-wrong` | each leader epoch starts at the offset of its first entry |
//! | `files-damaged` | a replica's files match its in-memory state |
//! | `file-orphaned` | every file on disk is referenced |
//! | `journal-kept` | journal files are released once checkpoints cover them |
//! | `lease-overdue` | files are pinned only during a snapshot transfer |
//! | `journal-unsealed` | an idle journal is sealed, so that damage can be distinguished from a torn write |
//! | `identity-reused` | a replica id of a Raft group is only ever used by one disk |
//! | `charters-overlap` | the bootstrap records of different clusters never list the same disk |
//! | `command-twice` | the controller executes a command once, even if its log contains it several times |
//! | `command-ignored` | a command is skipped as a duplicate only if it was executed, or many later ones overtook it |
//! | `unexplained` | every event is possible in the broker's current state |
//!
//! The checker knows nothing about clients, records or the contents of entries.

mod commands;
mod config;
mod group;
mod identity;
mod latest;
mod replica;

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::Audit;
use tidelog_broker::event::{Event, PlacementEvent};
use tidelog_protocol::id::{ClusterId, FileId, NodeId, Offset, RaftGroupId, Term};

use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Fact, Subject};
use commands::Commands;
pub use group::RestoredGroup;
use group::{At, Group};
use identity::Identities;

/// The Raft and storage checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Whitebox {
    /// Keyed by cluster too, because Raft groups of different clusters are unrelated. The cluster id is zero until a
    /// broker reports one.
    groups: BTreeMap<(ClusterId, RaftGroupId), Group>,
    identities: Identities,
    commands: Commands,
    /// The Raft groups for which each broker has emitted events since it last started.
    active_groups: BTreeMap<NodeId, BTreeSet<RaftGroupId>>,
    started: BTreeSet<NodeId>,
    violations: Violations,
    work: u64,
}

impl Whitebox {
    /// Creates a checker for a cluster that has not started yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Checks an event from `node`. `now` is in microseconds and is used only in messages.
    pub fn observe(&mut self, now: u64, node: NodeId, event: &Event) {
        self.work += 1;
        let group = match event {
            Event::Recovered { group, .. }
            | Event::Appended { group, .. }
            | Event::Truncated { group, .. }
            | Event::Persisted { group, .. }
            | Event::HardStatePersisted { group, .. }
            | Event::Applied { group, .. }
            | Event::Elected { group, .. }
            | Event::Serving { group, .. }
            | Event::Deposed { group, .. }
            | Event::Configured { group, .. }
            | Event::Checkpointed { group, .. }
            | Event::Installing { group, .. }
            | Event::Installed { group, .. }
            | Event::Healed { group, .. } => *group,
            Event::Placement(
                PlacementEvent::Deleted { group, .. }
                | PlacementEvent::Forcing { group, .. }
                | PlacementEvent::Restarted { group, .. },
            ) => *group,
            Event::Started => return self.start(now, node),
            Event::Sometimes(tidelog_broker::coverage::SUSPENDED) => {
                return self.groups.values_mut().for_each(|group| group.suspend(node));
            }
            Event::Chartered { cluster, directory, replica, members, .. } => {
                let disk = (*cluster, *directory);
                return self.identities.bootstrapped(At { now, node }, disk, *replica, members, &mut self.violations);
            }
            Event::Commanded { index, origin, ruling } => {
                return self.commands.applied(At { now, node }, *index, *origin, *ruling, &mut self.violations);
            }
            Event::Judged { .. }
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
            | Event::Progress(_) => return,
        };
        if let Event::Recovered { replica, .. } = event {
            self.identities.uses(At { now, node }, group, *replica, &mut self.violations);
        }
        self.active_groups.entry(node).or_default().insert(group);
        let started = self.started.contains(&node);
        let cluster = self.identities.cluster(node);
        let state = self.groups.entry((cluster, group)).or_insert_with(|| Group::new(group));
        state.observe(At { now, node }, event, started, &mut self.violations, &mut self.work);
    }

    /// Checks that `term` is durable when `node` sends a Raft message in it. Do not call this for pre-votes, which do
    /// not bind the sender.
    pub fn spoke(&mut self, now: u64, node: NodeId, group: RaftGroupId, term: Term) {
        self.work += 1;
        if let Some(state) = self.groups.get(&(self.identities.cluster(node), group)) {
            state.sent(At { now, node }, term, &mut self.violations);
        }
    }

    /// Checks that the record at `offset` is durable on at least `needed` replicas when `node` acknowledges it.
    pub fn promised(&mut self, now: u64, node: NodeId, group: RaftGroupId, offset: Offset, needed: usize) {
        self.work += 1;
        if let Some(state) = self.groups.get(&(self.identities.cluster(node), group)) {
            state.acknowledged(At { now, node }, offset, needed, &mut self.violations);
        }
    }

    /// Checks an audit of the state and files of `node`. An audit is valid at any time while the broker runs, but
    /// requires reading its files.
    pub fn audited(&mut self, now: u64, node: NodeId, audit: &Audit) {
        let cluster = self.identities.cluster(node);
        for held in &audit.groups {
            self.work += 1;
            if let Some(state) = self.groups.get_mut(&(cluster, held.group)) {
                state.audited(At { now, node }, held, &mut self.violations);
            }
        }
    }

    /// Checks an audit of a broker that has been idle for several seconds and should use at most `target` journal
    /// files.
    pub fn rested(&mut self, now: u64, node: NodeId, audit: &Audit, target: u64) {
        let idle = || Fact::broker(now, node, "has been idle for several seconds");
        if audit.journal_files > target {
            self.violations.add("journal-kept", format!("{node:?}"), || {
                let message = format!(
                    "Broker {node} still has {} journal files while idle; expected at most {target}.",
                    audit.journal_files
                );
                let details =
                    Details::new(format!("at most {target} journal files"), format!("{} files", audit.journal_files));
                (message, details.fact(idle()))
            });
        }
        if audit.overdue_leases > 0 {
            self.violations.add("lease-overdue", format!("{node:?}"), || {
                let message = format!(
                    "Broker {node} keeps files pinned for a follower or a backup that is gone or no longer needs them."
                );
                let details =
                    Details::new("no pinned files", format!("files pinned for {} transfers", audit.overdue_leases));
                (message, details.fact(idle()))
            });
        }
        if audit.unsealed {
            self.violations.add("journal-unsealed", format!("{node:?}"), || {
                let message = format!("Broker {node} is idle but has not sealed the last block of its journal.");
                let details = Details::new("a seal after the last journal block", "no seal");
                (message, details.fact(idle()))
            });
        }
    }

    /// Reports a file that `node` does not reference, although it has no pending disk operations.
    pub fn orphaned(&mut self, now: u64, node: NodeId, file: FileId) {
        self.violations.add("file-orphaned", format!("{node:?}"), || {
            let message = format!("The disk of broker {node} contains {file}, which the broker does not reference.");
            let details = Details::new(format!("{file} is deleted"), "the file is still on disk")
                .about([Subject::Broker(node), Subject::File(file)])
                .fact(Fact::broker(now, node, format!("is idle and does not reference {file}")));
            (message, details)
        });
    }

    /// Records that `node` was killed, halted or stopped.
    pub fn crashed(&mut self, node: NodeId) {
        self.started.remove(&node);
        let cluster = self.identities.cluster(node);
        for group in self.active_groups.remove(&node).unwrap_or_default() {
            self.work += 1;
            if let Some(group) = self.groups.get_mut(&(cluster, group)) {
                group.crashed(node);
            }
        }
    }

    /// Records that the disk of the stopped broker `node` was replaced by an empty one, so its durable state is no
    /// longer expected.
    pub fn wiped(&mut self, node: NodeId) {
        self.identities.wiped(node);
    }

    /// Records that all disks of the cluster `original` were lost at the cut of a backup, from which `cluster` was
    /// restored. All brokers must have stopped.
    pub fn restored(&mut self, original: ClusterId, cluster: ClusterId, groups: &[RestoredGroup]) {
        self.identities = Identities::default();
        for restored in groups {
            if let Some(group) = self.groups.remove(&(original, restored.id)) {
                self.groups.insert((cluster, restored.id), group.restored(restored));
            }
        }
    }

    /// Records that the forced recoveries of a Raft group in the cluster of `node` may lose committed entries.
    pub fn accept_loss(&mut self, node: NodeId, group: RaftGroupId) {
        self.groups.entry((self.identities.cluster(node), group)).or_insert_with(|| Group::new(group)).accept_loss();
    }

    /// Whether no violation has been found so far.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }

    /// Returns the violations found so far: the first of each property in each Raft group.
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }

    /// Returns the number of items examined, a deterministic measure of the cost.
    pub fn work(&self) -> u64 {
        self.work
    }

    fn start(&mut self, now: u64, node: NodeId) {
        if !self.started.insert(node) {
            self.violations.add("unexplained", format!("{node:?}"), || {
                (
                    format!("Broker {node} started twice without stopping in between."),
                    Details::new("one start", "two starts").fact(Fact::broker(now, node, "starts again")),
                )
            });
        }
        let cluster = self.identities.cluster(node);
        for group in self.active_groups.get(&node).into_iter().flatten() {
            if let Some(group) = self.groups.get_mut(&(cluster, *group)) {
                group.started(node, &mut self.work);
            }
        }
    }
}
