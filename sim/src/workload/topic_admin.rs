//! The curator: changes topics while others use them. It deletes records, sets how long they are kept, and adds partitions.

use tidelog_core::client::{CallId, Config, Failure, OffsetSpec, Operation, Outcome};
use tidelog_core::id::Offset;
use tidelog_core::rng::Rng;
use tidelog_core::time::Duration;
use tidelog_properties::history::{self, Op, OpId, Which};

use crate::scenario::{ChangeSpec, Scenario, TopicSpec};
use crate::workload::program::{Program, Underway, WorkloadContext, another_life};

/// The most partitions that it makes of a topic.
const PARTITIONS_MAX: i32 = 6;

#[derive(Debug)]
enum Doing {
    /// Asks for the end of a partition, to delete records below it.
    End(String, i32, OpId),
    Delete(OpId),
    Alter,
    Grow(String, i32),
}

/// See the module.
#[derive(Debug)]
pub(super) struct Curator {
    spec: ChangeSpec,
    topics: Vec<TopicSpec>,
    /// Keys choose partitions: with more of them they would choose others.
    keyed: bool,
    config: Config,
    rng: Rng,
    doing: Underway<Doing>,
    draining: bool,
}

impl Curator {
    pub(super) fn new(scenario: &Scenario, spec: ChangeSpec, mut config: Config, rng: Rng) -> Self {
        config.delivery_timeout = Duration::from_millis(4_000);
        Self {
            spec,
            topics: scenario.topics.iter().filter(|topic| topic.deletions == 0).cloned().collect(),
            keyed: scenario.producers.iter().any(|producer| producer.keyed),
            config,
            rng,
            doing: Underway::default(),
            draining: false,
        }
    }

    /// Another value for a config of a topic, or its default.
    fn change(&mut self, spec: &TopicSpec) -> (String, Option<String>) {
        let kept = spec.kept_ms > 0 && self.rng.per_mille(600);
        let (name, least, most) = match kept {
            true => ("retention.ms", 1_000, 30_000),
            false => ("segment.ms", 1_000, 20_000),
        };
        let value = self.rng.per_mille(800).then(|| self.rng.between(least, most).to_string());
        (name.to_owned(), value)
    }
}

impl Program for Curator {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, life: u64) -> Config {
        self.doing = Underway::default();
        another_life(&self.config, life)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if !self.doing.is_idle() || self.draining {
            return;
        }
        let Some(spec) = self.rng.pick(&self.topics).cloned() else { return };
        let Some(partitions) = desk.shared.topic(&spec.name).map(|topic| topic.partitions) else {
            desk.wake = Some(desk.now + self.spec.pause);
            return;
        };
        let name = spec.name.clone();
        match self.rng.below(10) {
            0 if !self.keyed && partitions < PARTITIONS_MAX => {
                let partitions = partitions + 1;
                self.doing.begin(
                    Doing::Grow(name.clone(), partitions),
                    Operation::CreatePartitions { name, partitions },
                    desk,
                );
            }
            0..5 => {
                let configs = vec![self.change(&spec)];
                self.doing.begin(Doing::Alter, Operation::AlterTopic { name, configs }, desk);
            }
            _ => {
                let partition = self.rng.below(partitions.unsigned_abs().into()) as i32;
                let op = desk.recorder.offsets(&name, partition, Which::Latest);
                let operation = Operation::ListOffsets { topic: name.clone(), partition, at: OffsetSpec::Latest };
                self.doing.begin(Doing::End(name, partition, op), operation, desk);
            }
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, desk: &mut WorkloadContext<'_>) {
        let doing = self.doing.end(call);
        desk.wake = Some(desk.now + self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2));
        match (doing, result) {
            (Doing::End(topic, partition, op), Ok(Outcome::Offset { offset, .. })) => {
                let offset = offset.map(|offset| offset.0);
                desk.recorder.end(op, history::Outcome::Offsets { offset, timestamp: None });
                let end = offset.unwrap_or_default();
                let before = end - self.rng.below(end.clamp(1, 200).unsigned_abs()) as i64;
                if self.draining || before <= 0 {
                    return;
                }
                let op = desk.recorder.begin(Op::DeleteRecords { topic: topic.clone(), partition, before });
                let before = Some(Offset(before));
                self.doing.begin(Doing::Delete(op), Operation::DeleteRecords { topic, partition, before }, desk);
            }
            (Doing::End(_, _, op), Err(failure)) | (Doing::Delete(op), Err(failure)) => {
                desk.recorder.fail(op, &failure)
            }
            (Doing::Delete(op), Ok(Outcome::RecordsDeleted { .. })) => desk.recorder.end(op, history::Outcome::Done),
            (Doing::Grow(name, partitions), Ok(Outcome::Altered)) => desk.shared.grow(&name, partitions),
            (Doing::Alter, Ok(Outcome::Altered)) | (Doing::Alter | Doing::Grow(..), Err(_)) => {}
            (doing, Ok(other)) => panic!("{doing:?} gave {other:?}"),
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.doing.is_idle()
    }

    fn waiting_for(&self) -> String {
        format!("{:?} (curator)", self.doing.first())
    }
}
