//! Checks that applied entries are durable on a quorum and produce the same state on every replica.

use tidelog_protocol::id::{Index, ReplicaId, Term};

use super::{Applied, Finding, Group, position};
use crate::whitebox::replica::Replica;
use crate::{Details, ReplicaField, Subject};

impl Group {
    /// Checks a snapshot whose checkpoint record became durable. The replica now has exactly the committed entries up
    /// to `index`, all durable and applied.
    pub(super) fn installed(
        &mut self,
        id: ReplicaId,
        index: Index,
        state: Applied,
        findings: &mut Vec<Finding>,
        work: &mut u64,
    ) {
        let terms = self.committed_to(index);
        *work += terms.len() as u64;
        let replica = self.replica(id);
        if replica.installing.take() != Some((index, state.term)) {
            let details =
                Details::new("an installation starts before it ends", "it only ends").about([Subject::Entry(index)]);
            findings.push((
                "unexplained",
                format!("finished installing a snapshot at entry {index} that it had not started to install."),
                details,
            ));
        }
        let before = replica.applied;
        match self.applied.get(position(index)) {
            None => {
                let message = format!("installed a snapshot at entry {index}, which no replica has applied.");
                let details = Details::new(
                    format!("a snapshot up to entry {}", self.applied.len()),
                    format!("one at entry {index}"),
                )
                .about([Subject::Entry(index)])
                .field(ReplicaField::Commit);
                findings.push(("divergence", message, details));
                return;
            }
            Some(first) => check_same_state(index, first, &state, findings),
        }
        if index < before {
            let message = format!("installed a snapshot at entry {index}, but had already applied entry {before}.");
            let details =
                Details::new(format!("a snapshot at entry {before} or later"), format!("one at entry {index}"))
                    .about([Subject::Entry(index)])
                    .field(ReplicaField::Commit);
            findings.push(("snapshot-regress", message, details));
        }
        self.replica(id).install(&terms);
    }

    /// Checks a repair that replaced damaged files with copies. The copies must cover all applied entries. The Raft log
    /// is unchanged.
    pub(super) fn repaired(&mut self, id: ReplicaId, index: Index, state: &Applied, findings: &mut Vec<Finding>) {
        match self.applied.get(position(index)) {
            None => {
                let message = format!("repaired its files from a copy at entry {index}, which no replica has applied.");
                let details = Details::new(
                    format!("a snapshot up to entry {}", self.applied.len()),
                    format!("one at entry {index}"),
                )
                .about([Subject::Entry(index)])
                .field(ReplicaField::Commit);
                findings.push(("divergence", message, details));
                return;
            }
            Some(first) => check_same_state(index, first, state, findings),
        }
        let replica = self.replica(id);
        if index < replica.applied {
            let message = format!(
                "repaired its files from a copy at entry {index}, but had already applied entry {}.",
                replica.applied
            );
            let details = Details::new(
                format!("a snapshot at entry {} or later", replica.applied),
                format!("one at entry {index}"),
            )
            .about([Subject::Entry(index)])
            .field(ReplicaField::Commit);
            findings.push(("snapshot-regress", message, details));
        }
        replica.applied = index;
        replica.applied_ever = replica.applied_ever.max(index);
        replica.checkpointed = replica.checkpointed.max(index);
    }

    /// Returns the terms of the committed entries up to `index`.
    pub(super) fn committed_to(&self, index: Index) -> Vec<Term> {
        self.applied.iter().take(position(index.next())).map(|applied| applied.term).collect()
    }

    pub(super) fn applied(&mut self, id: ReplicaId, index: Index, applied: Applied, findings: &mut Vec<Finding>) {
        let term = applied.term;
        let replica = self.replica(id);
        if index != replica.applied.next() {
            let message = format!("applied entry {index} directly after entry {}.", replica.applied);
            let details = Details::new(format!("entry {}", replica.applied.next()), format!("entry {index}"))
                .about([Subject::Entry(index)])
                .field(ReplicaField::Commit);
            findings.push(("applied-out-of-order", message, details));
        }
        match replica.slot(index) {
            Some(Some(there)) if there == term => {}
            Some(None) => replica.settle_slot(index, term),
            other => {
                let message = match other.flatten() {
                    Some(there) => {
                        format!("applied entry {index} of term {term}, but its log has term {there} at that index.")
                    }
                    None => format!("applied entry {index}, which is beyond the end of its log."),
                };
                let details = Details::new(
                    format!("entry {index} of term {term} is in the log"),
                    format!("the log, which ends at entry {}, lacks it", replica.last()),
                )
                .about([Subject::Entry(index)])
                .field(ReplicaField::LogEnd);
                findings.push(("applied-other-entry", message, details));
            }
        }
        replica.applied = index;
        replica.applied_ever = replica.applied_ever.max(index);
        match self.applied.get(position(index)) {
            Some(first) => check_same_state(index, first, &applied, findings),
            None if position(index) == self.applied.len() => self.applied_first(index, applied, findings),
            None => findings.push((
                "unexplained",
                format!("applied entry {index}, but no replica has applied the entry before it."),
                Details::new(format!("entry {} at most", self.applied.len() + 1), format!("entry {index}"))
                    .about([Subject::Entry(index)]),
            )),
        }
    }

    fn applied_first(&mut self, index: Index, applied: Applied, findings: &mut Vec<Finding>) {
        let term = applied.term;
        if let Some(before) = self.applied.last()
            && (applied.next_offset < before.next_offset || applied.log_start < before.log_start || term < before.term)
        {
            let message = format!(
                "entry {index} moved (term, log end offset, log start offset) back from ({}, {}, {}) to \
                 ({term}, {}, {}).",
                before.term, before.next_offset, before.log_start, applied.next_offset, applied.log_start
            );
            let details = Details::new(format!("at least {before}"), format!("a state of {applied}"))
                .about([Subject::Entry(index)])
                .field(ReplicaField::HighWatermark);
            findings.push(("offset-went-back", message, details));
        }
        if applied.log_start > applied.next_offset {
            let message =
                format!("log start offset {} is beyond log end offset {}.", applied.log_start, applied.next_offset);
            let details = Details::new(
                format!("a log start offset up to {}", applied.next_offset),
                format!("offset {}", applied.log_start),
            )
            .about([Subject::Entry(index)])
            .field(ReplicaField::LogStart);
            findings.push(("offset-went-back", message, details));
        }
        self.applied.push(applied);
        let newest = self.leaders.keys().next_back().map_or(term, |newest| term.max(*newest));
        if self.committers.values().next_back() != Some(&newest) {
            self.committers.insert(index, newest);
        }
        // The survivor of a forced recovery applies its whole log.
        if self.forced.is_applying(applied.at.node) {
            return;
        }
        let holds = |id| self.replicas.get(&id).is_some_and(|replica| replica.holds(index, term));
        let mut configs = self.configs.range(..index).rev().map(|(_, config)| config);
        let Some(config) = configs.next() else {
            let details = Details::new("a set of voters", "none").about([Subject::Entry(index)]);
            findings.push((
                "unexplained",
                format!("entry {index} was committed without a known configuration."),
                details,
            ));
            return;
        };
        // A leader that had not yet applied the latest configuration change committed under the previous configuration.
        let old = configs.next().filter(|_| config.old_reach.is_none_or(|reach| index <= reach));
        if !config.quorum(holds) && !old.is_some_and(|old| old.quorum(holds)) {
            let state =
                |(id, replica): (&ReplicaId, &Replica)| format!("replica {id} up to entry {}", replica.durable_last());
            let durable: Vec<_> = self.replicas.iter().map(state).collect();
            let message = format!("applied entry {index} of term {term} before it was durable on a quorum.");
            let details = Details::new(
                format!("entry {index} is on disk on a majority of the replicas {config}"),
                format!("on disk: {}", durable.join(", ")),
            )
            .about([Subject::Entry(index)])
            .field(ReplicaField::Commit)
            .facts(self.lagging(index, term));
            findings.push(("commit-without-quorum", message, details));
        }
    }
}

/// Checks that two replicas have the same state at `index`.
fn check_same_state(index: Index, first: &Applied, applied: &Applied, findings: &mut Vec<Finding>) {
    let state = |a: &Applied| (a.term, a.digest, a.next_offset, a.log_start);
    if state(first) == state(applied) {
        return;
    }
    let details = Details::new(first.to_string(), applied.to_string())
        .about([Subject::Entry(index)])
        .fact(first.at.fact(format!("applies entry {index} and reaches {first}")));
    let detail = if first.term != applied.term {
        "a different term"
    } else if first.next_offset != applied.next_offset || first.log_start != applied.log_start {
        "different offsets"
    } else {
        "a different state"
    };
    findings.push(("divergence", format!("has {detail} at entry {index} than broker {}.", first.at.node), details));
}

impl std::fmt::Display for Applied {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { term, digest, next_offset, log_start, .. } = self;
        write!(f, "term {term}, offsets {log_start} to {next_offset}, state digest {digest:016x}")
    }
}
