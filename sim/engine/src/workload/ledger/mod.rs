//! The outcome of each record of the lab's producers. The measures of a run are computed from it.
//!
//! Times are in virtual microseconds.

pub(crate) mod groups;
pub(crate) mod lag;

use std::collections::BTreeMap;

use tidelog_client::Consumed;

use crate::workload::incarnations::number;
use groups::{Group, Member, Ownership};
use lag::Lag;

/// The position of a topic in the lab file, and a partition index.
pub(crate) type Partition = (usize, i32);

/// The result of a send, as its producer knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SendResult {
    /// Acknowledged or, in a transaction, committed. It has its offset if the broker reported one.
    Acknowledged(Option<i64>),
    Failed,
    Unknown,
    /// The producer was killed first.
    Abandoned,
}

/// One record.
#[derive(Debug)]
pub(crate) struct Entry {
    /// The position of its producer in the lab file.
    pub(crate) producer: usize,
    pub(crate) partition: Partition,
    /// The rank of its key among its producer's `keys`. `None` if it has a key of its own.
    pub(crate) key: Option<u64>,
    /// When the producer's rate called for it.
    pub(crate) due: u64,
    /// When the producer took it up. That is later than `due` only after a pause.
    pub(crate) sent: u64,
    pub(crate) result: Option<(u64, SendResult)>,
    /// How often the final read found it.
    pub(crate) copies: u64,
}

/// The state of an acknowledged record at the final read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fate {
    Stored,
    /// Retention has deleted it, or may have if its offset is unknown.
    Deleted,
    Lost,
    /// Its partition cannot be read.
    Unreadable,
}

/// One time that a member has processed a record.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) id: u64,
    pub(crate) offset: i64,
    pub(crate) at: u64,
    /// The position in [`Ledger::members`].
    pub(crate) member: usize,
}

/// A consumer, or all consumers of one topic in one group.
#[derive(Debug, Default)]
pub(crate) struct Subscriber {
    /// Such as `group billing`.
    pub(crate) name: String,
    pub(crate) topic: usize,
    pub(crate) is_share_group: bool,
    /// One for each partition, if it is a consumer group.
    pub(crate) ownerships: Vec<Ownership>,
    pub(crate) lag: Lag,
    /// When each record was first processed.
    pub(crate) received: BTreeMap<u64, u64>,
    /// Oldest first, with repeats.
    pub(crate) deliveries: Vec<Delivery>,
    /// The highest position in each partition.
    pub(crate) positions: BTreeMap<i32, i64>,
}

/// The records of a lab run.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// When the experiment starts and ends. `None` until it starts.
    pub(crate) window: Option<(u64, u64)>,
    /// The records, by the number at the start of their values.
    pub(crate) entries: BTreeMap<u64, Entry>,
    /// The producer's last error, for each record that it has given up on.
    pub(crate) errors: BTreeMap<u64, String>,
    /// The number and the offset of each copy that the final read has found.
    pub(crate) stored: Vec<(u64, i64)>,
    /// The time and the client index of each end of a process.
    pub(crate) exits: Vec<(u64, u32)>,
    pub(crate) subscribers: Vec<Subscriber>,
    pub(crate) members: Vec<Member>,
    /// The position in `members` of each consumer, by its client index.
    pub(crate) member_positions: BTreeMap<u32, usize>,
    pub(crate) groups: BTreeMap<String, Group>,
    /// The events that are not in the timeline yet.
    pub(crate) news: Vec<String>,
    /// What explains the measures: each client's first problem by its name, and other events by a name and a word.
    pub(crate) notes: BTreeMap<String, String>,
    /// The log start offset of each partition that the final read has completed.
    pub(crate) log_starts: BTreeMap<Partition, i64>,
    /// The highest acknowledged offset in each partition.
    acknowledged: BTreeMap<Partition, i64>,
}

/// Returns the key of the record with this number and this [`Entry::key`].
pub(super) fn key(id: u64, rank: Option<u64>) -> String {
    rank.map_or_else(|| format!("record-{id}"), |rank| format!("key-{rank}"))
}

impl Ledger {
    pub(super) fn complete(&mut self, id: u64, now: u64, result: SendResult) {
        let entry = self.entries.get_mut(&id).expect("a producer completes only the records that it has sent");
        entry.result = Some((now, result));
        let SendResult::Acknowledged(offset) = result else { return };
        let partition = entry.partition;
        for subscriber in &mut self.subscribers {
            if subscriber.topic == partition.0 && !subscriber.received.contains_key(&id) {
                subscriber.lag.add(id, entry, now);
            }
        }
        offset.into_iter().for_each(|offset| self.expect_offset(partition, offset));
    }

    /// Makes the subscribers of a partition read past this offset before the run ends.
    pub(super) fn expect_offset(&mut self, partition: Partition, offset: i64) {
        let highest = self.acknowledged.entry(partition).or_default();
        *highest = offset.max(*highest);
    }

    /// Adds the larger changes of each lag to the news.
    pub(crate) fn report_lags(&mut self) {
        for Subscriber { name, lag, .. } in &mut self.subscribers {
            self.news.extend(lag.report().map(|change| format!("the lag of {name} {change}")));
        }
    }

    /// Ends the pending sends of a producer that is killed.
    pub(crate) fn abandon(&mut self, producer: usize, now: u64) {
        for entry in self.entries.values_mut().filter(|entry| entry.producer == producer) {
            entry.result.get_or_insert((now, SendResult::Abandoned));
        }
    }

    /// Returns the number of a record that was read from `topic`, unless another application wrote it.
    pub(super) fn identify(&self, topic: usize, record: &Consumed) -> Option<u64> {
        let id = number(record.value.as_deref())?;
        let entry = self.entries.get(&id)?;
        let is_ours = entry.partition.0 == topic && record.key.as_deref() == Some(key(id, entry.key).as_bytes());
        is_ours.then_some(id)
    }

    pub(super) fn receive(&mut self, member: usize, record: &Consumed, now: u64) {
        let subscriber = self.members[member].subscriber;
        let Some(id) = self.identify(self.subscribers[subscriber].topic, record) else { return };
        let subscriber = &mut self.subscribers[subscriber];
        subscriber.deliveries.push(Delivery { id, offset: record.offset.0, at: now, member });
        subscriber.received.entry(id).or_insert(now);
        subscriber.lag.remove(id, &self.entries[&id], !subscriber.is_share_group, now);
    }

    /// Returns `None` if the record was not acknowledged. The final read must be over.
    pub(crate) fn fate(&self, entry: &Entry) -> Option<Fate> {
        let Some((_, SendResult::Acknowledged(offset))) = entry.result else { return None };
        Some(match self.log_starts.get(&entry.partition) {
            _ if entry.copies > 0 => Fate::Stored,
            None => Fate::Unreadable,
            Some(start) if offset.unwrap_or(0) < *start => Fate::Deleted,
            Some(_) => Fate::Lost,
        })
    }

    /// Whether a subscriber has read past every acknowledged record.
    pub(crate) fn has_caught_up(&self, subscriber: usize) -> bool {
        let Subscriber { topic, positions, .. } = &self.subscribers[subscriber];
        let mut acknowledged = self.acknowledged.range((*topic, 0)..=(*topic, i32::MAX));
        acknowledged.all(|((_, index), offset)| positions.get(index).is_some_and(|position| position > offset))
    }
}
