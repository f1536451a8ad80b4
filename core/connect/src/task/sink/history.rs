//! The partitions that a sink has read, which the worker stores like the offsets of a source.
//!
//! A group loses its offsets when they expire, and when it or its topic is deleted. The history tells such a sink from
//! a new one. A reset through the REST API deletes both.

use std::collections::BTreeMap;

use serde_json::json;
use tidelog_spi::contract::TopicPartition;

use crate::id::TopicId;
use crate::{SourceOffset, SourceOffsets, SourcePartition};

/// Returns the source partition under which the worker stores that a group has read this partition.
pub(crate) fn history_key(group: &str, topic: &str, partition: i32) -> SourcePartition {
    SourcePartition::from([("tidelog.sink".to_owned(), json!(format!("{group}/{topic}/{partition}")))])
}

fn entry(topic_id: TopicId) -> SourceOffset {
    SourceOffset::from([("topic_id".to_owned(), json!(topic_id.to_string()))])
}

/// A sink's history in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Read {
    Nothing,
    ThisTopic,
    /// A deleted topic of the same name.
    FormerTopic,
}

#[derive(Debug)]
pub(in crate::task) struct History {
    group: String,
    /// Keyed by the JSON of the source partition.
    entries: BTreeMap<String, (SourcePartition, SourceOffset)>,
    /// The entries that the worker has yet to receive.
    pub(in crate::task) unsaved: SourceOffsets,
}

impl History {
    pub(super) fn new(group: &str) -> Self {
        Self { group: group.to_owned(), entries: BTreeMap::new(), unsaved: Vec::new() }
    }

    pub(in crate::task) fn load(&mut self, stored: SourceOffsets) {
        for (key, value) in stored {
            self.entries.insert(json!(key).to_string(), (key, value));
        }
    }

    pub(in crate::task) fn to_vec(&self) -> SourceOffsets {
        self.entries.values().cloned().collect()
    }

    pub(super) fn get(&self, place: &TopicPartition, topic_id: TopicId) -> Read {
        let key = history_key(&self.group, &place.topic, place.partition);
        match self.entries.get(&json!(key).to_string()) {
            None => Read::Nothing,
            Some((_, value)) if *value == entry(topic_id) => Read::ThisTopic,
            Some(_) => Read::FormerTopic,
        }
    }

    /// Adds a partition in which the group has an offset.
    pub(super) fn add(&mut self, place: &TopicPartition, topic_id: TopicId) {
        if self.get(place, topic_id) != Read::ThisTopic {
            let added = (history_key(&self.group, &place.topic, place.partition), entry(topic_id));
            self.unsaved.push(added.clone());
            self.load(vec![added]);
        }
    }
}
