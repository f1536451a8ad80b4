//! The client's metadata of the cluster: brokers, topics, leaders. Requested when something is missing, or when it is old.
//!
//! Promises that the leader epoch of a partition never goes back within one life of its topic, whichever broker is asked; that
//! brokers are asked in turn, so that one that is cut off from the rest is not believed for ever. Does not know what the metadata
//! is used for.

use std::collections::BTreeMap;

use super::api::{Config, Effect, Trouble};
use super::connections::{Ask, Channel, Connections, Lost, Node, Outgoing};
use super::limits;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{LeaderIdAndEpoch, MetadataRequest, MetadataRequestTopic, MetadataResponse};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Leader {
    node: Option<Node>,
    epoch: i32,
}

#[derive(Debug)]
struct Topic {
    id: TopicId,
    error: ErrorCode,
    partitions: BTreeMap<i32, Leader>,
    /// When the topic was first and last asked for. An unknown topic is forgotten if it is not asked for any more.
    wanted_since: Instant,
    wanted_at: Instant,
}

#[derive(Debug)]
pub(super) struct Metadata {
    retry_backoff: Duration,
    age_max: Duration,
    auto_create: bool,
    brokers: BTreeMap<Node, (String, u16)>,
    controller: Option<Node>,
    topics: BTreeMap<String, Topic>,
    names: BTreeMap<TopicId, String>,
    needed: bool,
    /// Somebody waits for a leader, which may be away for long: what is known may be all that there is.
    wanted: bool,
    /// The first that was not there when somebody wanted it in this step.
    lack: Option<Trouble>,
    in_flight: bool,
    not_before: Instant,
    fetched_at: Option<Instant>,
    turn: Turn,
}

/// Which broker to ask next, when any broker will do.
#[derive(Debug)]
pub(super) struct Turn {
    at: u64,
    last: Option<Node>,
}

impl Turn {
    pub(super) fn new(rng: &mut Rng) -> Self {
        Self { at: rng.next_u64() >> 1, last: None }
    }

    /// A broker that is connected, another one than last time if possible. Connects to brokers if there is none.
    pub(super) fn pick(&mut self, now: Instant, net: &mut Connections, out: &mut Vec<Effect>) -> Option<Node> {
        let mut nodes = net.candidates();
        if nodes.is_empty() {
            return None;
        }
        let first = (self.at % nodes.len() as u64) as usize;
        nodes.rotate_left(first);
        let other = nodes.iter().copied().filter(|node| Some(*node) != self.last);
        let found = other.into_iter().find(|node| net.is_ready(*node, Channel::Main));
        if found.is_none() {
            let mut begun = 0;
            for node in &nodes {
                if Some(*node) != self.last && begun < limits::CANDIDATES_MAX {
                    net.ready(now, *node, Channel::Main, out);
                    // A failing broker has a backoff of its own, and must not keep the others from being tried.
                    begun += usize::from(!net.is_failing(*node, Channel::Main));
                }
            }
        }
        let found = found.or_else(|| self.last.filter(|last| net.ready(now, *last, Channel::Main, out)));
        if found.is_some() {
            self.at = self.at.wrapping_add(1);
            self.last = found;
        }
        found
    }
}

impl Metadata {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            retry_backoff: config.retry_backoff,
            age_max: config.metadata_max_age,
            auto_create: config.allow_auto_topic_creation,
            brokers: BTreeMap::new(),
            controller: None,
            topics: BTreeMap::new(),
            names: BTreeMap::new(),
            needed: false,
            wanted: false,
            lack: None,
            in_flight: false,
            not_before: Instant(0),
            fetched_at: None,
            turn: Turn::new(&mut Rng::stream(config.seed, &[super::STREAM_METADATA])),
        }
    }

    /// Another step begins: what was not there may be by now.
    pub(super) fn begin_step(&mut self) {
        self.lack = None;
    }

    /// What somebody waits for, though nobody could be asked for it.
    pub(super) fn trouble(&self) -> Option<Trouble> {
        let nobody = (self.brokers.is_empty() && (self.needed || self.wanted)).then_some(Trouble {
            place: None,
            broker: None,
            error: ErrorCode::NetworkException,
        });
        self.lack.clone().or(nobody)
    }

    /// The leader of the partition and its epoch. If it is unknown, metadata is requested.
    pub(super) fn leader(&mut self, now: Instant, topic: &str, partition: i32) -> Option<(Node, i32)> {
        let leader = self.want(now, topic).partitions.get(&partition).copied();
        let found = leader.and_then(|leader| Some((leader.node?, leader.epoch)));
        let found = found.filter(|(node, _)| self.brokers.contains_key(node));
        if found.is_none() {
            self.wanted = true;
            let place = || Some((topic.to_owned(), partition));
            let error = ErrorCode::LeaderNotAvailable;
            self.lack.get_or_insert_with(|| Trouble { place: place(), broker: None, error });
        }
        found
    }

    /// How many partitions the topic has. If that is unknown, metadata is requested.
    pub(super) fn partition_count(&mut self, now: Instant, topic: &str) -> Option<i32> {
        let count = self.want(now, topic).partitions.len();
        self.wanted |= count == 0;
        i32::try_from(count).ok().filter(|count| *count > 0)
    }

    fn want(&mut self, now: Instant, topic: &str) -> &Topic {
        if !self.topics.contains_key(topic) {
            let unknown = Topic {
                id: TopicId::ZERO,
                error: ErrorCode::UnknownTopicOrPartition,
                partitions: BTreeMap::new(),
                wanted_since: now,
                wanted_at: now,
            };
            self.topics.insert(topic.to_owned(), unknown);
            self.needed = true;
        }
        let topic = self.topics.get_mut(topic).expect("it was just put there");
        topic.wanted_at = now;
        topic
    }

    /// What the cluster last said about the topic as a whole.
    pub(super) fn topic_error(&self, topic: &str) -> ErrorCode {
        self.topics.get(topic).map_or(ErrorCode::UnknownTopicOrPartition, |topic| topic.error)
    }

    pub(super) fn topic_id(&self, topic: &str) -> Option<TopicId> {
        self.topics.get(topic).map(|topic| topic.id).filter(|id| *id != TopicId::ZERO)
    }

    /// The topic is asked for from now on, whether or not it is there.
    pub(super) fn watch(&mut self, now: Instant, topic: &str) {
        self.want(now, topic);
    }

    /// The life of a topic and how many partitions it has; none if there is no such topic.
    pub(super) fn shape(&self, topic: &str) -> (TopicId, i32) {
        let known = self.topics.get(topic).map(|topic| (topic.id, topic.partitions.len()));
        known.map_or((TopicId::ZERO, 0), |(id, count)| (id, i32::try_from(count).unwrap_or(i32::MAX)))
    }

    /// Whether something is to be asked, or was and is not answered.
    pub(super) fn is_unsure(&self) -> bool {
        self.needed || self.in_flight
    }

    pub(super) fn topic_name(&self, id: TopicId) -> Option<&str> {
        self.names.get(&id).map(String::as_str)
    }

    /// The controller, if it can be reached at all.
    pub(super) fn controller(&self) -> Option<Node> {
        self.controller.filter(|node| self.brokers.contains_key(node))
    }

    pub(super) fn knows_broker(&self, node: Node) -> bool {
        self.brokers.contains_key(&node)
    }

    /// What is known proved wrong.
    pub(super) fn is_stale(&mut self) {
        self.needed = true;
    }

    /// Asks anew, unless what is known is so new that nobody would ask again yet.
    pub(super) fn renew(&mut self, now: Instant) {
        self.needed |= now >= self.not_before;
    }

    /// Whether a leader can be asked. An unreachable one may no longer lead: then metadata is requested from the others.
    pub(super) fn reach(
        &mut self,
        now: Instant,
        net: &mut Connections,
        leader: Node,
        channel: Channel,
        out: &mut Vec<Effect>,
    ) -> bool {
        let ready = net.ready(now, leader, channel, out);
        if !ready && net.is_failing(leader, channel) {
            self.wanted = true;
            self.lack.get_or_insert(Trouble { place: None, broker: Some(leader), error: ErrorCode::NetworkException });
        }
        ready
    }

    /// A broker that refused named the leader (KIP-951).
    pub(super) fn hint(&mut self, topic: &str, partition: i32, hint: &LeaderIdAndEpoch) {
        let known = self.topics.get_mut(topic).and_then(|topic| topic.partitions.get_mut(&partition));
        if let Some(leader) = known
            && hint.leader_id >= 0
            && hint.leader_epoch > leader.epoch
            && self.brokers.contains_key(&hint.leader_id)
        {
            *leader = Leader { node: Some(hint.leader_id), epoch: hint.leader_epoch };
        }
    }

    pub(super) fn drive(&mut self, now: Instant, net: &mut Connections, out: &mut Vec<Effect>) {
        self.needed |= self.old_at().is_some_and(|at| at <= now);
        if !(self.needed || self.wanted) || self.in_flight || now < self.not_before {
            return;
        }
        let Some(node) = self.turn.pick(now, net, out) else {
            return;
        };
        let age_max = self.age_max;
        // A topic that exists is never forgotten, nor the epochs of its leaders.
        self.topics.retain(|_, topic| topic.id != TopicId::ZERO || now < topic.wanted_at + age_max);
        let topics = self
            .topics
            .keys()
            .map(|name| MetadataRequestTopic { name: Some(name.clone()), ..MetadataRequestTopic::default() });
        let body = MetadataRequest {
            topics: Some(topics.collect()),
            allow_auto_topic_creation: self.auto_create,
            ..MetadataRequest::default()
        };
        (self.needed, self.wanted, self.in_flight) = (false, false, true);
        net.send(now, (node, Channel::Main), Ask::Metadata, Outgoing::new(body), out);
    }

    /// When to ask again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.in_flight {
            return None;
        }
        if self.needed || self.wanted { Some(self.not_before) } else { self.old_at() }
    }

    /// When what is known is too old. A topic that is missing is looked for again after as long as it has been missed, or a few seconds:
    /// somebody may be about to make it.
    fn old_at(&self) -> Option<Instant> {
        let fetched_at = self.fetched_at.filter(|_| !self.topics.is_empty())?;
        let missing = self.topics.values().filter(|topic| topic.partitions.is_empty());
        let missed = missing.map(|topic| fetched_at.since(topic.wanted_since)).min();
        let age = missed.map_or(self.age_max, |missed| {
            missed.clamp(self.retry_backoff, limits::MISSED_MAX.max(self.retry_backoff))
        });
        Some(fetched_at + age.min(self.age_max))
    }

    pub(super) fn answered(
        &mut self,
        now: Instant,
        result: Result<ResponseBody, Lost>,
        net: &mut Connections,
        out: &mut Vec<Effect>,
    ) {
        self.in_flight = false;
        self.not_before = now + self.retry_backoff;
        match result {
            Ok(ResponseBody::Metadata(response)) if response.error_code == 0 => {
                self.fetched_at = Some(now);
                self.learn(now, &response, net, out);
            }
            _ => self.needed = true,
        }
    }

    /// Takes in a broker's answer, whichever part of the client asked for it.
    pub(super) fn learn(
        &mut self,
        now: Instant,
        response: &MetadataResponse,
        net: &mut Connections,
        out: &mut Vec<Effect>,
    ) {
        let brokers = response.brokers.iter().filter(|broker| broker.node_id >= 0);
        let brokers: BTreeMap<Node, (String, u16)> = brokers
            .filter_map(|broker| Some((broker.node_id, (broker.host.clone(), u16::try_from(broker.port).ok()?))))
            .collect();
        if brokers.is_empty() {
            // A broker that knows no broker, not even itself, knows nothing yet.
            self.needed = true;
            return;
        }
        net.set_brokers(now, &brokers, out);
        self.brokers = brokers;
        self.controller = Some(response.controller_id).filter(|id| *id >= 0);
        for theirs in &response.topics {
            let Some(topic) = theirs.name.as_ref().and_then(|name| self.topics.get_mut(name)) else {
                continue;
            };
            topic.error = ErrorCode::from_code(theirs.error_code).unwrap_or(ErrorCode::UnknownServerError);
            if topic.error != ErrorCode::None && theirs.partitions.is_empty() {
                // Gone or not there yet: what was known of its leaders is void only if the topic is.
                if topic.error == ErrorCode::UnknownTopicOrPartition {
                    topic.partitions.clear();
                }
                continue;
            }
            let same_life = topic.id == theirs.topic_id;
            topic.id = theirs.topic_id;
            let known = std::mem::take(&mut topic.partitions);
            for partition in &theirs.partitions {
                let node = Some(partition.leader_id).filter(|id| *id >= 0);
                let new = Leader { node, epoch: partition.leader_epoch };
                let old = known.get(&partition.partition_index).filter(|old| same_life && old.epoch > new.epoch);
                topic.partitions.insert(partition.partition_index, old.copied().unwrap_or(new));
            }
        }
        let ids = self.topics.iter().filter(|(_, topic)| topic.id != TopicId::ZERO);
        self.names = ids.map(|(name, topic)| (topic.id, name.clone())).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidelog_protocol::kafka::messages::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};

    #[test]
    fn a_partition_without_a_leader_leaves_no_doubt_about_its_topic() {
        let config = Config::new(vec![("b".to_owned(), 9092)]);
        let (mut metadata, mut net, mut out) = (Metadata::new(&config), Connections::new(&config), Vec::new());
        metadata.watch(Instant(0), "t");
        assert!(metadata.is_unsure());
        let partition = MetadataResponsePartition { leader_id: -1, ..MetadataResponsePartition::default() };
        let topic = MetadataResponseTopic {
            name: Some("t".to_owned()),
            topic_id: TopicId([1; 16]),
            partitions: vec![partition],
            ..MetadataResponseTopic::default()
        };
        let broker = MetadataResponseBroker { host: "b".to_owned(), port: 9092, ..MetadataResponseBroker::default() };
        let told = MetadataResponse { brokers: vec![broker], topics: vec![topic], ..MetadataResponse::default() };
        metadata.needed = false;
        metadata.answered(Instant(0), Ok(ResponseBody::Metadata(told)), &mut net, &mut out);
        assert_eq!(metadata.leader(Instant(0), "t", 0), None);
        assert!(!metadata.is_unsure());
        assert_eq!(metadata.deadline(), Some(Instant(0) + config.retry_backoff), "it is looked for all the same");
    }
}
