//! Continues a run with other random choices, for `tidelog-sim explain`.

use tidelog_core::rng::Rng;

use super::World;
use crate::random::streams;

impl World {
    /// Makes the run take another course after `step` steps. Call it before [`World::run`].
    ///
    /// From that step on, the network, the disks and the faults draw from streams that depend on `branch`, and each
    /// planned fault is left out with probability 1/2. The workloads and the running brokers keep their own streams.
    pub fn branch_after(&mut self, step: u64, branch: u64) {
        self.branch = Some((step, branch));
    }

    pub(super) fn reseed(&mut self, branch: u64) {
        let mut seeds = Rng::stream(self.scenario.seed, &[streams::BRANCH, branch]);
        let faults = self.lab.as_ref().map_or(self.plan.faults.len(), |lab| lab.fault_count());
        self.skipped_faults = (0..faults).filter(|_| seeds.per_mille(500)).collect();
        self.hosts.iter_mut().for_each(|host| host.reseed(seeds.next_u64()));
        let own = [
            &mut self.nemesis,
            &mut self.crash_rng,
            &mut self.formation_rng,
            &mut self.read_rng,
            &mut self.lost_rng,
            &mut self.deletion_rng,
            &mut self.chunk_rng,
            &mut self.delayed.rng,
            &mut self.disk_faults.rng,
            &mut self.transaction_faults.rng,
        ];
        let connections = self.clients.iter_mut().map(|client| &mut client.rng);
        for rng in own.into_iter().chain(connections).chain(&mut self.net.links) {
            *rng = Rng::stream(seeds.next_u64(), &[]);
        }
        self.acquisition_faults.rng = Rng::stream(seeds.next_u64(), &[]);
    }
}
