//! The controller's part of tiered storage: the marker, the generations of topics, and the purges.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::configs::Overrides;
use super::image::Image;
use crate::id::{Index, TopicId};

/// The state of a topic that is or was tiered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TopicTiering {
    /// The log index at which the topic was last enabled, unless it is disabled.
    pub(crate) generation: Option<Index>,
    /// The log index at which it was last disabled, or zero. All lower generations have ended.
    pub(crate) ended_below: Index,
}

/// The objects of a topic that are to be deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Purge {
    pub(crate) name: String,
    /// The log index at which the topic was deleted or last disabled.
    pub(crate) ended_below: Index,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct TieringState {
    marker: Option<u64>,
    topics: BTreeMap<TopicId, TopicTiering>,
    purges: BTreeMap<TopicId, Purge>,
}

impl TieringState {
    /// Returns the random part of the marker's name, once a broker has created it.
    pub(crate) fn marker(&self) -> Option<u64> {
        self.marker
    }

    pub(crate) fn topic(&self, id: TopicId) -> Option<TopicTiering> {
        self.topics.get(&id).copied()
    }

    /// Returns the existing topics that are or were tiered.
    pub(crate) fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.topics.keys().copied()
    }

    pub(crate) fn purges(&self) -> &BTreeMap<TopicId, Purge> {
        &self.purges
    }
}

impl Image {
    pub(crate) fn tiering(&self) -> &TieringState {
        // STUB(control)
        static NONE: TieringState = TieringState { marker: None, topics: BTreeMap::new(), purges: BTreeMap::new() };
        &NONE
    }
}

/// A command of tiered storage. It has no origin, and is harmless when it is repeated or late.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TieringCommand {
    /// Adopts a marker, unless the cluster has one.
    RecordMarker(u64),
    /// Removes a purge, unless it has been extended since.
    FinishPurge { topic: TopicId, ended_below: Index },
}

impl TieringCommand {
    pub(crate) fn encode(self) -> Bytes {
        unimplemented!("STUB(control)")
    }
}

/// The resolved configs of a tiered topic. A negative retention is unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TierConfig {
    pub(crate) local_retention_ms: i64,
    pub(crate) local_retention_bytes: i64,
    pub(crate) copy_disabled: bool,
}

impl TierConfig {
    /// Resolves a topic's configs like [`TopicConfig::of`](super::configs::TopicConfig::of).
    pub(crate) fn of(_topic: &Overrides, _broker: &Overrides) -> Self {
        unimplemented!("STUB(control)")
    }
}
