//! The simulator's part in the workload of a cluster of Connect workers: it reports the broker faults that break leases,
//! and waits for the workload's own checks before the other liveness checks start.

use tidelog_core::event::BatchOutcome;
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_core::kafka::RequestBody;
use tidelog_properties::model::{OFFSETS_TOPIC, partition_of_key};
use tidelog_properties::{Details, Subject};

use super::World;
use crate::report::verdict::Verdict;
use crate::scenario::SECOND;
use crate::workload::connect::cluster::GROUP;

/// The time after the faults within which the workload finishes all its checks, in microseconds.
const WORKLOAD_TIMEOUT: u64 = 150 * SECOND;

impl World {
    /// Reports that a lease granted until now may outlast its worker's session.
    pub(super) fn distrust_leases(&mut self) {
        if let Some(spec) = self.scenario.variations.connect_cluster {
            self.record.workers().owners.leases_unreliable(self.now + spec.session);
        }
    }

    /// Notices a worker's request that a deposed coordinator may accept.
    pub(super) fn observe_lease_request(&mut self, broker_index: u32, request: &RequestBody) {
        let group = match request {
            RequestBody::Heartbeat(request) => &request.group_id,
            RequestBody::JoinGroup(request) => &request.group_id,
            RequestBody::SyncGroup(request) => &request.group_id,
            _ => return,
        };
        let Some(process) = self.hosts[broker_index as usize].process.as_ref().filter(|_| group == GROUP) else {
            return;
        };
        let Some((_, partitions)) = process.broker.inspect().topic(OFFSETS_TOPIC) else { return };
        let partition = partitions[partition_of_key(GROUP, partitions.len())];
        if self.leaders.get(&partition) != Some(&NodeId(broker_index + 1))
            && process.broker.status().groups.iter().any(|it| it.group == partition && it.serving)
        {
            self.distrust_leases();
        }
    }

    /// Passes a batch that a broker has applied to the trail of the rows, if it belongs to their topic.
    pub(super) fn observe_connect_batch(&mut self, broker_index: u32, group: RaftGroupId, outcome: BatchOutcome) {
        let BatchOutcome::Appended(base) = outcome else { return };
        let host = &self.hosts[broker_index as usize];
        let Some(broker) = host.process.as_ref().map(|process| process.broker.inspect()) else { return };
        for trail in [&mut self.record.row_trail, &mut self.record.cluster_trail] {
            if let Some(name) = trail.topic
                && let Some((topic, partition, _)) = broker.image().and_then(|image| image.partition_of(group))
                && topic.name == name
            {
                trail.topic_id = broker.topic(name).map(|(id, _)| id);
                let bytes = || broker.applied_batch(group, base, |file| host.disk.content(file));
                trail.on_batch(self.now, NodeId(broker_index + 1), (partition, base.0), bytes);
            }
        }
    }

    /// Returns whether the workload is over, and ends the run if it has failed. Called at every progress check.
    pub(super) fn poll_connect_cluster(&mut self) -> bool {
        if self.scenario.variations.connect_cluster.is_none() || self.shared.workers.was_awaited {
            return true;
        }
        if let Some(violation) = self.shared.workers.violation.take() {
            let verdict = if violation.kind == "recovery" { Verdict::Liveness } else { Verdict::Invariant };
            self.oracles.findings.push(verdict, violation);
        }
        let awaits_idle = self.shared.workers.brokers_idle_since.is_none() && self.shared.lasting_fault.is_over;
        if awaits_idle && self.why_not_idle().is_none() {
            self.shared.workers.brokers_idle_since = Some(self.now);
        }
        if self.shared.workers.finished {
            self.shared.workers.was_awaited = true;
            self.start_liveness_checks();
        } else if self.now > self.scenario.chaos + WORKLOAD_TIMEOUT {
            self.report_stuck(
                Details::new(
                    "the Connect workload finishes",
                    format!("the Connect workload is waiting for {}", self.shared.workers.waiting_for),
                )
                .about([Subject::Connect]),
            );
        }
        false
    }

    /// Adds the workload's faults and rare situations to the counters of the run.
    pub(super) fn tally_connect_cluster(&mut self) {
        self.shared.workers.faults.drain(..).for_each(|fault| self.tally.fault(fault));
        std::mem::take(&mut self.shared.workers.situations).into_iter().for_each(|name| self.tally.mark(name));
    }
}
