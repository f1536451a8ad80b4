//! Writes the broker's events to the node's log.

use std::collections::BTreeMap;
use std::path::PathBuf;

use tidelog_core::event::Event;
use tidelog_core::time::{Duration, Instant};
use tracing::{debug, info, trace, warn};

use crate::error::disk_full_message;
use crate::host::free_bytes;

/// The shortest interval between two warnings with the same text.
const NOTE_REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The most distinct notes tracked for rate limiting.
const NOTES_MAX: usize = 64;

/// The state needed to log events without flooding the log.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    /// The data directory, for disk-full warnings. `None` on a simulated disk.
    pub(super) directory: Option<PathBuf>,
    /// For each note, when it was last logged and how often it has occurred since.
    recent_notes: BTreeMap<String, (Instant, u64)>,
}

impl EventLog {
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
}

/// Logs an event. Events that matter to operators are logged at warn or info level, the rest at debug or trace level.
pub(super) fn log(event: Event, now: Instant, event_log: &mut EventLog) {
    match event {
        Event::Note(note) => match event_log.note_due(now, &note) {
            Some(1) => warn!("{note}"),
            Some(times) => warn!(times, "{note}"),
            None => debug!("{note}"),
        },
        Event::NoRoom { needed, starting } => {
            let directory = event_log.directory.as_deref();
            warn!("{}", disk_full_message(directory, needed, directory.and_then(free_bytes), starting));
        }
        Event::LevelRaised { level } => {
            info!("cluster upgraded to feature level {level}; releases that do not support it can no longer join")
        }
        Event::Progress(text) => info!("{text}"),
        Event::MemberRemoved { group, member, missed, .. } => {
            info!(%group, %member, "removed a consumer group member: {missed}")
        }
        Event::Chartered { cluster, replica, level, .. } if replica.0 > 0 => {
            info!(%cluster, feature_level = %level, "joined the cluster")
        }
        Event::Chartered { cluster, .. } => {
            info!(%cluster, "joined the cluster as an observer; run `tidelog cluster admit` to let this broker hold replicas")
        }
        Event::Started => info!("recovery complete"),
        Event::Elected { .. }
        | Event::Serving { .. }
        | Event::Deposed { .. }
        | Event::Configured { .. }
        | Event::Recovered { .. }
        | Event::Checkpointed { .. }
        | Event::Installing { .. }
        | Event::Installed { .. }
        | Event::Healed { .. } => debug!(?event),
        Event::Appended { .. }
        | Event::Persisted { .. }
        | Event::HardStatePersisted { .. }
        | Event::Applied { .. }
        | Event::Judged { .. }
        | Event::Commanded { .. }
        | Event::Sometimes(_) => trace!(?event),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_note_is_rate_limited_and_counted() {
        let mut event_log = EventLog::default();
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
