//! The client settings that the tasks do not apply.
//!
//! One that only tunes Kafka's Java clients is ignored with a warning. One that would change the records or where they
//! go is rejected, unless its value is what the tasks do anyway.

/// The settings that only tune a client, without their prefix.
const TUNING: [&str; 41] = [
    "allow.auto.create.topics",
    "auto.commit.interval.ms",
    "buffer.memory",
    "check.crcs",
    "client.dns.lookup",
    "client.rack",
    "connections.max.idle.ms",
    "default.api.timeout.ms",
    "delivery.timeout.ms",
    "enable.metrics.push",
    "exclude.internal.topics",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "heartbeat.interval.ms",
    "max.block.ms",
    "max.in.flight.requests.per.connection",
    "max.poll.interval.ms",
    "metadata.max.age.ms",
    "metadata.max.idle.ms",
    "metadata.recovery.rebootstrap.trigger.ms",
    "metadata.recovery.strategy",
    "metric.reporters",
    "metrics.num.samples",
    "metrics.recording.level",
    "metrics.sample.window.ms",
    "partition.assignment.strategy",
    "partitioner.adaptive.partitioning.enable",
    "partitioner.availability.timeout.ms",
    "receive.buffer.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "request.timeout.ms",
    "retries",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "send.buffer.bytes",
    "socket.connection.setup.timeout.max.ms",
    "socket.connection.setup.timeout.ms",
    // These do not tune, but only name a client.
    "client.id",
    "group.id",
];
/// The settings whose other values only weaken the delivery guarantee. Each has the tasks' values, and the others.
const GUARANTEES: [(&str, &[&str], &[&str]); 3] = [
    ("producer.acks", &["all", "-1"], &["0", "1"]),
    ("producer.enable.idempotence", &["true"], &["false"]),
    ("consumer.enable.auto.commit", &["false"], &["true"]),
];
/// The settings that change records, each with the value or the simple class name that does not.
const FIXED: [(&str, &str); 7] = [
    ("producer.key.serializer", "ByteArraySerializer"),
    ("producer.value.serializer", "ByteArraySerializer"),
    ("producer.partitioner.class", "DefaultPartitioner"),
    ("producer.partitioner.ignore.keys", "false"),
    ("producer.transactional.id", ""),
    ("consumer.key.deserializer", "ByteArrayDeserializer"),
    ("consumer.value.deserializer", "ByteArrayDeserializer"),
];
const INTERCEPTORS: &str = "interceptor.classes";

/// The result of validating a setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// The tasks behave like that anyway.
    Met,
    Ignored,
    /// With the text that follows `KEY=VALUE` in the error.
    Invalid(String),
    /// It would change records. With the same text.
    Unsupported(String),
    Unknown,
}

/// Checks a setting. `side` is `producer.`, `consumer.` or `admin.`.
pub(super) fn check(side: &str, name: &str, value: &str) -> Verdict {
    let is_named = |known: &str| known.strip_prefix(side) == Some(name);
    let is_one_of = |values: &[&str]| values.iter().any(|it| it.eq_ignore_ascii_case(value));
    if let Some((_, met, weaker)) = GUARANTEES.iter().find(|(known, ..)| is_named(known)) {
        return match (is_one_of(met), is_one_of(weaker)) {
            (true, _) => Verdict::Met,
            (false, true) => Verdict::Ignored,
            (false, false) => Verdict::Invalid(format!("is invalid: set it to {}, or remove it", met[0])),
        };
    }
    if let Some((_, met)) = FIXED.iter().find(|(known, _)| is_named(known)) {
        if value.rsplit('.').next().is_some_and(|simple| !met.is_empty() && simple.eq_ignore_ascii_case(met)) {
            return Verdict::Met;
        }
        return Verdict::Unsupported("is not supported: remove it".to_owned());
    }
    if name == INTERCEPTORS {
        let only_observes = |class: &str| class.contains("Monitoring") || class.contains("Tracing");
        if value.split(',').all(only_observes) {
            return Verdict::Ignored;
        }
        return Verdict::Unsupported("is not supported, and may change records: use a transform instead".to_owned());
    }
    if TUNING.contains(&name) || name.starts_with("confluent.monitoring.") {
        return Verdict::Ignored;
    }
    Verdict::Unknown
}

/// Returns the settings of a producer and a consumer that [`check`] knows.
pub(super) fn names() -> impl Iterator<Item = String> {
    let shared = TUNING.into_iter().chain([INTERCEPTORS]);
    let shared = shared.flat_map(|name| [format!("producer.{name}"), format!("consumer.{name}")]);
    let own = GUARANTEES.map(|(name, ..)| name).into_iter().chain(FIXED.map(|(name, _)| name));
    shared.chain(own.map(str::to_owned))
}
