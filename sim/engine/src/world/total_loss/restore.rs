//! Follows the manual after the loss of all disks: stops the clients, restores every node with one token, starts the
//! nodes and the clients, and resumes the cluster.

use tidelog_broker::backup::{Backup, Error, Restore, Token};
use tidelog_broker::controller::image::Image;
use tidelog_properties::whitebox::RestoredGroup;
use tidelog_properties::{DetailedViolation, Details, Fact};
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::rng::Rng;

use super::first_pass::Loss;
use crate::disturbances::Disturbance;
use crate::machine::faulty_store::FaultyStore;
use crate::machine::host::Host;
use crate::machine::restore_host::{self, Source, Written};
use crate::machine::store::ObjectStore;
use crate::oracle::{Oracles, Restoration};
use crate::random::streams;
use crate::recording::event::Process;
use crate::scenario::SECOND;
use crate::workload::program::client_config;
use crate::workload::resume;
use crate::world::SimEvent;
use crate::world::clients::Clients;
use crate::world::cluster::brokers::end_process;
use crate::world::machines::Machines;
use crate::world::machines::quorums::Quorums;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// The nodes and the clients start at random times within this many microseconds, and the cluster is resumed within
/// twice as many.
const STARTS_WITHIN: u64 = SECOND;

/// Replaces the cluster with one that is restored from the backup of `loss`.
pub(in crate::world) fn lose_and_restore(
    rt: &mut Runtime,
    machines: &mut Machines,
    network: &mut Network,
    clients: &mut Clients,
    oracles: &mut Oracles,
    loss: Loss,
) {
    let Loss { at, backup, store, issued } = loss;
    let mut rng = Rng::stream(rt.scenario.seed, &[streams::BACKUPS, 11]);
    rt.now = at;
    rt.queue.cause = None;
    rt.tally.fault("total_loss");
    let text = format!("fault: all disks are lost, and every node is restored from backup {}", backup.id);
    rt.add_fault(Process::Cluster, text, None);
    rt.story.mark_last_permanent();
    let nodes = match restore_nodes(&machines.hosts, &backup, &store, &mut rng) {
        Ok(nodes) => nodes,
        Err(error) => return report_failed_restore(rt, oracles, &error),
    };

    let image = nodes[0].image.clone();
    for (broker_index, written) in (0..).zip(nodes) {
        let incarnation = end_process(rt, machines, network, oracles, broker_index, true);
        install(&mut machines[broker_index], written);
        rt.queue.push(at + rng.between(1, STARTS_WITHIN), SimEvent::Boot { broker_index, incarnation });
    }
    let groups = restored_groups(&backup, &image);
    let restored = Restoration { original: backup.image.cluster(), cluster: image.cluster(), groups: &groups };
    machines.quorums = Quorums::restored(&groups, &machines.hosts);
    machines.bootstrapped.insert(restored.cluster);
    network.lost_cluster = Some(restored.original);
    oracles.notify(at, NodeId(1), |oracle, cx| oracle.on_restore(cx, &restored));
    oracles.restores().forbid(at, issued, &image);
    rt.disturbances.add(Disturbance::RestorePause, u64::MAX);

    clients.shared.restored_cluster = Some(restored.cluster);
    // Client 0, which creates the topics, cannot be restarted.
    for client in 1..clients.all.len() as u32 {
        clients.kill(rt, network, client, rng.between(1, STARTS_WITHIN));
    }
    let config = client_config(&rt.scenario, "resume", &mut rng);
    clients.add(rt, network, resume::workload(config, at + rng.below(2 * STARTS_WITHIN)), 1_000);
}

/// Runs `tidelog backup restore` for each node.
fn restore_nodes(hosts: &[Host], backup: &Backup, store: &FaultyStore, rng: &mut Rng) -> Result<Vec<Written>, Error> {
    let nodes = hosts.iter().map(|host| host.config.node).collect();
    let token = Token::new(backup.id, rng.next_u64(), nodes).expect("a run has few nodes");
    let mut remote = ObjectStore::default();
    let source = Source { backup, token: &token, store, mutants: hosts[0].config.mutants };
    hosts.iter().map(|host| restore_host::write(source, host.config.node, &mut remote, rng)).collect()
}

fn report_failed_restore(rt: &Runtime, oracles: &mut Oracles, error: &Error) {
    let text = format!("The restore of a node from an intact backup fails: {error}");
    let details = Details::new("the restore succeeds", error.to_string()).fact(Fact::new(rt.now, &text));
    oracles.findings.violation(DetailedViolation::new("backup-misrestored", text, details));
}

/// Gives a stopped machine its restored disk, and the flags that the restore prints.
fn install(host: &mut Host, written: Written) {
    host.disk = written.disk;
    host.config.directory = written.directory;
    // A single broker may start without a voter list.
    if !host.config.voters.is_empty() {
        host.config.voters = written.bootstrap.members.iter().map(|voter| voter.node).collect();
    }
    host.boots = Restore::BOOTS;
    host.former_disk = None;
    host.journal_needed = 0;
    host.member = true;
    host.lost = false;
    host.repaired = true;
    host.is_rebuilding = false;
    host.prepared = false;
}

fn restored_groups(backup: &Backup, image: &Image) -> Vec<RestoredGroup> {
    let members = image.controllers();
    let mut groups = vec![RestoredGroup {
        id: RaftGroupId::CONTROLLER,
        index: image.applied(),
        replicas: members.iter().map(|(node, member)| (*node, member.replica)).collect(),
        voters: members.values().filter(|member| member.voter).map(|member| member.replica).collect(),
    }];
    for (id, index) in backup.indexes() {
        if let Some((.., partition)) = image.partition_of(id) {
            let voters = partition.replicas.iter().map(|(_, replica)| *replica).collect();
            groups.push(RestoredGroup { id, index, replicas: partition.replicas.clone(), voters });
        }
    }
    groups
}
