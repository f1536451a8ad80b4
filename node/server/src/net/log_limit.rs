//! Limits how often clients can make the node log.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

/// The shortest interval between two lines with the same reason.
const INTERVAL: Duration = Duration::from_secs(10);
/// The most reasons that are logged in one interval. A reason can contain a client's numbers.
const REASONS_MAX: usize = 32;

/// For each reason, when it was last logged and how often it has occurred since.
#[derive(Default)]
pub(super) struct LogLimit(Mutex<BTreeMap<String, (Instant, u64)>>);

impl LogLimit {
    /// Counts an occurrence. If a line is due, returns the number of occurrences since the previous line.
    pub(super) fn due(&self, reason: &str) -> Option<u64> {
        let now = Instant::now();
        let mut recent = self.0.lock().expect("the lock is not poisoned");
        if let Some(entry) = recent.get_mut(reason) {
            entry.1 += 1;
            return (now >= entry.0 + INTERVAL).then(|| std::mem::replace(entry, (now, 0)).1);
        }
        if recent.len() == REASONS_MAX {
            recent.retain(|_, (logged, _)| now < *logged + INTERVAL);
        }
        (recent.len() < REASONS_MAX).then(|| {
            recent.insert(reason.to_owned(), (now, 0));
            1
        })
    }
}
