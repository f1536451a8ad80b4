//! What the cluster has been at each instant: its committed entries, its leaders and its topics.
//!
//! An entry counts as committed from the first time that any replica applies it. No acknowledgement is earlier.

use std::collections::BTreeMap;
use std::fmt;

use tidelog_broker::backup::Backup;
use tidelog_broker::event::Event;
use tidelog_properties::Fact;
use tidelog_protocol::id::{Index, NodeId, Offset, RaftGroupId, Term, TopicId};

use super::Violation;
use crate::oracle::hooks::{Context, Emitted};

/// The state of a Raft group after an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct State {
    pub(super) digest: u64,
    pub(super) log_start: Offset,
    pub(super) next_offset: Offset,
}

/// The short form that the message of `backup-misrestored` shows.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {:?}, {:?})", self.digest, self.log_start, self.next_offset)
    }
}

/// The first application of an entry.
#[derive(Clone, Copy)]
pub(super) struct Committed {
    pub(super) group: RaftGroupId,
    term: Term,
    at: u64,
    node: NodeId,
    pub(super) state: State,
}

impl Committed {
    /// `verb` completes the phrase "an entry that the backup ...".
    fn fact(&self, verb: &str) -> Fact {
        let group = self.group;
        Fact::broker(self.at, self.node, format!("applies an entry of Raft group {group} that the backup {verb}"))
    }
}

/// The committed entries of one Raft group.
#[derive(Default)]
struct History {
    entries: BTreeMap<Index, Committed>,
    /// When a forced recovery last replaced committed entries.
    replaced_at: Option<u64>,
    /// When a leader began (`true`) or ceased to serve.
    leadership: Vec<(u64, bool)>,
}

impl History {
    /// Records that a replica has applied the entry at `index`, if it is the first to do so.
    fn record(&mut self, index: Index, entry: Committed) {
        // Terms never decrease along a log, so a lower term at or after this index shows a forced recovery.
        if let Some((_, known)) = self.entries.range(index..).next()
            && known.term < entry.term
        {
            self.entries.split_off(&index);
            self.replaced_at = Some(entry.at);
        }
        if let Some((&last_index, last)) = self.entries.last_key_value() {
            // Only the first application shows when an entry was committed.
            if index <= last_index {
                return;
            }
            // A replica of a replaced history may still apply its entries.
            if entry.term < last.term {
                return;
            }
        }
        self.entries.insert(index, entry);
    }
}

/// When a topic has certainly existed.
struct Lifetime {
    name: String,
    since: u64,
    /// The last entry of the controller after which it is known to exist.
    last_index: Index,
}

#[derive(Default)]
pub(super) struct Histories {
    groups: BTreeMap<RaftGroupId, History>,
    topics: BTreeMap<TopicId, Lifetime>,
    /// When the controller was last recovered offline, which may have dropped any of its entries.
    pub(super) controller_recovered_at: Option<u64>,
}

impl Histories {
    pub(super) fn record(&mut self, cx: &Context<'_>, emitted: &Emitted<'_>) {
        match *emitted.event {
            Event::Applied { group, index, term, digest, next_offset, log_start } => {
                let state = State { digest, log_start, next_offset };
                let entry = Committed { group, term, at: cx.now, node: cx.node, state };
                self.groups.entry(group).or_default().record(index, entry);
                if group == RaftGroupId::CONTROLLER
                    && let Some(image) = emitted.broker.inspect().image()
                {
                    for topic in image.topics().values() {
                        let new = || Lifetime { name: topic.name.clone(), since: cx.now, last_index: Index(0) };
                        let lifetime = self.topics.entry(topic.id).or_insert_with(new);
                        lifetime.last_index = lifetime.last_index.max(image.applied());
                    }
                }
            }
            Event::Serving { group, .. } => self.groups.entry(group).or_default().leadership.push((cx.now, true)),
            Event::Deposed { group, .. } => self.groups.entry(group).or_default().leadership.push((cx.now, false)),
            _ => {}
        }
    }

    /// Whether a Raft group has had one serving leader throughout an interval, unless that has crashed.
    pub(super) fn has_one_leader(&self, group: RaftGroupId, from: u64, to: u64) -> bool {
        let last = self.groups.get(&group).and_then(|history| history.leadership.iter().rfind(|(at, _)| *at <= to));
        last.is_some_and(|(at, serves)| *serves && *at < from)
    }

    /// Returns the topics that have existed throughout an interval.
    pub(super) fn topics_during(&self, from: u64, to: u64) -> Vec<(TopicId, &str)> {
        let mut topics = Vec::new();
        for (id, topic) in &self.topics {
            let entries = &self.groups[&RaftGroupId::CONTROLLER].entries;
            let next = entries.range(Index(topic.last_index.0 + 1)..).next();
            let is_known = self.controller_recovered_at.is_none_or(|at| at < topic.since);
            if is_known && topic.since < from && next.is_none_or(|(_, entry)| entry.at > to) {
                topics.push((*id, topic.name.as_str()));
            }
        }
        topics
    }

    /// Looks up the cut of a backup whose command began at the time `started`.
    pub(super) fn cut(&self, backup: &Backup, started: u64) -> Cut {
        let mut cut = Cut::default();
        for (group, index) in backup.indexes() {
            let history = &self.groups[&group];
            // The entries of a history that a forced recovery has replaced since are no longer known.
            if history.replaced_at.is_some_and(|at| at >= started) {
                continue;
            }
            cut.inside.extend(history.entries.get(&index));
            cut.outside.extend(history.entries.get(&Index(index.0 + 1)));
        }
        cut
    }
}

/// The entries on both sides of a backup's cut. Each list has at most one entry of each Raft group.
#[derive(Default)]
pub(super) struct Cut {
    /// The last entries that the backup has.
    pub(super) inside: Vec<Committed>,
    /// The first entries that it lacks.
    outside: Vec<Committed>,
}

impl Cut {
    /// Returns the last instant at which exactly the backup's entries were committed, unless there was none.
    pub(super) fn last_instant(&self) -> Option<u64> {
        let Some(first_outside) = self.outside.iter().map(|entry| entry.at).min() else { return Some(u64::MAX) };
        self.inside.iter().all(|entry| entry.at < first_outside).then(|| first_outside - 1)
    }

    /// Checks that at some instant from `started` on, the committed entries were exactly those of the backup.
    pub(super) fn check(&self, backup: &Backup, started: u64) -> Result<(), Violation> {
        // A backup that lacks no known entry matches the present instant.
        let Some(first_outside) = self.outside.iter().min_by_key(|entry| entry.at) else { return Ok(()) };
        let last_inside = self.inside.iter().max_by_key(|entry| entry.at);
        let earliest_instant = match last_inside {
            Some(entry) => entry.at.max(started),
            None => started,
        };
        if first_outside.at >= earliest_instant {
            return Ok(());
        }

        let mut facts = vec![Fact::new(started, "The backup begins"), first_outside.fact("lacks")];
        if let Some(entry) = last_inside {
            facts.push(entry.fact("has"));
        }
        let observed = format!("backup {} matches no instant of its command", backup.id);
        Err(Violation { rule: "backup-torn", observed, facts })
    }
}
