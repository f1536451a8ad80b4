//! The controller's part of tiered storage: the marker, the generations of topics, and the purges.
//!
//! # Invariants
//!
//! - A topic has a generation exactly if its configs enable tiered storage.
//! - Generations and their ends are log indexes, and a topic's generation lies above all of its ends. A purge therefore
//!   never deletes an object of a generation that is current or will be.

pub(super) mod wire;

use std::collections::BTreeMap;

use bytes::Bytes;

use super::command::Command;
pub(crate) use super::configs::tiered::TierConfig;
use super::configs::tiered::is_tiered;
use super::digest::Digest;
use super::image::{Applied, Image, Rejection, TopicInfo};
use super::names;
use crate::id::{Index, TopicId};
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;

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
    marker: Option<u64>,
    topics: BTreeMap<TopicId, TopicTiering>,
    purges: BTreeMap<TopicId, Purge>,
}

/// A command of tiered storage. It has no origin, and is harmless when it is repeated or late.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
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
}

impl TieringCommand {
    pub(crate) fn encode(self) -> Bytes {
        Command::Tiering(self).encode()
    }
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

    /// Starts or ends a generation if the command at `index` has enabled or disabled the topic.
    pub(super) fn follow_configs(&mut self, index: Index, topic: &TopicInfo) {
        match (self.is_enabled(topic.id), is_tiered(&topic.configs)) {
            (false, true) => self.topics.entry(topic.id).or_default().generation = Some(index),
            (true, false) => {
                self.topics.insert(topic.id, TopicTiering { generation: None, ended_below: index });
                self.purges.insert(topic.id, Purge { name: topic.name.clone(), ended_below: index });
            }
            (false, false) | (true, true) => {}
        }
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

impl Image {
    pub(crate) fn tiering(&self) -> &TieringState {
        &self.tiering
    }

    pub(super) fn apply_tiering(&mut self, command: TieringCommand) -> Result<Applied, Rejection> {
        let needed = FeatureLevel::TIERED_STORAGE;
        if self.level < needed {
            return Err(Rejection::new(ErrorCode::UnsupportedVersion, self.level.too_low_for("Tiered topics", needed)));
        }
        let state = &mut self.tiering;
        match command {
            TieringCommand::RecordMarker(marker) => state.marker = state.marker.or(Some(marker)),
            TieringCommand::FinishPurge { topic, ended_below } => {
                if state.purges.get(&topic).is_some_and(|purge| purge.ended_below == ended_below) {
                    state.purges.remove(&topic);
                }
            }
        }
        Ok(Applied::Tiering)
    }

    /// Adds the purge of a topic that the command at `index` has deleted, if it may have objects.
    pub(super) fn purge_deleted(&mut self, index: Index, topic: &TopicInfo) {
        // An offline recovery may have forgotten that the topic was enabled.
        let is_uncertain = self.was_controller_recovered() && self.tiering.marker.is_some();
        if self.tiering.topics.remove(&topic.id).is_some() || is_uncertain {
            self.tiering.purges.insert(topic.id, Purge { name: topic.name.clone(), ended_below: index });
        }
    }

    /// For a planted bug: moves the generation that the last command has started below the end of the previous one.
    pub(crate) fn reuse_generation(&mut self) {
        for topic in self.tiering.topics.values_mut() {
            if topic.generation == Some(self.applied) && topic.ended_below > Index(0) {
                topic.ended_below.0 -= 1;
                topic.generation = Some(topic.ended_below);
            }
        }
    }

    /// Returns whether applying commands could have produced the state of tiered storage.
    pub(super) fn has_consistent_tiering(&self) -> bool {
        let state = &self.tiering;
        let is_valid_topic = |(id, tiering): (&TopicId, &TopicTiering)| {
            let latest = tiering.generation.unwrap_or(tiering.ended_below);
            self.topic(*id).is_some() && (tiering.ended_below.max(Index(1))..=self.applied).contains(&latest)
        };
        let is_valid_purge = |(id, purge): (&TopicId, &Purge)| {
            let is_known = self.topic(*id).is_none_or(|topic| topic.name == purge.name && state.topic(*id).is_some());
            is_known && names::validate(&purge.name).is_ok() && purge.ended_below <= self.applied
        };
        (self.level >= FeatureLevel::TIERED_STORAGE || *state == TieringState::default())
            && self.topics.values().all(|topic| is_tiered(&topic.configs) == state.is_enabled(topic.id))
            && state.topics.iter().all(is_valid_topic)
            && state.purges.iter().all(is_valid_purge)
    }
}
