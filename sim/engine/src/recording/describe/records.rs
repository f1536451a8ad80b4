//! Describes committed batches and their records, including those of the internal topics.

use bytes::Bytes;
use tidelog_core::id::RaftGroupId;
use tidelog_core::kafka::Flaw;
use tidelog_core::kafka::batch::{Header, Marker, Record, StoredView};
use tidelog_core::kafka::wire::Reader;
use tidelog_properties::Subject;

use super::{Describer, count, offsets, producer};
use crate::recording::event::{Description, Tag, Weight};

/// Longer keys and values are shown by their size.
const TEXT_BYTES_MAX: usize = 90;

/// The states in Kafka's `TransactionLogValue`.
const TRANSACTION_STATES: [&str; 6] =
    ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];

/// The version of a key in `__consumer_offsets` that belongs to a group, not to an offset.
const GROUP_KEY: i16 = 2;
/// The key versions of the records that consumer groups (KIP-848) and share groups have, with their content.
const GROUP_RECORDS: [([i16; 2], &str); 5] = [
    ([3, 11], "the epoch"),
    ([5, 10], "a member"),
    ([6, 12], "the target assignment's epoch"),
    ([7, 13], "a member's target assignment"),
    ([8, 14], "a member's current assignment"),
];

impl Describer<'_> {
    /// Describes what a broker does when it applies a committed batch with these records.
    pub(crate) fn stored_batch(&self, group: RaftGroupId, batch: &StoredView, records: &[Record]) -> Vec<Description> {
        let (name, range) = (self.group(group), batch.base_offset().0..=batch.last_offset().0);
        let (location, sender) = (format!("{} of {name}", offsets(&range)), batch_producer(batch.header()));
        let descriptions = if let Some(marker) = Marker::read(batch) {
            let kind = if marker.committed { "a commit" } else { "an abort" };
            let text = |producer: &str| format!("stores {kind} marker for {producer} at {location}");
            vec![producer(marker.producer_id.0, marker.producer_epoch).map(text).weight(Weight::Major)]
        } else if name.starts_with("__transaction_state-") {
            records.iter().filter_map(|record| transaction_record(record).ok()).collect()
        } else if name.starts_with("__consumer_offsets-") {
            let described = records.iter().filter_map(|record| self.group_record(record).ok());
            described.map(|it| it.map(|text| format!("{text}{}", sender.text)).tagged(sender.tags.clone())).collect()
        } else {
            let is_subject = |record: &&Record| self.subjects.contains(&Subject::Offset(record.offset.0));
            let content = match (records, records.iter().find(is_subject)) {
                ([record], _) => format!(": {}", key_and_value(record)),
                (_, Some(record)) => format!("; offset {} has {}", record.offset, key_and_value(record)),
                (_, None) => String::new(),
            };
            let keys = records.iter().filter_map(|record| key_tag(group, record));
            vec![sender.map(|sender| format!("stores {location}{sender}{content}")).tagged(keys)]
        };
        descriptions.into_iter().map(|it| it.tagged([Tag::Offsets(group, range.clone())])).collect()
    }

    /// Describes the removal of a record by compaction.
    pub(crate) fn compacted_record(&self, group: RaftGroupId, record: &Record) -> Description {
        let (offset, content) = (record.offset.0, key_and_value(record));
        Description::new(format!("compacts {} and removes offset {offset}: {content}", self.group(group)))
            .tagged([Tag::Offsets(group, offset..=offset)])
    }

    fn group_record(&self, record: &Record) -> Result<Description, Flaw> {
        let mut key = reader(record.key.clone().unwrap_or_default());
        let (version, group): (i16, String) = (key.get()?, key.get()?);
        let description = match (version, record.value.clone().map(reader)) {
            (GROUP_KEY, None) => Description::new(format!("removes the consumer group {group}")).weight(Weight::Major),
            (GROUP_KEY, Some(mut value)) => {
                let (_, _, generation): (i16, String, i32) = (value.get()?, value.get()?, value.get()?);
                let _protocol_and_leader: [Option<String>; 2] = [value.get()?, value.get()?];
                let (_, members): (i64, i32) = (value.get()?, value.get()?);
                let text = format!("stores generation {generation} of {group} with {}", count(members, "member"));
                Description::new(text).weight(Weight::Major)
            }
            (3.., value) => {
                let action = if value.is_some() { "stores" } else { "removes" };
                let what = GROUP_RECORDS.iter().find(|(versions, _)| versions.contains(&version));
                let what = what.map_or("a record", |(_, what)| what);
                Description::new(format!("{action} {what} of {group}"))
            }
            (_, value) => {
                let (topic, index): (String, i32) = (key.get()?, key.get()?);
                let action = match value {
                    Some(mut value) => {
                        format!("stores offset {}", value.get::<i16>().and_then(|_| value.get::<i64>())?)
                    }
                    None => "removes the committed offset".to_owned(),
                };
                self.in_partition((&topic, Default::default()), index, |name| format!("{action} of {group} for {name}"))
            }
        };
        Ok(description.about(Subject::ConsumerGroup(group)))
    }
}

fn reader(bytes: Bytes) -> Reader {
    Reader::new(bytes, 0, false)
}

fn transaction_record(record: &Record) -> Result<Description, Flaw> {
    let mut key = reader(record.key.clone().unwrap_or_default());
    let (_, id): (i16, String) = (key.get()?, key.get()?);
    let description = match record.value.clone().map(reader) {
        None => Description::new(format!("expires the transactional id {id}")),
        Some(mut value) => {
            let (_, producer_id, epoch): (i16, i64, i16) = (value.get()?, value.get()?, value.get()?);
            let (_, state): (i32, i8) = (value.get()?, value.get()?);
            let state = TRANSACTION_STATES.get(state as usize).unwrap_or(&"unknown");
            producer(producer_id, epoch).map(|producer| format!("logs the state {state} for {id} ({producer})"))
        }
    };
    Ok(description.about(Subject::TransactionalId(id)).weight(Weight::Major))
}

/// Describes the producer of a batch in parentheses, after a space. The text is empty if the batch has no producer id.
pub(super) fn batch_producer(header: &Header) -> Description {
    if header.producer_id < 0 {
        return Description::default();
    }
    let transaction = if header.is_transactional() { "in a transaction of " } else { "" };
    let sequence =
        if header.base_sequence < 0 { String::new() } else { format!(", sequence {}", header.base_sequence) };
    producer(header.producer_id, header.producer_epoch).map(|producer| format!(" ({transaction}{producer}{sequence})"))
}

fn key_tag(group: RaftGroupId, record: &Record) -> Option<Tag> {
    Some(Tag::Key(group, record.offset.0, crc32c::crc32c(record.key.as_ref()?)))
}

fn key_and_value(record: &Record) -> String {
    format!("{}, {}", field("key", record.key.as_deref()), field("value", record.value.as_deref()))
}

fn field(name: &str, bytes: Option<&[u8]>) -> String {
    let is_text = |bytes: &[u8]| bytes.len() <= TEXT_BYTES_MAX && bytes.iter().all(|byte| (b' '..=b'~').contains(byte));
    match bytes {
        None => format!("a null {name}"),
        Some([]) => format!("an empty {name}"),
        Some(bytes) if is_text(bytes) => format!("{name} '{}'", String::from_utf8_lossy(bytes)),
        Some(bytes) if bytes.len() <= 8 => {
            format!("{name} {:#x}", bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
        }
        Some(bytes) => format!("a {name} of {} bytes", bytes.len()),
    }
}
