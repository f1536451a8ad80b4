//! The operator of the partitions that may be left without an intact copy of an entry: the expendable one of a run that
//! damages several disks, and those that were recovered from a damaged survivor.
//!
//! After the faults, it gives the brokers time to repair what they can. It then reads their damaged replicas, as
//! `tidelog cluster status` does, and takes the manual's next step: it recovers a partition that has no leader, and
//! deletes the records that no replica can read.

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Failure, Operation, Outcome};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;

use super::program::{PendingCalls, Program, WorkloadContext, client_config, config_for_incarnation};
use super::scaling::recovered_topic;
use super::topic_names::RECOVERED_TOPIC;
use crate::random::streams;
use crate::scenario::{SECOND, Scenario};

/// The time after the faults for which the operator only waits, in microseconds.
const GRACE_PERIOD: u64 = 6 * SECOND;
/// The pause between two readings of the status, in microseconds.
const PAUSE: u64 = SECOND;
/// The operator acts once this many readings in a row show the same problem.
const READINGS: u32 = 3;

type Partition = (String, i32);

pub(super) fn programs(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    let is_expendable = scenario.expendable_replicas().is_some();
    if !is_expendable && scenario.variations.scaling.is_none_or(|spec| spec.given_up_brokers == 0) {
        return Vec::new();
    }
    let config = client_config(scenario, "repairer", &mut Rng::stream(scenario.seed, &[streams::DAMAGE, 4]));
    let mut programs = Vec::new();
    if is_expendable {
        programs.extend(recovered_topic::programs(scenario, config.clone()));
    }
    programs.push(Box::new(DamageOperator {
        config,
        recovers: is_expendable,
        pending: PendingCalls::default(),
        described: 0,
        damaged: BTreeMap::new(),
        problem: None,
    }));
    programs
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Problem {
    /// The partition has no leader, and no broker reports why.
    Unreported,
    Leaderless,
    /// The leader has damaged records below this offset. It would have handed over to an intact replica.
    UnreadableBelow(Offset),
    /// The brokers or another operator must solve it.
    Other,
}

#[derive(Debug)]
struct DamageOperator {
    config: Config,
    /// Whether a partition without a leader is left to this operator.
    recovers: bool,
    /// The broker that is being described, or `None` for a deletion.
    pending: PendingCalls<Option<i32>>,
    /// The last broker of the current reading, which is about the first watched partition.
    described: i32,
    /// The brokers in that reading that have a damaged replica, each with the offset from which it is intact.
    damaged: BTreeMap<i32, Option<Offset>>,
    /// The result of the latest readings, and their number.
    problem: Option<(Problem, u32)>,
}

impl DamageOperator {
    fn end_reading(&mut self, partition: Partition, leader: Option<i32>, cx: &mut WorkloadContext<'_>) {
        self.described = 0;
        let damaged = std::mem::take(&mut self.damaged);
        let earlier = self.problem.take();
        let problem = match leader {
            Some(_) if damaged.is_empty() => {
                cx.shared.damage.watched.remove(&partition);
                return;
            }
            Some(leader) => damaged.get(&leader).copied().flatten().map_or(Problem::Other, Problem::UnreadableBelow),
            None if !self.recovers => Problem::Other,
            None if damaged.is_empty() => Problem::Unreported,
            None => Problem::Leaderless,
        };
        let count = 1 + earlier.filter(|(earlier, _)| *earlier == problem).map_or(0, |(_, count)| count);
        if count < READINGS {
            self.problem = Some((problem, count));
        } else {
            self.act(partition, problem, cx);
        }
    }

    fn act(&mut self, (topic, partition): Partition, problem: Problem, cx: &mut WorkloadContext<'_>) {
        match problem {
            Problem::Unreported => {
                let observed = format!("{topic}-{partition} has no leader, and no broker reports a damaged replica");
                let details = Details::new("the status names the damaged replicas", &observed)
                    .about([Subject::Partition(topic, partition)])
                    .fact(Fact::new(cx.faults_end, "All faults end"))
                    .fact(Fact::new(cx.now, "The operator reads the status of all brokers"));
                cx.recorder.report(DetailedViolation::new("damage-unreported", observed + ".", details));
            }
            Problem::Leaderless => {
                cx.shared.count_work("damaged_partition_recovered", 1);
                cx.shared.damage.accepts_loss = true;
            }
            Problem::UnreadableBelow(offset) => {
                cx.shared.count_work("unreadable_records_deleted", 1);
                if topic == RECOVERED_TOPIC {
                    cx.shared.damage.deleted_below = cx.shared.damage.deleted_below.max(offset.0);
                }
                self.pending.begin(None, Operation::DeleteRecords { topic, partition, before: Some(offset) }, cx);
            }
            Problem::Other => {}
        }
    }
}

impl Program for DamageOperator {
    fn label(&self) -> String {
        "operator of damaged partitions".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        config_for_incarnation(&self.config, incarnation)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if cx.now < cx.faults_end + GRACE_PERIOD {
            cx.wake = Some(cx.faults_end + GRACE_PERIOD);
            return;
        }
        let Some((partition, leader)) = cx.shared.damage.watched.first_key_value() else { return };
        if !self.pending.is_idle() {
            return;
        }
        if let Some(&broker) = cx.shared.damage.brokers.iter().find(|broker| **broker > self.described) {
            self.pending.begin(Some(broker), Operation::DescribeDamage { broker }, cx);
        } else {
            cx.wake = Some(cx.now + PAUSE);
            self.end_reading(partition.clone(), *leader, cx);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        cx.wake = Some(cx.now + PAUSE);
        let (Some(broker), Ok(Outcome::Damage { replicas })) = (self.pending.end(call), result) else { return };
        let watched = cx.shared.damage.watched.keys().next();
        for replica in replicas {
            if watched == Some(&(replica.topic, replica.partition)) {
                self.damaged.insert(broker, replica.intact_from);
            }
        }
        self.described = broker;
        cx.wake = Some(cx.now + 1);
    }

    fn drain(&mut self) {}

    /// The writer of [`RECOVERED_TOPIC`] waits until no partition is watched.
    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        "the repair of damaged partitions".to_owned()
    }
}
