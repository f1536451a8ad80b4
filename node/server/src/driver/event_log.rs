//! Writes the broker's events to the node's log.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use tidelog_broker::event::Event;
use tidelog_protocol::id::{NodeId, Offset, RaftGroupId, Term};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_service::{debug, info, trace, warn};
use tidelog_text::escape;

use super::Machine;
use super::leader_changes::{Change, LeaderChanges, Summary};
use crate::audit::{AuditQueue, Entry};
use crate::error::disk_full_message;
use crate::host::free_bytes;

/// The shortest interval between two warnings with the same text.
const NOTE_REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The most distinct notes tracked for rate limiting.
const NOTES_MAX: usize = 64;

/// The state needed to log events without flooding the log.
#[derive(Debug)]
pub(super) struct EventLog {
    node: NodeId,
    /// The data directory, for disk-full warnings. `None` on a simulated disk.
    pub(super) directory: Option<PathBuf>,
    pub(super) audit: Option<Arc<AuditQueue>>,
    /// For each note, when it was last logged and how often it has occurred since.
    recent_notes: BTreeMap<String, (Instant, u64)>,
    leader_changes: LeaderChanges,
}

impl EventLog {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            directory: None,
            audit: None,
            recent_notes: BTreeMap::new(),
            leader_changes: LeaderChanges::default(),
        }
    }

    /// Counts an occurrence of `note`. If a warning is due, returns the number of occurrences since the previous one.
    fn note_due(&mut self, now: Instant, note: &str) -> Option<u64> {
        if self.recent_notes.len() >= NOTES_MAX {
            self.recent_notes.clear();
        }
        match self.recent_notes.get_mut(note) {
            Some((at, count)) => {
                *count += 1;
                if now.since(*at) < NOTE_REPEAT_INTERVAL {
                    return None;
                }
                *at = now;
                Some(std::mem::take(count))
            }
            None => {
                self.recent_notes.insert(note.to_owned(), (now, 0));
                Some(1)
            }
        }
    }

    /// Logs the events of one step, and the summary of leader changes if one is due. Call this after every step.
    pub(super) fn log_step(&mut self, events: impl Iterator<Item = Event>, now: Instant, machine: &dyn Machine) {
        if let Some(summary) = self.leader_changes.poll(now) {
            info!("{}", summary_line(self.node, summary));
        }
        for event in events {
            self.log(event, now, machine);
        }
    }

    /// Logs the pending summary of leader changes. Call this when the broker stops.
    pub(super) fn flush(&mut self) {
        if let Some(summary) = self.leader_changes.flush() {
            info!("{}", summary_line(self.node, summary));
        }
    }

    /// Events that matter to operators are logged at warn or info level, the rest at debug or trace level.
    fn log(&mut self, event: Event, now: Instant, machine: &dyn Machine) {
        match event {
            Event::Note(note) => match self.note_due(now, &note) {
                Some(1) => warn!("{}", escape(&note)),
                Some(times) => warn!(times, "{}", escape(&note)),
                None => debug!("{}", escape(&note)),
            },
            Event::NoRoom { needed, starting } => {
                let directory = self.directory.as_deref();
                warn!("{}", disk_full_message(directory, needed, directory.and_then(free_bytes), starting));
            }
            Event::Audit(record) => {
                if let Some(audit) = &self.audit {
                    audit.record(Entry::request(&record));
                }
            }
            Event::LevelRaised { level } => {
                info!("cluster upgraded to feature level {level}; releases that do not support it can no longer join")
            }
            Event::Progress(text) => info!("{}", escape(&text)),
            Event::MemberRemoved { group, member, missed, .. } => {
                info!(group = %escape(&group), member = %escape(&member), "removed a consumer group member: {missed}")
            }
            Event::DeliveryLimitReached { group, partition, offsets } => warn!(
                group = %escape(&group),
                partition = %group_name(partition, machine),
                offsets = %offset_list(&offsets),
                "archived records that reached the delivery limit of a share group"
            ),
            Event::DeadLetterWarning { group, partition, message } => {
                warn!(group = %escape(&group), partition = %group_name(partition, machine), "{}", escape(&message))
            }
            Event::Chartered { cluster, replica, level, .. } if replica.0 > 0 => {
                info!(%cluster, feature_level = %level, "joined the cluster")
            }
            Event::Chartered { cluster, .. } => {
                info!(%cluster, "found the cluster, and waits to be admitted; a known node id needs `tidelog cluster admit`")
            }
            Event::Started => info!("recovery complete"),
            Event::Elected { group, term } => self.log_leader_change(now, group, term, Change::Elected, machine),
            Event::Deposed { group, term } => self.log_leader_change(now, group, term, Change::SteppedDown, machine),
            // The macros evaluate their arguments only if the level is enabled, so the name lookups are normally free.
            Event::Serving { group, .. }
            | Event::Configured { group, .. }
            | Event::Recovered { group, .. }
            | Event::Checkpointed { group, .. }
            | Event::Truncated { group, .. }
            | Event::Installing { group, .. }
            | Event::Installed { group, .. }
            | Event::Healed { group, .. } => debug!(?event, "{}", group_name(group, machine)),
            Event::Appended { group, .. }
            | Event::Persisted { group, .. }
            | Event::HardStatePersisted { group, .. }
            | Event::Applied { group, .. }
            | Event::Judged { group, .. } => trace!(?event, "{}", group_name(group, machine)),
            Event::Placement(_) => debug!(?event),
            Event::MembershipChanged(_) | Event::Commanded { .. } | Event::Sometimes(_) | Event::Committing(_) => {
                trace!(?event)
            }
        }
    }

    fn log_leader_change(
        &mut self,
        now: Instant,
        group: RaftGroupId,
        term: Term,
        change: Change,
        machine: &dyn Machine,
    ) {
        if self.leader_changes.admit(now, group, change) {
            info!("{}", leader_line(self.node, group, term, change, machine));
        } else {
            debug!("{}", leader_line(self.node, group, term, change, machine));
        }
    }
}

/// Names a Raft group for operators. Falls back to its number if the broker's metadata has no partition for it.
fn group_name(group: RaftGroupId, machine: &dyn Machine) -> String {
    if group == RaftGroupId::CONTROLLER {
        return "the metadata Raft group".to_owned();
    }
    machine.partition_name(group).unwrap_or_else(|| format!("Raft group {group}"))
}

/// Formats ranges as in `3,7-9`.
fn offset_list(ranges: &[RangeInclusive<Offset>]) -> String {
    let text = |range: &RangeInclusive<Offset>| {
        if range.start() == range.end() {
            range.start().to_string()
        } else {
            format!("{}-{}", range.start(), range.end())
        }
    };
    ranges.iter().map(text).collect::<Vec<_>>().join(",")
}

fn leader_line(node: NodeId, group: RaftGroupId, term: Term, change: Change, machine: &dyn Machine) -> String {
    let name = group_name(group, machine);
    // The leader epoch that clients see for a partition is the term of its Raft group.
    let unit = if group == RaftGroupId::CONTROLLER { "term" } else { "leader epoch" };
    match change {
        Change::Elected => format!("broker {node} is the new leader of {name} ({unit} {term})"),
        Change::SteppedDown => format!("broker {node} is no longer the leader of {name} ({unit} {term})"),
    }
}

fn summary_line(node: NodeId, Summary { elected, stepped_down }: Summary) -> String {
    let total = elected + stepped_down;
    format!(
        "further partition leader changes on broker {node}: {total} ({elected} elected, {stepped_down} stepped down); \
         they are listed at debug level"
    )
}

#[cfg(test)]
mod tests {
    use tidelog_broker::broker::Status;
    use tidelog_broker::effect::{Effects, Input};
    use tidelog_protocol::time::Now;

    use super::*;

    const ORDERS: RaftGroupId = RaftGroupId(5_242_880);

    /// A broker whose metadata has one partition, `orders-0`.
    struct OnePartition;

    impl Machine for OnePartition {
        fn step(&mut self, _: Now, _: Input, _: &mut Effects) {}

        fn status(&self) -> Status {
            Status::default()
        }

        fn accepts_clients(&self) -> bool {
            true
        }

        fn partition_name(&self, group: RaftGroupId) -> Option<String> {
            (group == ORDERS).then(|| "orders-0".to_owned())
        }
    }

    #[test]
    fn leader_change_names_the_partition_the_broker_and_the_epoch() {
        let line = |group, change| leader_line(NodeId(2), group, Term(7), change, &OnePartition);
        assert_eq!(line(ORDERS, Change::Elected), "broker 2 is the new leader of orders-0 (leader epoch 7)");
        assert_eq!(line(ORDERS, Change::SteppedDown), "broker 2 is no longer the leader of orders-0 (leader epoch 7)");
        assert_eq!(
            line(RaftGroupId::CONTROLLER, Change::Elected),
            "broker 2 is the new leader of the metadata Raft group (term 7)"
        );
    }

    #[test]
    fn group_without_a_known_partition_is_named_by_number() {
        assert_eq!(group_name(RaftGroupId(9), &OnePartition), "Raft group 9");
    }

    #[test]
    fn suppressed_changes_are_counted_until_a_later_step_logs_the_summary() {
        let at = |secs| Instant::default() + Duration::from_secs(secs);
        let after_burst = || {
            let mut event_log = EventLog::new(NodeId(2));
            let elected = (1..=1_000).map(|group| Event::Elected { group: RaftGroupId(group), term: Term(1) });
            let deposed = Event::Deposed { group: ORDERS, term: Term(2) };
            event_log.log_step(elected.chain([deposed]), at(1), &OnePartition);
            event_log
        };
        let summary = after_burst().leader_changes.flush().expect("changes were suppressed");
        assert!(summary_line(NodeId(2), summary).contains("broker 2: 991 (990 elected, 1 stepped down)"));

        let mut event_log = after_burst();
        event_log.log_step(std::iter::empty(), at(11), &OnePartition);
        assert_eq!(event_log.leader_changes.flush(), None, "a step without events logs the summary");
    }

    #[test]
    fn repeated_note_is_rate_limited_and_counted() {
        let mut event_log = EventLog::new(NodeId(1));
        let at = |secs| Instant::default() + Duration::from_secs(secs);
        assert_eq!(event_log.note_due(at(1), "full"), Some(1));
        assert_eq!(event_log.note_due(at(2), "full"), None);
        assert_eq!(event_log.note_due(at(2), "foreign"), Some(1));
        assert_eq!(event_log.note_due(at(3), "full"), None);
        assert_eq!(event_log.note_due(at(11), "full"), Some(3));
        assert_eq!(event_log.note_due(at(12), "full"), None);
        for number in 0..NOTES_MAX as u64 * 3 {
            event_log.note_due(at(12), &number.to_string());
            assert!(event_log.recent_notes.len() <= NOTES_MAX);
        }
    }
}
