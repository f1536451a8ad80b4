//! The clients of a run in which replicas move and nodes join and leave.

mod follower_reader;
mod lab_operator;
mod operator;
mod recovered_topic;

use tidelog_core::rng::Rng;

use crate::random::streams;
use crate::scenario::Scenario;
use crate::workload::program::{Program, client_config};
pub(crate) use lab_operator::LabOperator;
pub(crate) use operator::{configure_balancer, set_throttle};

pub(super) fn programs(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    let Some(spec) = scenario.variations.scaling else { return Vec::new() };
    let mut rng = Rng::stream(scenario.seed, &[streams::SCALING, 1]);
    let config = client_config(scenario, "scaler", &mut rng);
    let mut programs: Vec<Box<dyn Program>> =
        vec![Box::new(operator::ScalingOperator::new(scenario, spec, config.clone(), rng))];
    if spec.given_up_brokers > 0 {
        programs.extend(recovered_topic::programs(scenario, config.clone()));
    }
    if spec.racks > 0 {
        let rng = Rng::stream(scenario.seed, &[streams::SCALING, 2]);
        programs.push(Box::new(follower_reader::FollowerReader::new(scenario, spec.racks, config, rng)));
    }
    programs
}
