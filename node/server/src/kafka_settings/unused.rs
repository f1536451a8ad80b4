//! Reports the settings that a broker does not use.
//!
//! Each setting of Kafka that tidelog lacks either [has no effect](NO_EFFECT) on what a client can rely on, or is
//! [unsupported](configs::unsupported) and gets a warning with the reason. None stops the start, but a near miss of
//! a setting that protects data does.

use tidelog_broker::controller::configs::{self, unsupported};
use tidelog_config::definition::{misspelled, nearest};
use tidelog_config::{ConfigError, ConfigErrors};

use super::security_table::SECURITY_SETTINGS;
use super::values::KafkaSettings;
use super::{parse_topic_default, setting, startup, topic_config};

const ELECTION_HINT: &str = "set tidelog.election.timeout.ms, which applies to the controller and to all partitions";
const THROTTLE_HINT: &str = "this config is only dynamic, so set it with `tidelog partition throttle`";

/// The beginnings of keys that are ignored, each with the reason or the alternative. The first match applies.
pub const REPLACED: [(&str, &str); 9] = [
    ("controller.quorum.election.timeout.ms", ELECTION_HINT),
    ("controller.quorum.fetch.timeout.ms", ELECTION_HINT),
    ("leader.replication.throttled.rate", THROTTLE_HINT),
    ("follower.replication.throttled.rate", THROTTLE_HINT),
    ("replica.alter.log.dirs.io.max.bytes.per.second", "a broker has one data directory"),
    ("confluent.balancer.", "tidelog balances and heals by its own settings; see `tidelog partition balancer --help`"),
    (
        "zookeeper.",
        "tidelog does not use ZooKeeper, and brokers form one cluster only if controller.quorum.voters lists them all",
    ),
    ("confluent.", "tidelog does not have the extensions of Confluent Platform"),
    ("create.topics", "create the topics with `tidelog topic create` or `tidelog apply`"),
];

/// Why Kafka's other settings have no effect, and their names. A `*` stands for any text.
pub const NO_EFFECT: [(&str, &str); 7] = [
    (
        "tidelog sizes its own threads, queues and buffers.",
        "*.threads* *.purgatory.* *.buffer.* *.append.linger.ms *.offload.enable queued.max.* socket.* \
         early.start.listeners",
    ),
    (
        "Raft replicates each partition, and a majority stores every write.",
        "replica.* replication.quota.* num.replica.fetchers follower.fetch.* transaction.state.log.min.isr \
         request.timeout.ms add.partitions.to.txn.* offsets.commit.timeout.ms",
    ),
    (
        "The controller has its own protocol and log.",
        "controller.* metadata.* internal.metadata.* broker.heartbeat.interval.ms \
         initial.broker.registration.timeout.ms server.max.startup.time.ms",
    ),
    (
        "tidelog schedules and stores its own background work.",
        "log.cleaner.* log.flush.* log.dir.failure.timeout.ms log.initial.task.delay.ms *.check.interval.* \
         *.cleanup.interval.ms unclean.leader.election.interval.ms group.consumer.regex.refresh.interval.ms \
         group.share.initialize.retry.interval.ms share.coordinator.* offsets.topic.compression.codec",
    ),
    ("Tiered storage is built in, and needs no plugin or metadata topic.", "remote.*"),
    ("Metrics are scraped from the admin port.", "metrics.* kafka.metrics.*"),
    (
        "tidelog has no streams groups, client metrics, delegation tokens or further data directories.",
        "group.streams.* telemetry.max.bytes delegation.token.* alter.log.dirs.*",
    ),
];

/// The settings that decide which protocol each port has.
const LISTENER_SETTINGS: [&str; 5] = [
    "controller.listener.names",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "security.inter.broker.protocol",
];

/// Returns the setting that `key` overrides for one listener, or else `key`.
fn without_listener<'a>(key: &'a str, known: &[&'a str]) -> &'a str {
    let Some(rest) = key.strip_prefix("listener.name.") else { return key };
    let overridable = ["max.connection.creation.rate", "num.network.threads"];
    known.iter().copied().find(|name| overridable.contains(name) && rest.ends_with(name)).unwrap_or(key)
}

/// Returns why Kafka would act differently with this setting, if it would.
fn reason(name: &str, value: &str) -> Option<String> {
    if let Some((config, factor)) = topic_config(name) {
        return parse_topic_default(config, factor, value).err();
    }
    let config = unsupported::broker_config(name)?;
    (!value.is_empty() && !value.eq_ignore_ascii_case(config.value)).then(|| config.reason.to_owned())
}

/// Returns the warnings for keys that were ignored, and the keys that need none. One that Kafka does not know either
/// gets a warning, because it is likely a mistake.
pub(super) fn explain<'a>(settings: &KafkaSettings, unused: &'a [String]) -> (Vec<String>, Vec<&'a str>) {
    let mut warnings = Vec::new();
    let known = startup::kafka_names();
    let mut keys: Vec<&str> = unused.iter().map(String::as_str).collect();
    for (prefix, reason) in REPLACED {
        let matching: Vec<&str> = keys.extract_if(.., |key| key.starts_with(prefix)).collect();
        if !matching.is_empty() {
            warnings.push(format!("ignoring {}: {reason}", matching.join(", ")));
        }
    }
    let mut harmless = Vec::new();
    for key in keys {
        let name = without_listener(key, &known);
        if let Some(reason) = reason(name, settings.get(key).unwrap_or_default()) {
            warnings.push(format!("{key} is not enforced: {reason}"));
        } else if setting(key).is_some() {
            warnings.push(format!("{key} has an invalid value and will be ignored"));
        } else if known.contains(&name) || name == "delegation.token.secret.key" {
            harmless.push(key);
        } else if let Some(suggestion) = intended_key(key, &known) {
            warnings.push(format!("{key} is unknown and will be ignored; did you mean {suggestion}?"));
        } else {
            warnings.push(format!("{key} is unknown and will be ignored"));
        }
    }
    (warnings, harmless)
}

/// Adds an error for each unknown key that is meant to protect or to keep data, which the default would not do.
pub fn refuse_near_misses(settings: &KafkaSettings, unused: &[String], errors: &mut ConfigErrors) {
    let known = startup::kafka_names();
    for key in unused.iter().filter(|key| settings.get(key).is_some()) {
        if let Some(intended) = intended_protection(key, &known) {
            let advice = if intended.contains("retention") { " Convert the value to its unit." } else { "" };
            let message = format!(
                "cannot start with {key}: it is unknown, and ignoring it could expose or delete data; did you mean \
                 {intended}?{advice}"
            );
            errors.push(ConfigError::new(key, message));
        }
    }
}

/// Returns the setting for security or retention that an unknown key probably stands for.
fn intended_protection<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    if known.contains(&key) || REPLACED.iter().any(|(prefix, _)| key.starts_with(prefix)) {
        return None;
    }
    let security: Vec<&str> = SECURITY_SETTINGS.iter().map(|it| it.name).chain(LISTENER_SETTINGS).collect();
    let name = key.to_ascii_lowercase().replace(['_', '-'], ".");
    let name = name.strip_prefix("kafka.").unwrap_or(&name);
    let is_for_retention =
        |it: &str| ["retention.", "cleanup.policy", "compaction.lag"].iter().any(|part| it.contains(part));
    if let Some(intended) = intended_key(name, known) {
        return (is_for_retention(intended) || security.contains(&intended)).then_some(intended);
    }
    // Such a key has a unit that does not exist, as in `log.retention.days`.
    for (prefix, intended) in [
        ("log.retention.", "log.retention.ms"),
        ("retention.", "log.retention.ms"),
        ("offsets.retention.", "offsets.retention.minutes"),
    ] {
        if name.starts_with(prefix) {
            return Some(intended);
        }
    }
    if name.starts_with("list") && !key.starts_with("listener.name.") {
        let with_wrong_prefix = security.iter().find(|setting| name.ends_with(&format!(".{setting}")));
        return with_wrong_prefix.copied().or_else(|| misspelled(name, &security));
    }
    // The prefixes of plugins are not searched, because their settings have similar names.
    if name.starts_with("listener.name.") { misspelled(name, &security) } else { nearest(name, &security) }
}

/// Adds the other misspelled keys to the errors of a failed start, because they may be its cause. Other unknown keys
/// are left out: they can be the lines of an inline private key that lack a final `\`.
pub fn add_misspelled(unused: &[String], errors: &mut ConfigErrors) {
    let known = startup::kafka_names();
    for key in unused.iter().filter(|key| !known.contains(&key.as_str()) && intended_protection(key, &known).is_none())
    {
        if let Some(suggestion) = intended_key(key, &known) {
            errors.push(ConfigError::new(key, format!("{key} is unknown: did you mean {suggestion}?")));
        }
    }
}

/// Returns the setting that `key` probably stands for, unless it is one itself.
pub fn intended_setting(key: &str) -> Option<String> {
    let known = startup::kafka_names();
    if known.contains(&key) {
        return None;
    }
    intended_protection(key, &known).or_else(|| intended_key(key, &known)).map(str::to_owned)
}

fn intended_key<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    // A topic config has another name as a broker setting.
    let broker_name = configs::DEFINITIONS.iter().find(|config| config.name == key).and_then(|it| it.broker_name);
    broker_name.or_else(|| nearest(key, known)).or_else(|| nearest(key, &["zookeeper.connect"]).filter(|it| *it != key))
}

#[cfg(test)]
mod tests {
    use super::super::security_keys::{POLICIES, is_documented, is_security_key};
    use super::*;

    fn matches(pattern: &str, name: &str) -> bool {
        let text = pattern.trim_matches('*');
        match (pattern.starts_with('*'), pattern.ends_with('*')) {
            (true, true) => name.contains(text),
            (true, false) => name.ends_with(text),
            (false, true) => name.starts_with(text),
            (false, false) => name == text,
        }
    }

    #[test]
    fn every_setting_of_kafka_is_used_or_has_a_reason() {
        let mut names = startup::kafka_names();
        let unused =
            |name: &str| KafkaSettings::parse(&format!("{name}=false")).node_options(&mut Default::default()).unused;
        names.retain(|name| !unused(name).is_empty() && topic_config(name).is_none() && setting(name).is_none());
        names.retain(|name| !is_security_key(name) && !is_documented(name) && !POLICIES.contains(name));
        names.retain(|name| unsupported::broker_config(name).is_none());
        let patterns = || NO_EFFECT.iter().flat_map(|(_, patterns)| patterns.split_whitespace());
        names.retain(|name| !patterns().any(|pattern| matches(pattern, name)));
        assert_eq!(names, [""; 0]);
    }

    #[test]
    fn near_miss_of_a_setting_for_security_or_retention_is_recognized() {
        let known = startup::kafka_names();
        for (key, intended) in [
            ("log.retention.hour", "log.retention.hours"),
            ("log.retention.days", "log.retention.ms"),
            ("retention.ms", "log.retention.ms"),
            ("LOG_RETENTION_BYTES", "log.retention.bytes"),
            ("cleanup.policy", "log.cleanup.policy"),
            ("offset.retention.minutes", "offsets.retention.minutes"),
            ("listners", "listeners"),
            ("kafka.authorizer.class.name", "authorizer.class.name"),
            ("tidelgo.peer.tls", "tidelog.peer.tls"),
            ("sssl.client.auth", "ssl.client.auth"),
            ("listener.out.ssl.client.auth", "ssl.client.auth"),
            ("listener.name.out.sll.client.auth", "ssl.client.auth"),
        ] {
            assert_eq!(intended_protection(key, &known), Some(intended), "{key}");
        }
        let harmless = "num.partition advertized.listeners listener.name.out.max.connections rest.listeners \
                        metadata.max.retention.ms confluent.tier.local.hotset.ms kafka.rest.ssl.client.auth";
        for key in harmless.split_whitespace() {
            assert_eq!(intended_protection(key, &known), None, "{key}");
        }
    }

    #[test]
    fn no_supported_setting_is_listed_as_unsupported() {
        let names = unsupported::BROKER_CONFIGS.iter().map(|config| config.name);
        assert_eq!(names.filter(|name| setting(name).is_some()).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn only_a_value_that_differs_from_tidelogs_behaviour_has_a_reason() {
        assert_eq!(reason("log.cleaner.enable", "TRUE"), None);
        assert!(reason("log.cleaner.enable", "false").is_some_and(|reason| reason.contains("always compacted")));
    }

    #[test]
    fn invalid_default_of_a_newer_topic_config_does_not_stop_the_start() {
        let parse = |text| super::super::tests::parse(text).expect("earlier releases ignored the key");
        assert_eq!(parse("log.remote.copy.lag.ms=-5").unused, ["log.remote.copy.lag.ms"]);
        assert!(reason("log.remote.copy.lag.ms", "-5").is_some_and(|reason| reason.contains("at least -1")));
        assert_eq!(parse("log.remote.copy.lag.ms=5").options.topics["remote.copy.lag.ms"], "5");
    }
}
