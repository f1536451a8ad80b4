//! Decides which topics the members of a consumer group subscribe to over time.

use tidelog_protocol::rng::Rng;

use crate::random::streams;
use crate::scenario::Scenario;
use crate::workload::shared_topics::workload_topics;

/// The share of periods in which each member has its own subscription. In the others all members have the same, so that
/// the group abandons some topics for long enough that their offsets can expire.
const DISAGREE_PER_MILLE: u64 = 400;

#[derive(Clone, Debug)]
pub(super) struct Subscriptions {
    seed: u64,
    group: u32,
    topics: Vec<String>,
    /// The topics of other workloads, which are also among `topics`.
    pub(super) shared: Vec<String>,
    /// The time between two changes, in microseconds. 0 if the subscriptions never change.
    period: u64,
    /// The partitions that the topics which are never deleted have from their creation on.
    pub(super) lasting: Vec<(String, i32)>,
}

impl Subscriptions {
    pub(super) fn new(scenario: &Scenario, group: u32) -> Self {
        let shared = workload_topics(scenario);
        let topics = scenario.topics.iter().map(|topic| topic.name.clone()).chain(shared.clone()).collect();
        let lasting = scenario.topics.iter().filter(|topic| topic.deletions == 0);
        let lasting = lasting.flat_map(|topic| (0..topic.partitions as i32).map(|index| (topic.name.clone(), index)));
        let period = scenario.variations.resubscribe_after;
        Self { seed: scenario.seed, group, topics, shared, period, lasting: lasting.collect() }
    }

    /// Whether subscriptions ever change.
    pub(super) fn change(&self) -> bool {
        self.period > 0
    }

    /// Returns the topics of a member at `now`. The final member, which is `None`, subscribes to all. So does every
    /// member in the first period.
    pub(super) fn at(&self, now: u64, member: Option<u32>) -> Vec<String> {
        let (Some(member), Some(period @ 1..)) = (member, now.checked_div(self.period)) else {
            return self.topics.clone();
        };
        let mut rng = Rng::stream(self.seed, &[streams::SUBSCRIPTIONS, self.group.into(), period]);
        if rng.per_mille(DISAGREE_PER_MILLE) {
            rng = Rng::stream(rng.next_u64(), &[member.into()]);
        }
        let topics = self.any(&mut rng);
        if topics.is_empty() { rng.pick(&self.topics).cloned().into_iter().collect() } else { topics }
    }

    /// Returns a random subset of the topics, which may be empty.
    pub(super) fn any(&self, rng: &mut Rng) -> Vec<String> {
        self.topics.iter().filter(|_| rng.per_mille(500)).cloned().collect()
    }
}
