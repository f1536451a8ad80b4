//! Keeps the files of a deleted topic readable while a backup has pins on them.
//!
//! The replica itself is removed at once. Only its retirement waits, so a crash leaves orphans that the next start removes.

use std::collections::BTreeMap;

use super::backup::BackupPin;
use super::set::Retiring;
use super::{Part, Replica, Replicas};
use crate::id::RaftGroupId;
use crate::log::{self, Log};

/// What is left of a replica that was deleted while it was pinned.
#[derive(Debug)]
pub(super) struct DeletedLog {
    /// Has no segments, but reads the pinned files, and keeps their batches in bulk files from being freed.
    pub(super) log: Log,
    pub(super) pins: Vec<BackupPin>,
    /// The retirement that follows the last pin.
    pub(super) retiring: Retiring,
}

pub(super) type DeletedLogs = BTreeMap<RaftGroupId, DeletedLog>;

impl DeletedLog {
    /// Takes the pins of a replica, and returns them with the log that serves them, if it has any.
    pub(super) fn take_pins(replica: &mut Replica) -> Option<(Vec<BackupPin>, Log)> {
        if replica.backup_pins.is_empty() || !replica.machine.log.is_usable() {
            return None;
        }
        let pins = std::mem::take(&mut replica.backup_pins);
        let log = log::reader_of(&replica.machine.log, pins.iter().map(|pin| &pin.snapshot));
        Some((pins, log))
    }

    /// Returns whether a disk operation is its own, and not one that the replica has left in flight.
    pub(super) fn has_issued(&self, part: Part, tag: u64) -> bool {
        part == Part::Log && self.log.purpose_of(tag).is_some()
    }
}

/// Ends the selected pins, and retires the logs that have none left. Returns whether there were any.
pub(super) fn release(replicas: &mut Replicas, selects: impl Fn(&BackupPin) -> bool) -> bool {
    let mut has_released = false;
    for deleted in replicas.deleted_logs.values_mut() {
        for pin in deleted.pins.extract_if(.., |pin| selects(pin)) {
            deleted.log.unpin_snapshot(&pin.snapshot);
            has_released = true;
        }
    }
    for (group, mut deleted) in replicas.deleted_logs.extract_if(.., |_, deleted| deleted.pins.is_empty()) {
        replicas.reclaimer.remove_log(&mut deleted.log);
        replicas.retiring.insert(group, deleted.retiring);
    }
    has_released
}
