//! Follows a compacted topic, and holds the last committed value of each key.
//!
//! Records become visible only once the reader has reached the last stable offset, so the table never shows a part of a
//! transaction.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::restored::RestoredCluster;
use tidelog_protocol::time::{Duration, Instant, Timestamp};

use super::end_offsets::EndOffsets;
use super::notice::{Notice, Notices, RETRY};
use super::setup::{Setup, is_refusal};
use super::topic::{TableError, TopicSpec};
use crate::link::Link;
use crate::{Assignment, CallId, Consumed, Failure, IsolationLevel, OffsetSpec, Operation, Outcome};

const POLL_RECORDS: usize = 10_000;
const POLL_WAIT: Duration = Duration::from_secs(60);
/// The shortest time that a reader gets to reach the end before it starts again.
const CATCH_UP_MIN: Duration = Duration::from_secs(1);

/// The last record of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    partition: usize,
    /// The offset of the record in its partition.
    pub offset: i64,
    /// The record's timestamp.
    pub timestamp: Timestamp,
    /// The record's value.
    pub value: Bytes,
    /// Whether its [writer header](TopicSpec::writer_header) names another service.
    pub is_foreign: bool,
}

/// The end of the topic that a reader waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The last stable offset, which never waits for an open transaction.
    Stable,
    /// The high watermark, which covers every committed transaction, even behind an open one.
    HighWatermark,
}

/// Stands for the end that the topic had at some moment after the ticket was issued.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ticket(End, u64);

#[derive(Debug, Default)]
struct Partition {
    /// The table reflects all records below this offset.
    position: i64,
    /// The records after it. `None` is a tombstone.
    staged: BTreeMap<Bytes, Option<Entry>>,
    /// The key and offset of the tombstones among them, if the table [lists](Table::listing_tombstones) those.
    tombstones: Vec<(Bytes, i64)>,
    /// Whether the staged records begin at the start of the log, and replace all entries of the partition.
    is_rereading: bool,
}

/// The last committed value of each key of a compacted topic. The [module](super) states its guarantees.
#[derive(Debug)]
pub struct Table {
    /// The reader's client.
    pub link: Link,
    setup: Setup,
    entries: BTreeMap<Bytes, Entry>,
    changed: BTreeSet<Bytes>,
    tombstones: Option<Vec<(Bytes, i64)>>,
    partitions: Vec<Partition>,
    assign: Option<CallId>,
    poll: Option<CallId>,
    retry_at: Option<Instant>,
    ends: [EndOffsets; 2],
    /// The reader has seen every tombstone that was written before this time.
    caught_up_at: Instant,
    /// The check that will advance that time.
    catch_up: Option<(Instant, Ticket)>,
    /// The number of times in a row that the topic was reread without reaching its end.
    rereads: u32,
    is_loaded: bool,
    is_shared: bool,
    error: Option<TableError>,
}

impl Table {
    /// Creates an empty table. The guarantees about transactions need [`IsolationLevel::ReadCommitted`]. The link's
    /// client must not allow automatic topic creation.
    pub fn new(topic: TopicSpec, level: IsolationLevel, mut link: Link) -> Self {
        link.call(Operation::SetIsolationLevel { level });
        // A table holds the state of a service, which must not fall behind because of the service's users.
        link.client.consumer.memory.never_waits = true;
        Self {
            link,
            setup: Setup::new(topic),
            entries: BTreeMap::new(),
            changed: BTreeSet::new(),
            tombstones: None,
            partitions: Vec::new(),
            assign: None,
            poll: None,
            retry_at: None,
            ends: [IsolationLevel::ReadCommitted, IsolationLevel::ReadUncommitted].map(EndOffsets::new),
            caught_up_at: Instant(0),
            catch_up: None,
            rereads: 0,
            is_loaded: false,
            is_shared: false,
            error: None,
        }
    }

    /// Makes the table keep tombstones for [`Table::take_tombstones`]. A caller needs them if keys with different bytes
    /// can have the same meaning, because a tombstone may then delete the entry of another key.
    #[must_use]
    pub fn listing_tombstones(self) -> Self {
        Self { tombstones: Some(Vec::new()), ..self }
    }

    /// Returns the key and offset of the tombstones that the table has applied since the last call. After the topic was
    /// read again, these include old ones.
    pub fn take_tombstones(&mut self) -> Vec<(Bytes, i64)> {
        self.tombstones.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Returns the description of the topic.
    pub fn topic(&self) -> &TopicSpec {
        &self.setup.topic
    }

    /// Returns the topic's name.
    pub fn name(&self) -> &str {
        &self.setup.topic.name
    }

    /// Returns the topic's id, which is zero until the brokers have reported one.
    #[doc(hidden)]
    pub fn topic_id(&self) -> TopicId {
        self.setup.id
    }

    /// Returns the topic's cluster if that was restored from a backup. This is known before any record is read.
    pub fn restored_cluster(&self) -> Option<RestoredCluster> {
        self.setup.restored
    }

    /// Returns the latest record of a key, unless it is a tombstone.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.get(key.as_bytes())
    }

    /// Returns the latest record of each key.
    pub fn entries(&self) -> &BTreeMap<Bytes, Entry> {
        &self.entries
    }

    /// Iterates over the keys that start with `prefix`, without that prefix.
    pub fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Entry)> {
        let from = self.entries.range(Bytes::copy_from_slice(prefix.as_bytes())..);
        let matching = from.map_while(|(key, entry)| Some((key.strip_prefix(prefix.as_bytes())?, entry)));
        matching.filter_map(|(rest, entry)| Some((std::str::from_utf8(rest).ok()?, entry)))
    }

    /// Returns the keys that have changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<Bytes> {
        std::mem::take(&mut self.changed)
    }

    /// Returns the offset below which the table reflects all records of the first partition.
    pub fn position(&self) -> i64 {
        self.partitions.first().map_or(0, |partition| partition.position)
    }

    pub(super) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns whether the reader has reached the end at least once.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Starts looking up the end of the topic. [`Table::has_reached`] tells when the reader has passed it.
    pub fn read_to(&mut self, end: End) -> Ticket {
        Ticket(end, self.ends[end as usize].request())
    }

    /// Whether the table has read up to the end that the ticket stands for.
    pub fn has_reached(&self, Ticket(end, round): Ticket) -> bool {
        round <= self.ends[end as usize].reached()
    }

    /// Returns a number that changes when a ticket is reached or the topic is given up.
    pub fn progress(&self) -> u64 {
        self.ends.iter().map(EndOffsets::reached).sum::<u64>() + u64::from(self.error.is_some())
    }

    /// Describes what keeps the reader from reaching the end.
    pub fn obstacle(&self) -> String {
        let (name, high) = (self.name(), &self.ends[End::HighWatermark as usize]);
        let error = self.link.client.retriable_errors().into_iter().next();
        match (self.setup.problem.text(), error, high.lagging(|nth| self.partitions[nth].position)) {
            (Some(problem), ..) => problem.to_owned(),
            (_, Some(error), _) => format!("cannot read topic {name}: {error}"),
            (_, _, Some(partition)) => format!("waiting for an open transaction in {name}-{partition} to end"),
            _ => format!("waiting for the brokers to serve topic {name}"),
        }
    }

    /// Returns the current problem if it needs an operator, as a missing right does. The table keeps trying.
    pub fn refusal(&self) -> Option<&str> {
        if self.setup.is_refused { self.setup.problem.text() } else { None }
    }

    /// Returns why the topic cannot be used. The table does not change any more.
    pub fn error(&self) -> Option<&TableError> {
        self.error.as_ref()
    }

    /// Returns whether the topic has been deleted. The table keeps its contents. It stops with an
    /// [error](Table::error) if the topic is created again, and continues if the brokers had only lost sight of it.
    pub fn is_deleted(&self) -> bool {
        self.setup.is_deleted && self.error.is_none()
    }

    /// Gives the topic up because of its contents. `why` continues a sentence that starts with its name.
    pub fn reject(&mut self, why: &str) {
        self.fail(TableError::Contents(why.to_owned()));
    }

    pub(super) fn fail(&mut self, error: TableError) {
        self.error.get_or_insert(error);
    }

    /// Handles the results of the link's calls, and queues the next calls.
    pub fn drive(&mut self, now: Instant, out: &mut dyn Notices) {
        let completed = self.link.take_completed();
        if self.error.is_some() {
            return;
        }
        if self.expires_at().is_some_and(|at| at <= now) {
            self.rereads += 1;
            self.read_from_start(now);
        }
        for (call, result) in completed {
            if let Err(error) = self.on_completed(now, call, result, out) {
                return self.fail(error);
            }
        }
        if self.is_loaded
            && let Err(error) = self.setup.watch(now, &self.link.client)
        {
            return self.fail(error);
        }
        self.setup.drive(now, &mut self.link);
        if self.partitions.len() < self.setup.partitions() {
            self.partitions.resize_with(self.setup.partitions(), Partition::default);
            self.read_from_start(now);
        }
        if self.partitions.is_empty() {
            return;
        }
        self.publish();
        self.check_progress(now);
        self.retry_at.take_if(|at| *at <= now);
        if self.retry_at.is_none() {
            let topic = &self.setup.topic.name;
            self.ends.iter_mut().for_each(|ends| ends.send(&mut self.link, topic, self.partitions.len()));
            let poll = Operation::Poll { max_records: POLL_RECORDS, max_wait: POLL_WAIT };
            self.poll.get_or_insert_with(|| self.link.call(poll));
        }
    }

    fn read_from_start(&mut self, now: Instant) {
        for partition in &mut self.partitions {
            partition.staged.clear();
            partition.tombstones.clear();
            partition.is_rereading = partition.position > 0;
        }
        let from_start =
            |partition| Assignment { topic: self.name().to_owned(), partition, from: OffsetSpec::Earliest };
        let partitions = (0..self.partitions.len() as i32).map(from_start).collect();
        self.assign = Some(self.link.call(Operation::AssignEach { partitions }));
        self.caught_up_at = now;
        self.catch_up = Some((now, self.read_to(End::Stable)));
    }

    fn on_completed(
        &mut self,
        now: Instant,
        call: CallId,
        result: Result<Outcome, Failure>,
        out: &mut dyn Notices,
    ) -> Result<(), TableError> {
        if self.setup.owns(call) {
            return self.setup.on_completed(now, result, out);
        }
        self.assign.take_if(|assign| *assign == call);
        let is_poll = self.poll.take_if(|poll| *poll == call).is_some();
        let end = if let Ok(Outcome::Offset { offset, .. }) = &result { offset.map(|end| end.0) } else { None };
        self.ends.iter_mut().for_each(|ends| ends.on_completed(call, end));
        match result {
            // A poll that completes before the new assignment belongs to the old one.
            Ok(Outcome::Polled { records, .. }) if self.assign.is_none() => {
                records.into_iter().try_for_each(|record| self.stage(record, out))?;
            }
            Err(Failure::Definite { error: ErrorCode::OffsetOutOfRange, .. }) if is_poll && self.assign.is_none() => {
                return Err(TableError::Truncated);
            }
            Err(failure) => {
                self.setup.problem.report(format!("cannot read topic {}: {failure}", self.setup.topic.name), out);
                self.setup.is_refused = is_refusal(&failure);
                self.retry_at = Some(now + RETRY);
            }
            Ok(Outcome::Offset { offset: None, .. }) => self.retry_at = Some(now + RETRY),
            Ok(Outcome::Offset { .. }) => self.setup.problem.clear(),
            Ok(_) => {}
        }
        Ok(())
    }

    fn stage(&mut self, record: Consumed, out: &mut dyn Notices) -> Result<(), TableError> {
        self.setup.check_id(record.topic_id)?;
        let Consumed { partition, offset, timestamp, key, value, headers, .. } = record;
        let other = self.setup.topic.writer_header.as_ref().and_then(|(header, own)| {
            let (_, writer) = headers.iter().find(|(name, _)| name == header)?;
            writer.as_ref().filter(|writer| *writer != own)
        });
        if let Some(writer) = other
            && !std::mem::replace(&mut self.is_shared, true)
        {
            out.notify(Notice::ForeignRecord { topic: self.setup.topic.label(), writer: writer.clone() });
        }
        let partition = partition as usize;
        if let (Some(key), Some(state)) = (key, self.partitions.get_mut(partition)) {
            // Copies let the Fetch response be freed.
            let value = value.map(|value| Bytes::copy_from_slice(&value));
            let entry =
                value.map(|value| Entry { partition, offset: offset.0, timestamp, value, is_foreign: other.is_some() });
            let key = Bytes::copy_from_slice(&key);
            if entry.is_none() && self.tombstones.is_some() {
                state.tombstones.push((key.clone(), offset.0));
            }
            state.staged.insert(key, entry);
        }
        Ok(())
    }

    /// Applies the staged records of each partition that is not in the middle of a transaction.
    fn publish(&mut self) {
        if self.assign.is_some() {
            return;
        }
        for (nth, partition) in self.partitions.iter_mut().enumerate() {
            let Some((position, stable)) = self.link.client.position(&self.setup.topic.name, nth as i32) else {
                continue;
            };
            let is_unchanged = partition.staged.is_empty() && !partition.is_rereading;
            if position.0 < partition.position || !(is_unchanged || stable.is_some_and(|stable| stable <= position)) {
                continue;
            }
            partition.position = position.0;
            if let Some(tombstones) = &mut self.tombstones {
                tombstones.append(&mut partition.tombstones);
            }
            if std::mem::take(&mut partition.is_rereading) {
                let own = self.entries.iter().filter(|(_, entry)| entry.partition == nth);
                own.for_each(|(key, _)| _ = partition.staged.entry(key.clone()).or_default());
            }
            for (key, entry) in std::mem::take(&mut partition.staged) {
                // A key has records in two partitions if partitions were added. Only the time orders those.
                let known = self.entries.get(&key);
                let is_older =
                    known.zip(entry.as_ref()).is_some_and(|(a, b)| a.partition != nth && a.timestamp > b.timestamp);
                if known != entry.as_ref() && !is_older {
                    self.changed.insert(key.clone());
                    match entry {
                        Some(entry) => self.entries.insert(key, entry),
                        None => self.entries.remove(&key),
                    };
                }
            }
        }
        self.ends.iter_mut().for_each(|ends| ends.advance(|nth| self.partitions[nth].position));
    }

    /// Checks from time to time that the reader is at the end of the topic.
    fn check_progress(&mut self, now: Instant) {
        let is_rereading = self.partitions.iter().any(|partition| partition.is_rereading);
        match self.catch_up {
            Some((asked_at, ticket)) if self.has_reached(ticket) && !is_rereading => {
                (self.caught_up_at, self.catch_up, self.rereads, self.is_loaded) = (asked_at, None, 0, true);
            }
            None if self.check_at().is_some_and(|at| at <= now) => {
                self.catch_up = Some((now, self.read_to(End::Stable)))
            }
            _ => {}
        }
    }

    /// Returns half of the time for which the topic keeps a tombstone.
    fn catch_up_time(&self) -> Option<Duration> {
        let retention = self.setup.tombstone_retention.filter(|_| !self.partitions.is_empty())?;
        Some(Duration(retention.0 / 2).max(CATCH_UP_MIN))
    }

    fn check_at(&self) -> Option<Instant> {
        Some(self.caught_up_at + Duration(self.catch_up_time().filter(|_| self.catch_up.is_none())?.0 / 2))
    }

    /// Returns when the reader must start again. Each attempt gets more time, so that a long topic is read in the end.
    fn expires_at(&self) -> Option<Instant> {
        Some(self.caught_up_at + Duration(self.catch_up_time()?.0 * u64::from(self.rereads + 1)))
    }

    /// Returns when [`Table::drive`] must be called next. The link has a deadline of its own.
    pub fn deadline(&self) -> Option<Instant> {
        let own = [self.setup.deadline(), self.retry_at, self.check_at(), self.expires_at()];
        own.into_iter().flatten().filter(|_| self.error.is_none()).min()
    }
}
