//! Describes the operations of a history as facts.

use super::view::View;
use crate::history::{Op, OpId, Outcome, Record, Which};
use crate::{Fact, Stamp};

impl View<'_> {
    /// Returns the invocation and the completion of an operation. A completed poll has only the latter.
    pub(super) fn facts(&self, id: OpId) -> Vec<Fact> {
        let Some(record) = self.history.record(id) else { return Vec::new() };
        let fact = |at, text| Stamp::client(at, record.process.0).fact(text);
        let request = describe_request(&record.op);
        match (&record.op, &record.completed) {
            (_, None) => vec![fact(record.invoked.time, format!("{request}, and never gets a result"))],
            (Op::Poll(_), Some((end, outcome))) => {
                vec![fact(end.time, format!("{request}. {}", describe_result(record, outcome)))]
            }
            (_, Some((end, outcome))) => {
                vec![fact(record.invoked.time, request), fact(end.time, describe_result(record, outcome))]
            }
        }
    }

    /// Describes the record that a poll returned at `offset`.
    pub(super) fn read(&self, poll: OpId, offset: i64) -> Option<Fact> {
        let record = self.history.record(poll)?;
        let (Op::Poll(poll), Some((end, Outcome::Polled { records, .. }))) = (&record.op, &record.completed) else {
            return None;
        };
        let value = describe_value(records.iter().find(|seen| seen.offset == offset)?.value);
        let text =
            format!("Consumer {} reads {value} at offset {offset} of {}-{}", poll.consumer, poll.topic, poll.partition);
        Some(Stamp::client(end.time, record.process.0).fact(text))
    }
}

pub(super) fn describe_value(value: Option<u64>) -> String {
    value.map_or("an undecodable record".to_owned(), |value| format!("value {value}"))
}

fn describe_request(op: &Op) -> String {
    match op {
        Op::Send(send) => {
            let mode = if send.idempotent { ", idempotent" } else { "" };
            format!(
                "Producer {} sends value {} to {}-{} (acks={}{mode})",
                send.producer, send.value, send.topic, send.partition, send.acks
            )
        }
        Op::Poll(poll) => {
            let last = if poll.is_final { " in the final read" } else { "" };
            format!(
                "Consumer {} polls {}-{} from offset {}{last}",
                poll.consumer, poll.topic, poll.partition, poll.from_offset
            )
        }
        Op::Assign { consumer, topic, partition } => format!("Consumer {consumer} is assigned {topic}-{partition}"),
        Op::Seek { consumer, topic, partition, offset } => {
            format!("Consumer {consumer} seeks to offset {offset} in {topic}-{partition}")
        }
        Op::Offsets { topic, partition, which } => match which {
            Which::Earliest => format!("A client looks up the earliest offset of {topic}-{partition}"),
            Which::Latest => format!("A client looks up the latest offset of {topic}-{partition}"),
            Which::Time(time) => format!("A client looks up timestamp {time} in {topic}-{partition}"),
        },
        Op::CreateTopic { topic, partitions, .. } => {
            format!("A client creates topic {topic} with {partitions} partitions")
        }
        Op::DeleteTopic { topic } => format!("A client deletes topic {topic}"),
        Op::DeleteRecords { topic, partition, before } => {
            format!("A client deletes the records below offset {before} in {topic}-{partition}")
        }
    }
}

fn describe_result(record: &Record, outcome: &Outcome) -> String {
    let call = match &record.op {
        Op::Send(send) => format!("The send of value {}", send.value),
        _ => "The call".to_owned(),
    };
    let result = match outcome {
        Outcome::Sent { offset: Some(offset) } => format!("is acknowledged at offset {offset}"),
        Outcome::Sent { offset: None } | Outcome::Done => "succeeds".to_owned(),
        Outcome::Polled { records, next } => match records.first().zip(records.last()) {
            Some((first, last)) => format!(
                "returns {} records at offsets {} to {}, next offset {next}",
                records.len(),
                first.offset,
                last.offset
            ),
            None => format!("returns no records, next offset {next}"),
        },
        Outcome::Offsets { offset: Some(offset), timestamp: Some(time) } => {
            format!("returns offset {offset} with timestamp {time}")
        }
        Outcome::Offsets { offset: Some(offset), .. } => format!("returns offset {offset}"),
        Outcome::Offsets { offset: None, .. } => "returns no offset".to_owned(),
        Outcome::Failed { error } => format!("fails: {error:.300}"),
        Outcome::Unknown { error } => format!("has an unknown outcome: {error:.300}"),
    };
    match record.retries {
        0 => format!("{call} {result}"),
        retries => format!("{call} {result} (retries: {retries})"),
    }
}
