//! Runs the inputs of a run once without the loss, to get a backup, the instant of its cut, and the ids that the original
//! cluster issues afterwards. Nothing of this pass is traced or reported.

use std::sync::Arc;

use tidelog_broker::backup::{Backup, Op};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::mutants::Mutants;

use crate::machine::command_host::run_offline;
use crate::machine::faulty_store::FaultyStore;
use crate::oracle::ablation::Without;
use crate::oracle::{IssuedIds, Oracles};
use crate::panics::catch_panic;
use crate::scenario::SECOND;
use crate::scenario::plan::{Fault, Plan};
use crate::world::clients::Clients;
use crate::world::cluster::Cluster;
use crate::world::runtime::Runtime;
use crate::world::{Options, World};

/// A backup from before this time has too little content, in microseconds.
const EARLIEST: u64 = 3 * SECOND / 2;
/// The least time that the faults must still last after the backup.
const FAULTS_LEFT_MIN: u64 = 2 * SECOND;
/// The interval at which the pass looks for a backup.
const POLL_INTERVAL: u64 = SECOND / 4;
/// How long the original goes on after the backup, and how long its brokers and clients are down at the start of that.
const AFTERMATH: u64 = 3 * SECOND / 2;
const DOWN: u64 = SECOND / 20;

/// A loss of all disks, and the backup that restores them.
pub(in crate::world) struct Loss {
    /// The last instant at which exactly the backup's entries are committed.
    pub(super) at: u64,
    pub(super) backup: Backup,
    /// The store at the end of the backup.
    pub(super) store: FaultyStore,
    /// What the original cluster has issued, also after the backup.
    pub(super) issued: IssuedIds,
}

/// The inputs of the pass, besides the scenario and the plan.
pub(super) struct FirstPass {
    pub(super) mutants: Mutants,
    pub(super) without: Without,
    /// The branches that the run has taken, the earliest last.
    pub(super) branches: Vec<(u64, u64)>,
}

impl FirstPass {
    /// Returns a loss that the run has not passed yet. If the pass fails before it has a backup, there is none, and the
    /// run then meets the same failure.
    pub(super) fn run(&self, rt: &Runtime, plan: &Plan) -> Option<Box<Loss>> {
        let options = Options { mutants: self.mutants, without: self.without.clone(), ..Options::default() };
        let mut world = World::new(rt.scenario.clone(), plan.clone(), options);
        world.total_loss = None;
        world.branches.clone_from(&self.branches);
        world.cluster.rt.loops.watch = Arc::clone(&rt.loops.watch);
        let search = || {
            let mut searched = 0;
            while searched + POLL_INTERVAL + FAULTS_LEFT_MIN <= rt.scenario.chaos {
                world.run_until(searched + POLL_INTERVAL);
                let Cluster { clients, oracles, .. } = &world.cluster;
                if oracles.has_findings() {
                    return None;
                }
                if let Some(loss) = find_loss(rt, clients, oracles, searched) {
                    return Some(loss);
                }
                searched += POLL_INTERVAL;
            }
            None
        };
        let mut loss = catch_panic(search).ok()??;

        // With the same restarts as in a restore, the original issues the ids that a wrong restore would issue again.
        let restart_all = || {
            world.nemesis.inject(&mut world.cluster, Fault::Blackout { down: DOWN, spread: 0 });
            let Cluster { rt, network, clients, .. } = &mut world.cluster;
            (1..clients.all.len() as u32).for_each(|client| clients.kill(rt, network, client, DOWN));
            world.run_until(world.now() + AFTERMATH);
        };
        // The run never has this future, so it could not reproduce a failure in it.
        let _ = catch_panic(restart_all);
        loss.issued = world.cluster.oracles.restores().take_issued();
        Some(loss)
    }
}

/// Looks among the backups of the first pass that have ended after the time `searched`. `rt` belongs to the run itself.
fn find_loss(rt: &Runtime, clients: &Clients, oracles: &Oracles, searched: u64) -> Option<Box<Loss>> {
    for (ended, id) in clients.shared.backups.restorable() {
        if ended.at <= searched || ended.started < EARLIEST {
            continue;
        }
        let mut store = FaultyStore::intact(ended.store.objects.clone());
        let execute = |op| match op {
            Op::Store(command) => store.execute(&command, ended.at),
            op => unreachable!("a backup is opened from the store, but got {op:?}"),
        };
        // The oracle `backups` reports a backup that is unreadable or torn.
        let Ok(backup) = run_offline(async |host| Backup::open(host, Some(id)).await, execute) else { continue };
        let Some(at) = oracles.last_instant_of(&backup).map(|at| at.min(ended.at)) else { continue };
        // With other nodes, a restore would place the replicas anew, which the oracles allow only in runs with moves.
        let has_all_nodes = backup.image.controllers().keys().copied().eq((1..=rt.scenario.nodes()).map(NodeId));
        if has_all_nodes && at >= rt.now {
            return Some(Box::new(Loss { at, backup, store, issued: IssuedIds::default() }));
        }
    }
    None
}
