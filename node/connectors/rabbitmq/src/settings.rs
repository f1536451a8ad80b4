//! The settings of both connectors, with the names that Confluent's connectors use.

use std::collections::BTreeMap;
use std::time::Duration;

use tidelog_connectors_common::duplex::Endpoint;
use tidelog_connectors_common::settings::{
    CONFLUENT_LICENSE, Checked, Compatibility, Reader, boolean, list, long, password, reader, string, with_keys,
};
use tidelog_connectors_common::{tls, topic};
use tidelog_sdk::{Config, Descriptor};

/// The limit of an AMQP short string.
pub(crate) const NAME_BYTES_MAX: usize = 255;
const TLS_PREFIX: &str = "rabbitmq.https.";
/// Longer timeouts for connecting are shortened to this, so that they end before the call timeout.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(60);

const COMPATIBILITY: Compatibility = Compatibility {
    ignored: &[
        "rabbitmq.automatic.recovery.enabled",
        "rabbitmq.backoff.time.ms",
        "rabbitmq.batch.size",
        "rabbitmq.max.queue.per.task",
        "rabbitmq.network.recovery.interval.ms",
        "rabbitmq.publish.max.retries",
        "rabbitmq.requested.channel.max",
        "rabbitmq.requested.frame.max",
        "rabbitmq.shutdown.timeout.ms",
        "rabbitmq.topology.recovery.enabled",
    ],
    fixed: &[],
    refused: &[
        ("message.converter", "the value is always the body of the message"),
        ("rabbitmq.queue.topic.mapping", "use rabbitmq.queue.topic.map"),
        ("rabbitmq.ssl", "use rabbitmq.security.protocol=SSL and rabbitmq.https.ssl.*"),
    ],
};

pub(crate) struct ServerSettings {
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) virtual_host: String,
    pub(crate) mechanism: &'static str,
    pub(crate) username: String,
    pub(crate) password: String,
    /// The name of the connection in RabbitMQ's tools.
    pub(crate) client_name: String,
    pub(crate) connect_timeout: Duration,
    pub(crate) handshake_timeout: Duration,
    pub(crate) heartbeat_seconds: u16,
}

impl ServerSettings {
    fn describe(descriptor: Descriptor) -> Descriptor {
        let keys = [
            list("rabbitmq.host", "The server, or the nodes of a cluster to try in order.").default_value("localhost"),
            string("rabbitmq.port", "The port. The default is 5672, or 5671 with TLS."),
            string("rabbitmq.virtual.host", "The virtual host.").default_value("/"),
            string("rabbitmq.username", "The user name.").default_value("guest"),
            password("rabbitmq.password", "The password. The default is that of RabbitMQ's guest account."),
            string("rabbitmq.sasl.mechanism", "PLAIN, or EXTERNAL for a client certificate.").default_value("PLAIN"),
            string("rabbitmq.security.protocol", "PLAINTEXT or SSL.").default_value("PLAINTEXT"),
            long(
                "rabbitmq.connection.timeout.ms",
                60_000,
                "The timeout for TCP and TLS to connect. 0 and values above 60000 mean 60000.",
            ),
            long(
                "rabbitmq.handshake.timeout.ms",
                10_000,
                "The timeout for each step of the login. 0 and values above 60000 mean 60000.",
            ),
            long(
                "rabbitmq.requested.heartbeat.seconds",
                60,
                "The heartbeat timeout, or 0 for the server's. The server may lower it.",
            ),
        ];
        let keys = keys.into_iter().chain(tls::keys(TLS_PREFIX)).chain(COMPATIBILITY.keys());
        with_keys(descriptor, keys.chain(CONFLUENT_LICENSE.keys())).call_timeout(CONNECT_TIMEOUT_MAX * 3)
    }

    fn parse(config: &Reader<'_>, task: u32) -> Self {
        COMPATIBILITY.check(config);
        let is_secure = config.choice("rabbitmq.security.protocol", &[("PLAINTEXT", false), ("SSL", true)]);
        let tls = is_secure.then(|| tls::read(config, TLS_PREFIX));
        let port = match config.get("rabbitmq.port") {
            Some(_) => config.number("rabbitmq.port", 1..=u16::MAX),
            None if is_secure => 5671,
            None => 5672,
        };
        let endpoint = |host: &str| Endpoint { host: host.trim_matches(['[', ']']).to_owned(), port, tls: tls.clone() };
        let hosts = config.required_list("rabbitmq.host");
        if hosts.iter().any(|host| host.contains(['/', '@']) || host.matches(':').count() == 1) {
            config.fail("rabbitmq.host", "must be a name or an address, without a scheme or a port");
        }
        Self {
            endpoints: hosts.into_iter().map(endpoint).collect(),
            virtual_host: name(config, "rabbitmq.virtual.host", config.required("rabbitmq.virtual.host")),
            mechanism: config.choice("rabbitmq.sasl.mechanism", &[("PLAIN", "PLAIN"), ("EXTERNAL", "EXTERNAL")]),
            username: config.get("rabbitmq.username").unwrap_or_default().to_owned(),
            password: config.exact("rabbitmq.password").unwrap_or("guest").to_owned(),
            client_name: format!("{}-{}", config.get("name").unwrap_or("tidelog"), task),
            connect_timeout: timeout(config, "rabbitmq.connection.timeout.ms").min(CONNECT_TIMEOUT_MAX),
            handshake_timeout: timeout(config, "rabbitmq.handshake.timeout.ms").min(CONNECT_TIMEOUT_MAX),
            heartbeat_seconds: config.number("rabbitmq.requested.heartbeat.seconds", 0..=u16::MAX),
        }
    }
}

pub(crate) struct SourceSettings {
    pub(crate) server: ServerSettings,
    /// The topic of each queue.
    pub(crate) topics: BTreeMap<String, String>,
    pub(crate) prefetch_count: u16,
    pub(crate) is_prefetch_global: bool,
}

impl SourceSettings {
    pub(crate) fn describe(descriptor: Descriptor) -> Descriptor {
        let keys = [
            list("rabbitmq.queue", "The classic or quorum queues to consume.").required(),
            string("kafka.topic", "The topic for the queues that rabbitmq.queue.topic.map does not list."),
            string("rabbitmq.queue.topic.map", "A JSON object that maps queues to topics."),
            long(
                "rabbitmq.prefetch.count",
                1000,
                "The most unacknowledged messages of a queue, or 0 for no limit. A task also stops reading when it has \
             buffered 16 MiB.",
            ),
            boolean(
                "rabbitmq.prefetch.global",
                false,
                "Whether a task's queues share the prefetch count. Quorum queues refuse true.",
            ),
        ];
        ServerSettings::describe(with_keys(descriptor, keys)).max_tasks(None)
    }

    pub(crate) fn parse(config: &Config) -> Checked<Self> {
        let task = config.task().index;
        let config = &reader(config);
        const MAP: &str = "rabbitmq.queue.topic.map";
        let (mapped, mut topics) = (name_map(config, MAP), BTreeMap::new());
        for queue in config.required_list("rabbitmq.queue") {
            let (key, topic) = match mapped.get(queue) {
                Some(topic) => (MAP, topic.as_str()),
                None if !config.is_valid(&[MAP]) => continue,
                None => ("kafka.topic", config.required("kafka.topic")),
            };
            config.ok_at(key, topic::validate(topic));
            topics.insert(name(config, "rabbitmq.queue", queue), topic.to_owned());
        }
        if let Some(queue) = mapped.keys().find(|queue| !topics.contains_key(*queue)) {
            config.fail(MAP, format!("queue {queue:?} is not in rabbitmq.queue"));
        }
        config.finish(Self {
            server: ServerSettings::parse(config, task),
            topics,
            prefetch_count: config.number("rabbitmq.prefetch.count", 0..=u16::MAX),
            is_prefetch_global: config.flag("rabbitmq.prefetch.global"),
        })
    }
}

pub(crate) struct SinkSettings {
    pub(crate) server: ServerSettings,
    pub(crate) exchange: String,
    pub(crate) routing_key: Option<String>,
    /// The topics that go straight to a queue.
    pub(crate) queues: BTreeMap<String, String>,
    pub(crate) delivery_mode: u8,
    pub(crate) forwards_key: bool,
    pub(crate) forwards_headers: bool,
    pub(crate) forwards_metadata: bool,
    pub(crate) batch_size: usize,
    pub(crate) confirm_timeout: Duration,
}

impl SinkSettings {
    pub(crate) fn describe(descriptor: Descriptor) -> Descriptor {
        let keys = [
            string("rabbitmq.exchange", "The exchange. Without one, the routing key names a queue."),
            string("rabbitmq.routing.key", "The routing key, in which ${topic} is the record's topic."),
            string("rabbitmq.topic.queue.map", "A JSON object that maps topics to queues, bypassing the exchange."),
            string("rabbitmq.delivery.mode", "PERSISTENT or TRANSIENT.").default_value("PERSISTENT"),
            boolean("rabbitmq.forward.kafka.key", false, "Whether the key becomes the correlation id."),
            boolean(
                "rabbitmq.forward.kafka.headers",
                false,
                "Whether the message gets the record's headers, as strings. The last of duplicate names wins.",
            ),
            boolean(
                "rabbitmq.forward.kafka.metadata",
                false,
                "Whether to add the headers KAFKA_TOPIC, KAFKA_PARTITION and KAFKA_OFFSET.",
            ),
            long(
                "rabbitmq.publish.max.batch.size",
                500,
                "The most unconfirmed messages. More than 500 has no effect. With 1, retries keep the order.",
            ),
            long(
                "rabbitmq.publish.ack.timeout",
                30_000,
                "The task restarts after this many milliseconds without a publisher confirm or an alarm.",
            ),
        ];
        ServerSettings::describe(with_keys(descriptor, keys))
    }

    pub(crate) fn parse(config: &Config) -> Checked<Self> {
        let task = config.task().index;
        let config = &reader(config);
        const KEY: &str = "rabbitmq.routing.key";
        let (exchange, queues) = (config.get("rabbitmq.exchange"), name_map(config, "rabbitmq.topic.queue.map"));
        // A fanout exchange needs no routing key.
        let routing_key = config.get(KEY).or(exchange.map(|_| ""));
        if routing_key.is_none() && queues.is_empty() && config.is_valid(&["rabbitmq.topic.queue.map"]) {
            config.fail(KEY, "set it, rabbitmq.exchange or rabbitmq.topic.queue.map");
        }
        config.finish(Self {
            server: ServerSettings::parse(config, task),
            exchange: name(config, "rabbitmq.exchange", exchange.unwrap_or_default()),
            routing_key: routing_key.map(|key| name(config, KEY, key)),
            queues,
            delivery_mode: config.choice("rabbitmq.delivery.mode", &[("PERSISTENT", 2), ("TRANSIENT", 1)]),
            forwards_key: config.flag("rabbitmq.forward.kafka.key"),
            forwards_headers: config.flag("rabbitmq.forward.kafka.headers"),
            forwards_metadata: config.flag("rabbitmq.forward.kafka.metadata"),
            batch_size: config.number("rabbitmq.publish.max.batch.size", 1..=i32::MAX as usize),
            confirm_timeout: timeout(config, "rabbitmq.publish.ack.timeout"),
        })
    }
}

fn name(config: &Reader<'_>, key: &str, name: &str) -> String {
    if name.len() > NAME_BYTES_MAX {
        config.fail(key, format!("a name has {} bytes, and the limit is {NAME_BYTES_MAX}", name.len()));
    }
    name.to_owned()
}

fn name_map(config: &Reader<'_>, key: &str) -> BTreeMap<String, String> {
    let parse = |text| serde_json::from_str(text).map_err(|error| format!("must be a JSON object of strings: {error}"));
    let map: BTreeMap<String, String> = config.ok_at(key, parse(config.get(key).unwrap_or("{}"))).unwrap_or_default();
    map.into_iter().map(|(from, to)| (from, name(config, key, &to))).collect()
}

/// As in RabbitMQ's Java client, 0 means no limit.
fn timeout(config: &Reader<'_>, key: &str) -> Duration {
    let millis = config.number(key, 0..=u32::MAX);
    if millis == 0 { Duration::MAX } else { Duration::from_millis(millis.into()) }
}
