//! The runs in which the brokers share an object store, and an operator enables tiered storage on the topics.

use serde::{Deserialize, Serialize};
use tidelog_broker::object_store::StoreSettings;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of long runs that have tiered storage.
const LONG_RUNS_PER_MILLE: u64 = 200;
/// A long run writes far more than a focused one, so its blocks and its rates are this many times larger.
const LONG_RUN_SCALE: u64 = 4;

/// The brokers' settings for tiered storage, the faults of the store, and the operator's changes. Times are in
/// microseconds. Shares are per thousand, and intervals are means. Either is disabled by 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TieringSpec {
    /// [`StoreSettings::block_bytes`].
    pub block_bytes: u32,
    /// [`StoreSettings::chunk_blocks`].
    pub chunk_blocks: u32,
    /// [`StoreSettings::cache_bytes`].
    pub cache_bytes: u64,
    /// [`StoreSettings::review_every`].
    pub review_every: u64,
    /// [`StoreSettings::sweep_every`].
    pub sweep_every: u64,
    /// [`StoreSettings::purge_delay`].
    pub purge_delay: u64,
    /// [`StoreSettings::copy_bytes_per_second`]. 0 means no limit.
    pub copy_rate: u64,
    /// [`StoreSettings::fetch_bytes_per_second`]. 0 means no limit.
    pub fetch_rate: u64,
    /// The topics' `local.retention.ms`, unless it is unset.
    pub local_retention_ms: Option<u64>,
    /// The topics' `local.retention.bytes`, unless it is unset.
    pub local_retention_bytes: Option<u64>,
    /// The topics' `remote.copy.lag.ms`, unless it is unset.
    pub copy_lag_ms: Option<u64>,
    /// The shortest duration of a request.
    pub latency_min: u64,
    /// The longest duration of a request without a fault.
    pub latency_max: u64,
    /// The most objects on a page of a listing.
    pub page_len: u64,
    /// The share of requests that are slow.
    pub delays: u64,
    /// The share of requests that fail. Half of them still take effect, sometimes seconds later.
    pub errors: u64,
    /// The share of requests that are held until a leader changes.
    pub holds: u64,
    /// The share of reads whose response is damaged, short, too long or the whole object.
    pub damaged_responses: u64,
    /// The interval at which one broker or all of them cannot reach the store for a while.
    pub outages: u64,
    /// Whether an outage begins as the other faults end, and lasts until every partition has accepted a write.
    pub final_outage: bool,
    /// The interval at which a broker has a store of its own for a while, as after a failed mount.
    pub own_stores: u64,
    /// The share of segments of which a lifecycle rule deletes an object while the replicas still have their copies.
    pub lifecycle_deletions: u64,
    /// The share of segments in one of whose objects a bit flips while the replicas still have their copies.
    #[serde(skip_serializing_if = "is_zero")]
    pub rotten_objects: u64,
    /// The share of uploads that are damaged on their way to a server that ignores checksums.
    pub damaged_uploads: u64,
    /// The interval at which the store returns to an earlier state, until the operator copies the newer objects back.
    pub outdated_stores: u64,
    /// The interval at which another copy of the cluster raises the store's counter.
    pub foreign_counts: u64,
    /// The interval at which the operator stops and resumes uploads, makes a mistake, or changes its own topics.
    pub changes: u64,
}

fn is_zero(share: &u64) -> bool {
    *share == 0
}

impl Default for TieringSpec {
    fn default() -> Self {
        Self {
            block_bytes: 1024,
            chunk_blocks: 2,
            cache_bytes: 16 * 1024,
            review_every: SECOND / 20,
            sweep_every: 4 * SECOND,
            purge_delay: 2 * SECOND,
            copy_rate: 0,
            fetch_rate: 0,
            local_retention_ms: None,
            copy_lag_ms: None,
            local_retention_bytes: Some(0),
            latency_min: 100,
            latency_max: 4_000,
            page_len: 1_000,
            delays: 0,
            errors: 0,
            holds: 0,
            damaged_responses: 0,
            outages: 0,
            final_outage: false,
            own_stores: 0,
            lifecycle_deletions: 0,
            rotten_objects: 0,
            damaged_uploads: 0,
            outdated_stores: 0,
            foreign_counts: 0,
            changes: 0,
        }
    }
}

impl TieringSpec {
    pub(crate) fn settings(&self) -> StoreSettings {
        StoreSettings {
            block_bytes: self.block_bytes,
            chunk_blocks: self.chunk_blocks,
            cache_bytes: self.cache_bytes,
            review_every: Duration(self.review_every),
            sweep_every: Duration(self.sweep_every),
            purge_delay: Duration(self.purge_delay),
            copy_bytes_per_second: (self.copy_rate > 0).then_some(self.copy_rate),
            fetch_bytes_per_second: (self.fetch_rate > 0).then_some(self.fetch_rate),
        }
    }
}

impl Scenario {
    /// Gives the brokers of some runs an object store.
    pub(super) fn draw_tiering(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::TIERING]);
        if !shape.has(Feature::Tiered, rng.per_mille(LONG_RUNS_PER_MILLE)) {
            return;
        }
        let scale = if self.is_focused() { 1 } else { LONG_RUN_SCALE };
        let pace = self.paced(9 * SECOND);
        let block_bytes = scale * [300, 1_024, 1_024, 4_096][rng.below(4) as usize];
        // With space for one batch at a time, SQL's many readers and those of a long run would need minutes.
        let reads_little = self.is_focused() && !shape.has(Feature::Sql, false);
        let cache_blocks = if reads_little { [1, 4, 16, 64] } else { [16, 16, 64, 256] };
        let cache_bytes = block_bytes * cache_blocks[rng.below(4) as usize];
        let page_len = [2, 5, 1_000][rng.below(3) as usize];
        // Both limits lie below the lowest retention of any workload.
        let local_retention_ms = rng.per_mille(600).then(|| rng.between(0, 600));
        let local_retention_bytes = (local_retention_ms.is_none() || rng.per_mille(300)).then(|| rng.between(0, 1_000));
        let mut some = |per_mille: u64, low: u64, high: u64| match rng.per_mille(per_mille) {
            true => rng.between(low, high),
            false => 0,
        };
        self.variations.tiering = Some(TieringSpec {
            block_bytes: block_bytes as u32,
            chunk_blocks: some(1_000, 1, 4) as u32,
            cache_bytes,
            review_every: some(1_000, SECOND / 30, SECOND / 10),
            sweep_every: some(1_000, 2 * SECOND, 6 * SECOND),
            purge_delay: some(1_000, SECOND, 4 * SECOND),
            copy_rate: scale * some(250, 40_000, 200_000),
            fetch_rate: scale * some(250, 100_000, 400_000),
            local_retention_ms,
            local_retention_bytes,
            // A third of the runs upload as late as they may. Older versions do not have the config.
            copy_lag_ms: local_retention_ms.filter(|ms| ms % 3 == 0 && !self.older),
            latency_min: 100,
            latency_max: some(1_000, 1_000, 20_000),
            page_len,
            delays: some(700, 10, 100),
            errors: some(700, 10, 120),
            holds: some(500, 5, 30),
            damaged_responses: some(500, 10, 150),
            outages: some(600, pace, 3 * pace),
            final_outage: some(250, 1, 1) > 0,
            own_stores: some(350, pace, 2 * pace),
            lifecycle_deletions: some(400, 50, 300),
            changes: some(750, pace / 12, pace / 3),
            damaged_uploads: some(400, 10, 100),
            outdated_stores: some(300, pace / 2, pace),
            foreign_counts: some(250, pace, 2 * pace),
            rotten_objects: 0,
        });
        // Only sealed segments are uploaded.
        self.sizes.segment = self.sizes.segment.min(scale * [2, 4, 8][rng.below(3) as usize] * 1024);
        let rotten_objects = if rng.per_mille(400) { rng.between(50, 300) } else { 0 };
        self.variations.tiering.iter_mut().for_each(|spec| spec.rotten_objects = rotten_objects);
    }
}
