//! The settings of a source connector that determine how its offsets are committed (KIP-618).

use tidelog_spi::definition::Importance::{Low, Medium};
use tidelog_spi::definition::{Key, Type};

use crate::builtin::Builtin;
use crate::cluster_config::{ClusterConfig, EXACTLY_ONCE, check_topic_name};
use crate::settings::Settings;
use crate::time::Duration;

const SUPPORT: &str = "exactly.once.support";
const BOUNDARY: &str = "transaction.boundary";
const INTERVAL: &str = "transaction.boundary.interval.ms";
const OFFSETS_TOPIC: &str = "offsets.storage.topic";

pub(crate) const KEYS: [Key; 4] = [
    Key::new(
        SUPPORT,
        Type::String,
        Medium,
        "With required, the connector is rejected unless it gets exactly-once delivery. With requested, it is not.",
    )
    .or("requested")
    .in_group("Exactly Once Support", "Exactly-once support"),
    Key::new(
        BOUNDARY,
        Type::String,
        Medium,
        "When an exactly-once task commits: after each batch (poll), periodically (interval), or when the connector \
         asks for it (connector).",
    )
    .or("poll")
    .in_group("Exactly Once Support", "Transaction boundary"),
    Key::new(
        INTERVAL,
        Type::Long,
        Low,
        "The interval for transaction.boundary=interval. Defaults to the worker's offset.flush.interval.ms.",
    )
    .in_group("Exactly Once Support", "Transaction boundary interval"),
    Key::new(
        OFFSETS_TOPIC,
        Type::String,
        Low,
        "A topic for this connector's offsets, in addition to that of the distributed workers.",
    )
    .in_group("offsets.topic", "Offsets topic"),
];

/// When an exactly-once task commits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Boundary {
    Poll,
    /// `None` stands for the worker's `offset.flush.interval.ms`.
    Interval(Option<Duration>),
    Connector,
}

/// How a source connector's offsets are committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Delivery {
    pub(crate) boundary: Boundary,
    pub(crate) offsets_topic: Option<String>,
}

impl Delivery {
    /// Parses the settings, and checks that the worker and the connector can honour them. `cluster` is `None` on a
    /// standalone worker.
    pub(crate) fn read(
        settings: &Settings,
        builtin: &Builtin,
        cluster: Option<&ClusterConfig>,
        transaction_timeout: Duration,
    ) -> Result<Self, String> {
        let connector = builtin.connector();
        let choice = |key: &str| settings.get(key).map(str::to_ascii_lowercase);
        let is_required = match choice(SUPPORT).as_deref() {
            None | Some("requested") => false,
            Some("required") => true,
            Some(other) => return Err(format!("{SUPPORT}={other} is invalid: must be requested or required")),
        };
        let interval =
            settings.get(INTERVAL).map(|_| settings.number(INTERVAL, 0, (0, transaction_timeout.as_millis() / 2)));
        let interval =
            interval.transpose().map_err(|why| format!("{why}, which is half of the transaction timeout"))?;
        let boundary = match choice(BOUNDARY).as_deref() {
            None | Some("poll") => Boundary::Poll,
            Some("interval") => Boundary::Interval(interval.map(Duration::from_millis)),
            Some("connector") => Boundary::Connector,
            Some(other) => return Err(format!("{BOUNDARY}={other} is invalid: must be poll, interval or connector")),
        };
        let offsets_topic = own_offsets_topic(settings);
        let requests = [(SUPPORT, is_required), (BOUNDARY, boundary != Boundary::Poll), (INTERVAL, interval.is_some())];
        let requested = requests.into_iter().find_map(|(key, is_set)| is_set.then_some(key));
        if let Some(key) = requested.filter(|_| builtin.is_sink()) {
            return Err(format!("{key} applies only to source connectors: remove it"));
        }
        let Some(cluster) = cluster else {
            return match requested.or(offsets_topic.map(|_| OFFSETS_TOPIC)) {
                Some(key) => {
                    Err(format!("{key} needs distributed workers: remove it, or run `tidelog connect distributed`"))
                }
                None => Ok(Self { boundary, offsets_topic: None }),
            };
        };
        if is_required && !cluster.is_exactly_once {
            return Err(format!("{SUPPORT}=required needs {EXACTLY_ONCE}=enabled on the workers: set that first"));
        }
        if is_required && !connector.can_replay() {
            return Err(format!(
                "{SUPPORT}=required cannot be met, because this connector does not replay records from its offsets: \
                 use requested"
            ));
        }
        if boundary == Boundary::Connector && !connector.defines_transactions() {
            return Err(format!("{BOUNDARY}=connector is not supported by this connector: use poll or interval"));
        }
        if let Some(topic) = offsets_topic {
            check_topic_name(OFFSETS_TOPIC, topic)?;
            if [&cluster.configs.name, &cluster.statuses.name].iter().any(|taken| *taken == topic) {
                return Err(format!("{OFFSETS_TOPIC}={topic} is the workers' config or status topic: use another"));
            }
        }
        Ok(Self { boundary, offsets_topic: offsets_topic.map(str::to_owned) })
    }
}

/// Returns the connector's `offsets.storage.topic`.
pub(crate) fn own_offsets_topic(settings: &Settings) -> Option<&str> {
    settings.get(OFFSETS_TOPIC)
}
