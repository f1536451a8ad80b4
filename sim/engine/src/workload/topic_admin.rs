//! Alters topics while other clients use them: deletes records, changes their retention and `segment.ms`, and adds
//! partitions.

use tidelog_client::{CallId, Config, Failure, OffsetSpec, Operation, Outcome};
use tidelog_properties::history::{self, Op, OpId, Which};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::random::streams;
use crate::scenario::{ChangeSpec, Scenario, TopicSpec};
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// The workload does not grow a topic beyond this many partitions.
const PARTITIONS_MAX: i32 = 6;

#[derive(Debug)]
enum Call {
    /// Lists a partition's end offset, in order to delete records below it.
    End(String, i32, OpId),
    Delete(OpId),
    Alter,
    Grow(String, i32),
}

#[derive(Debug)]
pub(super) struct TopicAdmin {
    spec: ChangeSpec,
    topics: Vec<TopicSpec>,
    /// Whether any producer partitions by key. If so, no partitions are added, because keys would move.
    keyed: bool,
    config: Config,
    rng: Rng,
    /// Draws the changes of `retention.bytes`, in runs that have them.
    sizes: Option<Rng>,
    pending: PendingCalls<Call>,
    draining: bool,
}

impl TopicAdmin {
    pub(super) fn new(scenario: &Scenario, spec: ChangeSpec, mut config: Config, rng: Rng) -> Self {
        config.delivery_timeout = Duration::from_millis(4_000);
        Self {
            spec,
            topics: scenario.topics.iter().filter(|topic| topic.deletions == 0).cloned().collect(),
            keyed: scenario.producers.iter().any(|producer| producer.keyed),
            config,
            rng,
            sizes: scenario
                .variations
                .alters_retention_bytes
                .then(|| Rng::stream(scenario.seed, &[streams::VARIATIONS, 3])),
            pending: PendingCalls::default(),
            draining: false,
        }
    }

    /// Draws a config of the topic and its new value. `None` restores the default.
    fn change(&mut self, spec: &TopicSpec) -> (String, Option<String>) {
        if let Some(rng) = self.sizes.as_mut().filter(|_| spec.kept_bytes > 0)
            && rng.per_mille(400)
        {
            let value = rng.per_mille(800).then(|| rng.between(4 * 1024, 96 * 1024).to_string());
            return ("retention.bytes".to_owned(), value);
        }
        let kept = spec.kept_ms > 0 && self.rng.per_mille(600);
        let (name, least, most) = match kept {
            true => ("retention.ms", 1_000, 30_000),
            false => ("segment.ms", 1_000, 20_000),
        };
        let value = self.rng.per_mille(800).then(|| self.rng.between(least, most).to_string());
        (name.to_owned(), value)
    }
}

impl Program for TopicAdmin {
    fn label(&self) -> String {
        "topic admin".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        config_for_incarnation(&self.config, incarnation)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() || self.draining {
            return;
        }
        let Some(spec) = self.rng.pick(&self.topics).cloned() else { return };
        let Some(partitions) = cx.shared.topic(&spec.name).map(|topic| topic.partitions) else {
            cx.wake = Some(cx.now + self.spec.pause);
            return;
        };
        let name = spec.name.clone();
        match self.rng.below(10) {
            0 if !self.keyed && partitions < PARTITIONS_MAX => {
                let partitions = partitions + 1;
                self.pending.begin(
                    Call::Grow(name.clone(), partitions),
                    Operation::CreatePartitions { name, partitions },
                    cx,
                );
            }
            0..5 => {
                let configs = vec![self.change(&spec)];
                self.pending.begin(Call::Alter, Operation::AlterTopic { name, configs }, cx);
            }
            _ => {
                let partition = self.rng.below(partitions.unsigned_abs().into()) as i32;
                let op = cx.recorder.offsets(&name, partition, Which::Latest);
                let operation = Operation::ListOffsets { topic: name.clone(), partition, at: OffsetSpec::Latest };
                self.pending.begin(Call::End(name, partition, op), operation, cx);
            }
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let pending = self.pending.end(call);
        cx.wake = Some(cx.now + self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2));
        if matches!(result, Ok(Outcome::Altered | Outcome::RecordsDeleted { .. })) {
            cx.shared.count_work("topic_changed", 1);
        }
        match (pending, result) {
            (Call::End(topic, partition, op), Ok(Outcome::Offset { offset, .. })) => {
                let offset = offset.map(|offset| offset.0);
                cx.recorder.end(op, history::Outcome::Offsets { offset, timestamp: None });
                let end = offset.unwrap_or_default();
                let before = end - self.rng.below(end.clamp(1, 200).unsigned_abs()) as i64;
                if self.draining || before <= 0 {
                    return;
                }
                let op = cx.recorder.begin(Op::DeleteRecords { topic: topic.clone(), partition, before });
                let before = Some(Offset(before));
                self.pending.begin(Call::Delete(op), Operation::DeleteRecords { topic, partition, before }, cx);
            }
            (Call::End(_, _, op), Err(failure)) | (Call::Delete(op), Err(failure)) => cx.recorder.fail(op, &failure),
            (Call::Delete(op), Ok(Outcome::RecordsDeleted { .. })) => cx.recorder.end(op, history::Outcome::Done),
            (Call::Grow(name, partitions), Ok(Outcome::Altered)) => cx.shared.grow(&name, partitions),
            (Call::Alter, Ok(Outcome::Altered)) | (Call::Alter | Call::Grow(..), Err(_)) => {}
            (pending, Ok(other)) => panic!("unexpected outcome for {pending:?}: {other:?}"),
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.pending.is_idle()
    }

    fn waiting_for(&self) -> String {
        format!("{:?} (topic admin)", self.pending.first())
    }
}
