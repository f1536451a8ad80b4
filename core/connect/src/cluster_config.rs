//! The settings of a distributed worker.

use bytes::Bytes;

use crate::settings::Settings;
use crate::time::Duration;
use tidelog_protocol::limits::TOPIC_NAME_BYTES_MAX;

pub(crate) const EXACTLY_ONCE: &str = "exactly.once.source.support";
pub(crate) const GROUP_HEADER: &str = "tidelog.group";
const GROUP: &str = "group.id";
const SESSION: &str = "session.timeout.ms";
const HEARTBEAT: &str = "heartbeat.interval.ms";
const REASSIGN_DELAY: &str = "scheduled.rebalance.max.delay.ms";
const BUFFER: &str = "tidelog.worker.buffer.bytes";

/// The settings that [`ClusterConfig::read`] reads, besides the topic configs under [`TOPIC_PREFIXES`].
pub(crate) const KEYS: [&str; 14] = [
    GROUP,
    EXACTLY_ONCE,
    SESSION,
    HEARTBEAT,
    REASSIGN_DELAY,
    BUFFER,
    "config.storage.topic",
    "config.storage.replication.factor",
    "offset.storage.topic",
    "offset.storage.partitions",
    "offset.storage.replication.factor",
    "status.storage.topic",
    "status.storage.partitions",
    "status.storage.replication.factor",
];
pub(crate) const TOPIC_PREFIXES: [&str; 3] = ["config.storage.", "offset.storage.", "status.storage."];

/// The settings that only a distributed worker has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClusterConfig {
    pub(crate) group: String,
    pub(crate) configs: InternalTopic,
    pub(crate) offsets: InternalTopic,
    pub(crate) statuses: InternalTopic,
    pub(crate) session: Duration,
    pub(crate) heartbeat: Duration,
    /// How long the tasks of a lost worker wait for its return.
    pub(crate) reassign_delay: Duration,
    pub(crate) is_exactly_once: bool,
    /// The limit on the records that all source tasks of the worker have in flight.
    pub(crate) buffer_bytes: u64,
}

/// The name of an internal topic, and the settings to create it with (KIP-605).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct InternalTopic {
    /// The setting that names the topic.
    pub(crate) setting: String,
    pub(crate) name: String,
    /// The group whose workers write to the topic.
    pub(crate) group: String,
    pub(crate) partitions: i32,
    /// `None` means 3, or the broker's default in a smaller cluster.
    pub(crate) replicas: Option<i16>,
    pub(crate) configs: Vec<(String, String)>,
}

impl InternalTopic {
    fn read(settings: &Settings, prefix: &str, partitions: i32) -> Result<Self, String> {
        let key = |rest: &str| format!("{prefix}{rest}");
        let name = settings.required(&key("topic"))?;
        check_topic_name(&key("topic"), name)?;
        let number =
            |rest: &str, max| settings.get(&key(rest)).map(|_| settings.or_default(&key(rest), max)).transpose();
        if let Some(policy) = settings.get(&key("cleanup.policy")).filter(|policy| *policy != "compact") {
            return Err(format!("{}={policy} would lose data: remove it", key("cleanup.policy")));
        }
        let own = ["topic", "partitions", "replication.factor", "cleanup.policy", "file.filename"];
        let configs = settings.all().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
        let configs = configs.filter(|(key, _)| !own.contains(key)).chain([("cleanup.policy", "compact")]);
        Ok(Self {
            setting: key("topic"),
            name: name.to_owned(),
            group: settings.required(GROUP)?.to_owned(),
            partitions: number("partitions", i32::MAX)?.unwrap_or(partitions),
            replicas: number("replication.factor", i16::MAX.into())?.map(|replicas| replicas as i16),
            configs: configs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        })
    }
}

/// Returns the header of the offset and status records of a group, by which another cluster notices a shared topic.
pub(crate) fn group_header(group: &str) -> (String, Option<Bytes>) {
    (GROUP_HEADER.to_owned(), Some(Bytes::copy_from_slice(group.as_bytes())))
}

pub(crate) fn check_topic_name(key: &str, name: &str) -> Result<(), String> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.len() <= TOPIC_NAME_BYTES_MAX && name.bytes().all(is_legal) && name != "." && name != ".." {
        return Ok(());
    }
    Err(format!("{key}={name} is invalid: use up to {TOPIC_NAME_BYTES_MAX} letters, digits, '.', '_' and '-'"))
}

impl ClusterConfig {
    /// Parses the settings. Returns `None` for a standalone worker, which has no `group.id`.
    pub(crate) fn read(settings: &Settings) -> Result<Option<Self>, String> {
        let is_exactly_once = match settings.get(EXACTLY_ONCE).map(str::to_ascii_lowercase).as_deref() {
            // Workers can switch one at a time, so the intermediate state of Kafka's upgrade has no effect.
            None | Some("disabled" | "preparing") => false,
            Some("enabled") => true,
            Some(other) => {
                return Err(format!("{EXACTLY_ONCE}={other} is invalid: must be disabled, preparing or enabled"));
            }
        };
        let Some(group) = settings.get(GROUP) else {
            let why = format!(
                "{EXACTLY_ONCE}=enabled needs distributed workers: add {GROUP}=...{}",
                settings.misspelling_of(GROUP)
            );
            return if is_exactly_once { Err(why) } else { Ok(None) };
        };
        let topic = |prefix, partitions| {
            InternalTopic::read(settings, prefix, partitions)
                .map_err(|why| format!("{GROUP}={group} selects distributed mode, and {why}"))
        };
        let [configs, offsets, statuses] = TOPIC_PREFIXES;
        let (configs, offsets, statuses) = (topic(configs, 1)?, topic(offsets, 25)?, topic(statuses, 5)?);
        if configs.partitions != 1 {
            return Err("config.storage.partitions must be 1: remove it".to_owned());
        }
        for (one, other) in [(&configs, &offsets), (&configs, &statuses), (&offsets, &statuses)] {
            if one.name == other.name {
                return Err(format!(
                    "{} and {} are both {}: use separate topics",
                    one.setting, other.setting, one.name
                ));
            }
        }
        let session = settings.millis(SESSION, 6_000)?;
        let heartbeat = settings.millis(HEARTBEAT, (session.as_millis() / 6).clamp(1, 1_000))?;
        if heartbeat.0 > session.0 / 2 {
            let (heartbeat, session) = (heartbeat.as_millis(), session.as_millis());
            return Err(format!("{HEARTBEAT}={heartbeat} is too long: must be at most half of {SESSION}={session}"));
        }
        Ok(Some(Self {
            group: group.to_owned(),
            configs,
            offsets,
            statuses,
            session,
            heartbeat,
            reassign_delay: Duration::from_millis(settings.number(REASSIGN_DELAY, 0, (0, i32::MAX as u64))?),
            is_exactly_once,
            buffer_bytes: settings.number(BUFFER, 256 << 20, (1 << 20, 1 << 40))?,
        }))
    }
}
