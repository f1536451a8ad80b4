//! Checks votes, elections and configuration changes.

use tidelog_protocol::id::{Index, ReplicaId, Term};

use super::{At, Finding, Group};
use crate::details::list;
use crate::whitebox::config::Config;
use crate::whitebox::latest::describe_vote;
use crate::whitebox::replica::Replica;
use crate::{Details, ReplicaField, Subject};

impl Group {
    pub(super) fn hard_state(&mut self, id: ReplicaId, term: Term, vote: ReplicaId, findings: &mut Vec<Finding>) {
        let replica = self.replica(id);
        let (old_term, old_vote) = replica.hard_now();
        if term < old_term {
            let details = Details::new(format!("term {old_term} or later"), format!("term {term}"))
                .about([Subject::Term(old_term)])
                .field(ReplicaField::Term);
            findings.push(("term-went-back", format!("persisted term {term} after term {old_term}."), details));
        } else if replica
            .votes
            .get(&term)
            .copied()
            .or((term == old_term).then_some(old_vote))
            .is_some_and(|old| old != ReplicaId(0) && old != vote)
        {
            let message = format!("voted for replica {old_vote} and then for replica {vote} in term {term}.");
            let details = Details::new(describe_vote(term, old_vote), describe_vote(term, vote))
                .about([Subject::Term(term)])
                .field(ReplicaField::Vote);
            findings.push(("vote-twice", message, details));
        }
        replica.persist_hard(term, vote);
    }

    pub(super) fn elected(&mut self, at: At, id: ReplicaId, term: Term, findings: &mut Vec<Finding>) {
        if let Some(first) = self.leaders.get(&term) {
            let details =
                Details::new(format!("one leader in term {term}"), format!("brokers {} and {}", first.node, at.node))
                    .about([Subject::Term(term)])
                    .field(ReplicaField::Role)
                    .fact(first.fact(format!("is elected leader of Raft group {} in term {term}", self.id)));
            findings.push((
                "two-leaders",
                format!("became leader of term {term}, which broker {} had already won.", first.node),
                details,
            ));
        }
        self.leaders.entry(term).or_insert(at);
        let replica = self.replica(id);
        replica.leads = Some(term);
        let config = replica.config;
        match config.and_then(|index| self.configs.get(&index)) {
            None => findings.push((
                "unexplained",
                "became leader without a known configuration.".into(),
                Details::new("a set of voters", "none").field(ReplicaField::Role),
            )),
            Some(config) => {
                // A replica whose durable term is later counts as a vote: it cannot vote for another candidate in this
                // term. Its vote may never have been written separately, if the vote and the later term arrived in one
                // step.
                let voted = |voter| {
                    self.replicas
                        .get(&voter)
                        .is_some_and(|replica| replica.votes.get(&term) == Some(&id) || replica.hard.0 > term)
                };
                if !config.quorum(|voter| voter == id || voted(voter)) {
                    let message = format!("became leader of term {term} without durable votes from a quorum.");
                    let details = Details::new(
                        format!("durable votes from a majority of the replicas {config}"),
                        format!("durable votes in term {term}: {}", self.votes_in(term)),
                    )
                    .about([Subject::Term(term)])
                    .field(ReplicaField::Role);
                    findings.push(("elected-without-votes", message, details));
                }
            }
        }
        if let Some(applied) = self.applied.last().filter(|applied| applied.term < term) {
            let index = Index(self.applied.len() as u64);
            let slot = self.replicas.get(&id).and_then(|replica| replica.slot(index));
            if slot.is_none_or(|slot| slot.is_some_and(|there| there != applied.term)) {
                let message = format!(
                    "became leader of term {term} without the committed entry {index} of term {}.",
                    applied.term
                );
                let details = Details::new(
                    format!("the leader has entry {index} of term {}", applied.term),
                    "it lacks that entry",
                )
                .about([Subject::Entry(index)])
                .field(ReplicaField::LogEnd)
                .fact(applied.at.fact(format!("applies entry {index} of term {}", applied.term)));
                findings.push(("leader-incomplete", message, details));
            }
        }
        if let Some(index) = config {
            self.adopt_config(index);
        }
    }

    fn votes_in(&self, term: Term) -> String {
        list(self.replicas.iter().filter_map(|(id, it)| Some(format!("replica {id} for {}", it.votes.get(&term)?))))
    }

    pub(super) fn configured(&mut self, id: ReplicaId, index: Index, config: Config, findings: &mut Vec<Finding>) {
        if config.is_empty() {
            return; // A new replica does not know its voters yet.
        }
        // The first configuration after a restart or a snapshot was read from disk.
        let replica = self.replica(id);
        let (applied, read) = (replica.applied, replica.config.is_none());
        let latest = self.configs.range(..=applied).next_back().filter(|_| read);
        let forgotten = latest.filter(|(_, latest)| !latest.same_voters(&config)).map(|(known, latest)| {
            let message = format!(
                "uses voters {config} at applied index {applied}, but entry {known} had changed them to \
                 {latest}."
            );
            let details = Details::new(format!("voters {latest}, as of entry {known}"), format!("voters {config}"));
            ("configuration-forgotten", message, details.about([Subject::Entry(*known)]))
        });
        match (self.configs.get(&index), forgotten) {
            (Some(known), None) if known.same_voters(&config) => {}
            (None, Some(finding)) => {
                findings.push(finding);
                return;
            }
            (Some(known), Some(finding)) if known.same_voters(&config) => {
                findings.push(finding);
            }
            (Some(known), _) => {
                let message =
                    format!("the configuration at entry {index} has different voters than on other replicas.");
                let details =
                    Details::new(format!("voters {known}"), format!("voters {config}")).about([Subject::Entry(index)]);
                findings.push(("configuration-split", message, details));
            }
            (None, None) => {
                let before = self.configs.range(..index).next_back();
                let after = self.configs.range(index..).next().filter(|(next, _)| !self.forced.is_checkpoint(**next));
                for (other, neighbour) in before.into_iter().chain(after) {
                    if !config.overlaps(neighbour) {
                        let message =
                            format!("the configurations at entries {other} and {index} allow disjoint quorums.");
                        let details = Details::new(
                            format!("quorums that overlap those of {neighbour}"),
                            format!("voters {config}"),
                        )
                        .about([Subject::Entry(index)]);
                        findings.push(("configuration-jump", message, details));
                    }
                }
                self.configs.insert(index, config);
            }
        }
        let replica = self.replica(id);
        replica.config = Some(index);
        if replica.leads.is_some() {
            self.adopt_config(index);
        }
    }

    /// Records that a leader adopted the configuration at `index`, which bounds what the previous configuration can
    /// have committed.
    fn adopt_config(&mut self, index: Index) {
        let Some((_, before)) = self.configs.range(..index).next_back() else {
            return;
        };
        let reach = before.reach(|id| self.replicas.get(&id).map_or(Index(0), Replica::durable_last));
        if let Some(config) = self.configs.get_mut(&index) {
            config.old_reach = config.old_reach.max(Some(reach));
        }
    }
}
