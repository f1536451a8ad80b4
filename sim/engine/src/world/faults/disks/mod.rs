//! The faults that are aimed at single disk operations: [`holds`] and [`damage`].
//!
//! A fault that chose among all operations alike would nearly always hit a journal write. These choose per [`Kind`] of
//! operation, so the read of an extent map is hit as often as that write.

mod damage;
mod holds;

use std::fmt;

use tidelog_broker::broker::{Inspection, Work};
use tidelog_broker::disk::DiskCommand;
use tidelog_protocol::id::{FileId, FileKind};
use tidelog_protocol::rng::Rng;

use crate::random::streams;
use crate::scenario::{DiskFaultSpec, Scenario};

/// The action and the purpose of an operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Kind {
    action: &'static str,
    object: &'static str,
    purpose: &'static str,
    /// Whether retention or compaction has removed records from the operation's log, and so is likely to do so again.
    shrinks: bool,
}

const READ: &str = "read";

impl Kind {
    fn new(action: &'static str, object: &'static str, work: Work, broker: Inspection<'_>) -> Self {
        let versions = work.group.and_then(|group| broker.versions(group));
        let shrinks = versions.is_some_and(|it| it.log_start.0 > 0 || it.compacted_to.0 > 0);
        Self { action, object, purpose: work.purpose, shrinks }
    }

    fn of(command: &DiskCommand, work: Work, broker: Inspection<'_>) -> Self {
        let (action, object) = match command {
            DiskCommand::List => ("listing", "the files"),
            DiskCommand::Read { file, at: 1.., .. } if file.kind() == FileKind::SegmentIndex => (READ, "an extent map"),
            DiskCommand::Read { file, .. } => (READ, name_of(*file)),
            DiskCommand::ReadRanges { .. } => (READ, "a segment in bulk files"),
            DiskCommand::Write { file, .. } => ("write", name_of(*file)),
            DiskCommand::Sync { .. } => ("sync", "files"),
            DiskCommand::Allocate { file, .. } => ("allocation", name_of(*file)),
            DiskCommand::Truncate { file, .. } => ("truncation", name_of(*file)),
            DiskCommand::Remove { file } => ("removal", name_of(*file)),
            DiskCommand::Discard { .. } => ("removal", "ranges of a bulk file"),
        };
        Self::new(action, object, work, broker)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} of {} for {}", self.action, self.object, self.purpose)
    }
}

fn name_of(file: FileId) -> &'static str {
    match file.kind() {
        _ if file.is_bulk() => "a bulk file",
        FileKind::Journal => "a journal file",
        FileKind::Segment => "a segment",
        FileKind::SegmentIndex => "an index",
        FileKind::State => "a state blob",
        FileKind::Formation => "a formation file",
    }
}

/// The state of both faults.
#[derive(Debug)]
pub(crate) struct DiskFaults {
    spec: DiskFaultSpec,
    pub(crate) rng: Rng,
    pub(crate) holds: holds::Holds,
    damage: damage::DamagedReads,
}

impl DiskFaults {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        Self {
            spec: scenario.variations.disk_faults.unwrap_or_default(),
            rng: Rng::stream(scenario.seed, &[streams::AIMED_FAULTS, 1]),
            holds: holds::Holds::default(),
            damage: damage::DamagedReads::default(),
        }
    }
}
