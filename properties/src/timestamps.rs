//! Checks topics with timestamp limits: a stored record must have reached some broker in a batch whose timestamps were
//! all within the limits, according to that broker's clock.
//!
//! Call it with every batch that reaches a broker for such a topic, and then with every record that consumers read from
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use tidelog_core::id::NodeId;

use crate::violation::{Violation, Violations};

/// Marks a record without a timestamp, to which the limits do not apply.
const NONE: i64 = -1;

/// The timestamp limit checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Timestamps {
    /// Values that some broker was allowed to accept.
    allowed: BTreeSet<u64>,
    /// For each value, a description of the last batch that a broker had to reject.
    disallowed: BTreeMap<u64, String>,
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
        for (value, timestamp) in records {
            match outside {
                None => drop(self.allowed.insert(*value)),
                Some((other, misdated)) => {
                    let offer = format!(
                        "value {value} (timestamp {timestamp}) reached broker {node} in a batch with value \
                         {other} (timestamp {misdated}); the allowed range was [{}, {}]",
                        range.start(),
                        range.end()
                    );
                    self.disallowed.insert(*value, offer);
                }
            }
        }
    }

    /// Checks a value that a consumer read from `topic`. The topic's limits must not change during the run.
    pub fn read(&mut self, topic: &str, value: u64) {
        if self.allowed.contains(&value) {
            return;
        }
        let Some(offer) = self.disallowed.get(&value) else { return };
        self.violations.add("misdated", topic.to_owned(), || {
            let message = format!(
                "Value {value} is stored in {topic}, although its batch had a timestamp outside the topic's \
                 limits on every broker that received it."
            );
            (message, vec![offer.clone()])
        });
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        self.violations.clone().into_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_outside_the_limits_must_not_be_read() {
        let mut times = Timestamps::new();
        times.offered(NodeId(1), &[(1, 10), (2, 30)], &(0..=20));
        times.offered(NodeId(1), &[(3, 20), (4, -1)], &(5..=20));
        times.read("t", 3);
        times.read("t", 4);
        times.read("t", 9);
        assert_eq!(times.violations(), []);
        times.read("t", 1);
        assert_eq!(times.violations().len(), 1, "another record of its batch is too far in the future");
        assert_eq!(times.violations()[0].kind, "misdated");
    }

    #[test]
    fn one_broker_clock_within_the_limits_is_enough() {
        let mut times = Timestamps::new();
        times.offered(NodeId(1), &[(1, 10)], &(20..=30));
        times.offered(NodeId(2), &[(1, 10)], &(10..=30));
        times.read("t", 1);
        assert_eq!(times.violations(), []);
    }
}
