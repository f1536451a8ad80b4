//! The tables `[producer.NAME]` and `[consumer.NAME]`. Their configs start from the defaults of tidelog's client.

use tidelog_client::{Assignor, Config, GroupConfig, GroupProtocol, IsolationLevel, OffsetSpec, TransactionConfig};
use tidelog_protocol::time::Duration;

use super::cluster::{Cluster, Topic, find_topic};
use super::error::{Invalid, LabError};
use super::life::Life;
use super::load::{Keys, Schedule};
use super::policies;
use super::racks::{Location, Racks};
use super::section::Section;
use super::values::{self, HOUR, INT_MAX};
use crate::policy::partitioner::NamedPartitioner;
use crate::random::distribution::Latency;

/// The most producers and consumer instances. The network has room for some more clients, which the lab adds itself.
pub(super) const CLIENTS_MAX: u32 = 32;

/// The declarations in the rest of the file.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) duration: u64,
    pub(super) cluster: &'a Cluster,
    pub(super) topics: &'a [Topic],
    pub(super) racks: &'a Racks,
}

/// A producer that sends records on a fixed schedule.
#[derive(Clone, Debug)]
pub(crate) struct Producer {
    pub(crate) name: String,
    /// The position of its topic in the file.
    pub(crate) topic: usize,
    pub(crate) location: Location,
    pub(crate) schedule: Schedule,
    /// `None` if each record has a key of its own.
    pub(crate) keys: Option<Keys>,
    pub(crate) partitioner: NamedPartitioner,
    /// The size of a record's value, in bytes.
    pub(crate) size: usize,
    /// The number of records after which it stops, if any.
    pub(crate) records: Option<u64>,
    pub(crate) config: Config,
    pub(crate) retry_backoff_max: Duration,
    pub(crate) transactions: Option<Transactions>,
}

/// The settings of a transactional producer.
#[derive(Clone, Debug)]
pub(crate) struct Transactions {
    pub(crate) config: TransactionConfig,
    /// How long a transaction stays open, in microseconds.
    pub(crate) commit_every: u64,
}

/// A consumer, or several that share the partitions in a group, or the records in a share group.
#[derive(Clone, Debug)]
pub(crate) struct Consumer {
    pub(crate) name: String,
    /// The position of its topic in the file.
    pub(crate) topic: usize,
    pub(crate) instances: u32,
    pub(crate) location: Location,
    /// The time that it spends on each record.
    pub(crate) processing_time: Latency,
    pub(crate) life: Life,
    pub(crate) config: Config,
    pub(crate) retry_backoff_max: Duration,
    pub(crate) isolation: IsolationLevel,
    pub(crate) poll_records: usize,
    pub(crate) group: Option<Group>,
    pub(crate) share_group: Option<String>,
}

/// A consumer's membership in a group.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) config: GroupConfig,
    pub(crate) protocol: GroupProtocol,
    /// The coordinator's assignor, with [`GroupProtocol::Consumer`].
    pub(crate) remote_assignor: Option<&'static str>,
    pub(crate) commit_every: Duration,
}

fn read_topic(section: &mut Section<'_>, topics: &[Topic]) -> Result<usize, LabError> {
    match topics {
        [only] => section.or("topic", &only.name, |name| find_topic(name, topics)),
        _ => section.required("topic", |name| find_topic(name, topics)),
    }
}

/// Reads the configs that producers and consumers share.
fn read_common(name: &str, section: &mut Section<'_>) -> Result<Config, LabError> {
    let mut config = Config { client_id: name.to_owned(), ..Config::new(Vec::new()) };
    section.millis("request.timeout.ms", &mut config.request_timeout, 1)?;
    section.millis("retry.backoff.ms", &mut config.retry_backoff, 1)?;
    section.millis("metadata.max.age.ms", &mut config.metadata_max_age, 1)?;
    Ok(config)
}

/// The default is that of Kafka's clients. It does not shorten a longer `retry.backoff.ms`.
fn read_backoff_max(section: &mut Section<'_>, config: &Config) -> Result<Duration, LabError> {
    let mut max = config.retry_backoff.max(Duration::from_secs(1));
    section.millis("retry.backoff.max.ms", &mut max, 1)?;
    Ok(max)
}

impl Producer {
    pub(super) fn read(name: &str, section: &mut Section<'_>, context: Context<'_>) -> Result<Self, LabError> {
        let topic = read_topic(section, context.topics)?;
        let location = context.racks.read_location(section)?;
        let schedule = Schedule::read(section)?;
        if schedule.burst.is_some_and(|burst| burst.start() >= context.duration) {
            let end = values::show_duration(context.duration);
            return Err(
                section.error("burst", format_args!("starts after the experiment ends at {end}; raise `duration`"))
            );
        }
        let keys = Keys::read(section, &context.topics[topic])?;
        let partitioner = section.or("partitioner", "default", policies::partitioner)?;
        let size = section.or("size", 100, |text| values::integer(text, 8, 8 << 20))?;
        let records = section.optional("records", |text| values::integer(text, 0, INT_MAX))?;
        let (retry_backoff_max, config, transaction) = section.table("config", |it| {
            let (config, transaction) = read_producer_config(name, it)?;
            Ok((read_backoff_max(it, &config)?, config, transaction))
        })?;
        let transactions = match transaction {
            Some(config) => {
                let commit_every = section.or("commit_every", "100ms", |text| values::duration(text, 0, HOUR))?;
                Some(Transactions { config, commit_every })
            }
            None if section.item("commit_every").is_some() => {
                return Err(section.error("commit_every", "needs a `transactional.id` in the producer's config"));
            }
            None => None,
        };
        let name = name.to_owned();
        Ok(Self {
            name,
            topic,
            location,
            schedule,
            keys,
            partitioner,
            size,
            records,
            config,
            retry_backoff_max,
            transactions,
        })
    }

    /// Returns the number of records that are due within `duration` microseconds.
    pub(crate) fn records_in(&self, duration: u64) -> u64 {
        self.schedule.records_in(duration).min(self.records.unwrap_or(u64::MAX))
    }
}

fn read_producer_config(name: &str, it: &mut Section<'_>) -> Result<(Config, Option<TransactionConfig>), LabError> {
    let mut config = read_common(name, it)?;
    config.acks = it.or("acks", "all", |text| values::choice(text, &[("all", -1), ("-1", -1), ("1", 1), ("0", 0)]))?;
    config.idempotent = it.or("enable.idempotence", config.acks == -1, values::flag)?;
    if config.idempotent && config.acks != -1 {
        return Err(it.error("enable.idempotence", "needs acks = \"all\""));
    }
    config.retries = config.retries.min(INT_MAX as u32);
    it.number("retries", &mut config.retries, 0, INT_MAX)?;
    it.number("max.in.flight.requests.per.connection", &mut config.max_in_flight, 1, INT_MAX)?;
    it.millis("delivery.timeout.ms", &mut config.delivery_timeout, 1)?;
    it.millis("linger.ms", &mut config.linger, 0)?;
    it.number("batch.size", &mut config.batch_bytes, 0, INT_MAX)?;
    it.number("buffer.memory", &mut config.buffer_bytes, 1, INT_MAX)?;
    let Some(id) = it.optional("transactional.id", values::name)? else {
        return match it.item("transaction.timeout.ms") {
            Some(_) => Err(it.missing(&["transactional.id"], it.error("transactional.id", "is missing"))),
            None => Ok((config, None)),
        };
    };
    if !config.idempotent {
        return Err(it.error("transactional.id", "needs acks = \"all\" and enable.idempotence = true"));
    }
    let mut transaction = TransactionConfig::new(id);
    it.millis("transaction.timeout.ms", &mut transaction.timeout, 1)?;
    Ok((config, Some(transaction)))
}

impl Consumer {
    pub(super) fn read(name: &str, section: &mut Section<'_>, context: Context<'_>) -> Result<Self, LabError> {
        let topic = read_topic(section, context.topics)?;
        let location = context.racks.read_location(section)?;
        let processing_time = section.or("processing_time", "0s", values::processing_time)?;
        let life = Life::read(section, context.duration, None)?;
        let group = section.optional("group", values::name)?;
        let share_group = section.optional("share_group", values::name)?;
        if group.is_some() && share_group.is_some() {
            return Err(section.error("share_group", "cannot be combined with `group`; remove one"));
        }
        let instances = section.or("instances", 1, |text| values::integer(text, 1, CLIENTS_MAX.into()))?;
        if instances > 1 && group.is_none() && share_group.is_none() {
            return Err(section.missing(&["group"], section.error("instances", "needs a `group` or a `share_group`")));
        }
        section.table("config", |it| {
            let mut config = read_common(name, it)?;
            let retry_backoff_max = read_backoff_max(it, &config)?;
            it.millis("fetch.max.wait.ms", &mut config.fetch_max_wait, 1)?;
            it.number("fetch.min.bytes", &mut config.fetch_min_bytes, 1, INT_MAX)?;
            it.number("fetch.max.bytes", &mut config.fetch_max_bytes, 1, INT_MAX)?;
            it.number("max.partition.fetch.bytes", &mut config.fetch_partition_max_bytes, 1, INT_MAX)?;
            let poll_records = it.or("max.poll.records", 500, |text| values::integer(text, 1, INT_MAX))?;
            let levels = [IsolationLevel::ReadUncommitted, IsolationLevel::ReadCommitted].map(|it| (it.name(), it));
            let isolation = it.or("isolation.level", levels[0].0, |text| values::choice(text, &levels))?;
            if it.peek("group.id").is_some() {
                return Err(it.error("group.id", "is not a config here; set the consumer's `group`"));
            }
            let group = match (group, GROUP_KEYS.iter().find(|key| it.peek(key).is_some())) {
                (Some(group), _) => Some(Group::read(group, it)?),
                (None, Some(key)) => return Err(it.error(key, "needs the consumer's `group`")),
                (None, None) => None,
            };
            // Any other member that the brokers refuse keeps the experiment from starting.
            if let (Some(group), Some(_)) = (&group, life.join_at) {
                group.check_session(it, context.cluster)?;
            }
            Ok(Self {
                name: name.to_owned(),
                topic,
                instances,
                location,
                processing_time,
                life,
                config,
                retry_backoff_max,
                isolation,
                poll_records,
                group,
                share_group,
            })
        })
    }

    /// Returns the id of the consumer's group or share group.
    pub(crate) fn group_id(&self) -> Option<&str> {
        self.group.as_ref().map(|group| &*group.config.group).or(self.share_group.as_deref())
    }
}

/// The configs that [`Group::read`] reads.
const GROUP_KEYS: [&str; 9] = [
    "group.protocol",
    "group.remote.assignor",
    "group.instance.id",
    "session.timeout.ms",
    "heartbeat.interval.ms",
    "max.poll.interval.ms",
    "partition.assignment.strategy",
    "auto.offset.reset",
    "auto.commit.interval.ms",
];

impl Group {
    fn read(group: String, it: &mut Section<'_>) -> Result<Self, LabError> {
        let mut config = GroupConfig::new(group);
        let protocols = GroupProtocol::ALL.map(|it| (it.name(), it));
        let protocol = it.or("group.protocol", "classic", |text| values::choice(text, &protocols))?;
        config.instance = it.optional("group.instance.id", values::name)?;
        let mut remote_assignor = None;
        if protocol == GroupProtocol::Classic {
            read_classic(it, &mut config)?;
        } else {
            if let Some(key) = CLASSIC_KEYS.iter().find(|key| it.peek(key).is_some()) {
                return Err(
                    it.error(key, "needs group.protocol = \"classic\"; the brokers decide it for other members")
                );
            }
            remote_assignor = it.optional("group.remote.assignor", policies::assignor)?;
            it.millis("max.poll.interval.ms", &mut config.rebalance, 1)?;
        }
        let resets = [("earliest", OffsetSpec::Earliest), ("latest", OffsetSpec::Latest)];
        config.reset = it.or("auto.offset.reset", "earliest", |text| values::choice(text, &resets))?;
        let mut commit_every = Duration::from_secs(5);
        it.millis("auto.commit.interval.ms", &mut commit_every, 0)?;
        Ok(Self { config, protocol, remote_assignor, commit_every })
    }

    fn check_session(&self, it: &Section<'_>, cluster: &Cluster) -> Result<(), LabError> {
        let groups = &cluster.settings.groups;
        let allowed = groups.session_min..=groups.session_max;
        if self.protocol == GroupProtocol::Classic && !allowed.contains(&self.config.session) {
            let problem =
                "must be between the brokers' `group.min.session.timeout.ms` and `group.max.session.timeout.ms`";
            return Err(it.error("session.timeout.ms", problem));
        }
        Ok(())
    }
}

/// The configs that only the classic protocol has.
const CLASSIC_KEYS: [&str; 3] = ["session.timeout.ms", "heartbeat.interval.ms", "partition.assignment.strategy"];

fn read_classic(it: &mut Section<'_>, config: &mut GroupConfig) -> Result<(), LabError> {
    if it.peek("group.remote.assignor").is_some() {
        return Err(it.error("group.remote.assignor", "needs group.protocol = \"consumer\""));
    }
    it.millis("session.timeout.ms", &mut config.session, 1)?;
    it.millis("heartbeat.interval.ms", &mut config.heartbeat, 1)?;
    if config.heartbeat >= config.session {
        return Err(it.error("session.timeout.ms", "must be above `heartbeat.interval.ms`"));
    }
    it.millis("max.poll.interval.ms", &mut config.rebalance, 1)?;
    let default: Vec<&str> = config.assignors.iter().map(|assignor| assignor.name()).collect();
    config.assignors = it.or("partition.assignment.strategy", default.join(","), assignors)?;
    Ok(())
}

fn assignors(text: &str) -> Result<Vec<Assignor>, Invalid> {
    text.split(',').map(|name| values::choice(name, &Assignor::ALL.map(|it| (it.name(), it)))).collect()
}
