//! The operator of the partitions that may be left without an intact copy of an entry: the expendable one of a run that
//! damages several disks, and those that were recovered from a damaged survivor.
//!
//! After the faults, it gives the brokers time to repair what they can. It then reads their damaged replicas, as
//! `tidelog cluster status` does, and takes the manual's next step: it recovers a partition that has no leader, and
//! deletes the records that no replica can read.

use std::collections::BTreeMap;

use tidelog_client::{Operation, Outcome};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;

use super::process::{Process, Workload};
use super::program::{Program, client_config};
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
    let mut programs: Vec<Box<dyn Program>> = Vec::new();
    if is_expendable {
        programs.extend(recovered_topic::programs(scenario, config.clone()));
    }
    let run = async move |(): &mut (), operator: Process| run(&operator, is_expendable).await;
    // The writer of the recovered topic waits until no partition is watched.
    programs.push(Workload::new("operator of damaged partitions", config, (), run).in_background());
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

/// With `recovers`, a partition without a leader is left to this operator.
async fn run(operator: &Process, recovers: bool) {
    operator.rest_until(operator.with(|cx| cx.faults_end) + GRACE_PERIOD).await;
    // The result of the latest readings, and their number.
    let mut streak: Option<(Problem, u32)> = None;
    while let Some(reading) = read_status(operator).await {
        let earlier = streak.take();
        if let Some(problem) = reading.problem(recovers) {
            let count = 1 + earlier.filter(|(earlier, _)| *earlier == problem).map_or(0, |(_, count)| count);
            if count < READINGS {
                streak = Some((problem, count));
            } else {
                act(operator, reading.partition, problem).await;
            }
        } else {
            operator.shared(|shared| shared.damage.watched.remove(&reading.partition));
        }
        operator.rest(PAUSE).await;
    }
}

/// The status of one partition.
struct Reading {
    partition: Partition,
    leader: Option<i32>,
    /// The brokers that have a damaged replica, each with the offset from which it is intact.
    damaged: BTreeMap<i32, Option<Offset>>,
}

impl Reading {
    fn problem(&self, recovers: bool) -> Option<Problem> {
        let Self { leader, damaged, .. } = self;
        Some(match leader {
            Some(_) if damaged.is_empty() => return None,
            Some(leader) => damaged.get(leader).copied().flatten().map_or(Problem::Other, Problem::UnreadableBelow),
            None if !recovers => Problem::Other,
            None if damaged.is_empty() => Problem::Unreported,
            None => Problem::Leaderless,
        })
    }
}

/// Reads the status of the first watched partition from each running broker. Returns `None` if none is watched.
async fn read_status(operator: &Process) -> Option<Reading> {
    let first_watched = || operator.shared(|shared| shared.damage.watched.clone().pop_first());
    let mut damaged = BTreeMap::new();
    let mut described = 0;
    loop {
        let (partition, leader) = first_watched()?;
        let next = operator.shared(|shared| shared.damage.brokers.iter().copied().find(|broker| *broker > described));
        let Some(broker) = next else { return Some(Reading { partition, leader, damaged }) };
        let Ok(Outcome::Damage { replicas }) = operator.call(Operation::DescribeDamage { broker }).await else {
            operator.rest(PAUSE).await;
            continue;
        };
        let (partition, _) = first_watched()?;
        for replica in replicas {
            if partition == (replica.topic, replica.partition) {
                damaged.insert(broker, replica.intact_from);
            }
        }
        described = broker;
        operator.rest(1).await;
    }
}

async fn act(operator: &Process, (topic, partition): Partition, problem: Problem) {
    match problem {
        Problem::Unreported => operator.with(|cx| {
            let observed = format!("{topic}-{partition} has no leader, and no broker reports a damaged replica");
            let details = Details::new("the status names the damaged replicas", &observed)
                .about([Subject::Partition(topic, partition)])
                .fact(Fact::new(cx.faults_end, "All faults end"))
                .fact(Fact::new(cx.now, "The operator reads the status of all brokers"));
            cx.recorder.report(DetailedViolation::new("damage-unreported", observed + ".", details));
        }),
        Problem::Leaderless => operator.shared(|shared| {
            shared.count_work("damaged_partition_recovered", 1);
            shared.damage.accepts_loss = true;
        }),
        Problem::UnreadableBelow(offset) => {
            operator.shared(|shared| {
                shared.count_work("unreadable_records_deleted", 1);
                if topic == RECOVERED_TOPIC {
                    shared.damage.deleted_below = shared.damage.deleted_below.max(offset.0);
                }
            });
            let _ = operator.call(Operation::DeleteRecords { topic, partition, before: Some(offset) }).await;
        }
        Problem::Other => {}
    }
}
