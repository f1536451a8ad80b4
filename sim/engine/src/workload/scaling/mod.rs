//! The clients of a run in which replicas move and nodes join and leave.

mod follower_reader;
mod lab_operator;
mod operator;
mod orphans;
mod recovered_clients;
pub(super) mod recovered_topic;

use tidelog_client::Config;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::random::streams;
use crate::scenario::Scenario;
use crate::workload::log_reader::LogReader;
use crate::workload::program::{Program, client_config};
pub(crate) use lab_operator::lab_operator;
pub(crate) use operator::{configure_balancer, set_throttle};

pub(super) fn programs(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    let Some(spec) = scenario.variations.scaling else { return Vec::new() };
    let mut rng = Rng::stream(scenario.seed, &[streams::SCALING, 1]);
    let config = client_config(scenario, "scaler", &mut rng);
    let mut programs: Vec<Box<dyn Program>> = vec![operator::workload(scenario, spec, config.clone(), rng)];
    if spec.given_up_brokers > 0 {
        programs.extend(recovered_topic::programs(scenario, config.clone()));
    }
    if scenario.recovers_coordinators() {
        let mut rng = Rng::stream(scenario.seed, &[streams::SCALING, 5]);
        programs.extend(recovered_clients::programs(&config, &mut rng));
        let config = Config { request_timeout: Duration::from_secs(1), ..LogReader::configure(config.clone()) };
        programs.push(orphans::workload(scenario, config));
    }
    if spec.racks > 0 {
        let rng = Rng::stream(scenario.seed, &[streams::SCALING, 2]);
        programs.push(follower_reader::workload(scenario, spec.racks, config, rng));
    }
    programs
}
