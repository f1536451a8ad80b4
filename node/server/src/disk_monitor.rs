//! Measures the data directory's disk: how long syncs take, and how much space is free.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tidelog_core::disk::{DiskResult, DiskSpace};
use tidelog_core::effect::Input;
use tidelog_core::id::{FileKind, OpId};

use crate::disk::Report;
use crate::host::{disk_space, run_blocking};
use crate::inbox::{Inbox, Message};
use crate::metrics::SyncDurations;

/// How often the node measures the free disk space.
pub const DISK_SPACE_INTERVAL: Duration = Duration::from_secs(2);

/// Passes the results of disk operations to the driver, and the durations of syncs to the metrics.
#[derive(Clone, Debug)]
pub(crate) struct TimedReport {
    pub(crate) inbox: Inbox,
    pub(crate) durations: Arc<SyncDurations>,
}

impl Report for TimedReport {
    fn done(&self, op: OpId, result: DiskResult) {
        self.inbox.done(op, result);
    }

    fn panicked(&self, thread: &'static str) {
        self.inbox.panicked(thread);
    }

    fn synced(&self, kind: FileKind, duration: Duration) {
        let histogram = if kind == FileKind::Journal { &self.durations.journal } else { &self.durations.segments };
        histogram.observe(duration);
    }
}

/// Reports the disk space to the broker at once, and returns a task that reports every later change.
pub(crate) fn report_disk_space(directory: &Path, inbox: Inbox) -> impl Future<Output = ()> + use<> {
    let mut reported = None;
    let mut report = move |space: Option<DiskSpace>| {
        if let Some(space) = space.filter(|space| reported != Some(*space)) {
            reported = Some(space);
            inbox.send(Message::Input(Input::DiskSpace(space)));
        }
    };
    report(disk_space(directory));
    let directory = PathBuf::from(directory);
    async move {
        loop {
            tokio::time::sleep(DISK_SPACE_INTERVAL).await;
            let directory = directory.clone();
            report(run_blocking(move || disk_space(&directory)).await);
        }
    }
}
