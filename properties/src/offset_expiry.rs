//! Checks that committed offsets expire only as `offsets.retention.minutes` allows (KIP-211, KIP-496).
//!
//! | the group | an offset may expire |
//! |---|---|
//! | never had members | one retention time after its commit |
//! | is empty | one retention time after its commit or after the last member left, whichever is later |
//! | has consumers, none of which subscribes to the topic | one retention time after its commit |
//! | has any other members | never |
//!
//! Call it with the records of `__consumer_offsets`, in the order of each partition. All times are the timestamps of
//! those records. Each comes from the clock of the coordinator that wrote the record, so clock skew and clock jumps need
//! no tolerance. The times inside the values, on which the coordinator relies, are not used. A KIP-848 group writes the
//! removal of a member only after its previous write, so report that moment with [`OffsetExpiry::member_leaves`].

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::Subscription;
use tidelog_protocol::kafka::Flaw;
use tidelog_protocol::kafka::batch::Record;
use tidelog_protocol::kafka::wire::Reader;
use tidelog_protocol::time::Timestamp;

use crate::details::list;
use crate::{DetailedViolation, Details, Stamp, Subject};

/// The key version of a group's metadata. Lower versions are keys of committed offsets.
const GROUP_KEY: i16 = 2;
/// The key version of a member of a KIP-848 group. The other versions above [`GROUP_KEY`] do not affect expiry.
const MEMBER_KEY: i16 = 5;

/// The partition that a group committed an offset for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OffsetKey {
    /// The consumer group.
    pub group: String,
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
}

/// The members of a group's latest generation.
#[derive(Debug)]
enum Members {
    /// The group has been empty since this time.
    Empty(Timestamp),
    /// Consumers, which subscribe to these topics.
    Consumers(BTreeSet<String>),
    /// Members of another protocol type, whose topics are unknown.
    Other,
}

impl Members {
    fn describe(&self, group: &str) -> String {
        match self {
            Self::Empty(_) => format!("The last member leaves {group}"),
            Self::Consumers(topics) => {
                format!("A generation of {group} starts, whose members subscribe to {}", list(topics))
            }
            Self::Other => format!("A generation of {group} starts"),
        }
    }
}

/// The offset expiry checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct OffsetExpiry {
    now: Stamp,
    retention_ms: i64,
    topics: BTreeSet<String>,
    exempt: BTreeSet<String>,
    members: BTreeMap<String, (Members, Stamp)>,
    /// The topic names that each member of a KIP-848 group subscribes to, by group and member id.
    subscriptions: BTreeMap<String, BTreeMap<String, Vec<String>>>,
    /// When each member whose removal is not yet written began to leave, by group and member id.
    departures: BTreeMap<(String, String), Timestamp>,
    committed_at: BTreeMap<OffsetKey, (Timestamp, Stamp)>,
    situations: BTreeSet<&'static str>,
}

impl OffsetExpiry {
    /// Creates a checker for the offsets of `topics`, which must never be deleted.
    pub fn new(retention_ms: i64, topics: BTreeSet<String>) -> Self {
        Self { retention_ms, topics, ..Self::default() }
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Stops checking a group, because a client deletes its offsets or commits them with its own retention time.
    pub fn exempt(&mut self, group: &str) {
        self.exempt.insert(group.to_owned());
    }

    /// Checks the next record of `__consumer_offsets`. Returns the offset that it removes, if any.
    ///
    /// # Errors
    ///
    /// `expired-early` if the record removes an offset or a group that must be kept, and `unexplained` if it cannot be
    /// decoded.
    pub fn appended(&mut self, record: &Record) -> Result<Option<OffsetKey>, Box<DetailedViolation>> {
        let now = self.now;
        let malformed = |flaw: Flaw| {
            let sentence =
                format!("The record at offset {} of __consumer_offsets is malformed: {flaw}.", record.offset.0);
            let details = Details::new("an offset or a group's metadata", flaw.to_string())
                .about([Subject::Topic("__consumer_offsets".to_owned())])
                .fact(now.fact(format!("The coordinator writes the record at offset {}", record.offset)));
            Box::new(DetailedViolation::new("unexplained", sentence, details))
        };
        let mut key = Reader::new(record.key.clone().unwrap_or_default(), 0, false);
        let version: i16 = key.get().map_err(malformed)?;
        let group: String = key.get().map_err(malformed)?;
        if version == MEMBER_KEY {
            let topics = record
                .value
                .clone()
                .map(|it| read_topic_names(Reader::new(it, 0, true)))
                .transpose()
                .map_err(malformed)?;
            self.member_changed(group, key.get().map_err(malformed)?, topics, record.timestamp);
            return Ok(None);
        }
        if version > GROUP_KEY {
            return Ok(None);
        }
        if version == GROUP_KEY {
            let value = record.value.clone().map(|value| Reader::new(value, 0, false));
            match value.map(|value| read_members(value, record.timestamp)).transpose().map_err(malformed)? {
                Some(members) => drop(self.members.insert(group, (members, self.now))),
                // An upgrade to KIP-848 removes this record too.
                None if self.subscriptions.contains_key(&group) => {}
                None => self.group_removed(&group)?,
            }
            return Ok(None);
        }
        let key = OffsetKey { group, topic: key.get().map_err(malformed)?, partition: key.get().map_err(malformed)? };
        if record.value.is_some() {
            self.committed_at.insert(key, (record.timestamp, self.now));
            return Ok(None);
        }
        self.offset_removed(&key, record.timestamp).map(|()| Some(key))
    }

    /// Records that a member has tried to join a group with the protocol of KIP-848, which may upgrade the group.
    pub fn may_upgrade(&mut self, group: &str) {
        self.subscriptions.entry(group.to_owned()).or_default();
    }

    /// Records that a member asks to leave, or that its coordinator removes it. `at` is from that broker's clock.
    pub fn member_leaves(&mut self, group: &str, member: &str, at: Timestamp) {
        let earliest = self.departures.entry((group.to_owned(), member.to_owned())).or_insert(at);
        *earliest = at.min(*earliest);
    }

    /// Records the topics of a member of a KIP-848 group, or `None` if it is removed.
    fn member_changed(&mut self, group: String, member: String, topics: Option<Vec<String>>, at: Timestamp) {
        let left = if topics.is_none() { self.departures.remove(&(group.clone(), member.clone())) } else { None };
        let subscriptions = self.subscriptions.entry(group.clone()).or_default();
        match topics {
            Some(topics) => subscriptions.insert(member, topics),
            None => subscriptions.remove(&member),
        };
        let members = if subscriptions.is_empty() {
            Members::Empty(left.map_or(at, |left| left.min(at)))
        } else {
            Members::Consumers(subscriptions.values().flatten().cloned().collect())
        };
        self.members.insert(group, (members, self.now));
    }

    fn group_removed(&mut self, group: &str) -> Result<(), Box<DetailedViolation>> {
        let Some((members, since)) = self.members.remove(group) else { return Ok(()) };
        if matches!(members, Members::Empty(_)) || self.exempt.contains(group) {
            return Ok(());
        }
        let sentence = format!("Consumer group {group} expired although it has members.");
        let details = Details::new("a group with members is kept", "it is removed")
            .about([Subject::ConsumerGroup(group.to_owned())])
            .fact(since.fact(members.describe(group)))
            .fact(self.now.fact(format!("The coordinator removes {group}")));
        Err(Box::new(DetailedViolation::new("expired-early", sentence, details)))
    }

    fn offset_removed(&mut self, key: &OffsetKey, now: Timestamp) -> Result<(), Box<DetailedViolation>> {
        let OffsetKey { group, topic, partition } = key;
        let is_checked = self.topics.contains(topic) && !self.exempt.contains(group);
        let Some((committed_at, commit)) = self.committed_at.remove(key).filter(|_| is_checked) else { return Ok(()) };
        let retention = self.retention_ms;
        let too_recent = |event: &str, at: Timestamp| {
            let age = now.0.saturating_sub(at.0);
            (age < retention).then(|| format!("{event} only {age} ms ago and offsets are retained for {retention} ms"))
        };
        let reason_to_keep = match self.members.get(group).map(|(members, _)| members) {
            None => None,
            Some(Members::Empty(since)) => too_recent("its last member left", *since),
            Some(Members::Consumers(topics)) if topics.contains(topic) => {
                Some(format!("a member subscribes to {topic}"))
            }
            Some(Members::Consumers(_)) => {
                self.situations.insert("unsubscribed_offsets_expired");
                None
            }
            Some(Members::Other) => Some("the group has members".to_owned()),
        };
        self.situations.insert("offsets_expired");
        let Some(reason) = reason_to_keep.or_else(|| too_recent("it was committed", committed_at)) else {
            return Ok(());
        };
        let sentence = format!(
            "The committed offset of consumer group {group} for {topic}-{partition} expired, although {reason}."
        );
        let details = Details::new(
            format!("the offset is kept, because {reason}"),
            format!("it expires {} ms after its commit", now.0.saturating_sub(committed_at.0)),
        )
        .about([Subject::ConsumerGroup(group.clone()), Subject::Partition(topic.clone(), *partition)])
        .fact(commit.fact(format!("The coordinator stores the last commit of {group} for {topic}-{partition}")))
        .facts(self.members.get(group).map(|(members, since)| since.fact(members.describe(group))))
        .fact(self.now.fact(format!("The coordinator expires that offset (offsets are retained for {retention} ms)")));
        Err(Box::new(DetailedViolation::new("expired-early", sentence, details)))
    }

    /// Returns the names of the situations that have occurred, which show that the checks were not vacuous.
    pub fn situations(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.situations.iter().copied()
    }
}

/// Decodes the members in Kafka's `GroupMetadataValue` up to version 3, which was written at `at`.
fn read_members(mut value: Reader, at: Timestamp) -> Result<Members, Flaw> {
    let version: i16 = value.get()?;
    let protocol_type: String = value.get()?;
    let _generation: i32 = value.get()?;
    let _protocol_and_leader: [Option<String>; 2] = [value.get()?, value.get()?];
    let _since: i64 = value.get_if(version >= 2, -1)?;
    let count: i32 = value.get()?;
    if count == 0 {
        return Ok(Members::Empty(at));
    }
    if protocol_type != "consumer" {
        return Ok(Members::Other);
    }
    let mut topics = BTreeSet::new();
    for _ in 0..count {
        let _id: String = value.get()?;
        let _instance: Option<String> = value.get_if(version >= 3, None)?;
        let _client_id_and_host: [String; 2] = [value.get()?, value.get()?];
        let _timeouts: [i32; 2] = [value.get_if(version >= 1, -1)?, value.get()?];
        let [subscription, _assignment] = [value.get()?, value.get()?];
        topics.extend(Subscription::decode(&subscription).topics);
    }
    Ok(Members::Consumers(topics))
}

/// Decodes the subscribed topic names in Kafka's `ConsumerGroupMemberMetadataValue`.
fn read_topic_names(mut value: Reader) -> Result<Vec<String>, Flaw> {
    let _version: i16 = value.get()?;
    let _instance_and_rack: [Option<String>; 2] = [value.get()?, value.get()?];
    let _client_id_and_host: [String; 2] = [value.get()?, value.get()?];
    value.get()
}
