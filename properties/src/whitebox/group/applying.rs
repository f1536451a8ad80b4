//! Checks that applied entries are durable on a quorum and produce the same state on every replica.

use tidelog_core::id::{Index, ReplicaId, Term};

use super::{Applied, Finding, Group, position};
use crate::whitebox::replica::Replica;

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
            findings.push((
                "unexplained",
                format!("finished installing a snapshot at entry {index} that it had not started to install."),
                Vec::new(),
            ));
        }
        let before = replica.applied;
        match self.applied.get(position(index)) {
            None => {
                let message = format!("installed a snapshot at entry {index}, which no replica has applied.");
                findings.push(("divergence", message, Vec::new()));
                return;
            }
            Some(first) => check_same_state(index, first, &state, findings),
        }
        if index < before {
            let message = format!("installed a snapshot at entry {index}, but had already applied entry {before}.");
            findings.push(("snapshot-regress", message, Vec::new()));
        }
        self.replica(id).install(&terms);
    }

    /// Checks a repair that replaced damaged files with copies. The copies must cover all applied entries. The Raft log
    /// is unchanged.
    pub(super) fn repaired(&mut self, id: ReplicaId, index: Index, state: &Applied, findings: &mut Vec<Finding>) {
        match self.applied.get(position(index)) {
            None => {
                let message = format!("repaired its files from a copy at entry {index}, which no replica has applied.");
                findings.push(("divergence", message, Vec::new()));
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
            findings.push(("snapshot-regress", message, Vec::new()));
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
            findings.push(("applied-out-of-order", message, Vec::new()));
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
                findings.push(("applied-other-entry", message, Vec::new()));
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
                Vec::new(),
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
            findings.push(("offset-went-back", message, Vec::new()));
        }
        if applied.log_start > applied.next_offset {
            let message =
                format!("log start offset {} is beyond log end offset {}.", applied.log_start, applied.next_offset);
            findings.push(("offset-went-back", message, Vec::new()));
        }
        self.applied.push(applied);
        let newest = self.leaders.keys().next_back().map_or(term, |newest| term.max(*newest));
        if self.committers.values().next_back() != Some(&newest) {
            self.committers.insert(index, newest);
        }
        let holds = |id| self.replicas.get(&id).is_some_and(|replica| replica.holds(index, term));
        let mut configs = self.configs.range(..index).rev().map(|(_, config)| config);
        let Some(config) = configs.next() else {
            findings.push((
                "unexplained",
                format!("entry {index} was committed without a known configuration."),
                Vec::new(),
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
            findings.push((
                "commit-without-quorum",
                message,
                vec![format!("durable: {}; voters: {config}", durable.join(", "))],
            ));
        }
    }
}

/// Checks that two replicas have the same state at `index`.
fn check_same_state(index: Index, first: &Applied, applied: &Applied, findings: &mut Vec<Finding>) {
    let state = |a: &Applied| (a.term, a.digest, a.next_offset, a.log_start);
    if state(first) == state(applied) {
        return;
    }
    let proof = vec![first.at.describe(format_args!(
        "(term, digest, log end offset, log start offset) at entry {index} is {:?}",
        state(first)
    ))];
    let detail = if first.term != applied.term {
        "a different term"
    } else if first.next_offset != applied.next_offset || first.log_start != applied.log_start {
        "different offsets"
    } else {
        "a different state"
    };
    findings.push(("divergence", format!("has {detail} at entry {index} than broker {}.", first.at.node), proof));
}
