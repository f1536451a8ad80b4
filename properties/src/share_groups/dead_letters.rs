//! Compares a share group's dead letters (KIP-1191) with what its members did.

use std::collections::BTreeSet;

use tidelog_client::Consumed;
use tidelog_protocol::id::RaftGroupId;

use super::{ShareGroups, losses};

const HEADERS: [&str; 6] = ["topic", "partition", "offset", "group", "delivery.count", "message"];
const REJECTED: &str = "Offset rejected by client.";
const EXHAUSTED: &str = "Offset delivery count exceeded the threshold.";

/// A partition whose records the group has finished, and the group's dead letter topic afterwards.
#[derive(Clone, Copy, Debug)]
pub struct DeadLetterLogs<'a> {
    /// The partition's topic and index.
    pub source: (&'a str, i32),
    /// Its committed records, which ascend.
    pub records: &'a [Consumed],
    /// The offsets of those that compaction has kept until the group had passed them.
    pub lasting: &'a [i64],
    /// Whether the group is known to start at the log start offset.
    pub from_earliest: bool,
    /// All records of the dead letter topic.
    pub letters: &'a [Consumed],
    /// Whether the group had this topic on every broker that served it, and the topic has kept all its records.
    pub is_complete: bool,
    /// The topic's number of partitions.
    pub partitions: i32,
    /// The group's `errors.deadletterqueue.copy.record.enable`.
    pub copies: bool,
}

/// Returns the values of a letter's headers, unless those are not exactly Kafka's.
fn headers(letter: &Consumed) -> Option<[&str; 6]> {
    let values = letter.headers.iter().zip(HEADERS).filter_map(|((name, value), expected)| {
        if name.strip_prefix("__dlq.errors.")? == expected { str::from_utf8(value.as_ref()?).ok() } else { None }
    });
    if letter.headers.len() == HEADERS.len() { values.collect::<Vec<_>>().try_into().ok() } else { None }
}

impl ShareGroups {
    /// Checks the dead letters of one partition's records.
    pub fn check_dead_letters(&mut self, name: &str, partition: RaftGroupId, logs: DeadLetterLogs<'_>) {
        let group = self.groups.entry(name.to_owned()).or_default();
        let (Some(limit), false) = (self.delivery_limit, group.is_unchecked) else { return };
        let log = self.logs.entry(partition).or_default();
        let losses = losses(log, &group.lost_fetches);
        let state = &*group.partitions.entry(partition).or_default();
        let (topic, index) = logs.source;
        let mut problems = Vec::new();
        let mut written = BTreeSet::new();
        for letter in logs.letters {
            let values = headers(letter).unwrap_or_default();
            let [of_topic, of_index, offset, of_group, count, message] = values;
            if !of_topic.is_empty() && (of_topic, of_index) != (topic, &index.to_string()) {
                continue;
            }
            let (offset, count) = (offset.parse().unwrap_or(-1), count.parse().unwrap_or(0));
            written.insert(offset);
            let has_cause = match message {
                REJECTED => count <= limit && state.may_be_rejected(offset, count),
                EXHAUSTED => count == limit && state.may_have_reached_limit(offset, (limit, &losses)),
                _ => false,
            };
            let is_bare = letter.key.is_none() && letter.value.is_none();
            let record = logs.records.binary_search_by_key(&offset, |it| it.offset.0).map(|at| &logs.records[at]);
            let has_content = match record {
                _ if !logs.copies => is_bare,
                Ok(_) if is_bare && (offset < log.start || log.is_compacted) => true,
                Ok(record) => (&letter.key, &letter.value) == (&record.key, &record.value),
                Err(_) => true,
            };
            let flaw = if of_group != name || !has_cause {
                format!("without cause, with the headers {values:?}")
            } else if letter.partition != index % logs.partitions {
                format!("in partition {}", letter.partition)
            } else if !has_content {
                "with a wrong key or value".to_owned()
            } else {
                self.situations.insert(if message == REJECTED { "dead_letter_rejected" } else { "dead_letter_limit" });
                continue;
            };
            let texts = [format!("has a dead letter {flaw}"), "a dead letter as Kafka writes it, or none".to_owned()];
            problems.push(state.letter_problem("dead-letter-wrong", offset, texts));
        }
        let needs_letter = state.needs_dead_letter(logs.from_earliest);
        // A deletion finishes other records without a letter, but a rejected one still gets its headers.
        let retained = logs.lasting.iter().filter(|offset| **offset >= log.start);
        let mut finished = retained.chain(state.confirmed()).filter(|_| logs.is_complete);
        if let Some(offset) = finished.find(|offset| needs_letter(**offset) && !written.contains(offset)) {
            let texts = ["was archived without a dead letter", "its dead letter is written first"].map(str::to_owned);
            problems.push(state.letter_problem("dead-letter-lost", *offset, texts));
        }
        for problem in problems {
            let read = self.now.stamp.fact("The group has finished the record, and its dead letter topic is read");
            problem.with(read).report(name, partition, &mut self.violations);
        }
    }
}
