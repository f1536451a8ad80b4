//! The workloads of a run with SASL, ACLs and quotas.
//!
//! An administrator changes users, ACLs and quotas during the faults. Two tenants produce and consume with the Kafka
//! client. Guests send random requests, and an intruder tries to do so without valid credentials. The clients of the
//! other workloads log in with [accounts] of their own.

mod account_admin;
pub(crate) mod accounts;
mod admin;
mod changes;
mod guest;
mod requests;
mod tenant;

use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::process::{Pending, Process};
use super::program::{Program, client_config};
use crate::random::streams;
use crate::scenario::Scenario;
use guest::Role;

pub(super) fn programs(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    if !scenario.variations.security {
        return Vec::new();
    }
    let client = |nth: u64| {
        let mut rng = Rng::stream(scenario.seed, &[streams::SECURITY, nth]);
        (client_config(scenario, "tenant", &mut rng), rng)
    };
    let mut programs: Vec<Box<dyn Program>> =
        vec![admin::workload(scenario, client(1)), tenant::workload(0, client(2)), tenant::workload(1, client(3))];
    for (nth, role) in (4..).zip([Role::Guest, Role::Intruder, Role::Outsider, Role::Deputy]) {
        programs.push(guest::workload(scenario, role, client(nth)));
    }
    if let Some(spec) = scenario.variations.logins {
        programs.push(account_admin::workload(scenario, spec, client(8)));
    }
    programs
}

/// Sends the requests, in their latest versions, on one connection.
fn send_to_any_broker(
    process: &Process,
    brokers: u32,
    requests: &[RequestBody],
    rng: &mut Rng,
) -> Vec<Pending<Option<ResponseBody>>> {
    let connection = process.connection_to(rng.between(1, brokers.into()) as i32);
    requests.iter().map(|request| connection.request(*request.api_key().served().end(), request)).collect()
}

fn one<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    *rng.pick(items).expect("the list of choices is not empty")
}
