//! Checks the records in the responses of the proxies.
//!
//! The topic has no gaps in its offsets. An application processes a response as soon as it receives it, so no response
//! may start after a record that its group has not processed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::TOPIC;
use super::server::USERS;

/// A broken rule.
pub(super) struct Problem {
    pub(super) rule: &'static str,
    pub(super) expected: String,
    /// Completes the sentence "Proxy 1 ...".
    pub(super) observed: String,
}

/// The records that a user's group has processed.
#[derive(Debug, Default)]
struct Group {
    /// For each partition, the offset below which it has processed all records.
    next: BTreeMap<i64, i64>,
    values: BTreeSet<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Checker {
    /// The value at each partition and offset, according to the first response that named it.
    values: BTreeMap<(i64, i64), Option<u64>>,
    acknowledged: BTreeSet<u64>,
    groups: [Group; USERS.len()],
}

fn position(record: &Json) -> Option<(i64, i64)> {
    record["partition"].as_i64().zip(record["offset"].as_i64())
}

impl Checker {
    fn check_value(&mut self, (partition, offset): (i64, i64), value: Option<u64>) -> Result<(), Problem> {
        let first = *self.values.entry((partition, offset)).or_insert(value);
        if value.is_some() && first == value {
            return Ok(());
        }
        let [first, value] = [first, value].map(|it| it.map_or("no value".to_owned(), |n| format!("the value {n}")));
        Err(Problem {
            rule: "proxy-wrong-record",
            expected: first,
            observed: format!("reported {value} at offset {offset} of {TOPIC}-{partition}"),
        })
    }

    /// Handles the response to a produce request with these values. Returns the number of acknowledged ones.
    pub(super) fn on_produced(&mut self, values: &[u64], status: u16, body: &Json) -> Result<u64, Problem> {
        let results = values.iter().zip(body["offsets"].as_array().into_iter().flatten());
        let stored: Vec<_> = results.filter_map(|(value, result)| Some((*value, position(result)?))).collect();
        if status == 200 && stored.len() < values.len() {
            let observed = format!("responded with status 200 and {body}");
            return Err(Problem { rule: "proxy-failed", expected: "an offset for each record".to_owned(), observed });
        }
        for (value, (partition, offset)) in &stored {
            self.acknowledged.insert(*value);
            // A broker may no longer know the offset of a retried record.
            if *offset >= 0 {
                self.check_value((*partition, *offset), Some(*value))?;
            }
        }
        Ok(stored.len() as u64)
    }

    /// Handles the records that an application of `user` has received.
    pub(super) fn on_fetched(&mut self, user: usize, records: &[Json]) -> Result<(), Problem> {
        for record in records {
            let (partition, offset) = position(record).expect("a record has a partition and an offset");
            let value = record["value"]["n"].as_u64();
            self.check_value((partition, offset), value)?;
            let group = &mut self.groups[user];
            group.values.extend(value);
            let next = group.next.entry(partition).or_default();
            if offset > *next {
                let name = USERS[user];
                return Err(Problem {
                    rule: "proxy-skip",
                    expected: format!("a record at or before offset {next}"),
                    observed: format!("skipped from offset {next} to {offset} of {TOPIC}-{partition} in group {name}"),
                });
            }
            *next = (offset + 1).max(*next);
        }
        Ok(())
    }

    /// Returns an acknowledged value that the group of `user` has not processed.
    pub(super) fn first_missing(&self, user: usize) -> Option<u64> {
        self.acknowledged.difference(&self.groups[user].values).next().copied()
    }
}
