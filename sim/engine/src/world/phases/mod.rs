//! Moves a run through the phases that follow the faults: settling, liveness checks, final reads and closing.

mod connect_cluster;
pub(super) mod liveness;
mod tiering;
mod transactions;

use std::collections::BTreeSet;

use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::limits::HAND_OVER_AGAIN_TICKS;

use super::checks::audit::check_offsets_replicas;
use super::checks::{notify_run, report_stuck};
use super::clients::Clients;
use super::cluster::Cluster;
use super::cluster::brokers::end_all_faults;
use super::faults::disks::DiskFaults;
use super::faults::store::Store;
use super::machines::Machines;
use super::network::Network;
use super::runtime::Runtime;
use super::{Phase, SimEvent};
use crate::disturbances::{Disturbance, Rule};
use crate::oracle::Oracles;
use crate::scenario::SECOND;
use crate::workload;
use connect_cluster::poll_connect_cluster;
use liveness::Liveness;
use tiering::{TieringCheck, report_unreadable_records};
use transactions::TransactionCheck;

/// Interval between progress checks, in microseconds.
const POLL_INTERVAL: u64 = 250_000;
/// Time allowed for the final consumers to read every partition, in microseconds.
const READ_TIMEOUT: u64 = 30 * SECOND;
/// Time allowed for each of the [`Store::cache_fills`], in microseconds. A fill takes a few requests to the store and
/// a retry backoff of its reader, and several clients may read the same records.
const CACHE_FILL_TIME: u64 = SECOND;
/// The longest throttle time that a broker returns, in microseconds.
const THROTTLE_MAX: u64 = 300 * SECOND;
/// Time allowed after the final reads for brokers to respond to pending requests, in microseconds.
const CLOSING_TIME: u64 = 4 * SECOND;

/// The progress of the checks that follow the faults.
#[derive(Default)]
pub(crate) struct Phases {
    pub(super) liveness: Liveness,
    transaction_check: TransactionCheck,
    tiering_check: TieringCheck,
    /// The number of records polled when reads last made progress, and the time of that.
    read_progress: (u64, u64),
    /// The extra time for reads from the object store. It is set once, so that endless writes cannot prolong a run.
    download_time: Option<u64>,
    /// The accounts of the clients that were unfinished at a deadline.
    late_users: BTreeSet<&'static str>,
}

impl Phases {
    pub(super) fn check_progress(
        &mut self,
        cluster: &mut Cluster,
        disk_faults: &mut DiskFaults,
        store: Option<&Store>,
    ) {
        let Cluster { rt, machines, network, clients, oracles } = cluster;
        let waiting = match rt.phase {
            Phase::Faults | Phase::Done => return,
            Phase::Settling { quiet_from, .. } => {
                if rt.now >= quiet_from {
                    clients.all.iter_mut().for_each(|client| client.program.drain());
                }
                report_unreadable_records(rt, machines, clients, oracles);
                machines.stuck_brokers().or_else(|| clients.stuck_clients(rt, quiet_from))
            }
            Phase::Liveness => None,
            Phase::Reading { .. } => clients.stuck_clients(rt, 0),
            Phase::Closing { until } => {
                if rt.now >= until && !awaits_repair(rt, machines, until) {
                    notify_run(rt, machines, clients, oracles, |oracle, run, findings| {
                        oracle.on_drained(run, findings)
                    });
                    check_unmuted(rt, network, oracles);
                    check_offsets_replicas(rt, machines, oracles);
                    rt.phase = Phase::Done;
                    return;
                }
                None
            }
        };
        notify_run(rt, machines, clients, oracles, |oracle, run, findings| oracle.on_progress_check(run, findings));
        match (rt.phase, waiting) {
            (Phase::Settling { .. }, None) => {
                rt.add_to_timeline(None, "every partition has a leader and every client has finished".to_owned());
                self.liveness.start(rt);
            }
            (Phase::Reading { .. }, None) => {
                rt.add_to_timeline(None, "the final consumers have read every partition".to_owned());
                notify_run(rt, machines, clients, oracles, |oracle, run, findings| oracle.on_reads_done(run, findings));
                machines.hosts.iter_mut().for_each(|host| host.explained_journal_writes = host.journal_writes);
                rt.phase = Phase::Closing { until: rt.now + CLOSING_TIME };
            }
            (Phase::Settling { deadline, .. } | Phase::Reading { deadline }, Some(stuck))
                if rt.now >= deadline
                    && !self.is_still_reading(rt, clients, store, deadline)
                    && !self.was_just_throttled(rt, clients, deadline) =>
            {
                report_stuck(rt, oracles, stuck);
                rt.phase = Phase::Done;
                return;
            }
            (
                Phase::Settling { .. }
                | Phase::Liveness
                | Phase::Reading { .. }
                | Phase::Closing { .. }
                | Phase::Faults
                | Phase::Done,
                _,
            ) => {}
        }
        if rt.phase == Phase::Liveness && self.poll_workload_checks(cluster, disk_faults) {
            self.liveness.poll(cluster);
            let Cluster { rt, network, clients, .. } = cluster;
            if self.liveness.is_done(rt) {
                clients.add(rt, network, workload::final_reader(&rt.scenario), 1_000);
                let transactional =
                    workload::transactions::final_reader(&rt.scenario, clients.shared.transactions.has_grown);
                for reader in workload::last_members(&rt.scenario).into_iter().chain(transactional) {
                    clients.add(rt, network, reader, 1_000);
                }
                rt.phase = Phase::Reading { deadline: rt.now + READ_TIMEOUT };
            }
        }
        cluster.rt.queue.push(cluster.rt.now + POLL_INTERVAL, SimEvent::Check);
    }

    /// Advances the checks that precede those of [`Scenario::ending`](crate::Scenario::ending). Returns whether they are
    /// over. The Connect workers keep running during the fault that stays.
    fn poll_workload_checks(&mut self, cluster: &mut Cluster, disk_faults: &mut DiskFaults) -> bool {
        let Cluster { rt, machines, clients, oracles, .. } = cluster;
        if !self.tiering_check.poll(rt, machines, clients, oracles, &mut self.liveness) {
            return false;
        }
        let is_fault_over = self.liveness.poll_lasting_fault(cluster, disk_faults);
        let Cluster { rt, machines, clients, oracles, .. } = cluster;
        poll_connect_cluster(rt, machines, clients, oracles, &mut self.liveness)
            && is_fault_over
            && self.transaction_check.poll(cluster, &mut self.liveness)
    }

    /// Whether to extend the deadline because a client that missed it has had too little time since it was throttled.
    fn was_just_throttled(&mut self, rt: &Runtime, clients: &Clients, deadline: u64) -> bool {
        let unfinished = clients.all.iter().filter(|client| !client.program.idle());
        self.late_users.extend(unfinished.filter_map(|client| client.user.or(client.program.awaited_user())));
        let causes = self.late_users.iter().copied().map(Disturbance::Throttled);
        let since = rt.now.saturating_sub(rt.scenario.settle);
        since < deadline + THROTTLE_MAX && rt.disturbances.excuse(Rule::Stuck, causes, since)
    }

    /// Whether to extend the deadline because consumers or sinks still make progress, as one with a small fetch size
    /// and a long backlog does.
    fn is_still_reading(&mut self, rt: &Runtime, clients: &Clients, store: Option<&Store>, deadline: u64) -> bool {
        let polled = clients.record.records_polled();
        if polled > self.read_progress.0 {
            self.read_progress = (polled, rt.now);
        }
        let is_catching_up = clients.all.iter().any(|client| client.program.is_catching_up(rt.now));
        let since = rt.now.saturating_sub(rt.scenario.settle);
        let has_downloaded = || rt.disturbances.excuse(Rule::Stuck, [Disturbance::Download], since);
        let limit = deadline + 4 * READ_TIMEOUT;
        if rt.now < limit {
            return rt.now < self.read_progress.1 + SECOND || is_catching_up || has_downloaded();
        }
        // Remote reads take turns in the cache, so their time grows with the stored bytes and has no fixed limit.
        let Some(store) = store else { return false };
        let download_time = *self.download_time.get_or_insert_with(|| store.cache_fills() * CACHE_FILL_TIME);
        rt.now < limit + download_time && has_downloaded()
    }
}

/// Ends the fault phase.
pub(super) fn heal(cluster: &mut Cluster) {
    let Cluster { rt, machines, network, clients, oracles } = cluster;
    end_all_faults(rt, machines, network, oracles);
    clients.add(rt, network, workload::write_probe(&rt.scenario), crate::scenario::SECOND);
    rt.phase = Phase::Settling { deadline: rt.now + rt.scenario.settle, quiet_from: rt.now + crate::scenario::SECOND };
    rt.queue.push(rt.now, SimEvent::Check);
}

/// Checks that no connection is still muted after all writes have finished.
fn check_unmuted(rt: &Runtime, network: &Network, oracles: &mut Oracles) {
    let muted = network.wires.values().find(|wire| wire.muted && wire.broker_open && wire.client_open);
    if let Some((broker_index, client)) = muted.map(|wire| (wire.broker, wire.client)) {
        let problem =
            format!("broker {} has not resumed reading from the connection of client {client}", broker_index + 1);
        let details = Details::new("the broker reads from every idle connection", problem)
            .about([Subject::Broker(NodeId(broker_index + 1)), Subject::Client(client.into())])
            .fact(Fact::new(rt.now - CLOSING_TIME, "The final reads end"));
        oracles.findings.late("muted", rt.now, CLOSING_TIME, details);
    }
}

/// Whether to extend the closing phase because a broker knows of damage. A damaged leader whose leadership transfer has
/// timed out waits before it tries again, and only a follower can be repaired.
fn awaits_repair(rt: &Runtime, machines: &Machines, until: u64) -> bool {
    let mut processes = machines.hosts.iter().filter_map(|host| host.process.as_ref());
    processes.any(|process| process.broker.inspect().is_damaged())
        && rt.now < until + u64::from(HAND_OVER_AGAIN_TICKS) * rt.scenario.settings().tick.0
}
