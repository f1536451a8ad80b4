//! What a broker's tasks need from the [counter](super::counter), and what it has done for them.

use crate::time::Instant;

/// Rounds are numbered as they begin. A task waits for one that begins after the task.
#[derive(Default, Debug)]
pub(super) struct Rounds {
    /// Whether the feature level has a counter.
    pub(super) is_enabled: bool,
    begun: u64,
    /// The latest round for which a task waits.
    pub(super) wanted: u64,
    /// The latest round that has raised the counter.
    pub(super) counted: u64,
    /// The latest round that has only compared the counter, because the store accepts no objects.
    pub(super) compared: u64,
    /// The time of the first upload since the latest round began.
    pub(super) uploaded_at: Option<Instant>,
    /// Whether an upload waits until the cluster has recorded that it has any.
    pub(super) awaits_first_upload: bool,
}

impl Rounds {
    /// Requests another round, and returns its number. Without a counter, it returns one that has ended.
    pub(super) fn request(&mut self) -> u64 {
        if self.is_enabled {
            self.wanted = self.begun + 1;
        }
        self.wanted
    }

    pub(super) fn begin(&mut self) -> u64 {
        self.begun += 1;
        self.begun
    }
}
