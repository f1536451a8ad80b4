//! Counts what share groups do with the records of the partitions that this broker leads.

use crate::partition::share::{AcknowledgeType, Changes, OperationKind};

/// Statistics on the share groups that read from a broker. The counters start at zero when the broker starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SharePartitionMetrics {
    /// The number of share sessions.
    pub sessions: u64,
    /// The number of pairs of a share group and a partition that this broker leads.
    pub partitions: u64,
    /// The number of records that members hold in those partitions.
    pub acquired_records: u64,
    /// The number of deliveries of records.
    pub delivered: u64,
    /// The number of those that were not a record's first delivery.
    pub redelivered: u64,
    /// The number of records that were accepted.
    pub accepted: u64,
    /// The number of records that were released, by their member or at the end of its session.
    pub released: u64,
    /// The number of records that were rejected.
    pub rejected: u64,
    /// The number of records whose lock was renewed.
    pub renewed: u64,
    /// The number of records whose lock expired.
    pub lock_expiries: u64,
    /// The number of records that were archived because they reached the delivery limit.
    pub delivery_limit_reached: u64,
    /// The number of records that wait for their dead letters in the partitions that this broker leads.
    pub dead_letters_pending: u64,
    /// The number of dead letters that were written as configured.
    pub dead_letters_written: u64,
    /// The number that were written without the configured copy of their record, which was too large or gone.
    pub dead_letters_incomplete: u64,
    /// The number of records that lost their pending dead letter to a change of their group's configs or offsets.
    pub dead_letters_dropped: u64,
    /// The number of failed attempts to write dead letters.
    pub dead_letter_errors: u64,
}

impl SharePartitionMetrics {
    /// Counts an operation that this broker proposed and has applied.
    pub(super) fn count(&mut self, kind: &OperationKind, changes: &Changes) {
        match kind {
            OperationKind::Acknowledge { ranges, .. } => {
                self.released += changes.released;
                for (range, kind) in ranges {
                    match kind {
                        AcknowledgeType::Accept => self.accepted += range.len(),
                        AcknowledgeType::Reject => self.rejected += range.len(),
                        AcknowledgeType::Renew => self.renewed += range.len(),
                        AcknowledgeType::Gap | AcknowledgeType::Release => {}
                    }
                }
            }
            OperationKind::Release { .. } => self.released += changes.released,
            OperationKind::ExpireLocks { .. } => self.lock_expiries += changes.released,
            _ => {}
        }
    }
}
