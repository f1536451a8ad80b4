//! Sets of partitions, as the coordinator assigns them.

use std::collections::BTreeSet;

use crate::id::TopicId;

/// A topic id and a partition index.
pub(crate) type Partition = (TopicId, i32);

/// A set of partitions, each as its topic's id and its index.
pub type Partitions = BTreeSet<Partition>;

/// Collects the values of each run of items that have the same topic.
pub(crate) fn by_topic<T>(items: impl IntoIterator<Item = (TopicId, T)>) -> Vec<(TopicId, Vec<T>)> {
    let mut topics: Vec<(TopicId, Vec<T>)> = Vec::new();
    for (topic, value) in items {
        match topics.last_mut() {
            Some((last, values)) if *last == topic => values.push(value),
            Some(_) | None => topics.push((topic, vec![value])),
        }
    }
    topics
}
