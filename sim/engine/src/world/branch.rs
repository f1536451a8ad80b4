//! Continues a run with other random choices, for `tidelog-sim explain`.

use tidelog_protocol::rng::Rng;

use super::World;
use super::cluster::Cluster;
use crate::random::streams;

impl World {
    /// Makes the run take another course after `step` steps. Call it before [`World::run`].
    ///
    /// From that step on, the network, the disks and the faults draw from streams that depend on `branch`, and each
    /// planned fault is left out with probability 1/2. The workloads and the running brokers keep their own streams.
    pub fn branch_after(&mut self, step: u64, branch: u64) {
        self.branches.retain(|(earlier, _)| *earlier < step);
        self.branches.insert(0, (step, branch));
    }

    /// Returns each kind of rare event that occurred during the faults, with the step of its first occurrence.
    pub fn moments(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.perturbations.moments.iter().map(|(name, step)| (*name, *step))
    }

    pub(super) fn reseed(&mut self, branch: u64) {
        let Cluster { rt, machines, network, .. } = &mut self.cluster;
        let mut seeds = Rng::stream(rt.scenario.seed, &[streams::BRANCH, branch]);
        let faults = self.lab.as_ref().map_or(self.nemesis.plan.faults.len(), |lab| lab.fault_count());
        self.nemesis.skipped_faults = (0..faults).filter(|_| seeds.per_mille(500)).collect();
        machines.hosts.iter_mut().for_each(|host| host.reseed(seeds.next_u64()));
        let own = [
            &mut rt.rng,
            &mut rt.aiming.rng,
            &mut self.triggered.crash_rng,
            &mut self.triggered.formation_rng,
            &mut self.nemesis.read_rng,
            &mut network.lost_rng,
            &mut self.triggered.deletion_rng,
            &mut self.triggered.chunk_rng,
            &mut network.delayed.rng,
            &mut self.disk_faults.rng,
            &mut self.transaction_faults.rng,
        ];
        let connections = &mut network.client_rngs;
        for rng in own.into_iter().chain(connections).chain(&mut network.net.links) {
            *rng = Rng::stream(seeds.next_u64(), &[]);
        }
        self.acquisition_faults.rng = Rng::stream(seeds.next_u64(), &[]);
        self.perturbations.rng = Rng::stream(seeds.next_u64(), &[]);
        self.scaling.iter_mut().for_each(|scaling| scaling.rng = Rng::stream(seeds.next_u64(), &[]));
        self.damage.iter_mut().for_each(|damage| damage.rng = Rng::stream(seeds.next_u64(), &[]));
        self.store.iter_mut().for_each(|store| store.rng = Rng::stream(seeds.next_u64(), &[]));
    }
}
