//! Applies the commands that change the image's [state of tiered storage](super::tiering).

use super::configs::tiered::is_tiered;
use super::image::{Applied, Image, Rejection, TopicInfo};
use super::names;
use super::tiering::counter::CounterState;
use super::tiering::{Purge, TieringCommand, TieringState, TopicTiering};
use crate::id::{Index, TopicId};
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;

impl TieringState {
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
}

impl Image {
    pub(crate) fn tiering(&self) -> &TieringState {
        &self.tiering
    }

    pub(super) fn apply_tiering(&mut self, command: TieringCommand) -> Result<Applied, Rejection> {
        let mut needed = FeatureLevel::TIERED_STORAGE;
        if let TieringCommand::Counter(command) = command {
            self.admit(command.origin)?;
            needed = FeatureLevel::STORE_COUNTER;
        }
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
            TieringCommand::Counter(command) => state.counter.apply(command.change),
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
            && (self.level >= FeatureLevel::STORE_COUNTER || state.counter == CounterState::default())
            && state.counter.is_consistent()
            && self.topics.values().all(|topic| is_tiered(&topic.configs) == state.is_enabled(topic.id))
            && state.topics.iter().all(is_valid_topic)
            && state.purges.iter().all(is_valid_purge)
    }
}
