//! Describes committed batches and their records, including those of the internal topics.

use bytes::Bytes;
use serde_json::Value as Json;
use tidelog_properties::Subject;
use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::kafka::Flaw;
use tidelog_protocol::kafka::batch::{Header, Marker, Record, StoredView};
use tidelog_protocol::kafka::wire::Reader;
use tidelog_registry::DEFAULT_TOPIC;

use super::{Describer, count, offsets, producer};
use crate::recording::event::{Description, Tag, Weight};

/// Longer JSON is cut off, and other keys and values are shown by their size.
const TEXT_BYTES_MAX: usize = 120;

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
        } else if name.starts_with(DEFAULT_TOPIC) {
            records.iter().map(schema_record).collect()
        } else {
            let mut text = format!("stores {location}{}", sender.text);
            let victims: Vec<&Record> = records.iter().filter(|it| self.is_victim(group, it.offset.0)).collect();
            if let ([record], []) = (records, victims.as_slice()) {
                text += &format!(": {}", key_and_value(record));
            }
            for record in &victims {
                let subject =
                    if records.len() == 1 { ":".to_owned() } else { format!("; offset {} has", record.offset) };
                text += &format!("{subject} {}, timestamp {}", key_and_value(record), record.timestamp.0);
            }
            let keys = records.iter().filter_map(|record| key_tag(group, record));
            // A violation of SQL is about the topic of its query's results.
            let topic = name.rsplit_once('-').map(|(topic, _)| Subject::Topic(topic.to_owned()));
            let topic = topic.filter(|topic| self.subjects.first() == Some(topic)).map(Tag::Subject);
            let weight = if victims.is_empty() && topic.is_none() { Weight::Normal } else { Weight::Major };
            vec![Description::new(text).tagged(sender.tags).tagged(keys).tagged(topic).weight(weight)]
        };
        descriptions.into_iter().map(|it| it.tagged([Tag::Offsets(group, range.clone())])).collect()
    }

    /// Describes the removal of a record by compaction.
    pub(crate) fn compacted_record(&self, group: RaftGroupId, record: &Record) -> Description {
        let (offset, content) = (record.offset.0, key_and_value(record));
        Description::new(format!("compacts {} and removes offset {offset}: {content}", self.group(group)))
            .tagged([Tag::Offsets(group, offset..=offset)])
            .weight(if self.is_victim(group, offset) { Weight::Major } else { Weight::Normal })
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

/// Describes a record of the schema registry's topic.
fn schema_record(record: &Record) -> Description {
    let parse = |bytes: &[u8]| serde_json::from_slice::<Json>(bytes).unwrap_or_default();
    let (key, value) = (parse(record.key.as_deref().unwrap_or_default()), record.value.as_deref().map(parse));
    let Some(subject) = key["subject"].as_str() else {
        return Description::new(format!("stores a record of the registry: {}", key_and_value(record)));
    };
    let text = match (key["version"].as_i64(), value) {
        (Some(version), None) => format!("stores the permanent deletion of version {version} of {subject}"),
        (Some(version), Some(value)) if value["deleted"] == true => {
            format!("stores the soft deletion of version {version} of {subject}, which has id {}", value["id"])
        }
        (Some(version), Some(value)) => {
            format!("stores a schema as version {version} of {subject}, with id {}", value["id"])
        }
        (None, value) => format!("stores a setting of {subject}: {}", value.unwrap_or_default()),
    };
    Description::new(text).about(Subject::Schemas(subject.to_owned())).weight(Weight::Major)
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
    let Some(bytes) = bytes else { return format!("a null {name}") };
    let printable = bytes.iter().take(TEXT_BYTES_MAX).take_while(|byte| (b' '..=b'~').contains(byte)).count();
    let (text, rest) = (String::from_utf8_lossy(&bytes[..printable]), &bytes[printable..]);
    if bytes.is_empty() {
        format!("an empty {name}")
    } else if rest.is_empty() {
        format!("{name} '{text}'")
    } else if bytes.len() <= 8 {
        format!("{name} {:#x}", bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    } else if text.starts_with('{') || (printable > 0 && rest[0] == 0) {
        // The window in a key of SQL follows the text, and starts with a zero byte.
        format!("{name} '{text}…'")
    } else {
        format!("a {name} of {} bytes", bytes.len())
    }
}
