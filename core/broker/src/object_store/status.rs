//! What a broker reports about its object store and its tiered partitions.

use crate::time::Duration;

/// What a broker knows about its object store. It uploads and deletes only while the store is [`Self::Usable`] or
/// [`Self::Failing`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum StoreHealth {
    /// It has no store.
    #[default]
    Absent,
    /// It has not checked yet that the store is the cluster's. It never does below feature level 13.
    Unchecked,
    /// Its last request for the marker failed, or hangs.
    Unreachable,
    /// Its store lacks the marker, so it is not the cluster's.
    MarkerMissing,
    /// The store is the cluster's, and its requests succeed.
    Usable,
    /// Some other kind of request keeps failing or hangs, consumers need an object that is missing or damaged, or
    /// uploading such an object again has not helped.
    Failing,
    /// Its store is an older copy of the cluster's. Requires feature level 15.
    Outdated,
    /// Another copy of the cluster has written to its store. Requires feature level 15.
    Ahead,
}

impl StoreHealth {
    /// Returns `absent`, `unchecked`, `unreachable`, `marker missing`, `usable`, `failing`, `outdated` or `ahead`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Absent => "absent",
            Self::Unchecked => "unchecked",
            Self::Unreachable => "unreachable",
            Self::MarkerMissing => "marker missing",
            Self::Usable => "usable",
            Self::Failing => "failing",
            Self::Outdated => "outdated",
            Self::Ahead => "ahead",
        }
    }

    /// Returns whether the broker cannot serve remote records until an operator changes its settings or its store.
    pub(crate) fn is_lacking(self) -> bool {
        matches!(self, Self::Absent | Self::MarkerMissing)
    }
}

/// How the counter in a broker's store compares with the cluster's.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Verdict {
    #[default]
    Unknown,
    Current,
    Behind,
    Ahead,
}

/// Whether a broker's store has the listed segments of its replicas. Of two partitions, the lower state counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum AuditState {
    /// The broker has no reason to check.
    #[default]
    Idle,
    /// The store lacks records of which no replica has a copy.
    Lacking,
    Running,
    /// Nothing is missing, but a list may be outdated, because its partition has no leader.
    Leaderless,
    Complete,
}

/// The state of a broker's object store.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StoreStatus {
    /// Whether the broker can use it.
    pub health: StoreHealth,
    /// The age and the reason of the last failed request. It is dropped after an hour if the store is usable. If the
    /// store is outdated or ahead, this describes that instead.
    pub last_error: Option<(Duration, String)>,
    pub(crate) verdict: Verdict,
    pub(crate) audit: AuditState,
    /// Whether the store is failing only in ways that another leader would not avoid.
    pub(crate) is_harmless: bool,
}

impl StoreStatus {
    /// Orders the states by how well a broker can lead a tiered partition.
    pub(crate) fn rank(&self) -> u8 {
        match self.health {
            StoreHealth::Absent | StoreHealth::Unreachable | StoreHealth::MarkerMissing => 0,
            StoreHealth::Outdated => 1,
            StoreHealth::Failing if self.is_harmless => 3,
            StoreHealth::Unchecked | StoreHealth::Failing | StoreHealth::Ahead => 2,
            StoreHealth::Usable => 3,
        }
    }
}

/// A broker's use of its object store. The counters start at zero in each incarnation.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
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
    /// The bytes of summaries, blocks and chunks that were requested.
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
