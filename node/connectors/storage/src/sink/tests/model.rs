//! Checks that every offset ends up in exactly one object, in seeded runs of crashes and replays.
//!
//! Up to three attempts write one partition at once, each with its own settings. Before any request, the others may
//! run. A request may fail before or after it takes effect, take effect much later, or be sent twice. Offset commits
//! get lost, the clock jumps, records are compacted away, and the topic is recreated.

use std::sync::MutexGuard;

use tidelog_sdk::{Error, ErrorClass, json};

use super::*;

/// `TIDELOG_STORAGE_SEEDS` overrides this.
const SEEDS: u64 = 60;

#[derive(Default)]
struct Topic {
    end: i64,
    committed: i64,
    compacted: BTreeSet<i64>,
    /// The highest offset that a task has reported as durable.
    durable: i64,
}

#[derive(Default)]
struct State {
    random: u64,
    now: i64,
    is_healed: bool,
    topics: Vec<Topic>,
    /// Writes and deletions that are still on their way to the store.
    delayed: Vec<(String, Option<Bytes>)>,
    coverage: BTreeSet<&'static str>,
}

struct Attempt {
    task: Task,
    topic: usize,
    position: i64,
}

#[derive(Default)]
struct World {
    memory: Memory,
    state: Mutex<State>,
    attempts: [Mutex<Option<Attempt>>; 3],
}

fn record_at(topic: usize, offset: i64) -> SinkRecord {
    let id = topic as i64 * 1_000_000 + offset;
    let mut record = record(offset, if offset % 7 == 3 { Json::Null } else { json!({"id": id, "f": offset % 3}) });
    let schema = || json!({"type": "map", "keys": {"type": "string"}, "values": {"type": "int64"}}).into();
    record.value_schema = (offset % 4 == 1).then(schema);
    record.key = Value::RawJson(id.to_string().into());
    record.topic_id = Some(topic.to_string().into());
    record.timestamp = offset * 700 - offset % 5 * 900;
    record
}

impl World {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn below(&self, bound: usize) -> usize {
        let mut state = self.state();
        state.random = state.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state.random >> 33) as usize % bound
    }

    fn start(self: &Arc<Self>) -> Result<Attempt> {
        let choices: [(&str, &[&str]); 11] = [
            ("flush.size", &["1", "4", "9", "100"]),
            ("partitioner.class", &["DefaultPartitioner", "FieldPartitioner", "TimeBasedPartitioner"]),
            ("timestamp.extractor", &["Wallclock", "Record"]),
            ("rotate.interval.ms", &["-1", "3000"]),
            ("rotate.schedule.interval.ms", &["-1", "2000"]),
            ("tidelog.buffer.bytes", &["9000", "1000000"]),
            ("partitioner.max.open.files", &["-1", "3"]),
            ("partition.field.name", &["f"]),
            ("path.format", &["mm/ss"]),
            ("partition.duration.ms", &["2000"]),
            ("store.kafka.keys", &["true"]),
        ];
        let settings = choices.map(|(key, values)| (key, values[self.below(values.len())]));
        let topic = self.state().topics.len() - 1;
        let position = self.state().topics[topic].committed;
        Ok(Attempt { task: start(Arc::clone(self), self.below(1 << 31) as u64, &settings)?, topic, position })
    }

    fn deliver(&self, Attempt { task, topic, position }: &mut Attempt, count: i64, is_flushed: bool) -> Result<()> {
        let now = self.state().now;
        let end = self.state().topics[*topic].end.min(*position + count);
        for offset in std::mem::replace(position, end)..end {
            if !self.state().topics[*topic].compacted.contains(&offset) {
                let record = record_at(*topic, offset);
                task.put(&record, now)?;
                assert_eq!(record.rejection(), None);
            }
        }
        if is_flushed {
            task.flush(now)?;
        }
        for reported in task.flush_due(now)? {
            let is_committed = self.below(2) == 0;
            let topic = &mut self.state().topics[*topic];
            topic.durable = topic.durable.max(reported.offset);
            topic.committed = if is_committed { reported.offset } else { topic.committed };
        }
        self.state().coverage.extend((task.replayed > 0).then_some("replay"));
        Ok(())
    }

    fn step(self: &Arc<Self>) {
        self.change_environment();
        let Ok(mut slot) = self.attempts[self.below(3).min(self.below(3))].try_lock() else { return };
        let result = match slot.take().filter(|_| self.below(10) > 0) {
            None => self.start(),
            Some(mut it) => self.deliver(&mut it, self.below(12) as i64, self.below(8) == 0).map(|()| it),
        };
        if let Err(error) = &result {
            assert_eq!(error.class(), ErrorClass::Retriable, "{error}");
            self.state().coverage.extend(error.to_string().contains("another task").then_some("fenced"));
        }
        *slot = result.ok();
    }

    fn change_environment(&self) {
        let (event, number) = (self.below(60), self.below(1000));
        let state = &mut *self.state();
        state.now += number as i64 - 200;
        let topic = state.topics.last_mut().unwrap();
        match event {
            0 => state.topics.push(Topic::default()),
            1..5 => topic.compacted.extend([topic.committed + number as i64 % 8]),
            5..12 if !state.delayed.is_empty() => self.apply(state.delayed.swap_remove(number % state.delayed.len())),
            _ => topic.end += number as i64 % 3,
        }
    }

    fn apply(&self, (name, content): (String, Option<Bytes>)) {
        match content {
            Some(content) => _ = self.memory.insert(&name, content),
            None => self.memory.delete(&name).unwrap(),
        }
    }

    /// Injects the faults of a request, which may change an object.
    fn request(self: &Arc<Self>, change: Option<(String, Option<Bytes>)>) -> Result<()> {
        if self.state().is_healed {
            return Ok(());
        }
        let is_publication = change.as_ref().is_some_and(|(name, _)| name.starts_with("topics/t/"));
        let fault = self.below(70);
        match fault {
            0 => self.state().coverage.extend(is_publication.then_some("killed between objects")),
            1 => self.state().delayed.extend(change),
            2 | 3 => change.into_iter().for_each(|change| self.apply(change)),
            4..8 => (0..self.below(8)).for_each(|_| self.step()),
            _ => {}
        }
        if fault < 3 { Err(Error::retriable("killed")) } else { Ok(()) }
    }

    /// Checks the visible objects without using the commits, and returns the ids of their records.
    fn check(&self) -> BTreeSet<i64> {
        let (mut keys, mut values) = (BTreeSet::new(), BTreeSet::new());
        for (name, content) in self.memory.visible() {
            for row in serde_json::Deserializer::from_slice(&content).into_iter::<Json>().map(Result::unwrap) {
                let (seen, id) = if name.contains(".keys") { (&mut keys, &row) } else { (&mut values, &row["id"]) };
                assert!(seen.insert(id.as_i64().unwrap()), "{id} is repeated in {name}");
            }
            self.state().coverage.extend(name.contains(".g1").then_some("recreated"));
        }
        for (number, topic) in self.state().topics.iter().enumerate() {
            for offset in (0..topic.durable).filter(|offset| !topic.compacted.contains(offset)) {
                let id = number as i64 * 1_000_000 + offset;
                assert!(keys.contains(&id) && (offset % 7 == 3 || values.contains(&id)), "{id} is lost");
            }
        }
        keys
    }
}

impl Store for Arc<World> {
    fn create(&self, object: &NewObject<'_>) -> Result<bool> {
        self.request(Some((object.name.to_owned(), Some(object.content.clone()))))?;
        self.memory.create(object)
    }

    fn create_from(&self, source: &str, object: &NewObject<'_>) -> Result<bool> {
        self.request(self.memory.get(source)?.map(|content| (object.name.to_owned(), Some(content))))?;
        self.state().coverage.insert("copied");
        self.memory.create_from(source, object)
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        self.request(None).and_then(|()| self.memory.get(name))
    }

    fn entries(&self, directory: &str) -> Result<Vec<Entry>> {
        self.request(None).and_then(|()| self.memory.entries(directory))
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.request(Some((name.to_owned(), None))).and_then(|()| self.memory.delete(name))
    }

    fn concurrency(&self) -> usize {
        1
    }
}

fn run(seed: u64) -> BTreeSet<&'static str> {
    let world = Arc::new(World::default());
    *world.state() = State { random: seed, topics: vec![Topic::default()], ..State::default() };
    for _ in 0..3 {
        (0..20).for_each(|_| world.step());
        world.check();
    }
    world.attempts.iter().for_each(|slot| *slot.lock().unwrap() = None);
    world.state().is_healed = true;
    let before_recovery = world.memory.restore(Offsets::default());
    assert!(before_recovery.iter().all(|record| record.rejection.is_none()));
    world.state().topics.last_mut().unwrap().end += 10;
    world.deliver(&mut world.start().unwrap(), 1_000_000, true).unwrap();
    assert!(world.state().topics.last().is_some_and(|topic| topic.durable == topic.end));
    assert_eq!(world.memory.list("topics/_tidelog/logs/t/0/staged"), Ok(Vec::new()));
    world.state().delayed.drain(..).for_each(|change| world.apply(change));

    // A source that stops anywhere and resumes gets the same records, in the order of each topic.
    let head = &before_recovery[..world.below(before_recovery.len() + 1)];
    let offsets = head.last().map(|last| (last.source.clone(), last.offset.clone().unwrap()));
    let tail = world.memory.restore(offsets.into_iter().collect());
    let mut ids: Vec<i64> =
        head.iter().chain(&tail).map(|it| serde_json::from_slice(&it.key.to_bytes()).unwrap()).collect();
    ids.sort_by_key(|id| id / 1_000_000);
    assert_eq!(ids, Vec::from_iter(world.check()));
    std::mem::take(&mut world.state().coverage)
}

#[test]
fn every_offset_is_in_exactly_one_object() {
    let seeds = std::env::var("TIDELOG_STORAGE_SEEDS").map_or(SEEDS, |count| count.parse().unwrap());
    let run = |seed| std::panic::catch_unwind(|| run(seed)).unwrap_or_else(|_| panic!("seed {seed} has failed"));
    let coverage: BTreeSet<_> = (0..seeds).flat_map(run).collect();
    assert_eq!(coverage, ["copied", "fenced", "killed between objects", "recreated", "replay"].into());
}
