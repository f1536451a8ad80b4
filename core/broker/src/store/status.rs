//! What a broker reports about its object store and its tiered partitions.

use crate::time::Duration;

/// What a broker knows about its object store. It uploads and deletes only while the store is [`Self::Usable`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub enum StoreHealth {
    /// It has no store.
    #[default]
    Absent,
    /// It has not tried to read the cluster's marker yet. It never does below feature level 13.
    Unchecked,
    /// Its last request for the marker failed.
    Unreachable,
    /// Its store lacks the marker, so it is not the cluster's.
    MarkerMissing,
    /// It has read the marker.
    Usable,
}

impl StoreHealth {
    /// Returns `absent`, `unchecked`, `unreachable`, `marker missing` or `usable`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Absent => "absent",
            Self::Unchecked => "unchecked",
            Self::Unreachable => "unreachable",
            Self::MarkerMissing => "marker missing",
            Self::Usable => "usable",
        }
    }

    /// Returns whether the broker cannot serve remote records until an operator changes its settings or its store.
    pub(crate) fn is_lacking(self) -> bool {
        matches!(self, Self::Absent | Self::MarkerMissing)
    }
}

/// The state of a broker's object store.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct StoreStatus {
    /// Whether the broker can use it.
    pub health: StoreHealth,
    /// The age and the reason of the last failed request. It is dropped after an hour if the store is usable.
    pub last_error: Option<(Duration, String)>,
}

/// A broker's use of its object store. The counters start at zero in each incarnation.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct StoreMetrics {
    /// The state of the store.
    pub status: StoreStatus,
    /// The number of requests to store an object.
    pub puts: u64,
    /// The number of requests to read one.
    pub gets: u64,
    /// The number of requests for a page of a listing.
    pub lists: u64,
    /// The number of requests to delete an object.
    pub deletes: u64,
    /// The number of requests that failed or returned damaged data.
    pub errors: u64,
    /// The bytes in all requests to store an object.
    pub uploaded_bytes: u64,
    /// The bytes of summaries and blocks that were requested.
    pub downloaded_bytes: u64,
    /// The size of the cached summaries and blocks.
    pub cache_bytes: u64,
    /// The size of the remote segments of the partitions that this broker leads.
    pub remote_bytes: u64,
    /// The number of those segments.
    pub remote_segments: u64,
    /// The size of the sealed segments that await their upload in those partitions.
    pub pending_bytes: u64,
    /// The time since the last append to the oldest of those segments, or zero if there is none.
    pub pending_age: Duration,
}
