//! Checks a topic before records are produced to it, because the client would wait for a missing one until its timeout.

use std::collections::BTreeMap;
use std::task::{Poll, ready};

use tidelog_client::call::{self, Cluster};
use tidelog_client::{ErrorCode, Topic};
use tidelog_protocol::rng::mix;
use tidelog_protocol::security::AclOperation;
use tidelog_protocol::time::{Duration, Instant};
use tidelog_schemas::client::Part;

use crate::context::Context;
use crate::kafka::{Kafka, Slot};
use crate::metadata::find_topic;
use crate::response::{Error, code, quote};

/// Write on this topic allows a registration under any subject, as it does in the registry.
const REGISTRY_TOPIC: &str = "_schemas";
const VALID_FOR: Duration = Duration::from_secs(5);
const TOPICS_MAX: usize = 1_000;
/// While Kafka creates a topic, it reports it as it does one that it will not create.
const CREATION_WAIT: Duration = Duration::from_secs(3);
const CREATION_PAUSE: Duration = Duration::from_millis(100);
/// Records without a key move on to the next partition after this many bytes, as in Kafka's producer (KIP-794).
const STICKY_BYTES: usize = 16 * 1024;

#[derive(Debug)]
pub(super) struct Known {
    pub(super) cluster_id: String,
    pub(super) partitions: usize,
    /// The partitions with a leader, or else all.
    available: Vec<i32>,
    may_write: bool,
    until: Instant,
    turn: usize,
    sticky_bytes: usize,
}

impl Known {
    /// Returns the partition for records without a key that have this size.
    pub(super) fn sticky_partition(&mut self, bytes: usize) -> i32 {
        let partition = self.available[self.turn % self.available.len()];
        self.sticky_bytes += bytes;
        if self.sticky_bytes >= STICKY_BYTES {
            self.sticky_bytes = 0;
            self.turn += 1;
        }
        partition
    }
}

/// A request's requirements on its topic.
pub(super) struct Need<'a> {
    pub(super) topic: &'a str,
    pub(super) highest_partition: i32,
    /// Whether it may register a schema, which the brokers cannot prevent.
    pub(super) registers: bool,
}

#[derive(Debug, Default)]
pub(super) struct Check {
    slot: Slot,
    /// For a missing topic: when to ask again, and when to give up.
    creation: Option<(Instant, Instant)>,
    cluster: Option<Cluster>,
}

/// The clients of one login, and the topics that it has recently used.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) main: Kafka,
    /// Only this client lets the brokers create topics. The other would bring deleted ones back when it refreshes its
    /// metadata.
    pub(crate) creator: Kafka,
    known: BTreeMap<String, Known>,
}

impl Clients {
    pub(crate) fn new(main: Kafka, creator: Kafka) -> Self {
        Self { main, creator, known: BTreeMap::new() }
    }

    pub(super) fn check(
        &mut self,
        cx: &mut Context<'_>,
        need: &Need<'_>,
        check: &mut Check,
    ) -> Poll<Result<&mut Known, Error>> {
        let suffices = |known: &Known| {
            let has_partitions = i64::from(need.highest_partition) < known.partitions as i64;
            cx.now.mono < known.until && has_partitions && (known.may_write || !need.registers)
        };
        if check.slot.is_running() || !self.known.get(need.topic).is_some_and(suffices) {
            if check.cluster.is_none() {
                check.cluster = Some(ready!(self.describe(cx, need.topic, check))?);
            }
            let cluster = check.cluster.as_ref().expect("the topic was described");
            let topic = find_topic(cluster, need.topic)?;
            if need.registers {
                let rights =
                    ready!(self.main.run(cx, &mut check.slot, || call::describe_topic_rights(topic.name.clone())))?;
                if !rights.contains(&AclOperation::Write) {
                    let message = format!("Not authorized to write to topic {}.", topic.name);
                    return Poll::Ready(Err(Error::new(code::UNAUTHORIZED, message)));
                }
            }
            self.remember(cx, cluster, topic, need.registers);
        }
        Poll::Ready(Ok(self.known.get_mut(need.topic).expect("the topic is known")))
    }

    /// Checks that a caller with Write on `topic` may register under `subject`.
    pub(super) fn check_subject(
        &mut self,
        cx: &mut Context<'_>,
        slot: &mut Slot,
        topic: &str,
        subject: &str,
    ) -> Poll<Result<(), Error>> {
        if cx.settings.forwards_logins || [Part::Key, Part::Value].iter().any(|part| part.subject(topic) == subject) {
            return Poll::Ready(Ok(()));
        }
        let rights = ready!(self.main.run(cx, slot, || call::describe_topic_rights(REGISTRY_TOPIC.to_owned())))?;
        if rights.contains(&AclOperation::Write) {
            return Poll::Ready(Ok(()));
        }
        let message = format!(
            "Not authorized to register under subject {}, which needs Write on topic {REGISTRY_TOPIC}: register the \
             schema in the registry first.",
            quote(subject)
        );
        Poll::Ready(Err(Error::new(code::UNAUTHORIZED, message)))
    }

    fn describe(&mut self, cx: &mut Context<'_>, name: &str, check: &mut Check) -> Poll<Result<Cluster, Error>> {
        loop {
            let kafka = match check.creation {
                Some((at, _)) if !cx.has_reached(at) => return Poll::Pending,
                Some(_) => &mut self.creator,
                None => &mut self.main,
            };
            let cluster = ready!(kafka.run(cx, &mut check.slot, || call::describe(Some(vec![name.to_owned()]))))?;
            let now = cx.now.mono;
            let missing = cluster.topics.iter().find(|topic| topic.partitions.is_empty()).map(|topic| topic.error);
            check.creation = Some(match (missing, check.creation) {
                (Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::LeaderNotAvailable), None) => {
                    (now, now + CREATION_WAIT)
                }
                (Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::LeaderNotAvailable), Some((_, end)))
                    if now < end =>
                {
                    (now + CREATION_PAUSE, end)
                }
                _ => return Poll::Ready(Ok(cluster)),
            });
        }
    }

    fn remember(&mut self, cx: &Context<'_>, cluster: &Cluster, topic: &Topic, may_write: bool) {
        if self.known.len() >= TOPICS_MAX {
            self.known.clear();
        }
        let has_leader = topic.partitions.iter().any(|it| it.leader.is_some());
        let available = topic.partitions.iter().filter(|it| it.leader.is_some() || !has_leader);
        let before = self.known.get(&topic.name);
        let known = Known {
            cluster_id: cluster.cluster_id.clone().unwrap_or_default(),
            partitions: topic.partitions.len(),
            available: available.map(|it| it.partition).collect(),
            may_write,
            until: cx.now.mono + VALID_FOR,
            turn: before.map_or(mix(cx.settings.client.seed ^ cx.now.mono.0) as u32 as usize, |it| it.turn),
            sticky_bytes: before.map_or(0, |it| it.sticky_bytes),
        };
        self.known.insert(topic.name.clone(), known);
    }
}
