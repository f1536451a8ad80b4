//! The witnesses of the measures of producers and of the log, and the history of a record up to its acknowledgement.

use std::collections::BTreeMap;

use tidelog_properties::Subject;
use tidelog_protocol::kafka::ErrorCode;

use super::{Evidence, Witness};
use crate::report::text::count;
use crate::scenario::lab::values::show_rounded;
use crate::workload::ledger::{Entry, Fate, SendResult};
use crate::world::lab::measurements::{latency, longest_wait};
use crate::world::lab::requests::Attempt;

/// The most offsets of one record that a witness names.
const OFFSETS_MAX: usize = 4;

impl Evidence<'_> {
    /// Names a record as its key does, unless it shares its key with others.
    pub(super) fn record_name(&self, id: u64) -> String {
        match self.ledger.entries[&id].key {
            Some(rank) => format!("record {id} (key-{rank})"),
            None => format!("record-{id}"),
        }
    }

    /// Returns the offsets at which the final read found a record.
    fn stored_offsets(&self, id: u64) -> Vec<i64> {
        let mut offsets = Vec::new();
        for (stored, offset) in &self.ledger.stored {
            if *stored == id {
                offsets.push(*offset);
            }
        }
        offsets
    }

    /// Returns the offset of a record's acknowledgement, or else that of its first copy.
    pub(super) fn offset_of(&self, id: u64) -> Option<i64> {
        match self.ledger.entries[&id].result {
            Some((_, SendResult::Acknowledged(Some(offset)))) => Some(offset),
            _ => self.stored_offsets(id).first().copied(),
        }
    }

    fn result_time(&self, entry: &Entry) -> u64 {
        entry.result.map_or(self.now, |(at, _)| at)
    }

    fn producer(&self, position: usize) -> (Subject, &str) {
        (Subject::Client(self.lab.clients.producers[position].into()), &self.lab.spec.producers[position].name)
    }

    /// Creates a witness with the send of a record and its result.
    pub(super) fn sent_record(&self, id: u64, at: u64, summary: String) -> Witness {
        let entry = &self.ledger.entries[&id];
        let mut witness = Witness::new(at, summary).about(self.partition(entry.partition));
        for offset in self.stored_offsets(id).into_iter().take(OFFSETS_MAX).chain(self.offset_of(id)) {
            witness = witness.about(Subject::Offset(offset));
        }
        let (client, producer) = self.producer(entry.producer);
        let record = self.record_name(id);
        let mut text = format!("Producer {producer} sends {record} to {}", self.partition_name(entry.partition));
        if entry.sent >= entry.due + 1_000 {
            text += &format!(", {} after it was due", show_rounded(entry.sent - entry.due));
        }
        witness.add(entry.sent, client.clone(), text);
        let Some((at, result)) = entry.result else { return witness };
        let error = self.ledger.errors.get(&id).map_or("no error is known", String::as_str);
        let action = match result {
            SendResult::Acknowledged(Some(offset)) => format!("has {record} acknowledged at offset {offset}"),
            SendResult::Acknowledged(None) => format!("counts {record} as acknowledged, without an offset"),
            SendResult::Failed => format!("learns that {record} has failed: {error}"),
            SendResult::Unknown => format!("gives up on {record}: {error}"),
            SendResult::Abandoned => format!("dies before it learns the result of {record}"),
        };
        witness.add(at, client, format!("Producer {producer} {action}"));
        witness
    }

    /// Like [`Evidence::sent_record`], and adds the last request with the record, and one that it repeats.
    pub(super) fn produced_record(&self, id: u64, at: u64, summary: String) -> Witness {
        let mut witness = self.sent_record(id, at, summary);
        let attempts = self.attempts(id);
        let Some((last, earlier)) = attempts.split_last() else { return witness };
        let record = self.record_name(id);
        let arrival = |attempt: &Attempt| format!("Broker {} receives {record}", attempt.exchange.request.0);
        // A request without an error is the most likely to have left a copy.
        let repeated = earlier.iter().find(|it| !matches!(it.response, Some((_, Err(_))))).or(earlier.first());
        let mut text = arrival(last);
        if let Some(repeated) = repeated {
            let broker = repeated.exchange.request.0;
            witness.add(repeated.exchange.at, repeated.exchange.subject(), arrival(repeated));
            let cause = match repeated.response {
                Some((_, Err(code))) => format!("{} from broker {broker}", error_name(code)),
                _ => format!("the lost response of broker {broker}"),
            };
            if let Some((at, Ok(base))) = repeated.response {
                let offset = base + repeated.records.iter().position(|it| *it == id).unwrap_or(0) as i64;
                let text = format!("Broker {broker} responds with offset {offset}, but the response is lost");
                witness.add(at, repeated.exchange.subject(), text);
            }
            let retry = if earlier.len() == 1 { "a retry".to_owned() } else { format!("retry {}", earlier.len()) };
            text += &format!(" again, in {retry} after {cause}");
        }
        witness.add(last.exchange.at, last.exchange.subject(), text);
        if let Some((at, Err(code))) = last.response {
            let text = format!("Broker {} responds with {}", last.exchange.request.0, error_name(code));
            witness.add(at, last.exchange.subject(), text);
        }
        witness
    }

    fn attempts(&self, id: u64) -> Vec<&Attempt> {
        let mut attempts = Vec::new();
        for attempt in &self.lab.requests.attempts {
            if attempt.records.contains(&id) {
                attempts.push(attempt);
            }
        }
        attempts
    }

    /// Finds the first record with the most copies.
    pub(super) fn duplicate(&self) -> Option<Witness> {
        let mut worst = (1, None);
        for (id, entry) in &self.ledger.entries {
            if entry.copies > worst.0 {
                worst = (entry.copies, Some(*id));
            }
        }
        let id = worst.1?;
        let entry = &self.ledger.entries[&id];
        let offsets = self.stored_offsets(id);
        let (last, earlier) = offsets.split_last()?;
        let mut list = String::new();
        for offset in earlier.iter().take(OFFSETS_MAX) {
            list += &format!("{offset}, ");
        }
        let list = if earlier.len() > OFFSETS_MAX { list + "…" } else { list.trim_end_matches(", ").to_owned() };
        let partition = self.partition_name(entry.partition);
        let summary = format!("{} is stored at the offsets {list} and {last} of {partition}", self.record_name(id));
        // A producer that has given up knows nothing of the last copy.
        let stored_at = self.attempts(id).last().and_then(|it| it.response).map_or(self.now, |(at, _)| at);
        Some(self.produced_record(id, self.result_time(entry).max(stored_at), summary))
    }

    /// Finds the first acknowledged record that the final read has not found for this reason.
    pub(super) fn absent_record(&self, fate: Fate) -> Option<Witness> {
        let (id, entry) = self.find_record(&|entry| self.ledger.fate(entry) == Some(fate))?;
        let partition = self.partition_name(entry.partition);
        let problem = match fate {
            Fate::Unreadable => format!("the final read cannot read {partition}"),
            _ if self.attempts(id).is_empty() => format!("it never reaches a broker, and is not in {partition}"),
            _ => format!("the final read does not find it in {partition}"),
        };
        Some(self.produced_record(id, self.now, format!("{} is acknowledged, but {problem}", self.record_name(id))))
    }

    /// Finds the first record without an acknowledgement whose result `counts`.
    pub(super) fn unacknowledged(&self, counts: &dyn Fn(Option<SendResult>) -> bool) -> Option<Witness> {
        let (id, entry) =
            self.find_record(&|it| latency(it).is_none() && counts(it.result.map(|(_, result)| result)))?;
        let partition = self.partition_name(entry.partition);
        let location = match self.offset_of(id) {
            Some(offset) => format!("is stored at offset {offset} of {partition}"),
            None if self.attempts(id).is_empty() => "never reaches a broker".to_owned(),
            None => format!("is not among the committed records of {partition}"),
        };
        let summary = format!("{} is never acknowledged, and {location}", self.record_name(id));
        Some(self.produced_record(id, self.result_time(entry), summary))
    }

    pub(super) fn record_with_latency(&self, value: u64) -> Option<Witness> {
        let (id, entry) = self.find_record(&|entry| latency(entry) == Some(value))?;
        let summary = format!("{} waits {} for its acknowledgement", self.record_name(id), show_rounded(value));
        Some(self.produced_record(id, self.result_time(entry), summary))
    }

    pub(super) fn last_record(&self) -> Option<Witness> {
        let (id, entry) = self.ledger.entries.last_key_value()?;
        let summary =
            format!("{} is the last of {}", self.record_name(*id), count(self.ledger.entries.len(), "record"));
        Some(self.produced_record(*id, self.result_time(entry), summary))
    }

    /// Finds the partition that acknowledged nothing for the longest time, and the record that waited first.
    pub(super) fn longest_wait(&self) -> Option<Witness> {
        let (length, end, partition) = longest_wait(self.ledger, self.now)?;
        let waits = |entry: &Entry| entry.partition == partition && self.result_time(entry) + length.max(1) > end;
        let (id, _) = self.find_record(&waits)?;
        let summary = format!(
            "{} acknowledges nothing for {}, while {} waits",
            self.partition_name(partition),
            show_rounded(length),
            self.record_name(id)
        );
        Some(self.produced_record(id, end, summary))
    }

    /// Finds the longest time in which a producer sent nothing, and the record before it.
    pub(super) fn longest_silence(&self) -> Option<Witness> {
        let mut latest: BTreeMap<u64, u64> = BTreeMap::new();
        let mut longest = (0, 0, 0, None);
        let mut check = |producer: usize, until: u64, previous: Option<u64>| {
            let length = until.saturating_sub(previous.map_or(self.start(), |id| self.ledger.entries[&id].sent));
            longest = longest.max((length, until, producer, previous));
        };
        for (id, entry) in &self.ledger.entries {
            check(entry.producer, entry.sent, latest.insert(entry.producer as u64, *id));
        }
        for producer in 0..self.lab.clients.producers.len() {
            check(producer, self.end(), latest.get(&(producer as u64)).copied());
        }
        let (length, until, producer, previous) = longest;
        self.lab.clients.producers.get(producer)?;
        let (client, name) = self.producer(producer);
        let summary = format!("the longest time in which producer {name} sends nothing is {}", show_rounded(length));
        Some(match previous {
            Some(id) => self.sent_record(id, until, format!("{summary}, after {}", self.record_name(id))),
            None => Witness::new(until, summary).about(client),
        })
    }

    fn find_record(&self, is_wanted: &dyn Fn(&Entry) -> bool) -> Option<(u64, &Entry)> {
        self.ledger.entries.iter().find(|(_, entry)| is_wanted(entry)).map(|(id, entry)| (*id, entry))
    }
}

fn error_name(code: i16) -> &'static str {
    ErrorCode::from_code(code).map_or("an unknown error", |error| error.name())
}
