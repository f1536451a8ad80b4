//! Counts the records that clients write and read through this broker.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::id::RaftGroupId;
use crate::kafka::batch::Header;

/// The record batches that clients have written and read through one broker since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Traffic {
    /// The size of the batches that this broker appended as leader.
    pub bytes_in: u64,
    /// The number of records in those batches.
    pub records_in: u64,
    /// The size of the batches in Fetch responses.
    pub bytes_out: u64,
    /// The number of records in those batches.
    pub records_out: u64,
}

impl Traffic {
    pub(crate) fn add(&mut self, more: Self) {
        self.bytes_in = self.bytes_in.wrapping_add(more.bytes_in);
        self.records_in = self.records_in.wrapping_add(more.records_in);
        self.bytes_out = self.bytes_out.wrapping_add(more.bytes_out);
        self.records_out = self.records_out.wrapping_add(more.records_out);
    }
}

/// The traffic of each partition that has had any, and of the whole broker.
#[derive(Debug, Default)]
pub(crate) struct TrafficCounters {
    partitions: BTreeMap<RaftGroupId, Traffic>,
    /// Includes deleted partitions, so it never decreases.
    pub(crate) total: Traffic,
}

impl TrafficCounters {
    pub(crate) fn of(&self, group: RaftGroupId) -> Traffic {
        self.partitions.get(&group).copied().unwrap_or_default()
    }

    /// Counts a batch that a producer appended.
    pub(crate) fn appended(&mut self, group: RaftGroupId, bytes: u32, records: u32) {
        self.add(group, Traffic { bytes_in: bytes.into(), records_in: records.into(), ..Traffic::default() });
    }

    /// Counts the batches of a Fetch response. A batch may span slices, but its header must not.
    pub(super) fn fetched(&mut self, group: RaftGroupId, slices: &[Bytes]) {
        let mut traffic = Traffic::default();
        // The position of the next header, relative to the current slice.
        let mut at = 0;
        for slice in slices {
            while let Some(header) = slice.get(at..).and_then(|rest| Header::read(rest).ok()) {
                traffic.records_out += u64::from(header.record_count.unsigned_abs());
                at += header.total_bytes();
            }
            at = at.saturating_sub(slice.len());
            traffic.bytes_out += slice.len() as u64;
        }
        if traffic.bytes_out > 0 {
            self.add(group, traffic);
        }
    }

    /// Drops the counters of a deleted partition.
    pub(crate) fn remove(&mut self, group: RaftGroupId) {
        self.partitions.remove(&group);
    }

    fn add(&mut self, group: RaftGroupId, traffic: Traffic) {
        self.partitions.entry(group).or_default().add(traffic);
        self.total.add(traffic);
    }
}
