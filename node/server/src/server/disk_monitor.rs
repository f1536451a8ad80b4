//! Measures the data directory's disk: how long syncs take, and how much space is free.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidelog_broker::disk::{DiskResult, DiskSpace};
use tidelog_broker::effect::Input;
use tidelog_protocol::id::{FileKind, OpId};

use crate::disk::Report;
use crate::disk::space::fill_ballast;
use crate::host::{disk_space, run_blocking};
use crate::inbox::Inbox;
use crate::metrics::SyncDurations;

/// How often the node measures the free disk space.
pub const DISK_SPACE_INTERVAL: Duration = Duration::from_secs(2);

/// Passes the results of disk operations and the free space to the driver, and the durations of syncs to the metrics.
#[derive(Clone, Debug)]
pub(crate) struct TimedReport {
    pub(crate) inbox: Inbox,
    pub(crate) durations: Arc<SyncDurations>,
    pub(crate) space: Arc<SpaceMonitor>,
}

impl Report for TimedReport {
    fn done(&self, op: OpId, result: DiskResult) {
        self.inbox.done(op, result);
    }

    fn small_block_done(&self, op: OpId, result: DiskResult) {
        self.inbox.small_block_done(op, result);
    }

    fn panicked(&self, thread: &'static str) {
        self.inbox.panicked(thread);
    }

    fn synced(&self, kind: FileKind, duration: Duration) {
        let histogram = if kind == FileKind::Journal { &self.durations.journal } else { &self.durations.segments };
        histogram.observe(duration);
    }

    fn space_changed(&self) {
        self.space.measure();
    }
}

/// Measures the disk space, and reports each change to the broker.
#[derive(Debug)]
pub(crate) struct SpaceMonitor {
    directory: PathBuf,
    inbox: Inbox,
    /// Locked during a measurement, so that the reports arrive in order.
    reported: Mutex<Option<DiskSpace>>,
}

impl SpaceMonitor {
    /// Creates the monitor, and sends the first report.
    pub(crate) fn new(directory: &Path, inbox: Inbox) -> Arc<Self> {
        let monitor = Arc::new(Self { directory: directory.to_owned(), inbox, reported: Mutex::default() });
        monitor.measure();
        monitor
    }

    fn measure(&self) -> Option<DiskSpace> {
        let mut reported = self.reported.lock().expect("the lock is not poisoned");
        let space = disk_space(&self.directory)?;
        if reported.replace(space) != Some(space) {
            self.inbox.input(Input::DiskSpace(space));
        }
        Some(space)
    }

    /// Notices the changes that other programs make, and refills the ballast when there is space for it.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(DISK_SPACE_INTERVAL).await;
            let monitor = Arc::clone(&self);
            // After a failure, the next round tries again.
            run_blocking(move || fill_ballast(&monitor.directory, monitor.measure()?.usable_bytes).ok()).await;
        }
    }
}
