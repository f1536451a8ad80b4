//! Generates the requests of the model check. Most are valid, many have values at or just beyond a limit, and the model
//! can predict the response to all of them.

mod cluster;
mod groups;
mod records;
mod topics;

use tidelog_properties::model::{Model, OFFSETS_TOPIC};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::{ApiKey, RequestBody};
use tidelog_protocol::rng::Rng;

use crate::scenario::Scenario;

/// The topic that receives most records. It is never deleted, and neither is [`TABLE`].
const LOG: &str = "exam-log";
/// A topic that may be compacted and so may require keys. It receives less than one segment, so compaction never runs.
const TABLE: &str = "exam-table";
/// A topic that is never created.
const UNKNOWN: &str = "exam-unknown";
/// The timeout of requests that should complete immediately, in milliseconds.
const TIMEOUT_MS: i32 = 10_000;

/// A request and the broker to send it to.
#[derive(Debug)]
pub(super) struct GeneratedRequest {
    pub(super) node: i32,
    pub(super) version: i16,
    pub(super) body: RequestBody,
}

/// A kind of request: its weight within its category, its API and its generator.
type Kind = (usize, ApiKey, fn(&mut Draw<'_>) -> RequestBody);

/// The mix of requests of one model check.
#[derive(Debug)]
pub(super) struct RequestGenerator {
    /// The request kinds, each repeated according to its weight.
    kinds: Vec<&'static Kind>,
    /// Whether partitions keep producer state for the whole run.
    keeps_producers: bool,
}

impl RequestGenerator {
    /// Draws a weight for each category of requests, so that some runs explore one category in depth.
    pub(super) fn new(scenario: &Scenario, rng: &mut Rng) -> Self {
        let expires = scenario.groups.iter().any(|group| group.kept > 0);
        let mut kinds = Vec::new();
        for subject in [cluster::KINDS, topics::KINDS, records::KINDS, if expires { &[] } else { groups::KINDS }] {
            let weight = rng.between(1, 3) as usize;
            kinds.extend(subject.iter().flat_map(|kind| std::iter::repeat_n(kind, weight * kind.0)));
        }
        Self { kinds, keeps_producers: !scenario.expires_producers() }
    }

    pub(super) fn draw(&self, model: &Model, rng: &mut Rng) -> GeneratedRequest {
        let cluster = model.cluster();
        let mut draw = Draw { model, rng, node: 0, version: 0, keeps_producers: self.keeps_producers };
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
        GeneratedRequest { node: draw.node, version: draw.version, body }
    }
}

/// The state for generating one request.
struct Draw<'a> {
    model: &'a Model,
    rng: &'a mut Rng,
    node: i32,
    version: i16,
    keeps_producers: bool,
}

impl Draw<'_> {
    fn one<T: Clone>(&mut self, items: &[T]) -> T {
        self.rng.pick(items).expect("the list of choices is not empty").clone()
    }

    fn one_in(&mut self, times: u64) -> bool {
        self.rng.below(times) == 0
    }

    fn between(&mut self, least: i64, most: i64) -> i64 {
        least + self.rng.below(most.abs_diff(least) + 1) as i64
    }

    /// Returns `usual`, or with probability 1/8 one of `others`.
    fn mostly<T: Clone>(&mut self, usual: T, others: &[T]) -> T {
        if self.one_in(8) { self.one(others) } else { usual }
    }

    /// Generates one to three items, or rarely none.
    fn some<T>(&mut self, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let count = if self.one_in(30) { 0 } else { self.one(&[1, 1, 1, 2, 2, 3]) };
        (0..count).map(|_| item(self)).collect()
    }

    /// Like [`Self::some`], but without duplicates.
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

    /// Sends the request to `node` with high probability.
    fn prefer(&mut self, node: Option<i32>) {
        self.node = self.mostly(node.unwrap_or(self.node), &[self.node]);
    }

    /// Returns the id of a topic, or an unused id if the topic does not exist.
    fn id(&self, topic: &str) -> TopicId {
        self.model.cluster().topics.get(topic).map_or(TopicId([!(topic.len() as u8); 16]), |(id, _)| *id)
    }

    fn partitions(&self, topic: &str) -> i32 {
        self.model.cluster().topics.get(topic).map_or(0, |(_, partitions)| partitions.len() as i32)
    }

    /// Generates an item for each of a few partitions of [`LOG`] and [`TABLE`], and sometimes of `others`. Prefers the
    /// leader of the first partition as the request's destination.
    fn per_partition<T>(
        &mut self,
        others: &[&'static str],
        mut each: impl FnMut(&mut Self, (&str, i32)) -> T,
    ) -> Vec<(String, TopicId, Vec<T>)> {
        let topics = self.distinct(|draw| {
            let usual = draw.one(&[LOG, LOG, LOG, TABLE]);
            draw.mostly(usual, others)
        });
        let mut by_topic = Vec::new();
        for topic in topics {
            let count = self.partitions(topic);
            let mut partitions =
                self.distinct(|draw| if draw.one_in(3) { draw.between(-1, count.into()) as i32 } else { 0 });
            if partitions.is_empty() {
                partitions.push(0);
            }
            if by_topic.is_empty() {
                self.prefer(self.model.cluster().placed(topic, partitions[0]).map(|it| it.leader));
            }
            let items = partitions.into_iter().map(|partition| each(self, (topic, partition))).collect();
            by_topic.push((topic.to_owned(), self.id(topic), items));
        }
        by_topic
    }
}
