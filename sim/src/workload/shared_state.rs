//! What all clients of a run know: which topics exist.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_properties::Violation;
use tidelog_properties::model::Cluster;

/// The client id of the examiner.
pub(crate) const MODEL_CHECK_CLIENT_ID: &str = "examiner";

/// What the world and the examiner tell each other.
#[derive(Debug, Default)]
pub(crate) struct ModelCheck {
    /// Which client it is, once there is one.
    pub(crate) client: Option<u32>,
    /// Whenever it wakes: the cluster, if that is at rest.
    pub(crate) cluster: Option<Cluster>,
    pub(crate) result: Option<ModelCheckResult>,
}

/// How an exam ended.
#[derive(Debug)]
pub(crate) enum ModelCheckResult {
    Passed,
    /// This happened, after which the model cannot say what is right.
    Aborted(&'static str),
    Failed(Violation),
}

/// A topic that stands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    /// Whether it is deleted now and then, and made again.
    pub(crate) recreated: bool,
}

/// The topics that stand, in the order in which they were first made. One that is deleted stays until it is made again:
/// clients learn of a deletion from brokers.
#[derive(Debug, Default)]
pub(crate) struct SharedState {
    pub(crate) model_check: ModelCheck,
    topics: Vec<Topic>,
    few_replicas: bool,
    deletion_requested: bool,
    /// Records that were acknowledged to the prober, and given to the listener, and when: microseconds.
    acked: BTreeMap<RecordPosition, u64>,
    received: BTreeMap<RecordPosition, u64>,
    /// Where logs began when the listener had to go on from there: what came before is over.
    log_starts: BTreeMap<(String, i32), i64>,
    /// Whether there is a listener.
    long_poll_active: bool,
    /// The values of records that members of each group have dealt with.
    consumed: BTreeMap<u32, BTreeSet<u64>>,
}

/// Topic, partition and offset of a record.
pub(crate) type RecordPosition = (String, i32, i64);

impl SharedState {
    /// The admin client asks for a topic with fewer replicas than planned: no disk may be lost from now on.
    pub(crate) fn expect_few_replicas(&mut self) {
        self.few_replicas = true;
    }

    pub(crate) fn has_few_replicas(&self) -> bool {
        self.few_replicas
    }

    /// The admin client is to delete a topic at once, if any may be deleted.
    pub(crate) fn request_deletion(&mut self) {
        self.deletion_requested = true;
    }

    /// Whether that is so. Asked once.
    pub(crate) fn take_deletion_request(&mut self) -> bool {
        std::mem::take(&mut self.deletion_requested)
    }

    pub(crate) fn insert(&mut self, name: &str, partitions: i32, recreated: bool) {
        if self.topic(name).is_none() {
            self.topics.push(Topic { name: name.to_owned(), partitions, recreated });
        }
    }

    /// A topic has more partitions now.
    pub(crate) fn grow(&mut self, name: &str, partitions: i32) {
        for topic in self.topics.iter_mut().filter(|topic| topic.name == name) {
            topic.partitions = topic.partitions.max(partitions);
        }
    }

    /// A listener begins: what was heard before does not count.
    pub(crate) fn start_long_poll(&mut self) {
        (self.long_poll_active, self.acked, self.received, self.log_starts) =
            (true, BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    }

    /// A record was acknowledged to the prober.
    pub(crate) fn acked(&mut self, record: RecordPosition, now: u64) {
        if self.long_poll_active {
            self.acked.insert(record, now);
        }
    }

    /// A record was given to the listener.
    pub(crate) fn received(&mut self, record: RecordPosition, now: u64) {
        self.received.insert(record, now);
    }

    /// The listener goes on from here, where the log begins.
    pub(crate) fn set_log_start(&mut self, topic: &str, partition: i32, offset: i64) {
        self.log_starts.insert((topic.to_owned(), partition), offset);
    }

    /// The first record that was acknowledged and not heard within `limit` microseconds, as far as can be said at `now`; and whether
    /// all that was acknowledged was heard.
    pub(crate) fn overdue(&self, limit: u64, now: u64) -> (Option<(&RecordPosition, u64)>, bool) {
        let retained = |(topic, partition, offset): &RecordPosition| {
            self.log_starts.get(&(topic.clone(), *partition)).is_none_or(|start| start <= offset)
        };
        let late =
            |(record, at): &(&RecordPosition, &u64)| self.received.get(*record).copied().unwrap_or(now) > **at + limit;
        let mut expected = self.acked.iter().filter(|(record, _)| retained(record));
        let all = expected.clone().all(|(record, _)| self.received.contains_key(record));
        (expected.find(late).map(|(record, at)| (record, *at)), all)
    }

    /// A member of a group has dealt with these records.
    pub(crate) fn add_consumed(&mut self, group: u32, values: impl Iterator<Item = u64>) {
        self.consumed.entry(group).or_default().extend(values);
    }

    /// What the members of a group have dealt with.
    pub(crate) fn consumed_by(&self, group: u32) -> &BTreeSet<u64> {
        static NOTHING: BTreeSet<u64> = BTreeSet::new();
        self.consumed.get(&group).unwrap_or(&NOTHING)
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
