//! A history sorted by partition, and what its polls say about each, gathered once for all checkers.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::client::SEQUENCE_BROKEN;

use crate::history::{History, Op, OpId, Outcome, Poll, Record, Seen, Send, Which, name_of};
use crate::violation::Verdict;

/// How Kafka names the error of an offset that a partition does not hold.
const OUT_OF_RANGE: &str = "OFFSET_OUT_OF_RANGE";

/// A send and what became of it.
#[derive(Clone, Copy)]
pub(super) struct Sent<'a> {
    pub(super) id: OpId,
    pub(super) send: &'a Send,
    pub(super) record: &'a Record,
    /// Whether what it was told was said by this life of the topic: a name may have led it elsewhere.
    pub(super) here: bool,
}

impl Sent<'_> {
    /// Why it failed, if a broker refused the sequence of a batch that was next in line.
    pub(super) fn broken_sequence(&self) -> Option<&str> {
        match &self.record.completed {
            Some((_, Outcome::Unknown { error } | Outcome::Failed { error })) => {
                error.contains(SEQUENCE_BROKEN).then_some(error.as_str())
            }
            _ => None,
        }
    }

    /// Completed with `Sent`: with acks=0 this is no promise that anything was kept.
    pub(super) fn ended_well(&self) -> Option<Option<i64>> {
        match self.record.completed {
            Some((_, Outcome::Sent { offset })) if self.here => Some(offset),
            _ => None,
        }
    }

    /// Whether the cluster promised to keep the value.
    pub(super) fn acknowledged(&self) -> bool {
        self.send.acks != 0 && self.ended_well().is_some()
    }

    /// The offset in the acknowledgement.
    pub(super) fn ack_offset(&self) -> Option<i64> {
        if self.send.acks == 0 { None } else { self.ended_well().flatten() }
    }

    pub(super) fn failed(&self) -> bool {
        matches!(self.record.completed, Some((_, Outcome::Failed { .. })))
    }
}

/// A poll that returned.
#[derive(Clone, Copy)]
pub(super) struct Polled<'a> {
    pub(super) id: OpId,
    pub(super) poll: &'a Poll,
    pub(super) record: &'a Record,
    pub(super) records: &'a [Seen],
    pub(super) next: i64,
}

/// A step of one consumer in one partition.
#[derive(Clone, Copy)]
pub(super) enum Turn<'a> {
    Assign,
    Seek(i64),
    Polled(Polled<'a>),
}

/// A ListOffsets that was answered.
#[derive(Clone, Copy)]
pub(super) struct Asked<'a> {
    pub(super) id: OpId,
    pub(super) record: &'a Record,
    pub(super) which: Which,
    pub(super) offset: Option<i64>,
    pub(super) timestamp: Option<i64>,
}

/// The first time an offset was seen.
#[derive(Clone, Copy)]
pub(super) struct Sighting {
    pub(super) value: Option<u64>,
    pub(super) timestamp: i64,
    pub(super) poll: OpId,
}

/// Where a value was seen: its lowest offset, another if there is one, and whether a final read saw it.
#[derive(Clone, Copy)]
pub(super) struct Spots {
    pub(super) lowest: (i64, OpId),
    pub(super) other: Option<(i64, OpId)>,
    pub(super) in_final: bool,
}

/// Ranges of offsets, merged.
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

/// One partition of one life of a topic.
#[derive(Default)]
pub(super) struct Partition<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) sends: Vec<Sent<'a>>,
    pub(super) polls: Vec<Polled<'a>>,
    pub(super) turns: BTreeMap<u64, Vec<Turn<'a>>>,
    pub(super) asked: Vec<Asked<'a>>,
    /// Polls that were told that their offset is out of range.
    pub(super) out_of_range: Vec<(OpId, &'a Poll, &'a Record)>,
    /// Every offset that any poll returned, ascending.
    pub(super) seen: BTreeMap<i64, Sighting>,
    /// The keys of `seen`, for counting.
    pub(super) known: Vec<i64>,
    pub(super) spots: BTreeMap<u64, Spots>,
    /// Offsets that some poll passed, returned or not.
    pub(super) covered: Ranges,
    /// Offsets that some final read passed.
    pub(super) covered_final: Ranges,
    /// Below this offset records may go: by DeleteRecords, or anywhere by retention.
    pub(super) may_start: i64,
    /// Records below an offset were deleted, from this moment on.
    pub(super) starts: Vec<(u64, i64, OpId)>,
    /// Somebody asked for the topic's end.
    pub(super) deleted: bool,
    /// Other lives of the topic have its name: what bears the name alone says nothing for sure of this one.
    pub(super) shares_name: bool,
}

impl Partition<'_> {
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.topic, self.partition)
    }

    /// Where a send's value stands, as far as clients were told: what was read counts more than what was acknowledged, unless only a
    /// later copy of what was sent twice has been read.
    pub(super) fn place(&self, sent: &Sent<'_>) -> Option<i64> {
        let (read, told) = (self.spots.get(&sent.send.value).map(|spots| spots.lowest.0), sent.ack_offset());
        match (read, told) {
            (Some(read), Some(told)) if told < read && !sent.send.idempotent && !self.covered.contains(told) => {
                Some(told)
            }
            (Some(place), _) | (None, Some(place)) => Some(place),
            (None, None) => None,
        }
    }

    /// The lowest offset in `from..to` that a consumer has read.
    pub(super) fn known_between(&self, from: i64, to: i64) -> Option<i64> {
        let at = self.known.partition_point(|&offset| offset < from);
        self.known.get(at).copied().filter(|&offset| offset < to)
    }
}

/// The whole history, sorted.
pub(super) struct View<'a> {
    history: &'a History,
    pub(super) partitions: BTreeMap<(&'a str, i32), Partition<'a>>,
    pub(super) sends: BTreeMap<u64, Sent<'a>>,
    /// The first value sent with each key of a topic.
    pub(super) homes: BTreeMap<(&'a str, u64), u64>,
    /// Whether there was a phase of final reads: then everything must have been read.
    pub(super) final_reads: bool,
}

/// What concerns whole topics, and is settled only after the last operation of the history.
#[derive(Default)]
struct Unsettled<'a> {
    /// The labels of all lives of every topic that has several under one name.
    lives: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// Topics with retention.
    retained: BTreeSet<&'a str>,
    /// Topics whose end was asked for.
    deleted: BTreeSet<&'a str>,
    /// Sends to a name that several lives of a topic bear.
    astray: Vec<Sent<'a>>,
}

impl<'a> View<'a> {
    pub(super) fn new(history: &'a History, verdict: &mut Verdict, looks: &mut u64) -> Self {
        let mut view = Self {
            history,
            partitions: BTreeMap::new(),
            sends: BTreeMap::new(),
            homes: BTreeMap::new(),
            final_reads: false,
        };
        let mut unsettled = Unsettled { lives: lives(history), ..Unsettled::default() };
        for (at, record) in (0u64..).zip(history.records()) {
            *looks += 1;
            view.add(OpId(at), record, &mut unsettled, verdict);
        }
        for partition in view.partitions.values_mut() {
            if unsettled.retained.contains(partition.topic) {
                partition.may_start = i64::MAX;
            }
            partition.deleted = unsettled.deleted.contains(partition.topic);
            partition.shares_name = unsettled.lives.contains_key(name_of(partition.topic));
            partition.digest_polls(looks);
        }
        view.place_astray(&unsettled, looks);
        view
    }

    /// Sorts one operation into its partition.
    fn add(&mut self, id: OpId, record: &'a Record, unsettled: &mut Unsettled<'a>, verdict: &mut Verdict) {
        match (&record.op, record.completed.as_ref().map(|(_, outcome)| outcome)) {
            (Op::Send(send), None | Some(Outcome::Sent { .. } | Outcome::Failed { .. } | Outcome::Unknown { .. })) => {
                self.add_send(Sent { id, send, record, here: true }, unsettled, verdict);
            }
            // It is unknown which life of the topic it was about.
            (
                Op::Poll(Poll { topic, .. })
                | Op::Assign { topic, .. }
                | Op::Seek { topic, .. }
                | Op::Offsets { topic, .. },
                _,
            ) if unsettled.lives.contains_key(topic.as_str()) => {}
            (Op::Poll(poll), Some(Outcome::Polled { records, next })) => {
                let polled = Polled { id, poll, record, records, next: *next };
                self.final_reads |= poll.is_final;
                let partition = self.partition(&poll.topic, poll.partition);
                partition.polls.push(polled);
                partition.turns.entry(poll.consumer).or_default().push(Turn::Polled(polled));
            }
            (Op::Poll(poll), Some(Outcome::Failed { error })) if error.contains(OUT_OF_RANGE) => {
                self.partition(&poll.topic, poll.partition).out_of_range.push((id, poll, record));
            }
            (Op::Poll(_), None | Some(Outcome::Failed { .. } | Outcome::Unknown { .. })) => {}
            (Op::Assign { consumer, topic, partition }, None | Some(Outcome::Done)) => {
                self.partition(topic, *partition).turns.entry(*consumer).or_default().push(Turn::Assign);
            }
            (Op::Seek { consumer, topic, partition, offset }, None | Some(Outcome::Done)) => {
                let turn = Turn::Seek(*offset);
                self.partition(topic, *partition).turns.entry(*consumer).or_default().push(turn);
            }
            (Op::Offsets { topic, partition, which }, Some(Outcome::Offsets { offset, timestamp })) => {
                let asked = Asked { id, record, which: *which, offset: *offset, timestamp: *timestamp };
                self.partition(topic, *partition).asked.push(asked);
            }
            (Op::Offsets { .. }, None | Some(Outcome::Failed { .. } | Outcome::Unknown { .. })) => {}
            (
                Op::CreateTopic { .. } | Op::DeleteTopic { .. } | Op::DeleteRecords { .. },
                None | Some(Outcome::Done | Outcome::Failed { .. } | Outcome::Unknown { .. }),
            ) => self.add_topic_change(id, record, unsettled),
            (_, Some(_)) => self.odd(id, "An operation ended in a way that is not its own.", verdict),
        }
    }

    fn add_send(&mut self, sent: Sent<'a>, unsettled: &mut Unsettled<'a>, verdict: &mut Verdict) {
        let Sent { id, send, .. } = sent;
        if !matches!(send.acks, -1..=1) {
            self.odd(id, "A send asked for acknowledgements that Kafka does not know.", verdict);
        }
        if self.sends.insert(send.value, sent).is_some() {
            self.odd(id, "Two sends carry one value, so that nothing can be said of either.", verdict);
        }
        if unsettled.lives.contains_key(name_of(&send.topic)) {
            unsettled.astray.push(sent);
            return;
        }
        if let Some(hash) = send.key_hash {
            self.homes.entry((&send.topic, hash)).or_insert(send.value);
        }
        self.partition(&send.topic, send.partition).sends.push(sent);
    }

    /// Notes what an administrator's call lets go of: records by retention or DeleteRecords, or a whole topic.
    fn add_topic_change(&mut self, id: OpId, record: &'a Record, unsettled: &mut Unsettled<'a>) {
        let failed = matches!(record.completed, Some((_, Outcome::Failed { .. })));
        match &record.op {
            Op::CreateTopic { topic, retention: true, .. } => {
                unsettled.retained.insert(topic);
            }
            Op::DeleteTopic { topic } if !failed => {
                unsettled.deleted.insert(topic);
                unsettled.deleted.extend(unsettled.lives.get(topic.as_str()).into_iter().flatten());
            }
            Op::DeleteRecords { topic, partition, before } if !failed => {
                let partition = self.partition(topic, *partition);
                partition.may_start = partition.may_start.max(*before);
                if let Some((moment, Outcome::Done)) = &record.completed {
                    partition.starts.push((moment.seq, *before, id));
                }
            }
            _ => {}
        }
    }

    fn odd(&self, id: OpId, sentence: &str, verdict: &mut Verdict) {
        verdict.add("unexplained", "history".into(), || (sentence.into(), vec![self.line(id)]));
    }

    /// Sorts the sends to names that several lives of a topic bear into the life they name, and those where their value was read.
    fn place_astray(&mut self, unsettled: &Unsettled<'a>, looks: &mut u64) {
        for sent in &unsettled.astray {
            *looks += 1;
            for life in unsettled.lives.get(name_of(&sent.send.topic)).into_iter().flatten() {
                let here = *life == sent.send.topic;
                if here {
                    self.partition(life, sent.send.partition);
                }
                let Some(partition) = self.partitions.get_mut(&(*life, sent.send.partition)) else {
                    continue;
                };
                if here || partition.spots.contains_key(&sent.send.value) {
                    partition.sends.push(Sent { here, ..*sent });
                    partition.shares_name = true;
                    partition.deleted = unsettled.deleted.contains(life);
                }
            }
        }
    }

    fn partition(&mut self, topic: &'a str, partition: i32) -> &mut Partition<'a> {
        let make = || Partition { topic, partition, ..Partition::default() };
        self.partitions.entry((topic, partition)).or_insert_with(make)
    }

    /// One operation as a line of evidence.
    pub(super) fn line(&self, id: OpId) -> String {
        view_line(self.history, id)
    }

    /// One record of a poll as a line of evidence.
    pub(super) fn seen_line(&self, poll: OpId, offset: i64) -> String {
        let value = self.history.record(poll).and_then(|record| match &record.completed {
            Some((_, Outcome::Polled { records, .. })) => records.iter().find(|seen| seen.offset == offset),
            _ => None,
        });
        let what = match value.map(|seen| seen.value) {
            Some(Some(value)) => format!("value {value} at offset {offset}"),
            Some(None) => format!("something unreadable at offset {offset}"),
            None => format!("nothing at offset {offset}"),
        };
        format!("{}; in it {what}", self.line(poll))
    }
}

impl Partition<'_> {
    fn digest_polls(&mut self, looks: &mut u64) {
        let mut covered = Vec::new();
        let mut covered_final = Vec::new();
        for polled in &self.polls {
            *looks += 1;
            if polled.poll.from_offset < polled.next {
                covered.push((polled.poll.from_offset, polled.next));
                if polled.poll.is_final {
                    covered_final.push((polled.poll.from_offset, polled.next));
                }
            }
            for seen in polled.records {
                *looks += 1;
                let sighting = Sighting { value: seen.value, timestamp: seen.timestamp, poll: polled.id };
                self.seen.entry(seen.offset).or_insert(sighting);
                let Some(value) = seen.value else { continue };
                let here = (seen.offset, polled.id);
                let fresh = Spots { lowest: here, other: None, in_final: false };
                let spots = self.spots.entry(value).or_insert(fresh);
                spots.in_final |= polled.poll.is_final;
                if here.0 < spots.lowest.0 {
                    spots.other = Some(spots.lowest);
                    spots.lowest = here;
                } else if here.0 > spots.lowest.0 && spots.other.is_none() {
                    spots.other = Some(here);
                }
            }
        }
        self.known = self.seen.keys().copied().collect();
        self.covered = Ranges::of(covered);
        self.covered_final = Ranges::of(covered_final);
    }
}

/// The labels of all lives of every topic that has several under one name.
fn lives(history: &History) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut lives: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for record in history.records() {
        let label = match &record.op {
            Op::Send(Send { topic, .. })
            | Op::Poll(Poll { topic, .. })
            | Op::Assign { topic, .. }
            | Op::Seek { topic, .. }
            | Op::Offsets { topic, .. }
            | Op::CreateTopic { topic, .. }
            | Op::DeleteTopic { topic }
            | Op::DeleteRecords { topic, .. } => topic,
        };
        let name = name_of(label);
        if name != label {
            lives.entry(name).or_default().insert(label);
        }
    }
    lives
}

/// A time in microseconds as seconds.
fn seconds(time: u64) -> String {
    format!("{}.{:06}s", time / 1_000_000, time % 1_000_000)
}

fn view_line(history: &History, id: OpId) -> String {
    let Some(record) = history.record(id) else {
        return format!("operation {}", id.0);
    };
    let what = match &record.op {
        Op::Send(send) => format!(
            "producer {} sends value {} to {}/{} (acks={}{})",
            send.producer,
            send.value,
            send.topic,
            send.partition,
            send.acks,
            if send.idempotent { ", idempotent" } else { "" }
        ),
        Op::Poll(poll) => {
            let last = if poll.is_final { " (final)" } else { "" };
            format!(
                "consumer {} polls {}/{} from {}{last}",
                poll.consumer, poll.topic, poll.partition, poll.from_offset
            )
        }
        Op::Assign { consumer, topic, partition } => format!("consumer {consumer} takes up {topic}/{partition}"),
        Op::Seek { consumer, topic, partition, offset } => {
            format!("consumer {consumer} seeks to {offset} in {topic}/{partition}")
        }
        Op::Offsets { topic, partition, which } => format!("asks for offset {which:?} of {topic}/{partition}"),
        Op::CreateTopic { topic, partitions, .. } => format!("creates topic {topic} with {partitions} partitions"),
        Op::DeleteTopic { topic } => format!("deletes topic {topic}"),
        Op::DeleteRecords { topic, partition, before } => format!("deletes below {before} in {topic}/{partition}"),
    };
    let end = match &record.completed {
        None => "never ended".into(),
        Some((moment, outcome)) => {
            let how = match outcome {
                Outcome::Sent { offset: Some(offset) } => format!("acknowledged at offset {offset}"),
                Outcome::Sent { offset: None } => "acknowledged".into(),
                Outcome::Polled { records, next } => match (records.first(), records.last()) {
                    (Some(first), Some(last)) => {
                        format!("{} records {}..={}, next {next}", records.len(), first.offset, last.offset)
                    }
                    _ => format!("no records, next {next}"),
                },
                Outcome::Offsets { offset, timestamp } => format!("offset {offset:?}, timestamp {timestamp:?}"),
                Outcome::Done => "done".into(),
                Outcome::Failed { error } => format!("failed: {error}"),
                Outcome::Unknown { error } => format!("unknown: {error}"),
            };
            format!("at {} {how}", seconds(moment.time))
        }
    };
    let retries = if record.retries > 0 { format!(", retried {} times", record.retries) } else { String::new() };
    format!("{} process {}: {what}{retries}; {end}", seconds(record.invoked.time), record.process.0)
}
