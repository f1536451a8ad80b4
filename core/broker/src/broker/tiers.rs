//! Describes the tiers of each replica, so that a simulator can compare them with the object store.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Inspection;
use crate::controller::moves::RECOVERY_INDEXES_SKIPPED;
use crate::id::{Index, Offset, RaftGroupId, TopicId};
use crate::log::Extent;
use crate::object_store::StoreHealth;
use crate::object_store::names::{Count, Object};
use crate::partition::entry::EntryHead;

/// The offsets that divide a replica's log between the disk and the object store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tiers {
    /// The number of forced recoveries in the replica's history.
    pub recoveries: u64,
    /// The generation of the remote segments, unless there is none or it has ended.
    pub generation: Option<Index>,
    /// The log start offset.
    pub log_start: Offset,
    /// The offset below which replicas may drop their segments.
    pub local_start: Offset,
    /// The first offset that this replica can read from its disk.
    pub first_local: Offset,
    /// The offset below which compaction may have removed records.
    pub compacted_to: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
    /// The offset that the next record will get.
    pub next_offset: Offset,
}

impl Inspection<'_> {
    /// Returns the tiers of a running replica, unless it waits for a repair.
    pub fn tiers(self, group: RaftGroupId) -> Option<Tiers> {
        let machine = &self.broker.replicas.get(group)?.machine;
        let log = &machine.log;
        log.is_usable().then(|| Tiers {
            recoveries: machine.applied.0 / RECOVERY_INDEXES_SKIPPED,
            generation: log.remote.generation(),
            log_start: log.log_start(),
            local_start: log.remote.local_start(),
            first_local: log.first_readable(),
            compacted_to: machine.goal().compacted.to,
            last_stable: machine.last_stable(),
            next_offset: log.next_offset(),
        })
    }

    /// Returns the end offset and the summary of each remote segment that ends above `offset`. The records that a forced
    /// recovery has lost have no summary.
    pub fn remote_segments(self, group: RaftGroupId, offset: Offset) -> Vec<(Offset, Option<Object>)> {
        let listed = self.broker.replicas.get(group).into_iter().flat_map(|it| it.machine.log.remote.above(offset));
        listed.map(|segment| (segment.end, (!segment.is_lost()).then(|| segment.summary()))).collect()
    }

    /// Returns the segments on the disk that end above the log start offset.
    pub fn local_segments(self, group: RaftGroupId) -> Vec<Extent> {
        self.broker.replicas.get(group).into_iter().flat_map(|replica| replica.machine.log.extents()).collect()
    }

    /// Returns the generation of a topic in the broker's metadata, if the topic is tiered.
    pub fn generation(self, topic: TopicId) -> Option<Index> {
        self.image()?.tiering().topic(topic)?.generation
    }

    /// Returns whether a topic is or was tiered.
    pub fn was_tiered(self, topic: TopicId) -> bool {
        self.image().is_some_and(|image| image.tiering().topic(topic).is_some())
    }

    /// Returns the topics whose objects are to be deleted, each with the first generation that stays.
    pub fn purges(self) -> BTreeMap<TopicId, Index> {
        let purges = self.image().into_iter().flat_map(|image| image.tiering().purges());
        purges.map(|(topic, purge)| (*topic, purge.ended_below)).collect()
    }

    /// Returns what the broker knows about its object store.
    pub fn store_health(self) -> StoreHealth {
        self.broker.tiering.health()
    }

    /// Returns the current count of the store's counter in the broker's metadata.
    pub fn store_count(self) -> Option<Count> {
        self.image()?.tiering().counter.current()
    }

    /// Returns the size of the summaries and blocks in the cache.
    pub fn remote_cache_bytes(self) -> u64 {
        self.broker.tiering.cache_bytes()
    }

    /// Decodes the header of a Raft entry, and encodes it again.
    pub fn reencode_entry_head(bytes: &[u8]) -> Option<Bytes> {
        Some(EntryHead::decode(bytes)?.encode())
    }
}
