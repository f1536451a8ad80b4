//! The controller's part of tiered storage: the marker, the counter, the generations of topics, and the purges.
//!
//! # Invariants
//!
//! - A topic has a generation exactly if its configs enable tiered storage.
//! - Generations and their ends are log indexes, and a topic's generation lies above all of its ends. A purge therefore
//!   never deletes an object of a generation that is current or will be.

pub(crate) mod counter;
pub(super) mod wire;

use std::collections::BTreeMap;

use super::digest::Digest;
use crate::id::{Index, TopicId};
use counter::{CounterCommand, CounterState};

/// The state of a topic that is or was tiered.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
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
    pub(super) marker: Option<u64>,
    pub(crate) counter: CounterState,
    pub(super) topics: BTreeMap<TopicId, TopicTiering>,
    pub(super) purges: BTreeMap<TopicId, Purge>,
}

/// A command of tiered storage. One without an origin is harmless when it is repeated or late.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TieringCommand {
    /// Adopts the marker with this random number in its name, unless the cluster has one.
    RecordMarker(u64),
    /// Removes a purge, unless it has been extended since.
    FinishPurge {
        /// The topic whose objects were deleted.
        topic: TopicId,
        /// The generation below which they were deleted.
        ended_below: Index,
    },
    /// Changes the counter. Requires feature level 15.
    Counter(CounterCommand),
}

impl TieringState {
    /// Returns the random part of the marker's name, once a broker has created it.
    pub(crate) fn marker(&self) -> Option<u64> {
        self.marker
    }

    pub(crate) fn topic(&self, id: TopicId) -> Option<TopicTiering> {
        self.topics.get(&id).copied()
    }

    pub(crate) fn is_enabled(&self, id: TopicId) -> bool {
        self.topic(id).is_some_and(|topic| topic.generation.is_some())
    }

    /// Returns the existing topics that are or were tiered.
    pub(crate) fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.topics.keys().copied()
    }

    pub(crate) fn purges(&self) -> &BTreeMap<TopicId, Purge> {
        &self.purges
    }

    /// Gives every tiered topic a new generation, because an offline recovery of the controller may have forgotten that
    /// the current one has ended. No generation ends here, so a partition that still has its list keeps it.
    pub(super) fn renew_generations(&mut self, index: Index) {
        self.topics.values_mut().filter_map(|topic| topic.generation.as_mut()).for_each(|it| *it = index);
    }

    /// Adds what a command may have changed about a topic. It adds nothing for one that was never tiered.
    pub(super) fn digest_topic(&self, digest: Digest, id: TopicId) -> Digest {
        let topic = self.topic(id).into_iter().flat_map(|it| [it.generation.unwrap_or_default(), it.ended_below]);
        let purge = self.purges.get(&id).map(|purge| purge.ended_below);
        topic.chain(purge).fold(digest, |digest, index| digest.u64(index.0))
    }
}
