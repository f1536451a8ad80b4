//! Checks a client history against Kafka's guarantees, without any knowledge of the cluster's internals.
//!
//! | property | module |
//! |---|---|
//! | `lost-write`, `unseen`, `failed-write-visible`, `sequence-broken` | `writes` |
//! | `inconsistent-offsets`, `duplicate`, `wrong-bytes` | `identity` |
//! | `nonmonotonic-send`, `order`, `real-time-order` | `order` |
//! | `nonmonotonic-poll`, `poll-skip` | `polls` |
//! | `latest-goes-back`, `false-out-of-range`, `retention`, `deletion-forgotten`, `time-lookup` | `offsets` |
//! | `unexplained` (a malformed history) | this module, `view` and `offsets` |
//!
//! Where possible, one fault violates only one property. For example, a missing value is `lost-write` or `unseen` if no
//! consumer ever read it, and `poll-skip` if another poll returned it. Checking a history of n events takes O(n log n).

mod facts;
mod identity;
mod offsets;
mod order;
mod polls;
mod view;
mod writes;

use crate::history::History;
use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details};
use view::View;

/// Returns the violations in `history`, or an empty list if it satisfies all properties.
///
/// Only the first violation of each property in each partition is returned. Its evidence counts the others.
pub fn check_history(history: &History) -> Vec<Violation> {
    check_history_counting(history).0
}

/// Like [`check_history`], but also returns the number of items examined, a deterministic measure of the cost.
pub fn check_history_counting(history: &History) -> (Vec<Violation>, u64) {
    let (violations, work) = check(history);
    (without_details(violations), work)
}

/// Like [`check_history`], with the details of each violation.
pub fn check_history_detailed(history: &History) -> Vec<DetailedViolation> {
    check(history).0
}

fn check(history: &History) -> (Vec<DetailedViolation>, u64) {
    let mut violations = Violations::default();
    let mut work = 0;
    for anomaly in history.anomalies() {
        violations.add("unexplained", "history".into(), || {
            let details = Details::new("events in order, and one outcome for each operation", &anomaly.text);
            ("The history contains an inconsistent event.".into(), details.fact(anomaly.clone()))
        });
    }
    let view = View::new(history, &mut violations, &mut work);
    for partition in view.partitions.values() {
        identity::check(&view, partition, &mut violations, &mut work);
        writes::check(&view, partition, &mut violations, &mut work);
        order::check(&view, partition, &mut violations, &mut work);
        polls::check(&view, partition, &mut violations, &mut work);
        offsets::check(&view, partition, &mut violations, &mut work);
    }
    (violations.into_vec(), work)
}
