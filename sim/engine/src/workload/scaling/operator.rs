//! Moves replicas, decommissions nodes and changes the voters while the other workloads run.
//!
//! Any call may fail or take effect late. After the faults, the operator removes the throttle, resolves what cannot
//! finish by itself, waits until the balancer has stopped, and turns it off.

use tidelog_client::{Config, Election, NodeOperation, Operation, Outcome, PartitionOperation, Reassignment};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::scenario::{SECOND, ScalingSpec, Scenario};
use crate::workload::cluster_view::{ClusterView, NodeView, PartitionView, SharedScaling};
use crate::workload::process::{InFlight, Process, Workload};

const THROTTLES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const HEAL_DELAY: &str = "tidelog.balancer.heal.delay.ms";
const BALANCER_DELAY_MS: u64 = 500;
/// The pause between two looks at the cluster, in microseconds.
const PAUSE: u64 = SECOND / 10;
/// The most calls in flight. A call to a broker that is down takes seconds to fail.
const CALLS_MAX: usize = 3;
/// The topic of [`ScalingSpec::grows_topic`], whose replicas the operator leaves to the cluster.
const GROWING_TOPIC: &str = "growing";

/// The steps after the faults, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Working,
    RemovingThrottle,
    AwaitingBalancer,
    StoppingBalancer,
    Finished,
}

impl Stage {
    /// Returns the stage that follows a successful call.
    fn after(self, outcome: &Outcome, is_settled: bool) -> Self {
        match (self, outcome) {
            (Self::RemovingThrottle, Outcome::Altered) if is_settled => Self::AwaitingBalancer,
            (Self::AwaitingBalancer, Outcome::Moves { moves }) => {
                let has_stopped = matches!(moves.balancer.as_deref(), Some("balanced" | "off"));
                if has_stopped && moves.running.is_empty() { Self::StoppingBalancer } else { self }
            }
            (Self::StoppingBalancer, Outcome::Altered) => Self::Finished,
            _ => self,
        }
    }

    fn goal(self) -> &'static str {
        if self == Self::AwaitingBalancer { "the balancer to stop" } else { "a change of the cluster's configs" }
    }
}

struct ScalingOperator {
    spec: ScalingSpec,
    /// The topics that may get fewer than three replicas. The checks of the others rely on their failover.
    plain_topics: Vec<String>,
    replicas_max: usize,
    rng: Rng,
    stage: Stage,
    /// The partition that was last moved.
    latest: Option<PartitionView>,
    /// Shortens the mean time until the next change, in microseconds.
    burst_interval: u64,
}

fn partitions(operation: PartitionOperation) -> Operation {
    Operation::Partitions(Box::new(operation))
}

fn reassign(partition: &PartitionView, change: Reassignment) -> Operation {
    partitions(PartitionOperation::Reassign(vec![(partition.topic.clone(), partition.index, change)]))
}

fn has_not_grown(view: &ClusterView) -> bool {
    view.hosts().len() >= 3 && view.partitions.iter().any(|it| it.topic == GROWING_TOPIC && it.target.len() < 3)
}

/// Describes a change of the cluster that has not finished.
fn unsettled(shared: &SharedScaling) -> Option<String> {
    if shared.unsettled.is_none() && shared.view.as_ref().is_some_and(has_not_grown) {
        return Some(format!("the topic {GROWING_TOPIC} to get three replicas"));
    }
    shared.unsettled.clone()
}

pub(crate) fn set_throttle(rate: Option<u64>) -> Operation {
    let configs = THROTTLES.map(|name| (name.to_owned(), rate.map(|rate| rate.to_string())));
    partitions(PartitionOperation::AlterClusterConfigs(configs.to_vec()))
}

/// Turns the balancer on with this delay, or restores the brokers' own setting.
pub(crate) fn configure_balancer(delay_ms: Option<u64>) -> Operation {
    partitions(PartitionOperation::AlterClusterConfigs(balancer_configs(delay_ms)))
}

fn balancer_configs(delay_ms: Option<u64>) -> Vec<(String, Option<String>)> {
    vec![
        ("tidelog.balancer.enable".to_owned(), delay_ms.map(|_| "true".to_owned())),
        ("tidelog.balancer.delay.ms".to_owned(), delay_ms.map(|delay| delay.to_string())),
    ]
}

pub(super) fn workload(scenario: &Scenario, spec: ScalingSpec, mut config: Config, rng: Rng) -> Box<Workload> {
    config.request_timeout = Duration::from_millis(1_500);
    config.delivery_timeout = Duration::from_millis(2_000);
    let operator = ScalingOperator {
        spec,
        plain_topics: scenario.topics.iter().map(|topic| topic.name.clone()).collect(),
        // A decommission needs a broker to spare.
        replicas_max: (scenario.brokers as usize - usize::from(spec.members > 0)).max(3),
        rng,
        stage: Stage::Working,
        latest: None,
        burst_interval: u64::MAX,
    };
    Workload::new("scaling operator", config, operator, ScalingOperator::run).with_turns(PAUSE)
}

impl ScalingOperator {
    async fn run(&mut self, process: Process) {
        // Each call has the stage in which it was made.
        let mut calls = InFlight::new();
        loop {
            if process.is_draining() && self.stage == Stage::Working {
                self.stage = Stage::RemovingThrottle;
            }
            let unsettled = process.shared(|shared| unsettled(&shared.scaling));
            let is_settled = unsettled.is_none();
            process.waits_for(unsettled.unwrap_or_else(|| self.stage.goal().to_owned()));

            let calls_max = if self.stage == Stage::Working { CALLS_MAX } else { 1 };
            if calls.len() < calls_max
                && let Some(operation) = process.shared(|shared| self.next_operation(&shared.scaling, calls.is_empty()))
            {
                let is_burst = self.spec.bursts > 0 && self.rng.per_mille(self.spec.bursts);
                self.burst_interval = if is_burst { 2 * PAUSE } else { u64::MAX };
                calls.push(self.stage, process.call(operation));
            }

            let is_finished = |stage, calls: &InFlight<_>| stage == Stage::Finished && calls.is_empty() && is_settled;
            if is_finished(self.stage, &calls) {
                process.set_unfinished(false);
                // After a kill, the operator looks at the cluster again.
                return std::future::pending().await;
            }
            process.set_unfinished(true);
            let mut pause = process.rest(self.rng.between(PAUSE / 2, PAUSE * 3 / 2));
            while let Some((stage, result)) = calls.next_before(&mut pause).await {
                if stage == self.stage
                    && let Ok(outcome) = &result
                {
                    self.stage = stage.after(outcome, is_settled);
                }
                process.set_unfinished(!is_finished(self.stage, &calls));
                pause = process.rest(PAUSE);
            }
        }
    }

    /// Whether something that happens every `interval` microseconds on average is due in this turn.
    fn is_due(&mut self, interval: u64) -> bool {
        interval > 0 && self.rng.below(interval) < PAUSE
    }

    /// `is_alone` tells whether no call is in flight.
    fn next_operation(&mut self, shared: &SharedScaling, is_alone: bool) -> Option<Operation> {
        let view = shared.view.as_ref()?;
        if let Some(repair) = self.repair(view, shared)
            && self.rng.per_mille(300)
        {
            return Some(repair);
        }
        let stage = self.stage;
        let lacks_topic = self.spec.grows_topic && view.partitions.iter().all(|it| it.topic != GROWING_TOPIC);
        match stage {
            Stage::Working if lacks_topic && is_alone => {
                let name = GROWING_TOPIC.to_owned();
                Some(Operation::CreateTopic { name, partitions: 2, replication_factor: -1, configs: Vec::new() })
            }
            Stage::Working if self.spec.balancer && self.is_due(SECOND) => {
                Some(configure_balancer(Some(BALANCER_DELAY_MS)))
            }
            Stage::Working if self.spec.heal_delay_ms > 0 && self.is_due(SECOND) => {
                let delay = (HEAL_DELAY.to_owned(), Some(self.spec.heal_delay_ms.to_string()));
                Some(partitions(PartitionOperation::AlterClusterConfigs(vec![delay])))
            }
            Stage::Working if self.is_due(self.spec.members.min(self.burst_interval)) => {
                self.change_members(view, shared, is_alone)
            }
            Stage::Working if self.is_due(self.spec.moves.min(self.burst_interval)) => self.change_partition(view),
            Stage::Working if self.spec.throttle > 0 && self.is_due(2 * SECOND) => {
                Some(set_throttle(self.rng.per_mille(800).then_some(self.spec.throttle)))
            }
            Stage::Working | Stage::Finished => None,
            // A throttled move may never catch up, and an earlier call may still turn the throttle on.
            Stage::RemovingThrottle => (shared.unsettled.is_none() || self.is_due(SECOND)).then(|| set_throttle(None)),
            Stage::AwaitingBalancer => Some(partitions(PartitionOperation::ListMoves)),
            Stage::StoppingBalancer => {
                let mut configs = balancer_configs(None);
                configs.extend((self.spec.heal_delay_ms > 0).then(|| (HEAL_DELAY.to_owned(), None)));
                Some(partitions(PartitionOperation::AlterClusterConfigs(configs)))
            }
        }
    }

    /// Returns an operation without which the cluster does not recover.
    fn repair(&mut self, view: &ClusterView, shared: &SharedScaling) -> Option<Operation> {
        let is_dead = |node: &NodeView| shared.dead.contains(&node.id);
        let draining: Vec<&NodeView> = view.nodes.iter().filter(|node| node.is_draining && !is_dead(node)).collect();
        let hosts = view.hosts().len();
        let lacks_brokers = view.partitions.iter().any(|partition| partition.target.len() > hosts);
        if let Some(node) = draining.first()
            && (lacks_brokers || !shared.dead.is_empty())
        {
            return Some(Operation::Nodes(NodeOperation::CancelDecommission(node.id)));
        }
        if let Some(node) = view.nodes.iter().find(|node| is_dead(node) && !node.is_draining) {
            return Some(Operation::Nodes(NodeOperation::Decommission(node.id)));
        }
        let is_stranded = |partition: &&PartitionView| {
            // Any survivor may have the last acknowledged records, so all of them must run.
            let is_lost = !partition.has_majority
                && self.stage != Stage::Working
                && view.nodes.iter().all(|node| !node.is_fenced || is_dead(node));
            // A recovery leaves one replica. Another one could then only choose a replica that lacks its records.
            let has_two_replicas = partition.original.is_none() && partition.target.len() > 1;
            !partition.has_leader && (is_lost || (self.is_recovered(partition) && has_two_replicas))
        };
        let stranded = view.partitions.iter().filter(is_stranded).map(|it| (it.topic.clone(), it.index));
        let stranded: Vec<(String, i32)> = stranded.collect();
        // A topic that was created on a lost disk has no replica to recover from.
        let election = Election::Unclean { is_dry_run: false, may_be_empty: self.stage != Stage::Working };
        (!stranded.is_empty()).then(|| partitions(PartitionOperation::Elect(election, Some(stranded))))
    }

    /// Whether the partition belongs to the topic with two replicas, which only recoveries change.
    fn is_recovered(&self, partition: &PartitionView) -> bool {
        self.spec.recoveries && self.plain_topics.first() == Some(&partition.topic)
    }

    fn change_members(&mut self, view: &ClusterView, shared: &SharedScaling, is_alone: bool) -> Option<Operation> {
        let node = *self.rng.pick(&view.nodes)?;
        let draining = view.nodes.iter().find(|node| node.is_draining && !shared.dead.contains(&node.id));
        let voters = view.nodes.iter().filter(|node| node.is_voter).count();
        let operation = match (self.rng.below(10), draining) {
            (0..2, Some(draining)) => NodeOperation::CancelDecommission(draining.id),
            (0..7, None) if shared.absent == 0 && !view.partitions.is_empty() && self.may_remove(view, node) => {
                NodeOperation::Decommission(node.id)
            }
            _ if !node.is_voter => NodeOperation::Promote(node.id, node.directory),
            // Two demotions may be in flight at once.
            _ if self.spec.few_replicas || (voters > 3 && is_alone) => NodeOperation::Demote(node.id, node.directory),
            _ => return None,
        };
        Some(Operation::Nodes(operation))
    }

    /// Whether three brokers remain without the node, and three voters if the run needs them.
    fn may_remove(&self, view: &ClusterView, node: NodeView) -> bool {
        if node.accepts_replicas {
            return view.hosts().len() > 3;
        }
        self.spec.few_replicas || self.spec.controllers == 1
    }

    fn change_partition(&mut self, view: &ClusterView) -> Option<Operation> {
        // Repeated changes of one partition overlap, and bring it back to brokers that it has left.
        let latest = self.latest.take();
        let latest = if latest.is_some() && self.rng.per_mille(500) { latest } else { None };
        let topic = match &latest {
            Some(latest) => latest.topic.clone(),
            None if self.rng.per_mille(300) => self.rng.pick(&self.plain_topics)?.clone(),
            None => self.rng.pick(&view.partitions)?.topic.clone(),
        };
        if topic == GROWING_TOPIC {
            return None;
        }
        let of_topic: Vec<&PartitionView> =
            view.partitions.iter().filter(|it| it.topic == topic && !self.is_recovered(it)).collect();
        let same = latest.as_ref().and_then(|latest| of_topic.iter().find(|it| it.index == latest.index));
        let partition = *same.or(self.rng.pick(&of_topic))?;
        self.latest = Some(partition.clone());
        // A cancellation pins the original brokers, so an internal topic that began with few replicas would keep them.
        let may_return_to = |original: &Vec<_>| original.len() >= 3 || self.plain_topics.contains(&topic);
        let may_cancel = partition.original.as_ref().is_some_and(may_return_to);
        let change = match (self.rng.below(20), latest) {
            (0..6, _) if may_cancel => Reassignment::Cancel,
            (0..8, Some(latest)) if latest.target.len() >= 3 => Reassignment::Brokers(latest.target),
            (8, _) => return Some(partitions(PartitionOperation::Elect(Election::Preferred, None))),
            (9, _) => Reassignment::Unpin,
            (10..12, _) => Reassignment::ReplicationFactor(self.replication_factor(partition) as i16),
            (12..15, _) => {
                let moves = of_topic.iter().map(|it| (topic.clone(), it.index, self.placement(view, it)));
                return Some(partitions(PartitionOperation::Reassign(moves.collect())));
            }
            _ => self.placement(view, partition),
        };
        Some(reassign(partition, change))
    }

    fn replication_factor(&mut self, partition: &PartitionView) -> usize {
        let may_have_few = self.spec.few_replicas && self.plain_topics.contains(&partition.topic);
        let least = if may_have_few { partition.min_insync } else { 3 };
        if self.rng.per_mille(600) {
            return partition.target.len().clamp(least, self.replicas_max);
        }
        self.rng.between(least as u64, self.replicas_max as u64) as usize
    }

    /// Draws other brokers for a partition.
    fn placement(&mut self, view: &ClusterView, partition: &PartitionView) -> Reassignment {
        let count = self.replication_factor(partition);
        let mut hosts = view.hosts();
        if hosts.len() < count {
            return Reassignment::Unpin;
        }
        let target = (0..count).map(|_| hosts.swap_remove(self.rng.below(hosts.len() as u64) as usize));
        Reassignment::Brokers(target.collect())
    }
}
