//! Describes messages, requests, records and broker events in English, and tags them with their subjects.

mod broker;
mod group_requests;
mod messages;
mod records;
mod requests;
mod share_requests;
mod transaction_requests;

use std::fmt::Display;
use std::ops::RangeInclusive;

pub(super) use broker::{disk_command, disk_result};
use tidelog_properties::Subject;
use tidelog_protocol::id::{RaftGroupId, TopicId};
use tidelog_protocol::kafka::ErrorCode;

use super::event::{Description, Tag, Weight};
use crate::report::partition_names::PartitionNames;
use crate::report::text::count;

/// A list shows this many items, and counts the rest.
const ITEMS_SHOWN: usize = 3;

/// The names that descriptions use.
#[derive(Clone, Copy)]
pub(super) struct Describer<'a> {
    pub(super) names: &'a PartitionNames,
    /// The subjects of the violation. In a list, the items about them come first.
    pub(super) subjects: &'a [Subject],
}

impl Describer<'_> {
    pub(super) fn group(&self, group: RaftGroupId) -> String {
        self.names.label(group)
    }

    /// Returns the name of a partition, and its Raft group if it exists. Newer requests give only the topic's id.
    fn partition(&self, (topic, id): (&str, TopicId), index: i32) -> (String, Option<RaftGroupId>) {
        let topic = if topic.is_empty() { self.names.topic(id).unwrap_or("unknown") } else { topic };
        let name = format!("{topic}-{index}");
        let group = self.names.groups(&name).next_back();
        (name, group)
    }

    /// Describes one partition of a request or response. `text` receives the partition's name.
    fn in_partition(&self, topic: (&str, TopicId), index: i32, text: impl FnOnce(&str) -> String) -> Description {
        let (name, group) = self.partition(topic, index);
        Description::new(text(&name)).tagged(group.map(Tag::Group))
    }

    /// Returns whether a subject names a Raft group, or `None` if it names no partition.
    fn names_group(&self, subject: &Subject, group: RaftGroupId) -> Option<bool> {
        match subject {
            Subject::RaftGroup(id) => Some(*id == group),
            Subject::Partition(topic, index) => Some(self.names.name(group) == Some(&format!("{topic}-{index}"))),
            _ => None,
        }
    }

    fn is_subject(&self, group: RaftGroupId) -> bool {
        self.subjects.iter().any(|subject| self.names_group(subject, group) == Some(true))
    }

    /// Returns whether the violation names a record.
    fn is_victim(&self, group: RaftGroupId, offset: i64) -> bool {
        let mut positions = (0..self.subjects.len()).filter(|at| self.subjects[*at] == Subject::Offset(offset));
        positions.any(|at| self.subjects[..at].iter().rev().find_map(|it| self.names_group(it, group)) == Some(true))
    }

    /// Joins descriptions. The result has all their tags and the greatest of their weights.
    fn list(&self, items: impl IntoIterator<Item = Description>) -> Description {
        let mut items: Vec<Description> = items.into_iter().collect();
        let is_subject = |item: &Description| item.tags.iter().filter_map(Tag::group).any(|it| self.is_subject(it));
        let shown = if items.len() > 1 && items.iter().any(is_subject) {
            items.iter().filter(|item| is_subject(item)).count().min(ITEMS_SHOWN)
        } else {
            ITEMS_SHOWN
        };
        items.sort_by_key(|item| std::cmp::Reverse((is_subject(item), item.weight)));
        let mut text = items.iter().take(shown).map(|item| item.text.as_str()).collect::<Vec<_>>().join("; ");
        if items.len() > shown {
            text += &format!(" (and {} more)", items.len() - shown);
        }
        let weight = items.iter().map(|item| item.weight).max().unwrap_or(Weight::Routine);
        Description::new(text).weight(weight).tagged(items.into_iter().flat_map(|item| item.tags))
    }
}

/// Formats a range as `offset 4` or `offsets 4 to 7`.
fn span<T: Display + PartialEq>([one, many]: [&str; 2], range: &RangeInclusive<T>) -> String {
    match (range.start(), range.end()) {
        (first, last) if first == last => format!("{one} {first}"),
        (first, last) => format!("{many} {first} to {last}"),
    }
}

fn offsets(range: &RangeInclusive<i64>) -> String {
    span(["offset", "offsets"], range)
}

fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |error| error.name().to_owned())
}

/// Formats a response's error code if it has one, and otherwise its content.
fn unless_error(code: i16, content: impl FnOnce() -> String) -> String {
    if code == 0 { content() } else { error_name(code) }
}

/// Describes a producer id and its epoch.
fn producer(id: i64, epoch: i16) -> Description {
    Description::new(format!("producer {id} epoch {epoch}")).about(Subject::Producer(id))
}
