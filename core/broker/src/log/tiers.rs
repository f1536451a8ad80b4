//! Measures the tiers of a log, for metrics and for clients.

use super::Log;
use crate::id::Offset;
use crate::time::Timestamp;

/// The remote segments of a log, and the sealed local ones that are not uploaded.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct TierSizes {
    pub(crate) remote_bytes: u64,
    pub(crate) remote_segments: u64,
    pub(crate) pending_bytes: u64,
    /// The time of the last append to the first segment that is not uploaded.
    pub(crate) pending_since: Option<Timestamp>,
}

impl Log {
    fn upload_start(&self) -> Offset {
        self.remote.end().unwrap_or(self.log_start)
    }

    pub(crate) fn tier_sizes(&self) -> TierSizes {
        let mut sizes = TierSizes::default();
        for segment in self.remote.above(self.log_start).filter(|segment| !segment.is_lost()) {
            sizes.remote_bytes += segment.bytes;
            sizes.remote_segments += 1;
        }
        for extent in self.extents().filter(|extent| extent.sealed && extent.end > self.upload_start()) {
            sizes.pending_bytes += extent.bytes;
            sizes.pending_since = sizes.pending_since.or(extent.appended);
        }
        sizes
    }

    /// Returns the start and the end of the offsets that a tiered log has in neither tier, if there are any.
    pub(crate) fn gap_between_tiers(&self) -> Option<(Offset, Offset)> {
        Some((self.upload_start(), self.first_kept())).filter(|(start, end)| start < end)
    }

    /// Returns the leader epoch of the record at `offset`, or of the next one to be appended.
    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<i32> {
        self.epochs.at(offset)
    }
}
