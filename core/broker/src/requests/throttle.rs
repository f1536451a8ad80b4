//! Enforces byte-rate quotas with token buckets.
//!
//! A client above its quota gets its response at once, with a throttle time, and its connection is muted for that time
//! (KIP-219). So a client that ignores the throttle time gains nothing, and one that honours it does not wait twice.

use std::collections::BTreeMap;

use super::{Caller, Cx};
use crate::coverage;
use crate::event::Event;
use crate::kafka::messages::FetchRequest;
use crate::kafka::{Records, ResponseBody};
use crate::security::quota::{EntityName, QuotaType, applicable};
use crate::time::{Duration, Instant};

/// An idle client may send the bytes of this much time at once.
const BURST: Duration = Duration::from_secs(1);
/// The longest single mute. The host cannot notice that a muted connection was closed, and clients time out after 30 s.
const THROTTLE_MAX: Duration = Duration::from_secs(25);
/// Beyond this number of buckets, the new client ids of each user share one.
const BUCKETS_MAX: usize = 100_000;

/// The clients that share a bucket, and their rate. A changed quota therefore starts with a full bucket.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct BucketKey {
    kind: QuotaType,
    rate: u64,
    user: Option<String>,
    /// A checksum, because a client id can have 32 KiB.
    client: Option<u32>,
}

/// The token buckets that are not full.
#[derive(Debug, Default)]
pub(crate) struct Buckets {
    /// When each bucket will be full again.
    full_at: BTreeMap<BucketKey, Instant>,
    next_sweep: Instant,
}

impl Buckets {
    /// Takes `bytes` from a bucket. Returns how long the bucket will be in debt.
    fn take(&mut self, mut key: BucketKey, bytes: u64, now: Instant) -> Duration {
        if self.full_at.len() >= BUCKETS_MAX && !self.full_at.contains_key(&key) {
            key.client = None;
        }
        let cost = bytes.saturating_mul(Duration::from_secs(1).0).div_ceil(key.rate);
        let full_at = self.full_at.entry(key).or_default();
        *full_at = Instant(full_at.0.max(now.0).saturating_add(cost));
        Duration(full_at.since(now).0.saturating_sub(BURST.0))
    }

    /// Drops the buckets that have filled up.
    pub(crate) fn sweep(&mut self, now: Instant) {
        if now >= self.next_sweep {
            self.next_sweep = now + BURST;
            self.full_at.retain(|_, full_at| *full_at > now);
        }
    }
}

fn bucket_of(cx: &Cx<'_>, caller: &Caller, kind: QuotaType) -> Option<BucketKey> {
    let (user, client) = (caller.session.user(), caller.header.client_id.as_deref().unwrap_or_default());
    let (entity, rate) = applicable(&cx.view.image()?.security().quotas, kind, user, client)?;
    Some(BucketKey {
        kind,
        rate,
        user: (entity.user != EntityName::Absent).then(|| user.to_owned()),
        client: (entity.client != EntityName::Absent).then(|| crc32c::crc32c(client.as_bytes())),
    })
}

fn charge(cx: &mut Cx<'_>, caller: &Caller, kind: QuotaType, bytes: impl FnOnce() -> u64) {
    let Some(key) = bucket_of(cx, caller, kind) else { return };
    let debt = cx.buckets.take(key, bytes(), cx.now.mono);
    if debt.0 > 0 {
        cx.out.event(Event::Sometimes(coverage::QUOTA_EXCEEDED));
        cx.connections.mute_until(caller.conn, cx.now.mono + debt.min(THROTTLE_MAX), cx.out);
    }
}

/// Counts a Produce request when it arrives, so that no further requests are read while it is replicated.
///
/// While the debt is longer than a mute can be, the request is marked for rejection instead. Otherwise a producer could
/// evade its quota by reconnecting.
pub(super) fn charge_produce(cx: &mut Cx<'_>, caller: &mut Caller, bytes: u32) {
    let Some(key) = bucket_of(cx, caller, QuotaType::Produce) else { return };
    caller.is_over_quota = cx.buckets.take(key, 0, cx.now.mono) > THROTTLE_MAX;
    charge(cx, caller, QuotaType::Produce, || if caller.is_over_quota { 0 } else { bytes.into() });
}

/// Limits a fetch to one second of its quota, and to nothing while the debt is longer than a mute can be.
pub(super) fn limit_fetch(cx: &mut Cx<'_>, caller: &Caller, request: &mut FetchRequest) {
    let Some(key) = bucket_of(cx, caller, QuotaType::Fetch) else { return };
    request.max_bytes = request.max_bytes.min(key.rate.try_into().unwrap_or(i32::MAX));
    if cx.buckets.take(key, 0, cx.now.mono) > THROTTLE_MAX {
        request.topics.clear();
    }
}

/// Counts the records of a Fetch response, and sets the throttle time.
pub(super) fn finish(cx: &mut Cx<'_>, caller: &Caller, body: &mut ResponseBody) {
    let throttle_time_ms = match body {
        ResponseBody::Produce(response) => &mut response.throttle_time_ms,
        ResponseBody::Fetch(response) => {
            let records = response.responses.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.records);
            charge(cx, caller, QuotaType::Fetch, || records.map(Records::len).sum::<usize>() as u64);
            &mut response.throttle_time_ms
        }
        _ => return,
    };
    if let Some(until) = cx.connections.muted_until(caller.conn) {
        *throttle_time_ms = until.0.saturating_sub(cx.now.mono.0).div_ceil(1_000).try_into().unwrap_or(i32::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(client: u32) -> BucketKey {
        BucketKey { kind: QuotaType::Produce, rate: 1_000, user: None, client: Some(client) }
    }

    #[test]
    fn idle_time_saves_at_most_one_burst() {
        let (mut buckets, later) = (Buckets::default(), Instant(60_000_000));
        assert_eq!(buckets.take(key(0), 1_000, Instant(0)), Duration(0));
        assert_eq!(buckets.take(key(0), 500, Instant(0)), Duration::from_millis(500));
        assert_eq!(buckets.take(key(0), 3_000, later), Duration::from_secs(2));
    }

    #[test]
    fn buckets_are_bounded_and_expire() {
        let mut buckets = Buckets::default();
        (0..BUCKETS_MAX as u32 + 10).for_each(|client| _ = buckets.take(key(client), 1, Instant(0)));
        assert_eq!(buckets.full_at.len(), BUCKETS_MAX + 1);
        buckets.sweep(Instant(1_000_000));
        assert!(buckets.full_at.is_empty());
    }
}
