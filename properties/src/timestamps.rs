//! Checks topics with timestamp limits: a stored record must have reached some broker in a batch whose timestamps were
//! all within the limits, according to that broker's clock.
//!
//! Call it with every batch that reaches a broker for such a topic, and then with every record that consumers read from
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use tidelog_protocol::id::NodeId;

use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Stamp, Subject};

/// Marks a record without a timestamp, to which the limits do not apply.
const NONE: i64 = -1;

/// The timestamp limit checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Timestamps {
    now: Stamp,
    /// Values that some broker was allowed to accept.
    allowed: BTreeSet<u64>,
    /// For each value, the last batch that a broker had to reject: its arrival, its offending timestamp, and the
    /// allowed range.
    disallowed: BTreeMap<u64, (Stamp, i64, RangeInclusive<i64>)>,
    violations: Violations,
}

impl Timestamps {
    /// Creates a checker with no recorded events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a batch of (value, timestamp) pairs that reached `node`. `range` holds the timestamps that the broker
    /// may accept at that moment.
    pub fn offered(&mut self, node: NodeId, records: &[(u64, i64)], range: &RangeInclusive<i64>) {
        let outside = records.iter().find(|(_, timestamp)| *timestamp != NONE && !range.contains(timestamp));
        for (value, _) in records {
            match outside {
                None => drop(self.allowed.insert(*value)),
                Some((_, misdated)) => {
                    self.disallowed.insert(*value, (Stamp::broker(self.now.at, node), *misdated, range.clone()));
                }
            }
        }
    }

    /// Checks a value that a consumer read from `topic`. The topic's limits must not change during the run.
    pub fn read(&mut self, topic: &str, value: u64) {
        if self.allowed.contains(&value) {
            return;
        }
        let Some((arrival, timestamp, range)) = self.disallowed.get(&value) else { return };
        self.violations.add("misdated", topic.to_owned(), || {
            let message = format!(
                "Value {value} is stored in {topic}, although its batch had a timestamp outside the topic's \
                 limits on every broker that received it."
            );
            let details = Details::new(
                format!("timestamps from {} to {}", range.start(), range.end()),
                format!("timestamp {timestamp}"),
            )
            .about([Subject::Topic(topic.to_owned())])
            .fact(arrival.fact(format!("Value {value} arrives in a batch with timestamp {timestamp}")))
            .fact(self.now.fact(format!("A consumer reads value {value} from {topic}")));
            (message, details)
        });
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}
