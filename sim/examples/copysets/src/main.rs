//! `tidelog-sim` with two more placement policies: `random` and `copysets`. Both ignore racks.

use std::process::ExitCode;

use tidelog_sim::policy::{NodeId, Placement, PlacementRequest, Policies, Rng};

/// Draws the brokers of each partition independently of all other partitions.
struct Random;

impl Placement for Random {
    fn place(&self, request: &PlacementRequest<'_>, rng: &mut Rng) -> Vec<Vec<NodeId>> {
        let draw = |_| shuffled_brokers(request, rng)[..request.replication_factor].to_vec();
        (0..request.partitions).map(draw).collect()
    }
}

/// Cuts one permutation of the brokers into copysets, which take the partitions in turn.
struct Copysets;

impl Placement for Copysets {
    fn place(&self, request: &PlacementRequest<'_>, _: &mut Rng) -> Vec<Vec<NodeId>> {
        // All topics must share the permutation, so it depends only on the run's seed.
        let brokers = shuffled_brokers(request, &mut Rng::stream(request.seed, &[1]));
        let size = request.replication_factor;
        let copysets = brokers.len().div_ceil(size);
        let place = |partition: u32| {
            let copyset = partition as usize % copysets;
            let leader = partition as usize / copysets;
            // An incomplete last copyset borrows brokers from the first.
            (0..size).map(|replica| brokers[(copyset * size + (leader + replica) % size) % brokers.len()]).collect()
        };
        (request.first_partition..request.first_partition + request.partitions).map(place).collect()
    }
}

fn shuffled_brokers(request: &PlacementRequest<'_>, rng: &mut Rng) -> Vec<NodeId> {
    let mut brokers: Vec<NodeId> = request.brokers.iter().map(|broker| broker.id).collect();
    for last in 1..brokers.len() {
        brokers.swap(last, rng.below(last as u64 + 1) as usize);
    }
    brokers
}

fn main() -> ExitCode {
    tidelog_sim::main(Policies::new().placement("random", Random).placement("copysets", Copysets))
}
