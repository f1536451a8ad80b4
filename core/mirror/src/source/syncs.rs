//! Writes offset syncs, which state where committed records have landed.
//!
//! Each partition gets one for its first record, one after every `offset.lag.max` records, and one for its last record
//! of each commit. Every later source record is written behind the record of a sync, even after a restart, so losing
//! a sync makes translation less precise but never wrong.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tidelog_client::Operation;
use tidelog_protocol::work_limits::WorkLimit;
use tidelog_spi::TopicPartition;

use super::offsets::PartitionKey;
use super::topics::Route;
use crate::clients::{Call, Error};
use crate::config::Role;
use crate::context::Context;
use crate::formats::{OffsetSync, Run};

/// Consecutively numbered records of one partition. Only the last has a source offset, so they commit together.
struct Chunk {
    first: u64,
    route: Arc<Route>,
    partition: i32,
    offsets: Vec<i64>,
}

/// The run that ends with a partition's latest record.
struct Latest {
    sync: OffsetSync,
    /// The number of records since the last sync.
    unsynced: i64,
}

impl Latest {
    /// Adds a record. Returns whether it needs a sync.
    fn add(&mut self, source: i64, target: i64, lag_max: i64) -> bool {
        let run = &mut self.sync.run;
        let is_first = run.length == 0;
        if source - run.source == run.length && target - run.target == run.length {
            run.length += 1;
        } else {
            *run = Run { source, target, length: 1 };
        }
        self.unsynced += 1;
        is_first || self.unsynced >= lag_max
    }

    fn write(&mut self, cx: &mut Context) -> Option<Call> {
        self.unsynced = 0;
        let (topic, record) = (cx.offset_syncs_topic(), self.sync.encode()?);
        Some(cx.clients.call(Role::OffsetSyncs, Operation::Produce { topic, partition: Some(0), record }))
    }
}

#[derive(Default)]
pub(super) struct SyncWriter {
    uncommitted: VecDeque<Chunk>,
    latest: BTreeMap<PartitionKey, Latest>,
    in_flight: VecDeque<Call>,
}

impl SyncWriter {
    /// Notes the source offsets of the records that are numbered from `first`.
    pub(super) fn on_sent(&mut self, first: u64, route: &Arc<Route>, partition: i32, offsets: Vec<i64>) {
        self.uncommitted.push_back(Chunk { first, route: Arc::clone(route), partition, offsets });
    }

    pub(super) fn on_produced(&mut self, first: u64, positions: &[Option<(TopicPartition, i64)>], cx: &mut Context) {
        let committed = self.uncommitted.partition_point(|chunk| chunk.first < first + positions.len() as u64);
        let mut changed = BTreeSet::new();
        for Chunk { first: number, route, partition, offsets } in self.uncommitted.drain(..committed) {
            let key = (route.source.clone(), partition);
            let empty = || {
                let run = Run { source: 0, target: 0, length: 0 };
                Latest { sync: OffsetSync { topic: key.0.clone(), partition, run, ids: Some(route.ids) }, unsynced: 0 }
            };
            let latest = self.latest.entry(key.clone()).or_insert_with(empty);
            if latest.sync.ids != Some(route.ids) {
                *latest = empty();
            }
            for (source, position) in offsets.into_iter().zip(&positions[(number - first) as usize..]) {
                // A transform may have dropped the record, or sent it elsewhere.
                if let Some((written_to, target @ 0..)) = position
                    && written_to.partition == partition
                    && written_to.topic == route.target
                    && latest.add(source, *target, cx.config.offset_lag_max)
                {
                    self.in_flight.extend(latest.write(cx));
                }
            }
            changed.insert(key);
        }
        for key in changed {
            let latest = self.latest.get_mut(&key).filter(|latest| latest.unsynced > 0);
            self.in_flight.extend(latest.and_then(|latest| latest.write(cx)));
        }
    }

    pub(super) fn drive(&mut self, cx: &mut Context) -> Result<(), Error> {
        while let Some(result) = cx.clients.take_first(&mut self.in_flight) {
            result.map_err(|failure| cx.clients.error(Role::OffsetSyncs, "write offset syncs", &failure))?;
        }
        Ok(())
    }

    pub(super) fn has_capacity(&self, cx: &Context) -> bool {
        let limits = cx.clients.limits();
        let uncommitted = self.uncommitted.front().map_or(0, |chunk| cx.outbox.sent() - chunk.first);
        !limits.is_reached(WorkLimit::SyncsInFlight, self.in_flight.len())
            && !limits.is_reached(WorkLimit::UncommittedCopies, uncommitted as usize)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.uncommitted.is_empty() && self.in_flight.is_empty()
    }
}
