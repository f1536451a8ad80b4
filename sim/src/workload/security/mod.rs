//! The workloads of a run with SASL, ACLs and quotas.
//!
//! An administrator changes users, ACLs and quotas during the faults. Two tenants produce and consume with the Kafka
//! client. A guest sends random requests, and an intruder tries to do so without valid credentials.

mod admin;
mod changes;
mod guest;
mod requests;
mod tenant;

use tidelog_core::rng::Rng;

use super::program::{Program, client_config};
use crate::random::streams;
use crate::scenario::Scenario;

pub(super) fn programs(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    if !scenario.variations.security {
        return Vec::new();
    }
    let client = |nth: u64| {
        let mut rng = Rng::stream(scenario.seed, &[streams::SECURITY, nth]);
        (client_config(scenario, "tenant", &mut rng), rng)
    };
    let has_bursts = scenario.variations.quota_bursts;
    vec![
        Box::new(admin::Admin::new(scenario.brokers, has_bursts, client(1))),
        Box::new(tenant::Tenant::new(0, client(2))),
        Box::new(tenant::Tenant::new(1, client(3))),
        Box::new(guest::Guest::new(scenario.brokers, false, client(4)).with_bursts(has_bursts)),
        Box::new(guest::Guest::new(scenario.brokers, true, client(5))),
    ]
}

fn one<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    *rng.pick(items).expect("the list of choices is not empty")
}

/// Builds a non-exhaustive message.
fn build<T: Default>(set: impl FnOnce(&mut T)) -> T {
    let mut message = T::default();
    set(&mut message);
    message
}
