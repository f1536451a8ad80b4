//! Alters topics while other clients use them: deletes records, changes their retention and `segment.ms`, and adds
//! partitions.

use tidelog_client::{Config, Operation};
use tidelog_properties::history::{self, Op, Which};
use tidelog_protocol::id::Offset;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::process::{Process, Workload};
use super::recorded_consumer::list_offset;
use crate::random::streams;
use crate::scenario::{Scenario, TopicSpec};

/// The workload does not grow a topic beyond this many partitions.
const PARTITIONS_MAX: i32 = 6;

pub(super) fn workload(scenario: &Scenario, pause: u64, mut config: Config, rng: Rng) -> Box<Workload> {
    config.delivery_timeout = Duration::from_millis(4_000);
    let alters_sizes = scenario.variations.alters_retention_bytes;
    let admin = TopicAdmin {
        pause,
        topics: scenario.topics.iter().filter(|topic| topic.deletions == 0).cloned().collect(),
        keyed: scenario.producers.iter().any(|producer| producer.keyed),
        rng,
        sizes: alters_sizes.then(|| Rng::stream(scenario.seed, &[streams::VARIATIONS, 3])),
    };
    Workload::new("topic admin", config, admin, TopicAdmin::run).until_drained().with_turns(pause)
}

struct TopicAdmin {
    /// The mean time between two changes, in microseconds.
    pause: u64,
    topics: Vec<TopicSpec>,
    /// Whether any producer partitions by key. If so, no partitions are added, because keys would move.
    keyed: bool,
    rng: Rng,
    /// Draws the changes of `retention.bytes`, in runs that have them.
    sizes: Option<Rng>,
}

impl TopicAdmin {
    async fn run(&mut self, process: Process) {
        while !process.is_draining()
            && let Some(spec) = self.rng.pick(&self.topics).cloned()
        {
            let Some(partitions) = process.shared(|shared| shared.topic(&spec.name).map(|it| it.partitions)) else {
                process.rest(self.pause).await;
                continue;
            };
            let pause = match self.rng.below(10) {
                0 if !self.keyed && partitions < PARTITIONS_MAX => self.grow(&process, spec.name, partitions + 1).await,
                0..5 => self.alter(&process, spec).await,
                _ => self.delete_records(&process, spec.name, partitions).await,
            };
            process.rest(pause).await;
        }
    }

    /// Draws the pause after a call. Each change returns that of its last call.
    fn draw_pause(&mut self) -> u64 {
        self.rng.between(self.pause / 2, self.pause * 3 / 2)
    }

    async fn grow(&mut self, process: &Process, name: String, partitions: i32) -> u64 {
        process.waits_for(format!("a new partition of {name}"));
        if process.call(Operation::CreatePartitions { name: name.clone(), partitions }).await.is_ok() {
            process.shared(|shared| shared.count_work("topic_changed", 1));
            process.shared(|shared| shared.grow(&name, partitions));
        }
        self.draw_pause()
    }

    async fn alter(&mut self, process: &Process, spec: TopicSpec) -> u64 {
        process.waits_for(format!("a config change of {}", spec.name));
        let configs = vec![self.draw_config(&spec)];
        if process.call(Operation::AlterTopic { name: spec.name, configs }).await.is_ok() {
            process.shared(|shared| shared.count_work("topic_changed", 1));
        }
        self.draw_pause()
    }

    /// Deletes all records of one partition except up to 199 of the newest.
    async fn delete_records(&mut self, process: &Process, topic: String, partitions: i32) -> u64 {
        let partition = self.rng.below(partitions.unsigned_abs().into()) as i32;
        process.waits_for(format!("the deletion of records from {topic}-{partition}"));
        let listed = list_offset(process, (topic.clone(), partition), Which::Latest).await;
        let pause = self.draw_pause();
        let Ok(end) = listed.map(Option::unwrap_or_default) else { return pause };
        let before = end - self.rng.below(end.clamp(1, 200).unsigned_abs()) as i64;
        if process.is_draining() || before <= 0 {
            return pause;
        }
        // Saved runs number the turns, including one that passes during the deletion.
        let _unused_turn = process.wait(pause);
        let op =
            process.history(|history| history.begin(Op::DeleteRecords { topic: topic.clone(), partition, before }));
        match process.call(Operation::DeleteRecords { topic, partition, before: Some(Offset(before)) }).await {
            Ok(_) => {
                process.shared(|shared| shared.count_work("topic_changed", 1));
                process.history(|history| history.end(op, history::Outcome::Done));
            }
            Err(failure) => process.history(|history| history.fail(op, &failure)),
        }
        self.draw_pause()
    }

    /// Draws a config of the topic and its new value. `None` restores the default.
    fn draw_config(&mut self, spec: &TopicSpec) -> (String, Option<String>) {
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
