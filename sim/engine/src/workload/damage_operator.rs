//! The operator of a topic that damage may have left without an intact copy of an entry.
//!
//! After the faults, it gives the brokers time to repair what they can. It then reads their damaged replicas, as
//! `tidelog cluster status` does, and takes the manual's next step: it recovers a partition that has no leader, and
//! deletes the records that no replica can read.

use tidelog_core::client::{CallId, Config, Failure, Operation, Outcome};
use tidelog_core::id::Offset;
use tidelog_core::rng::Rng;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};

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

/// The state that the operator shares with the simulator and with the topic's writer.
#[derive(Debug, Default)]
pub(crate) struct SharedDamage {
    /// Whether the damage has gone beyond what the brokers must repair alone.
    pub(crate) may_need_operator: bool,
    pub(crate) has_leader: bool,
    /// Whether the operator has just decided to recover the partition.
    pub(crate) accepts_loss: bool,
    /// The offset below which the operator has deleted the records.
    pub(super) deleted_below: i64,
    is_resolved: bool,
}

impl SharedDamage {
    pub(crate) fn awaits_operator(&self) -> bool {
        self.may_need_operator && !self.is_resolved
    }
}

pub(super) fn programs(scenario: &Scenario) -> Vec<Box<dyn Program>> {
    let Some(replicas) = scenario.expendable_replicas() else { return Vec::new() };
    let config = client_config(scenario, "repairer", &mut Rng::stream(scenario.seed, &[streams::DAMAGE, 4]));
    let mut programs = Vec::from(recovered_topic::programs(scenario, config.clone()));
    programs.push(Box::new(DamageOperator {
        config,
        brokers: scenario.brokers as i32,
        replicas: replicas.into(),
        pending: PendingCalls::default(),
        broker: 1,
        damaged: Vec::new(),
        problem: None,
    }));
    programs
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Problem {
    /// The partition has no leader, and no broker reports why.
    Unreported,
    Leaderless,
    /// Each replica has damaged records below this offset or a later one.
    UnreadableBelow(Offset),
    /// Some replica is intact, so the others must repair themselves.
    Repairing,
}

#[derive(Debug)]
struct DamageOperator {
    config: Config,
    brokers: i32,
    replicas: usize,
    pending: PendingCalls<()>,
    /// The broker that the current reading describes next.
    broker: i32,
    /// For each damaged replica in that reading, the offset from which it is intact.
    damaged: Vec<Option<Offset>>,
    /// The result of the latest readings, and their number.
    problem: Option<(Problem, u32)>,
}

impl DamageOperator {
    fn end_reading(&mut self, cx: &mut WorkloadContext<'_>) {
        let damaged = std::mem::take(&mut self.damaged);
        let intact_from = damaged.iter().flatten().min();
        let problem = match (cx.shared.damage.has_leader, intact_from) {
            (true, _) if damaged.is_empty() => {
                cx.shared.damage.is_resolved = true;
                return;
            }
            (false, _) if damaged.is_empty() => Problem::Unreported,
            (false, _) => Problem::Leaderless,
            (true, Some(offset)) if damaged.len() >= self.replicas => Problem::UnreadableBelow(*offset),
            (true, _) => Problem::Repairing,
        };
        let earlier = self.problem.take().filter(|(earlier, _)| *earlier == problem).map_or(0, |(_, count)| count);
        if earlier + 1 < READINGS {
            self.problem = Some((problem, earlier + 1));
            return;
        }
        match problem {
            Problem::Unreported => {
                let observed = format!("{RECOVERED_TOPIC}-0 has no leader, and no broker reports a damaged replica");
                let details = Details::new("the status names the damaged replicas", &observed)
                    .about([Subject::Partition(RECOVERED_TOPIC.to_owned(), 0)])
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
                cx.shared.damage.deleted_below = cx.shared.damage.deleted_below.max(offset.0);
                let topic = RECOVERED_TOPIC.to_owned();
                self.pending.begin((), Operation::DeleteRecords { topic, partition: 0, before: Some(offset) }, cx);
            }
            Problem::Repairing => {}
        }
    }
}

impl Program for DamageOperator {
    fn label(&self) -> String {
        format!("operator of {RECOVERED_TOPIC}")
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
        } else if cx.shared.damage.awaits_operator() && self.pending.is_idle() {
            self.pending.begin((), Operation::DescribeDamage { broker: self.broker }, cx);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        cx.wake = Some(cx.now + PAUSE);
        let Ok(Outcome::Damage { replicas }) = result else { return };
        self.damaged.extend(replicas.iter().filter(|it| it.topic == RECOVERED_TOPIC).map(|it| it.intact_from));
        if self.broker < self.brokers {
            self.broker += 1;
            cx.wake = Some(cx.now + 1);
        } else {
            self.broker = 1;
            self.end_reading(cx);
        }
    }

    fn drain(&mut self) {}

    /// The topic's writer waits until the damage is resolved.
    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        format!("the repair of {RECOVERED_TOPIC}")
    }
}
