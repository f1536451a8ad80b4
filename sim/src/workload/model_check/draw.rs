//! Draws the requests of an exam: mostly right, often at a boundary or just beyond, and never what the model cannot foresee.

mod cluster;
mod groups;
mod records;
mod topics;

use tidelog_core::id::TopicId;
use tidelog_core::kafka::{ApiKey, RequestBody};
use tidelog_core::rng::Rng;
use tidelog_properties::model::{Model, OFFSETS_TOPIC};

use crate::scenario::Scenario;

/// The topic that gets most records. It stays, and so does the next.
const LOG: &str = "exam-log";
/// One that may want keys. It gets less than a segment, and so is never compacted.
const TABLE: &str = "exam-table";
/// One that is never made.
const UNKNOWN: &str = "exam-unknown";
/// For how long brokers are asked to wait for what they should know at once, in milliseconds.
const TIMEOUT_MS: i32 = 10_000;

/// A request, and the broker that is asked.
#[derive(Debug)]
pub(super) struct Question {
    pub(super) node: i32,
    pub(super) version: i16,
    pub(super) body: RequestBody,
}

/// How often a request is drawn among those of its subject, and how.
type Kind = (usize, ApiKey, fn(&mut Draw<'_>) -> RequestBody);

/// What one exam asks for.
#[derive(Debug)]
pub(super) struct Syllabus {
    /// Each as often as it weighs.
    kinds: Vec<&'static Kind>,
    /// Whether partitions remember producers for as long as it takes.
    remembers: bool,
}

impl Syllabus {
    /// Each subject has a weight of its own, so that some exams go far in it.
    pub(super) fn new(scenario: &Scenario, rng: &mut Rng) -> Self {
        let expires = scenario.groups.iter().any(|group| group.kept > 0);
        let mut kinds = Vec::new();
        for subject in [cluster::KINDS, topics::KINDS, records::KINDS, if expires { &[] } else { groups::KINDS }] {
            let weight = rng.between(1, 3) as usize;
            kinds.extend(subject.iter().flat_map(|kind| std::iter::repeat_n(kind, weight * kind.0)));
        }
        Self { kinds, remembers: !scenario.expires_producers() }
    }

    pub(super) fn draw(&self, model: &Model, rng: &mut Rng) -> Question {
        let cluster = model.cluster();
        let mut draw = Draw { model, rng, node: 0, version: 0, remembers: self.remembers };
        let (_, api, body) = match draw.one(&self.kinds) {
            _ if !cluster.topics.contains_key(LOG) => topics::FIRST,
            kind if cluster.topics.contains_key(OFFSETS_TOPIC) || groups::KINDS.iter().all(|it| it.1 != kind.1) => {
                *kind
            }
            _ if cluster.level >= groups::FROM_LEVEL => groups::FIRST,
            _ => draw.one(topics::KINDS),
        };
        let (oldest, newest) = api.served().into_inner();
        draw.version = if draw.one_in(4) { newest } else { draw.between(oldest.into(), newest.into()) as i16 };
        draw.node = draw.broker();
        let body = body(&mut draw);
        Question { node: draw.node, version: draw.version, body }
    }
}

/// One request, while it is drawn.
struct Draw<'a> {
    model: &'a Model,
    rng: &'a mut Rng,
    node: i32,
    version: i16,
    remembers: bool,
}

impl Draw<'_> {
    fn one<T: Clone>(&mut self, items: &[T]) -> T {
        self.rng.pick(items).expect("there is a choice").clone()
    }

    fn one_in(&mut self, times: u64) -> bool {
        self.rng.below(times) == 0
    }

    fn between(&mut self, least: i64, most: i64) -> i64 {
        least + self.rng.below(most.abs_diff(least) + 1) as i64
    }

    /// The usual, but now and then one of the others.
    fn mostly<T: Clone>(&mut self, usual: T, others: &[T]) -> T {
        if self.one_in(8) { self.one(others) } else { usual }
    }

    /// One item, a few, or seldom none.
    fn some<T>(&mut self, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let count = if self.one_in(30) { 0 } else { self.one(&[1, 1, 1, 2, 2, 3]) };
        (0..count).map(|_| item(self)).collect()
    }

    /// The same, and none twice.
    fn distinct<T: PartialEq>(&mut self, item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let mut items = Vec::new();
        for item in self.some(item) {
            if !items.contains(&item) {
                items.push(item);
            }
        }
        items
    }

    fn brokers(&self) -> i32 {
        self.model.cluster().clocks.len() as i32
    }

    fn broker(&mut self) -> i32 {
        self.between(1, self.brokers().into()) as i32
    }

    /// Mostly it is this broker that is asked.
    fn prefer(&mut self, node: Option<i32>) {
        self.node = self.mostly(node.unwrap_or(self.node), &[self.node]);
    }

    /// The id of a topic, or one that none has.
    fn id(&self, topic: &str) -> TopicId {
        self.model.cluster().topics.get(topic).map_or(TopicId([!(topic.len() as u8); 16]), |(id, _)| *id)
    }

    fn partitions(&self, topic: &str) -> i32 {
        self.model.cluster().topics.get(topic).map_or(0, |(_, partitions)| partitions.len() as i32)
    }

    /// Something for each of some partitions of the topics that stay, and now and then of `others`. Prefers the leader of the first.
    fn places<T>(
        &mut self,
        others: &[&'static str],
        mut each: impl FnMut(&mut Self, (&str, i32)) -> T,
    ) -> Vec<(String, TopicId, Vec<T>)> {
        let topics = self.distinct(|draw| {
            let usual = draw.one(&[LOG, LOG, LOG, TABLE]);
            draw.mostly(usual, others)
        });
        let mut places = Vec::new();
        for topic in topics {
            let count = self.partitions(topic);
            let mut partitions =
                self.distinct(|draw| if draw.one_in(3) { draw.between(-1, count.into()) as i32 } else { 0 });
            if partitions.is_empty() {
                partitions.push(0);
            }
            if places.is_empty() {
                self.prefer(self.model.cluster().placed(topic, partitions[0]).map(|it| it.leader));
            }
            let items = partitions.into_iter().map(|partition| each(self, (topic, partition))).collect();
            places.push((topic.to_owned(), self.id(topic), items));
        }
        places
    }
}
