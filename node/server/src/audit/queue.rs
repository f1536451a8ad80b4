//! Collects entries between two writes, and merges repeats.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::SystemTime;

use super::entry::{Entry, Kind};

/// The entries that have not been written yet.
#[derive(Debug, Default)]
pub(crate) struct AuditQueue(Mutex<Batch>);

#[derive(Debug, Default)]
pub(super) struct Batch {
    /// In the order of their first occurrence.
    pub(super) lines: Vec<Line>,
    /// The number of events that did not fit.
    pub(super) dropped: u64,
    /// The position in `lines` of each entry that may be merged.
    positions: BTreeMap<Entry, usize>,
    lines_by_kind: BTreeMap<Kind, usize>,
}

#[derive(Debug)]
pub(super) struct Line {
    pub(super) time: SystemTime,
    pub(super) entry: Entry,
    pub(super) count: u64,
}

const fn lines_max(kind: Kind) -> usize {
    match kind {
        Kind::LoginFailed | Kind::Denied => 1_000,
        Kind::Login => 10_000,
        Kind::Change => 50_000,
    }
}

impl AuditQueue {
    /// Never waits for the disk.
    pub(crate) fn record(&self, entry: Entry) {
        let batch = &mut *self.0.lock().expect("the lock is not poisoned");
        let lines = batch.lines_by_kind.entry(entry.event).or_default();
        if let Some(&position) = batch.positions.get(&entry) {
            batch.lines[position].count += 1;
        } else if *lines == lines_max(entry.event) {
            batch.dropped += 1;
        } else {
            *lines += 1;
            // Merging changes would lose their order.
            if entry.event != Kind::Change {
                batch.positions.insert(entry.clone(), batch.lines.len());
            }
            batch.lines.push(Line { time: SystemTime::now(), entry, count: 1 });
        }
    }

    pub(super) fn take(&self) -> Batch {
        std::mem::take(&mut self.0.lock().expect("the lock is not poisoned"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_failures_is_merged_and_bounded_and_displaces_no_login() {
        let queue = AuditQueue::default();
        let login = |user: usize| Entry::login("A", [127, 0, 0, 1].into(), &user.to_string(), "PLAIN");
        for user in (0..1_005).chain([0, 0]) {
            queue.record(login(user).failed("wrong password"));
        }
        queue.record(login(0));
        let batch = queue.take();
        assert_eq!((batch.lines.len(), batch.lines[0].count, batch.dropped), (1_001, 3, 5));
        assert_eq!(batch.lines[1_000].entry, login(0));
        assert!(queue.take().lines.is_empty());
    }
}
