//! An index of a history by partition, built once and shared by all client checkers.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::SEQUENCE_BROKEN;

use crate::history::{History, Op, OpId, Outcome, Poll, Record, Seen, Send, Which, name_of};
use crate::violation::Violations;
use crate::{Details, Subject};

/// Kafka's name for the error on a fetch offset outside the log.
const OUT_OF_RANGE: &str = "OFFSET_OUT_OF_RANGE";

/// A send and its outcome.
#[derive(Clone, Copy)]
pub(super) struct Sent<'a> {
    pub(super) id: OpId,
    pub(super) send: &'a Send,
    pub(super) record: &'a Record,
    /// Whether the outcome came from this incarnation of the topic. A send by name may have reached another one.
    pub(super) same_incarnation: bool,
}

impl Sent<'_> {
    /// Returns the error if a broker rejected the sequence number of the producer's next batch.
    pub(super) fn broken_sequence(&self) -> Option<&str> {
        match &self.record.completed {
            Some((_, Outcome::Unknown { error } | Outcome::Failed { error })) => {
                error.contains(SEQUENCE_BROKEN).then_some(error.as_str())
            }
            _ => None,
        }
    }

    /// Returns the reported offset, if any, of a send that completed with `Sent`. With acks=0, the record may still be
    /// lost.
    pub(super) fn success(&self) -> Option<Option<i64>> {
        match self.record.completed {
            Some((_, Outcome::Sent { offset })) if self.same_incarnation => Some(offset),
            _ => None,
        }
    }

    /// Whether the cluster guaranteed to keep the value.
    pub(super) fn acknowledged(&self) -> bool {
        self.send.acks != 0 && self.success().is_some()
    }

    /// The offset in the acknowledgement.
    pub(super) fn ack_offset(&self) -> Option<i64> {
        if self.send.acks == 0 { None } else { self.success().flatten() }
    }

    pub(super) fn failed(&self) -> bool {
        matches!(self.record.completed, Some((_, Outcome::Failed { .. })))
    }
}

/// A successful poll.
#[derive(Clone, Copy)]
pub(super) struct Polled<'a> {
    pub(super) id: OpId,
    pub(super) poll: &'a Poll,
    pub(super) record: &'a Record,
    pub(super) records: &'a [Seen],
    pub(super) next: i64,
}

/// An operation that sets or advances a consumer's position in a partition.
#[derive(Clone, Copy)]
pub(super) enum ConsumerStep<'a> {
    Assign,
    Seek(i64),
    Polled(Polled<'a>),
}

/// A successful ListOffsets call.
#[derive(Clone, Copy)]
pub(super) struct OffsetLookup<'a> {
    pub(super) id: OpId,
    pub(super) record: &'a Record,
    pub(super) which: Which,
    pub(super) offset: Option<i64>,
    pub(super) timestamp: Option<i64>,
}

/// The first read of an offset.
#[derive(Clone, Copy)]
pub(super) struct Observation {
    pub(super) value: Option<u64>,
    pub(super) timestamp: i64,
    pub(super) poll: OpId,
}

/// Where a value was read: its lowest offset, another offset if it is duplicated, and whether a final read returned it.
#[derive(Clone, Copy)]
pub(super) struct Locations {
    pub(super) lowest: (i64, OpId),
    pub(super) other: Option<(i64, OpId)>,
    pub(super) in_final: bool,
}

/// Sorted, disjoint, half-open ranges of offsets.
#[derive(Default)]
pub(super) struct Ranges(Vec<(i64, i64)>);

impl Ranges {
    fn of(mut ranges: Vec<(i64, i64)>) -> Self {
        ranges.sort_unstable();
        let mut merged: Vec<(i64, i64)> = Vec::new();
        for (from, to) in ranges {
            match merged.last_mut() {
                Some(last) if from <= last.1 => last.1 = last.1.max(to),
                _ => merged.push((from, to)),
            }
        }
        Self(merged)
    }

    pub(super) fn contains(&self, offset: i64) -> bool {
        let after = self.0.partition_point(|&(from, _)| from <= offset);
        after > 0 && offset < self.0[after - 1].1
    }
}

/// One partition of one incarnation of a topic.
#[derive(Default)]
pub(super) struct Partition<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) sends: Vec<Sent<'a>>,
    pub(super) polls: Vec<Polled<'a>>,
    pub(super) steps: BTreeMap<u64, Vec<ConsumerStep<'a>>>,
    pub(super) lookups: Vec<OffsetLookup<'a>>,
    /// Polls that failed with `OFFSET_OUT_OF_RANGE`.
    pub(super) out_of_range: Vec<(OpId, &'a Poll, &'a Record)>,
    /// Every offset that any poll returned, ascending.
    pub(super) seen: BTreeMap<i64, Observation>,
    /// The keys of `seen`, for access by position.
    pub(super) known: Vec<i64>,
    pub(super) locations: BTreeMap<u64, Locations>,
    /// Offsets that a poll advanced past, whether or not it returned a record for them.
    pub(super) covered: Ranges,
    /// Like `covered`, for final reads only.
    pub(super) covered_final: Ranges,
    /// The highest fetch offset of a final read.
    pub(super) final_from: Option<i64>,
    /// Records below this offset may have been deleted by DeleteRecords. `i64::MAX` if the topic has retention.
    pub(super) deletable_below: i64,
    /// Successful DeleteRecords calls: the sequence number of the completion, the new log start offset, and the
    /// operation. Only those that raised the log start offset are kept, in order.
    pub(super) deletions: Vec<(u64, i64, OpId)>,
    /// Whether the topic may have been deleted.
    pub(super) deleted: bool,
    /// Whether the topic was recreated, so that an operation by name may refer to another incarnation.
    pub(super) shares_name: bool,
}

impl Partition<'_> {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    /// Returns the subjects of a violation in this partition, at `offset` if that is known.
    pub(super) fn subjects(&self, offset: impl Into<Option<i64>>) -> impl Iterator<Item = Subject> {
        std::iter::once(Subject::Partition(self.topic.to_owned(), self.partition))
            .chain(offset.into().map(Subject::Offset))
    }

    /// Returns the offset of a send's value, as clients observed it.
    ///
    /// A read takes precedence over the acknowledgement, unless consumers have only read a later duplicate of a
    /// non-idempotent send.
    pub(super) fn offset_of(&self, sent: &Sent<'_>) -> Option<i64> {
        let (read, acked) =
            (self.locations.get(&sent.send.value).map(|locations| locations.lowest.0), sent.ack_offset());
        match (read, acked) {
            (Some(read), Some(acked)) if acked < read && !sent.send.idempotent && !self.covered.contains(acked) => {
                Some(acked)
            }
            (Some(offset), _) | (None, Some(offset)) => Some(offset),
            (None, None) => None,
        }
    }

    /// The lowest offset in `from..to` that a consumer has read.
    pub(super) fn known_between(&self, from: i64, to: i64) -> Option<i64> {
        let at = self.known.partition_point(|&offset| offset < from);
        self.known.get(at).copied().filter(|&offset| offset < to)
    }
}

/// The indexed history.
pub(super) struct View<'a> {
    pub(super) history: &'a History,
    pub(super) partitions: BTreeMap<(&'a str, i32), Partition<'a>>,
    pub(super) sends: BTreeMap<u64, Sent<'a>>,
    /// The first value sent with each key of a topic.
    pub(super) first_by_key: BTreeMap<(&'a str, u64), u64>,
    /// Whether the history has final reads, in which case every acknowledged value must have been read.
    pub(super) final_reads: bool,
}

/// Facts about whole topics, which can only be applied to partitions after the last operation is indexed.
#[derive(Default)]
struct TopicFacts<'a> {
    /// The incarnation labels of each recreated topic, by topic name.
    incarnations: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// Topics with retention.
    retained: BTreeSet<&'a str>,
    /// Topics that may have been deleted.
    deleted: BTreeSet<&'a str>,
    /// Sends to recreated topics.
    ambiguous: Vec<Sent<'a>>,
}

impl<'a> View<'a> {
    pub(super) fn new(history: &'a History, violations: &mut Violations, work: &mut u64) -> Self {
        let mut view = Self {
            history,
            partitions: BTreeMap::new(),
            sends: BTreeMap::new(),
            first_by_key: BTreeMap::new(),
            final_reads: false,
        };
        let mut facts = TopicFacts { incarnations: incarnations(history), ..TopicFacts::default() };
        for (at, record) in (0u64..).zip(history.records()) {
            *work += 1;
            view.add(OpId(at), record, &mut facts, violations);
        }
        for partition in view.partitions.values_mut() {
            if facts.retained.contains(partition.topic) {
                partition.deletable_below = i64::MAX;
            }
            partition.deleted = facts.deleted.contains(partition.topic);
            partition.shares_name = facts.incarnations.contains_key(name_of(partition.topic));
            partition.index_polls(work);
            partition.deletions.sort_unstable();
            partition.deletions.dedup_by(|later, earlier| later.1 <= earlier.1);
        }
        view.assign_ambiguous(&facts, work);
        view
    }

    /// Adds one operation to the index of its partition.
    fn add(&mut self, id: OpId, record: &'a Record, facts: &mut TopicFacts<'a>, violations: &mut Violations) {
        match (&record.op, record.completed.as_ref().map(|(_, outcome)| outcome)) {
            (Op::Send(send), None | Some(Outcome::Sent { .. } | Outcome::Failed { .. } | Outcome::Unknown { .. })) => {
                self.add_send(Sent { id, send, record, same_incarnation: true }, facts, violations);
            }
            // Without a label, the operation could refer to any incarnation of the topic.
            (
                Op::Poll(Poll { topic, .. })
                | Op::Assign { topic, .. }
                | Op::Seek { topic, .. }
                | Op::Offsets { topic, .. },
                _,
            ) if facts.incarnations.contains_key(topic.as_str()) => {}
            (Op::Poll(poll), Some(Outcome::Polled { records, next })) => {
                let polled = Polled { id, poll, record, records, next: *next };
                self.final_reads |= poll.is_final;
                let partition = self.partition(&poll.topic, poll.partition);
                partition.polls.push(polled);
                partition.steps.entry(poll.consumer).or_default().push(ConsumerStep::Polled(polled));
            }
            (Op::Poll(poll), Some(Outcome::Failed { error })) if error.contains(OUT_OF_RANGE) => {
                self.partition(&poll.topic, poll.partition).out_of_range.push((id, poll, record));
            }
            (Op::Poll(_), None | Some(Outcome::Failed { .. } | Outcome::Unknown { .. })) => {}
            (Op::Assign { consumer, topic, partition }, None | Some(Outcome::Done)) => {
                self.partition(topic, *partition).steps.entry(*consumer).or_default().push(ConsumerStep::Assign);
            }
            (Op::Seek { consumer, topic, partition, offset }, None | Some(Outcome::Done)) => {
                let step = ConsumerStep::Seek(*offset);
                self.partition(topic, *partition).steps.entry(*consumer).or_default().push(step);
            }
            (Op::Offsets { topic, partition, which }, Some(Outcome::Offsets { offset, timestamp })) => {
                let lookup = OffsetLookup { id, record, which: *which, offset: *offset, timestamp: *timestamp };
                self.partition(topic, *partition).lookups.push(lookup);
            }
            (Op::Offsets { .. }, None | Some(Outcome::Failed { .. } | Outcome::Unknown { .. })) => {}
            (
                Op::CreateTopic { .. } | Op::DeleteTopic { .. } | Op::DeleteRecords { .. },
                None | Some(Outcome::Done | Outcome::Failed { .. } | Outcome::Unknown { .. }),
            ) => self.add_topic_change(id, record, facts),
            (_, Some(_)) => self.unexplained(
                id,
                "An operation completed with an outcome that belongs to another type of operation.",
                Details::new("an outcome of this operation", "one of another operation"),
                violations,
            ),
        }
    }

    fn add_send(&mut self, sent: Sent<'a>, facts: &mut TopicFacts<'a>, violations: &mut Violations) {
        let Sent { id, send, .. } = sent;
        if !matches!(send.acks, -1..=1) {
            self.unexplained(
                id,
                "A send has an invalid acks value: it must be -1, 0 or 1.",
                Details::new("acks of -1, 0 or 1", format!("acks={}", send.acks)),
                violations,
            );
        }
        let is_repeated = self.sends.insert(send.value, sent).is_some();
        if is_repeated {
            self.unexplained(
                id,
                "Two sends have the same value, so neither can be checked. Values must be unique in a history.",
                Details::new(format!("one send of value {}", send.value), "several"),
                violations,
            );
        }
        if facts.incarnations.contains_key(name_of(&send.topic)) {
            facts.ambiguous.extend((!is_repeated).then_some(sent));
            return;
        }
        if let Some(hash) = send.key_hash {
            self.first_by_key.entry((&send.topic, hash)).or_insert(send.value);
        }
        self.partition(&send.topic, send.partition).sends.push(sent);
    }

    /// Records which data an admin operation allows to disappear: records (by retention or DeleteRecords) or a whole
    /// topic.
    fn add_topic_change(&mut self, id: OpId, record: &'a Record, facts: &mut TopicFacts<'a>) {
        let failed = matches!(record.completed, Some((_, Outcome::Failed { .. })));
        match &record.op {
            Op::CreateTopic { topic, retention: true, .. } => {
                facts.retained.insert(topic);
            }
            Op::DeleteTopic { topic } if !failed && !facts.deleted.contains(topic.as_str()) => {
                facts.deleted.insert(topic);
                facts.deleted.extend(facts.incarnations.get(topic.as_str()).into_iter().flatten());
            }
            Op::DeleteRecords { topic, partition, before } if !failed => {
                let partition = self.partition(topic, *partition);
                partition.deletable_below = partition.deletable_below.max(*before);
                if let Some((moment, Outcome::Done)) = &record.completed {
                    partition.deletions.push((moment.seq, *before, id));
                }
            }
            _ => {}
        }
    }

    fn unexplained(&self, id: OpId, message: &str, details: Details, violations: &mut Violations) {
        violations.add("unexplained", "history".into(), || (message.into(), details.facts(self.facts(id))));
    }

    /// Assigns each send to a recreated topic to the incarnation in its label, and to any incarnation from which its
    /// value was read.
    fn assign_ambiguous(&mut self, facts: &TopicFacts<'a>, work: &mut u64) {
        let mut read_from: BTreeMap<(u64, &str, i32), BTreeSet<&'a str>> = BTreeMap::new();
        for partition in self.partitions.values().filter(|it| it.topic != name_of(it.topic)) {
            for value in partition.locations.keys() {
                read_from
                    .entry((*value, name_of(partition.topic), partition.partition))
                    .or_default()
                    .insert(partition.topic);
            }
        }
        for sent in &facts.ambiguous {
            *work += 1;
            let (label, name) = (sent.send.topic.as_str(), name_of(&sent.send.topic));
            let mut incarnations = read_from.remove(&(sent.send.value, name, sent.send.partition)).unwrap_or_default();
            incarnations.extend((label != name).then_some(label));
            for incarnation in incarnations {
                let partition = self.partition(incarnation, sent.send.partition);
                partition.sends.push(Sent { same_incarnation: incarnation == label, ..*sent });
                partition.shares_name = true;
                partition.deleted = facts.deleted.contains(incarnation);
            }
        }
    }

    fn partition(&mut self, topic: &'a str, partition: i32) -> &mut Partition<'a> {
        let make = || Partition { topic, partition, ..Partition::default() };
        self.partitions.entry((topic, partition)).or_insert_with(make)
    }
}

impl Partition<'_> {
    fn index_polls(&mut self, work: &mut u64) {
        let mut covered = Vec::new();
        let mut covered_final = Vec::new();
        for polled in &self.polls {
            *work += 1;
            self.final_from = self.final_from.max(polled.poll.is_final.then_some(polled.poll.from_offset));
            if polled.poll.from_offset < polled.next {
                covered.push((polled.poll.from_offset, polled.next));
                if polled.poll.is_final {
                    covered_final.push((polled.poll.from_offset, polled.next));
                }
            }
            for seen in polled.records {
                *work += 1;
                let observation = Observation { value: seen.value, timestamp: seen.timestamp, poll: polled.id };
                self.seen.entry(seen.offset).or_insert(observation);
                let Some(value) = seen.value else { continue };
                let location = (seen.offset, polled.id);
                let fresh = Locations { lowest: location, other: None, in_final: false };
                let locations = self.locations.entry(value).or_insert(fresh);
                locations.in_final |= polled.poll.is_final;
                if location.0 < locations.lowest.0 {
                    locations.other = Some(locations.lowest);
                    locations.lowest = location;
                } else if location.0 > locations.lowest.0 && locations.other.is_none() {
                    locations.other = Some(location);
                }
            }
        }
        self.known = self.seen.keys().copied().collect();
        self.covered = Ranges::of(covered);
        self.covered_final = Ranges::of(covered_final);
    }
}

/// Returns the incarnation labels of each recreated topic, by topic name.
fn incarnations(history: &History) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut incarnations: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for record in history.records() {
        let label = record.op.topic();
        let name = name_of(label);
        if name != label {
            incarnations.entry(name).or_default().insert(label);
        }
    }
    incarnations
}
