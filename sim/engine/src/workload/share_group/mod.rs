//! The share group workload: members that process the other workloads' records as a queue, and an administrator.
//!
//! After the faults have ended, the members accept every record until the group's start offsets have reached the ends of
//! the logs. The `shares` oracle then checks that no record was skipped.

mod admin;
mod member;

use tidelog_protocol::rng::Rng;

use super::program::{Program, client_config};
use super::shared_topics::workload_topics;
use crate::random::streams;
use crate::scenario::Scenario;

/// The client id of the members.
pub(super) const CLIENT_ID: &str = "queue-worker";

/// The delay before a retry, and between two looks at the shared state, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

/// Creates the clients of the share group, if the run has one.
pub(super) fn programs(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    let Some(spec) = scenario.variations.share_group else { return Vec::new() };
    let client = |name: &str, nth: u32| {
        let mut rng = Rng::stream(scenario.seed, &[streams::SHARE_GROUP, 1, nth.into()]);
        (client_config(scenario, name, &mut rng), rng)
    };
    let plain = scenario.topics.iter().map(|topic| topic.name.clone());
    let topics: Vec<String> = plain.chain(workload_topics(scenario)).collect();
    let mut programs: Vec<Box<dyn Program>> = vec![admin::workload(scenario, spec, client("queue-admin", 0))];
    for nth in 1..=spec.members {
        programs.push(member::workload(spec, topics.clone(), client(CLIENT_ID, nth)));
    }
    programs
}
