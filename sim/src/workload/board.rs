//! What all clients of a run know: which topics exist.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_properties::Violation;
use tidelog_properties::model::Cluster;

/// The client id of the examiner.
pub(crate) const EXAMINER: &str = "examiner";

/// What the world and the examiner tell each other.
#[derive(Debug, Default)]
pub(crate) struct Exam {
    /// Which client it is, once there is one.
    pub(crate) examiner: Option<u32>,
    /// Whenever it wakes: the cluster, if that is at rest.
    pub(crate) cluster: Option<Cluster>,
    pub(crate) grade: Option<Grade>,
}

/// How an exam ended.
#[derive(Debug)]
pub(crate) enum Grade {
    Passed,
    /// This happened, after which the model cannot say what is right.
    CutShort(&'static str),
    Failed(Violation),
}

/// A topic that stands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    /// Whether it is deleted now and then, and made again.
    pub(crate) mortal: bool,
}

/// The topics that stand, in the order in which they were first made. One that is deleted stays until it is made again:
/// clients learn of a deletion from brokers.
#[derive(Debug, Default)]
pub(crate) struct TopicList {
    pub(crate) exam: Exam,
    topics: Vec<Topic>,
    few_replicas: bool,
    hurry: bool,
    /// Records that were acknowledged to the prober, and given to the listener, and when: microseconds.
    acked: BTreeMap<Place, u64>,
    heard: BTreeMap<Place, u64>,
    /// Where logs began when the listener had to go on from there: what came before is over.
    begins: BTreeMap<(String, i32), i64>,
    /// Whether there is a listener.
    listens: bool,
    /// The values of records that members of each group have dealt with.
    done: BTreeMap<u32, BTreeSet<u64>>,
}

/// Topic, partition and offset of a record.
pub(crate) type Place = (String, i32, i64);

impl TopicList {
    /// The admin client asks for a topic with fewer replicas than planned: no disk may be lost from now on.
    pub(crate) fn expect_few_replicas(&mut self) {
        self.few_replicas = true;
    }

    pub(crate) fn has_few_replicas(&self) -> bool {
        self.few_replicas
    }

    /// The admin client is to delete a topic at once, if any may be deleted.
    pub(crate) fn hurry(&mut self) {
        self.hurry = true;
    }

    /// Whether that is so. Asked once.
    pub(crate) fn take_hurry(&mut self) -> bool {
        std::mem::take(&mut self.hurry)
    }

    pub(crate) fn insert(&mut self, name: &str, partitions: i32, mortal: bool) {
        if self.topic(name).is_none() {
            self.topics.push(Topic { name: name.to_owned(), partitions, mortal });
        }
    }

    /// A topic has more partitions now.
    pub(crate) fn grow(&mut self, name: &str, partitions: i32) {
        for topic in self.topics.iter_mut().filter(|topic| topic.name == name) {
            topic.partitions = topic.partitions.max(partitions);
        }
    }

    /// A listener begins: what was heard before does not count.
    pub(crate) fn listen(&mut self) {
        (self.listens, self.acked, self.heard, self.begins) = (true, BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    }

    /// A record was acknowledged to the prober.
    pub(crate) fn acked(&mut self, place: Place, now: u64) {
        if self.listens {
            self.acked.insert(place, now);
        }
    }

    /// A record was given to the listener.
    pub(crate) fn heard(&mut self, place: Place, now: u64) {
        self.heard.insert(place, now);
    }

    /// The listener goes on from here, where the log begins.
    pub(crate) fn begins(&mut self, topic: &str, partition: i32, offset: i64) {
        self.begins.insert((topic.to_owned(), partition), offset);
    }

    /// The first record that was acknowledged and not heard within `limit` microseconds, as far as can be said at `now`; and whether
    /// all that was acknowledged was heard.
    pub(crate) fn overdue(&self, limit: u64, now: u64) -> (Option<(&Place, u64)>, bool) {
        let stands = |(topic, partition, offset): &Place| {
            self.begins.get(&(topic.clone(), *partition)).is_none_or(|begins| begins <= offset)
        };
        let late = |(place, at): &(&Place, &u64)| self.heard.get(*place).copied().unwrap_or(now) > **at + limit;
        let mut owed = self.acked.iter().filter(|(place, _)| stands(place));
        let all = owed.clone().all(|(place, _)| self.heard.contains_key(place));
        (owed.find(late).map(|(place, at)| (place, *at)), all)
    }

    /// A member of a group has dealt with these records.
    pub(crate) fn done_in_group(&mut self, group: u32, values: impl Iterator<Item = u64>) {
        self.done.entry(group).or_default().extend(values);
    }

    /// What the members of a group have dealt with.
    pub(crate) fn done_in(&self, group: u32) -> &BTreeSet<u64> {
        static NOTHING: BTreeSet<u64> = BTreeSet::new();
        self.done.get(&group).unwrap_or(&NOTHING)
    }

    /// Every partition of every topic.
    pub(crate) fn partitions(&self) -> Vec<(String, i32)> {
        let each = |topic: &Topic| {
            let name = topic.name.clone();
            (0..topic.partitions).map(move |partition| (name.clone(), partition))
        };
        self.topics.iter().flat_map(each).collect()
    }

    /// The topic of this name.
    pub(crate) fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.iter().find(|topic| topic.name == name)
    }
}
