//! Checks that a restarted replica recovers everything that it had made durable.

use tidelog_broker::event::Event;
use tidelog_protocol::id::{Index, ReplicaId, Term};

use super::{At, Finding, Group};
use crate::whitebox::latest::describe_vote;
use crate::whitebox::replica::Replica;
use crate::{Details, ReplicaField, Subject};

impl Group {
    pub(super) fn recovered(
        &mut self,
        at: At,
        event: &Event,
        started: bool,
        findings: &mut Vec<Finding>,
        work: &mut u64,
    ) {
        let &Event::Recovered { replica: id, term, vote, commit, applied, last, .. } = event else {
            return;
        };
        // A replica on a replaced disk has no checkpoint.
        if applied > Index(0) {
            self.open_restored(at, term);
        }
        if let Some(old) = self.current.insert(at.node, id).filter(|&old| old != id) {
            self.replica(old).crash();
        }
        let replica = self.replicas.entry(id).or_insert_with(|| Replica::new(at.node));
        if replica.alive || replica.node != at.node {
            let message = format!(
                "recovered replica {id}, which is already running or belongs elsewhere (last seen on broker {}).",
                replica.node
            );
            let details =
                Details::new(format!("replica {id} runs once, on broker {}", replica.node), "it starts again");
            findings.push(("unexplained", message, details));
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
        // Damage has taken a part of a suspended replica's journal, and the operator recovers from the rest.
        let may_have_lost = self.forced.suspended.remove(&at.node) && self.forced.accepts_loss;
        let replica = self.replica(id);

        if may_have_lost {
            replica.checkpointed = replica.checkpointed.min(applied);
        } else {
            check_hard_state(replica, id, (term, vote), findings);
        }
        replica.recover_hard(term, vote);
        let durable = replica.durable_last();
        if !replica.recover(last, work) && !may_have_lost {
            let message =
                format!("recovered a log that ends at entry {last}, but the durable log ended at entry {durable}.");
            let details = Details::new(format!("a log up to entry {durable}"), format!("a log up to entry {last}"))
                .about([Subject::Entry(durable)])
                .field(ReplicaField::LogEnd);
            findings.push(("durable-lost", message, details));
        }
        if replica.slot(last).flatten().is_some_and(|there| there > term) {
            let message = format!("recovered term {term}, but the last log entry has a later term.");
            let details = Details::new(format!("at least the term of entry {last}"), format!("term {term}"))
                .about([Subject::Entry(last)])
                .field(ReplicaField::Term);
            findings.push(("term-went-back", message, details));
        }

        check_indexes(replica, [applied, commit, last], findings);
        replica.applied = applied;
        if started {
            replica.start(work);
        }
    }
}

fn check_hard_state(replica: &Replica, id: ReplicaId, (term, vote): (Term, ReplicaId), findings: &mut Vec<Finding>) {
    let (old_term, old_vote) = replica.hard;
    if term < old_term {
        let details = Details::new(format!("term {old_term} or later for replica {id}"), format!("term {term}"))
            .about([Subject::Term(old_term)])
            .field(ReplicaField::Term);
        findings.push((
            "term-went-back",
            format!("recovered term {term}, but term {old_term} was durable before the restart."),
            details,
        ));
    } else if term == old_term && old_vote != ReplicaId(0) && vote != old_vote {
        let message =
            format!("recovered a vote for replica {vote} in term {term}, but had voted for replica {old_vote}.");
        let details = Details::new(describe_vote(term, old_vote), describe_vote(term, vote))
            .about([Subject::Term(term)])
            .field(ReplicaField::Vote);
        findings.push(("vote-twice", message, details));
    }
}

fn check_indexes(replica: &Replica, [applied, commit, last]: [Index; 3], findings: &mut Vec<Finding>) {
    if applied < replica.checkpointed || applied > replica.applied_ever {
        let message = format!(
            "recovered applied index {applied}; expected at least {} (the last checkpoint) and at most {} \
                 (the highest applied entry).",
            replica.checkpointed, replica.applied_ever
        );
        let details = Details::new(
            format!("an applied index from {} to {}", replica.checkpointed, replica.applied_ever),
            format!("applied index {applied}"),
        )
        .about([Subject::Entry(applied)])
        .field(ReplicaField::Commit);
        findings.push(("checkpoint-lost", message, details));
    }
    if applied > commit || commit > last {
        let message = format!("recovered inconsistent indexes: applied {applied}, committed {commit}, last {last}.");
        let details =
            Details::new("applied <= committed <= last", format!("applied {applied}, committed {commit}, last {last}"))
                .field(ReplicaField::Commit);
        findings.push(("unexplained", message, details));
    }
}
