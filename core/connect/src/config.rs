//! What a worker and its connectors are told, by the names that Kafka Connect has for it.
//!
//! Promises that a setting which would change what becomes of records is heeded or refused, and never passed over. Does not know what connectors do.

use std::collections::BTreeMap;
use std::net::IpAddr;

use tidelog_transforms::{Pattern, Transforms};

use super::builtin::{Builtin, Plugin, Secret};
use super::convert::{Format, HeaderFormat};
use super::keys::{self, LETTER_HEADERS, LETTER_REPLICAS, LETTERS, PATTERN, TELLS, TOLERANCE};
use super::new_topics::NewTopics;
use super::overrides::Overrides;
use super::settings::Settings;
use super::settings::providers::Providers;
use crate::client;
use crate::time::Duration;

/// What a worker is told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WorkerConfig {
    /// Brokers to ask first: host and port.
    pub bootstrap: Vec<(String, u16)>,
    /// How keys are written into records, unless a connector says otherwise.
    pub key: Format,
    /// How values are.
    pub value: Format,
    /// The file that remembers how far sources were read.
    pub offsets_file: Option<String>,
    /// How often positions are made durable.
    pub flush_every: Duration,
    /// How long a task has to end by itself.
    pub grace: Duration,
    /// The longest pause before a failed task is started again.
    pub restart_pause_max: Duration,
    /// Where the REST interface is.
    pub listener: Listener,
    /// Where settings of connectors may stand that are not written there.
    pub providers: Providers,
    /// What is wanted of the Kafka clients of all tasks.
    pub overrides: Overrides,
}

/// Where somebody listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listener {
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether nobody asked for it.
    pub is_default: bool,
    /// `USER:PASSWORD`, if whoever asks has to know them.
    pub account: Option<Secret>,
}

impl Listener {
    fn read(settings: &Settings) -> Result<Self, String> {
        let account = match settings.get(AUTH) {
            None | Some("none") => None,
            Some(account)
                if account.split_once(':').is_some_and(|(user, password)| !user.is_empty() && !password.is_empty()) =>
            {
                Some(Secret(account.to_owned()))
            }
            Some(_) => return Err(format!("{AUTH} is neither none nor USER:PASSWORD: set one of them")),
        };
        let Some(text) = settings.get("listeners") else {
            return Ok(Self { host: "127.0.0.1".to_owned(), port: 8083, is_default: true, account });
        };
        let cure = "give one http://HOST:PORT";
        if text.contains(',') {
            return Err(format!("listeners={text} are several: {cure}"));
        }
        let lower = text.to_lowercase();
        let address =
            lower.strip_prefix("http://").ok_or_else(|| format!("listeners={text} is not spoken here: {cure}"))?;
        let (host, port) = address.rsplit_once(':').ok_or_else(|| format!("listeners={text} has no port: {cure}"))?;
        let port = port.parse().map_err(|_| format!("listeners={text} has no port: {cure}"))?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let is_near = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
        if !is_near && settings.get(AUTH).is_none() {
            return Err(format!(
                "listeners={text} lets everybody who reaches it command this worker: add {AUTH}=USER:PASSWORD, or {AUTH}=none if you want that"
            ));
        }
        let host = if host.is_empty() { "0.0.0.0" } else { host };
        Ok(Self { host: host.to_owned(), port, is_default: false, account })
    }
}

/// Who may use the REST interface: whoever knows this user and password, or everybody.
const AUTH: &str = "tidelog.rest.auth";

/// What a worker heeds.
const WORKER_KEYS: [&str; 19] = [
    "bootstrap.servers",
    "config.providers",
    "group.id",
    "key.converter",
    "key.converter.decimal.format",
    "key.converter.replace.null.with.default",
    "key.converter.schemas.enable",
    "listeners",
    "offset.flush.interval.ms",
    "offset.storage.file.filename",
    "security.protocol",
    AUTH,
    "task.shutdown.graceful.timeout.ms",
    "tidelog.restart.pause.max.ms",
    "value.converter",
    "value.converter.decimal.format",
    "value.converter.replace.null.with.default",
    "value.converter.schemas.enable",
    // Connectors are in this program: there is nothing to look for.
    "plugin.path",
];

impl WorkerConfig {
    /// What settings mean for a worker, and the keys of those that mean nothing to it.
    ///
    /// # Errors
    ///
    /// One sentence, with cause and cure.
    pub fn read(settings: &Settings) -> Result<(Self, Vec<String>), String> {
        if let Some(group) = settings.get("group.id") {
            return Err(format!(
                "group.id={group} asks for several workers that share connectors, which comes later: leave it out, and run one worker"
            ));
        }
        if let Some(protocol) = settings.get("security.protocol").filter(|it| !it.eq_ignore_ascii_case("PLAINTEXT")) {
            return Err(format!(
                "security.protocol={protocol} is not spoken here: give brokers that listen to PLAINTEXT"
            ));
        }
        let servers = settings.get("bootstrap.servers").unwrap_or("127.0.0.1:9092").split(',').map(str::trim);
        let server = |server: &str| {
            let (host, port) = server.rsplit_once(':')?;
            let host = host.trim_start_matches('[').trim_end_matches(']');
            Some((host.to_owned(), port.parse().ok().filter(|port| *port > 0)?)).filter(|_| !host.is_empty())
        };
        let servers = servers.filter(|it| !it.is_empty()).map(|it| {
            server(it).ok_or_else(|| format!("bootstrap.servers names {it:?}, which is no HOST:PORT: set it right"))
        });
        let (overrides, unheeded) = Overrides::read(settings, "")?;
        let config = Self {
            bootstrap: servers.collect::<Result<_, _>>()?,
            key: settings.format("key")?.unwrap_or_default(),
            value: settings.format("value")?.unwrap_or_default(),
            offsets_file: settings.get("offset.storage.file.filename").map(str::to_owned),
            flush_every: settings.millis("offset.flush.interval.ms", 1_000)?,
            grace: settings.millis("task.shutdown.graceful.timeout.ms", 5_000)?,
            restart_pause_max: settings.millis("tidelog.restart.pause.max.ms", 60_000)?,
            listener: Listener::read(settings)?,
            providers: Providers::read(settings)?,
            overrides,
        };
        if config.bootstrap.is_empty() {
            return Err("bootstrap.servers names no broker: give HOST:PORT of one".to_owned());
        }
        let mut unknown = settings.unknown(&WORKER_KEYS, &["config.providers.", "producer.", "consumer."]);
        unknown.extend(unheeded);
        Ok((config, unknown))
    }
}

/// Nothing is given up for its age: whoever waits for brokers goes on when they are back.
const PATIENCE: Duration = Duration::from_secs(1_000_000_000);

impl WorkerConfig {
    /// How the Kafka clients of tasks behave: large batches and fetches, and they wait for brokers for as long as it takes.
    pub fn client(&self, seed: u64) -> client::Config {
        client::Config {
            delivery_timeout: PATIENCE,
            batch_bytes: 512 * 1024,
            // Tasks bound what is on its way.
            buffer_bytes: usize::MAX / 2,
            fetch_max_wait: Duration::from_secs(5),
            fetch_max_bytes: 8 * 1024 * 1024,
            fetch_partition_max_bytes: 4 * 1024 * 1024,
            seed,
            ..client::Config::new(self.bootstrap.clone())
        }
    }
}

/// What a connector is told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectorConfig {
    /// All of it, as it was written.
    pub settings: Settings,
    /// Its name.
    pub name: String,
    /// What it does.
    pub builtin: Builtin,
    /// How many tasks it may have.
    pub tasks_max: u32,
    /// The topics that a sink reads; none for sources.
    pub topics: Vec<String>,
    /// Or a pattern that their names match.
    pub pattern: Option<String>,
    /// What topics are like that a source makes.
    pub new_topics: NewTopics,
    /// What becomes of records that cannot be converted.
    pub errors: Errors,
    /// How its keys are written into records, if not as the worker's.
    pub key: Option<Format>,
    /// How its values are.
    pub value: Option<Format>,
    /// How headers are.
    pub headers: HeaderFormat,
    /// The settings of its transforms, and of their predicates.
    pub transforms: BTreeMap<String, String>,
    /// What is wanted of the Kafka clients of its tasks.
    pub overrides: Overrides,
}

/// What becomes of records that cannot be converted, or are refused (KIP-298).
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Errors {
    /// Whether they are left out, instead of ending the task.
    pub tolerates: bool,
    /// Whether people are told of each.
    pub tells: bool,
    /// The topic that a sink puts them into as they are.
    pub letters: Option<DeadLetters>,
}

/// Where a sink puts records that it cannot read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetters {
    /// The topic, which has one partition if it is made for this.
    pub topic: String,
    /// How many replicas it has then; -1 is the broker's default.
    pub replicas: i16,
    /// Whether headers say where a record comes from, and what is wrong with it.
    pub headers: bool,
}

impl Errors {
    fn read(settings: &Settings) -> Result<Self, String> {
        let tolerates = match settings.get(TOLERANCE) {
            None | Some("none") => false,
            Some("all") => true,
            Some(other) => return Err(format!("{TOLERANCE}={other} is neither none nor all: set one of them")),
        };
        let letters = settings.get(LETTERS).map(|topic| {
            let replicas = settings.or_default(LETTER_REPLICAS, i16::MAX.into())? as i16;
            Ok(DeadLetters { topic: topic.to_owned(), replicas, headers: settings.flag(LETTER_HEADERS, false)? })
        });
        let letters = letters.transpose().map_err(|why: String| why)?;
        // A record that ends its task is not lost.
        Ok(Self { tolerates, tells: settings.flag(TELLS, false)?, letters: letters.filter(|_| tolerates) })
    }
}

/// What would change records or their way, and is not here yet.
const NOT_YET: [&str; 2] = ["exactly.once.support", "transaction.boundary"];

impl ConnectorConfig {
    /// What settings mean for a connector, and what people should know about them.
    ///
    /// # Errors
    ///
    /// One sentence, with cause and cure.
    pub fn read(settings: &Settings, providers: &Providers) -> Result<(Self, Vec<String>), String> {
        let mut settings = settings.clone();
        settings.resolve(providers)?;
        Self::of(&settings).map_err(|why| settings.discreet(why))
    }

    fn of(settings: &Settings) -> Result<(Self, Vec<String>), String> {
        let name = settings.get("name").ok_or("a connector has no name: add name=...")?;
        if name.chars().any(char::is_control) {
            return Err(format!("the name {name:?} has control characters: leave them out"));
        }
        let told = |why: String| format!("connector {name}: {why}");
        let class = settings.get("connector.class");
        let class = class.ok_or_else(|| told("it has no connector.class: name what it is to do".to_owned()))?;
        if let Some(key) = settings.unknown(&[], &[]).iter().find(|key| NOT_YET.iter().any(|it| key.starts_with(it))) {
            return Err(told(format!("settings of \"{key}\" are not understood yet: leave them out")));
        }
        let plugin = Plugin::named(class).map_err(told)?;
        let keys = keys::of(plugin);
        keys.iter().try_for_each(|key| keys::check(key, settings)).map_err(told)?;
        let builtin = (plugin.read)(settings).map_err(told)?;
        let topics = settings.get("topics").unwrap_or_default().split(',').map(str::trim);
        let topics: Vec<String> = topics.filter(|topic| !topic.is_empty()).map(str::to_owned).collect();
        let pattern = settings.get(PATTERN).filter(|_| plugin.is_sink);
        match (plugin.is_sink, topics.is_empty(), pattern) {
            (true, true, None) => return Err(told("it reads no topic: add topics=...".to_owned())),
            (true, false, Some(_)) => return Err(told(format!("it has topics and {PATTERN}: leave one of them out"))),
            _ => {}
        }
        let known = pattern.map(|text| Pattern::new(text).map_err(|why| told(format!("{PATTERN}={text} {why}"))));
        let known = known.transpose()?;
        let reads =
            |topic: &String| topics.contains(topic) || known.as_ref().is_some_and(|it| it.is_all(topic) == Ok(true));
        let (overrides, unheeded) = Overrides::read(settings, "override.").map_err(told)?;
        if let Some(key) = unheeded.first() {
            return Err(told(format!("settings of \"{key}\" are not understood yet: leave them out")));
        }
        let errors = Errors::read(settings).map_err(told)?;
        if let Some(DeadLetters { topic, .. }) = &errors.letters
            && (reads(topic) || builtin.topic() == Some(topic))
        {
            return Err(told(format!(
                "{LETTERS}={topic} is a topic of its own, and each letter would be another record: name another"
            )));
        }
        let unused = (settings.get(LETTERS).is_some() && !errors.tolerates)
            .then(|| format!("{LETTERS} does nothing while the first bad record ends the task: add {TOLERANCE}=all"));
        let notes = keys::unknown(&keys, settings).into_iter().chain(unused);
        let notes = notes.map(|note| format!("connector {name}: {note}")).collect();
        let headers = settings.get("header.converter").map(HeaderFormat::named);
        let transforms =
            settings.all().filter(|(key, _)| key.starts_with("transforms") || key.starts_with("predicates"));
        let config = Self {
            settings: settings.clone(),
            name: name.to_owned(),
            tasks_max: settings.number("tasks.max", 1, (1, 1_000)).map_err(told)? as u32,
            new_topics: NewTopics::read(settings).map_err(told)?,
            topics: if plugin.is_sink { topics } else { Vec::new() },
            pattern: pattern.map(str::to_owned),
            builtin,
            errors,
            overrides,
            key: settings.format("key").map_err(told)?,
            value: settings.format("value").map_err(told)?,
            headers: headers.transpose().map_err(told)?.unwrap_or_default(),
            transforms: transforms.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        };
        Transforms::read(&config.transforms).map_err(told)?;
        Ok((config, notes))
    }
}
