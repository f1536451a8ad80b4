//! The settings of a source connector that determine how its offsets are committed (KIP-618).

use tidelog_config::{Reader, value};
use tidelog_spi::definition::Importance::{Low, Medium};
use tidelog_spi::definition::{Key, Type};

use crate::builtin::Builtin;
use crate::cluster_config::{EXACTLY_ONCE, SourceSupport, topic_name};
use crate::settings::Settings;
use crate::time::Duration;
use crate::worker_options::WorkerOptions;

const SUPPORT: &str = "exactly.once.support";
const BOUNDARY: &str = "transaction.boundary";
const INTERVAL: &str = "transaction.boundary.interval.ms";
const OFFSETS_TOPIC: &str = "offsets.storage.topic";

pub(crate) const KEYS: [Key; 4] = [
    Key::new(
        SUPPORT,
        Type::String,
        Medium,
        "With required, the connector runs only with exactly-once delivery. With requested, it also runs without it.",
    )
    .or("requested")
    .in_group("Exactly Once Support", "Exactly-once support"),
    Key::new(
        BOUNDARY,
        Type::String,
        Medium,
        "When an exactly-once task commits: after each batch (poll), periodically (interval), or when the connector \
         asks for it (connector). Without a value, it commits after each batch, but only every 500 ms while it has a \
         backlog.",
    )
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
    /// Like `Poll`, but a busy source commits less often.
    Adaptive,
    Poll,
    /// `None` stands for the worker's `offset.flush.interval.ms`.
    Interval(Option<Duration>),
    Connector,
}

/// Whether a source commits its records and offsets in one transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Guarantee {
    AtLeastOnce,
    /// It does unless the brokers refuse that.
    Preferred,
    Required,
}

/// How a source connector's offsets are committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Delivery {
    pub(crate) guarantee: Guarantee,
    pub(crate) boundary: Boundary,
    pub(crate) offsets_topic: Option<String>,
}

impl Delivery {
    /// Parses the settings, and checks that the worker and the connector can honour them. `builtin` is `None` if
    /// the connector's own settings are invalid.
    pub(crate) fn read(
        settings: &Reader<'_>,
        builtin: Option<&Builtin>,
        worker: &WorkerOptions,
        transaction_timeout: Duration,
    ) -> Self {
        let is_required = settings.optional_choice(SUPPORT, &[("requested", false), ("required", true)]) == Some(true);
        let max = transaction_timeout.as_millis() / 2;
        let why =
            format!("is invalid: must be an integer between 0 and {max}, which is half of the transaction timeout");
        let interval =
            settings.parse(INTERVAL, |it| value::number(it, &(0..=max)).map(Duration::from_millis).ok_or(why));
        let boundaries =
            [("poll", Boundary::Poll), ("interval", Boundary::Interval(interval)), ("connector", Boundary::Connector)];
        let boundary = settings.optional_choice(BOUNDARY, &boundaries).unwrap_or(Boundary::Adaptive);
        let has_boundary = !matches!(boundary, Boundary::Adaptive | Boundary::Poll);
        let requests = [(SUPPORT, is_required), (BOUNDARY, has_boundary), (INTERVAL, interval.is_some())];
        let requested = requests.into_iter().filter_map(|(key, is_set)| is_set.then_some(key));
        if builtin.is_some_and(Builtin::is_sink) {
            for key in requested {
                settings.fail(key, format!("{key} applies only to source connectors: remove it"));
            }
        }
        if is_required && worker.source_support == SourceSupport::Disabled {
            settings.reject(SUPPORT, &format!("needs {EXACTLY_ONCE}=enabled on the workers: set that first"));
        }
        if is_required && builtin.is_some_and(|it| !it.connector().can_replay()) {
            let why = "cannot be met, because this connector does not replay records from its offsets: use requested";
            settings.reject(SUPPORT, why);
        }
        if boundary == Boundary::Connector && builtin.is_some_and(|it| !it.connector().defines_transactions()) {
            settings.reject(BOUNDARY, "is not supported by this connector: use poll or interval");
        }
        let guarantee = match (builtin, worker.source_support) {
            (None, _) | (_, SourceSupport::Disabled) => Guarantee::AtLeastOnce,
            (Some(builtin), _) if builtin.is_sink() => Guarantee::AtLeastOnce,
            (_, support) if is_required || support == SourceSupport::Enabled => Guarantee::Required,
            (Some(builtin), _) if builtin.connector().can_replay() => Guarantee::Preferred,
            _ => Guarantee::AtLeastOnce,
        };
        let Some(cluster) = &worker.cluster else {
            if settings.is_set(OFFSETS_TOPIC) {
                let hint = "remove it, or run `tidelog connect distributed`";
                settings.fail(OFFSETS_TOPIC, format!("{OFFSETS_TOPIC} needs distributed workers: {hint}"));
            }
            return Self { guarantee, boundary, offsets_topic: None };
        };
        let offsets_topic = settings.parse(OFFSETS_TOPIC, topic_name);
        if offsets_topic.is_some_and(|topic| topic == cluster.configs.name || topic == cluster.statuses.name) {
            settings.reject(OFFSETS_TOPIC, "is the workers' config or status topic: use another");
        }
        Self { guarantee, boundary, offsets_topic: offsets_topic.map(str::to_owned) }
    }
}

/// Returns the connector's `offsets.storage.topic`.
pub(crate) fn own_offsets_topic(settings: &Settings) -> Option<&str> {
    settings.get(OFFSETS_TOPIC)
}
