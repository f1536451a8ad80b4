//! Replaces the ids in a report with the names that a Kafka user knows: `orders-0` and "the metadata log".
//!
//! The checkers know only Raft group ids, and attribution matches findings to timeline entries by those ids. So texts
//! keep the ids during a run, and are translated last.

use std::collections::BTreeMap;

use tidelog_broker::controller::image::Image;
use tidelog_protocol::id::{Index, RaftGroupId, TopicId};

/// The name of Raft group 0 in reports.
pub(crate) const METADATA_LOG: &str = "the metadata log";

/// The words that may introduce the id of a Raft group. Without one, only the `Debug` form `g7` is an id.
const PREFIXES: [&str; 5] = ["Raft group id ", "Raft group ", "raft group ", "Group ", "group "];

/// The name of every partition that has existed in a run, including those of deleted topics.
#[derive(Debug, Default)]
pub(crate) struct PartitionNames {
    partitions: BTreeMap<RaftGroupId, String>,
    /// Topic names by the printed form of their id.
    topics: BTreeMap<String, String>,
    /// The applied index of the newest image seen.
    applied: Index,
}

impl PartitionNames {
    /// Records the partitions of a broker's metadata image, and calls `on_new` for each one that was unknown.
    pub(crate) fn learn(&mut self, image: &Image, mut on_new: impl FnMut(RaftGroupId, &str)) {
        if image.applied() <= self.applied {
            return;
        }
        for topic in image.topics().values() {
            self.add_topic(topic.id, &topic.name, topic.partitions.iter().map(|it| it.group), &mut on_new);
        }
        // A topic may have been created and deleted since the last image.
        for (_, deleted) in image.tombstones().range(self.applied.next()..) {
            self.add_topic(deleted.id, &deleted.name, deleted.groups.iter().copied(), &mut on_new);
        }
        self.applied = image.applied();
    }

    fn add_topic(
        &mut self,
        id: TopicId,
        topic: &str,
        groups: impl Iterator<Item = RaftGroupId>,
        on_new: &mut impl FnMut(RaftGroupId, &str),
    ) {
        for (partition, group) in groups.enumerate() {
            self.partitions.entry(group).or_insert_with(|| {
                self.topics.insert(id.to_string(), topic.to_owned());
                let name = format!("{topic}-{partition}");
                on_new(group, &name);
                name
            });
        }
    }

    /// Returns the name of a Raft group: its partition, such as `orders-0`, or [`METADATA_LOG`].
    pub(crate) fn name(&self, group: RaftGroupId) -> Option<&str> {
        match group {
            RaftGroupId::CONTROLLER => Some(METADATA_LOG),
            group => self.partitions.get(&group).map(String::as_str),
        }
    }

    /// Returns the name of a topic, given its name, its `name#id` label or its id.
    pub(crate) fn topic_name<'a>(&'a self, topic: &'a str) -> &'a str {
        self.topics.get(topic).map_or(tidelog_properties::history::name_of(topic), String::as_str)
    }

    /// Like [`PartitionNames::name`], but gives the id of an unknown Raft group.
    pub(crate) fn label(&self, group: RaftGroupId) -> String {
        self.name(group).map_or_else(|| super::invariants::group_name(group), str::to_owned)
    }

    /// Returns the Raft groups that a partition such as `orders-0` has had, oldest first.
    pub(crate) fn groups(&self, partition: &str) -> impl DoubleEndedIterator<Item = RaftGroupId> {
        self.partitions.iter().filter(move |(_, name)| *name == partition).map(|(group, _)| *group)
    }

    pub(crate) fn topic(&self, id: TopicId) -> Option<&str> {
        self.topics.get(&id.to_string()).map(String::as_str)
    }

    /// Returns `text` with names for `Raft group 7`, `g7` and `TOPIC_ID/0`. Unknown ids stay as they are.
    pub(crate) fn translate(&self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(next) = rest.chars().next() {
            let starts_word = !out.ends_with(|c| is_in_word(c) || matches!(c, '#' | '"'));
            let is_consumer_group = out.ends_with("consumer ") || out.ends_with("Consumer ");
            if starts_word
                && !is_consumer_group
                && let Some((name, after)) = self.raft_group_at(rest)
            {
                let starts_sentence = next.is_uppercase() && (out.is_empty() || out.ends_with(". "));
                out.push_str(if name == METADATA_LOG && starts_sentence { "The metadata log" } else { name });
                rest = after;
            } else if starts_word && let Some((topic, partition_and_rest)) = self.topic_id_at(rest) {
                out.extend([topic, "-"]);
                rest = partition_and_rest;
            } else {
                out.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
        out
    }

    /// If `text` starts with a known Raft group, returns its name and the remaining text.
    fn raft_group_at<'a>(&self, text: &'a str) -> Option<(&str, &'a str)> {
        let id = match PREFIXES.iter().find_map(|prefix| text.strip_prefix(prefix)) {
            Some(id) => id.strip_prefix('g').unwrap_or(id),
            None => text.strip_prefix('g')?,
        };
        let (digits, rest) = id.split_at(id.find(|c| !is_in_word(c)).unwrap_or(id.len()));
        Some((self.name(RaftGroupId(digits.parse().ok()?))?, rest))
    }

    /// If `text` starts with a known topic id and a partition number, returns the topic's name and the text from that
    /// number on.
    fn topic_id_at<'a>(&self, text: &'a str) -> Option<(&str, &'a str)> {
        self.topics.iter().find_map(|(id, topic)| {
            let rest = text.strip_prefix(id.as_str())?.strip_prefix(['/', '-'])?;
            rest.starts_with(|c: char| c.is_ascii_digit()).then_some((topic.as_str(), rest))
        })
    }
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '-' | '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: TopicId = TopicId([1; 16]);

    /// `orders` was created with two partitions, deleted, and created again with one.
    fn names() -> PartitionNames {
        let mut names = PartitionNames::default();
        names.add_topic(OLD, "orders", [50, 51].map(RaftGroupId).into_iter(), &mut |_, _| {});
        names.add_topic(TopicId([2; 16]), "orders", [RaftGroupId(90)].into_iter(), &mut |_, _| {});
        names
    }

    #[test]
    fn known_ids_become_names() {
        for (text, expected) in [
            ("Raft group 51, broker 2: lost entry 50", "orders-1, broker 2: lost entry 50"),
            ("entry 3 of raft group 50 and of Raft group id 90.", "entry 3 of orders-0 and of orders-0."),
            ("Group g51 → Some(g50), group 90", "orders-1 → Some(orders-0), orders-0"),
            ("Raft group 0, broker 1: voted twice", "The metadata log, broker 1: voted twice"),
            ("broker 1 is elected leader of Raft group 0", "broker 1 is elected leader of the metadata log"),
            (&format!("In {OLD}/1, offset 4"), "In orders-1, offset 4"),
        ] {
            assert_eq!(names().translate(text), expected);
        }
    }

    #[test]
    fn other_text_is_unchanged() {
        for text in [
            "Raft group 500 and Raft group 5",
            "consumer group 0, group-0, group g0-a, \"g0\", log50",
            &format!("topic id {OLD} of orders#{OLD}/1"),
        ] {
            assert_eq!(names().translate(text), text);
        }
    }
}
