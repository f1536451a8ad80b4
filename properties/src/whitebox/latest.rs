//! Keeps each broker's latest event of each kind in a Raft group, and describes events for a reader.

use std::collections::BTreeMap;

use tidelog_broker::event::Event;
use tidelog_protocol::id::{NodeId, RaftGroupId, ReplicaId, Term};

use super::config::Config;
use crate::Fact;

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Recovery,
    HardState,
    Role,
    Append,
    Sync,
    Apply,
    Config,
    Checkpoint,
}

const KINDS: usize = Kind::Checkpoint as usize + 1;

#[derive(Debug, Default)]
pub(super) struct LatestEvents(BTreeMap<NodeId, [Option<(u64, Event)>; KINDS]>);

impl LatestEvents {
    pub(super) fn record(&mut self, now: u64, node: NodeId, event: &Event) {
        let kind = match event {
            Event::Recovered { .. } => Kind::Recovery,
            Event::HardStatePersisted { .. } => Kind::HardState,
            Event::Elected { .. } | Event::Deposed { .. } => Kind::Role,
            Event::Appended { .. } => Kind::Append,
            Event::Persisted { .. } => Kind::Sync,
            Event::Applied { .. } => Kind::Apply,
            Event::Configured { .. } => Kind::Config,
            Event::Checkpointed { .. } | Event::Installed { .. } | Event::Healed { .. } => Kind::Checkpoint,
            _ => return,
        };
        self.0.entry(node).or_default()[kind as usize] = Some((now, event.clone()));
    }

    pub(super) fn fact(&self, group: RaftGroupId, node: NodeId, kind: Kind) -> Option<Fact> {
        let (at, event) = self.0.get(&node)?[kind as usize].as_ref()?;
        Some(Fact::broker(*at, node, describe(group, event)))
    }
}

/// Returns the kinds of earlier events on the same broker that explain a violation of `rule`.
pub(super) fn context_of(rule: &str) -> &'static [Kind] {
    match rule {
        "vote-twice" | "term-went-back" | "two-leaders" | "elected-without-votes" => &[Kind::HardState, Kind::Role],
        "spoke-early" => &[Kind::Recovery, Kind::HardState, Kind::Role],
        "served-early" => &[Kind::Role, Kind::Apply],
        "leader-incomplete"
        | "log-gap"
        | "log-mismatch"
        | "needless-truncation"
        | "committed-dropped"
        | "persisted-unknown"
        | "durable-lost"
        | "commit-without-quorum"
        | "applied-other-entry" => &[Kind::Append, Kind::Sync],
        "configuration-forgotten" | "configuration-jump" | "configuration-split" => {
            &[Kind::Config, Kind::Checkpoint, Kind::Recovery]
        }
        "too-few-copies" => &[],
        _ => &[Kind::Recovery, Kind::Apply, Kind::Checkpoint],
    }
}

pub(super) fn describe_vote(term: Term, vote: ReplicaId) -> String {
    match vote {
        ReplicaId(0) => format!("term {term}, no vote"),
        vote => format!("term {term}, voted for replica {vote}"),
    }
}

/// Completes the sentence "Broker 1 ...".
pub(super) fn describe(group: RaftGroupId, event: &Event) -> String {
    let group = format!("Raft group {group}");
    match event {
        Event::Recovered { replica, term, vote, applied, last, .. } => format!(
            "opens {group} as replica {replica}: {}, last entry {last}, applied up to {applied}",
            describe_vote(*term, *vote)
        ),
        Event::HardStatePersisted { term, vote, .. } => {
            format!("syncs its state of {group}: {}", describe_vote(*term, *vote))
        }
        Event::Appended { index, term, .. } => format!("appends entry {index} of term {term} to {group}"),
        Event::Persisted { index, term, .. } => format!("has synced {group} up to entry {index} of term {term}"),
        Event::Applied { index, term, .. } => format!("applies entry {index} of term {term} of {group}"),
        Event::Elected { term, .. } => format!("is elected leader of {group} in term {term}"),
        Event::Serving { term, .. } => format!("starts to serve {group} in term {term}"),
        Event::Deposed { term, .. } => format!("steps down as leader of {group} in term {term}"),
        Event::Configured { index, voters, outgoing, .. } => {
            format!("uses the voters {} for {group}, as of entry {index}", Config::new(voters, outgoing))
        }
        Event::Checkpointed { applied, .. } => format!("writes a checkpoint of {group} at entry {applied}"),
        Event::Installing { index, .. } => format!("starts to install a snapshot of {group} at entry {index}"),
        Event::Installed { index, .. } => format!("installs a snapshot of {group} at entry {index}"),
        Event::Healed { index, .. } => format!("repairs its files of {group} from a snapshot at entry {index}"),
        _ => format!("reports an event of {group}"),
    }
}
