//! The settings of the consumer protocol (KIP-848) and of share groups (KIP-932).

use tidelog_broker::broker::{GroupProtocolSettings, MigrationPolicy, ServerAssignor};
use tidelog_config::{ConfigError, ConfigErrors};

use super::table::DefaultValue::Literal;
use super::table::{Parser, Setting};
use super::values::{INT_MAX, KafkaSettings, boolean, items};

const PROTOCOLS: &str = "group.coordinator.rebalance.protocols";
const CONSUMER_ASSIGNORS: &str = "group.consumer.assignors";
const MIGRATION_POLICY: &str = "group.consumer.migration.policy";
const SHARE_ASSIGNORS: &str = "group.share.assignors";
pub(super) const CREATES_DEAD_LETTER_TOPICS: &str = "errors.deadletterqueue.auto.create.topics.enable";
const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";

macro_rules! integer {
    ($name:literal, $default:literal, $($field:ident).+, $min:expr, $max:expr, $doc:literal) => {
        Setting {
            name: $name,
            default: Literal($default),
            doc: $doc,
            parser: Parser::BrokerInteger {
                min: $min,
                max: $max,
                set: |options, n| options.group_protocols.$($field).+ = n as u32,
            },
        }
    };
}

#[rustfmt::skip]
pub const GROUP_SETTINGS: &[Setting] = &[
    Setting {
        name: PROTOCOLS,
        default: Literal("classic,consumer"),
        doc: "The protocols that consumers may use. `classic` is required. `streams` and `share` have no effect.",
        parser: Parser::None,
    },
    Setting {
        name: CONSUMER_ASSIGNORS,
        default: Literal("uniform,range"),
        doc: "The assignors that consumers may request. The first is the default.",
        parser: Parser::None,
    },
    Setting {
        name: MIGRATION_POLICY,
        default: Literal("bidirectional"),
        doc: "How a group with members may change its protocol: `bidirectional`, `upgrade`, `downgrade` or `disabled`.",
        parser: Parser::None,
    },
    integer!("group.consumer.max.size", "2147483647", consumer.members.size_max, 1, INT_MAX,
        "The maximum number of members of a group that uses the consumer protocol."),
    integer!("group.consumer.session.timeout.ms", "45000", consumer.members.session_timeout_ms.default, 1, INT_MAX,
        "How long a member may send no heartbeat before it is removed."),
    integer!("group.consumer.min.session.timeout.ms", "45000", consumer.members.session_timeout_ms.min, 1, INT_MAX,
        "The lowest `consumer.session.timeout.ms` that a group may have."),
    integer!("group.consumer.max.session.timeout.ms", "60000", consumer.members.session_timeout_ms.max, 1, INT_MAX,
        "The highest `consumer.session.timeout.ms` that a group may have."),
    integer!("group.consumer.heartbeat.interval.ms", "5000", consumer.members.heartbeat_interval_ms.default, 1, INT_MAX,
        "The interval at which members send heartbeats."),
    integer!("group.consumer.min.heartbeat.interval.ms", "5000", consumer.members.heartbeat_interval_ms.min, 1, INT_MAX,
        "The lowest `consumer.heartbeat.interval.ms` that a group may have."),
    integer!("group.consumer.max.heartbeat.interval.ms", "15000", consumer.members.heartbeat_interval_ms.max, 1, INT_MAX,
        "The highest `consumer.heartbeat.interval.ms` that a group may have."),
    integer!("group.consumer.assignment.interval.ms", "1000", consumer.members.assignment_interval_ms.default, 0, INT_MAX,
        "The shortest time between two assignments of a group."),
    integer!("group.consumer.min.assignment.interval.ms", "0", consumer.members.assignment_interval_ms.min, 0, INT_MAX,
        "The lowest `consumer.assignment.interval.ms` that a group may have."),
    integer!("group.consumer.max.assignment.interval.ms", "15000", consumer.members.assignment_interval_ms.max, 0, INT_MAX,
        "The highest `consumer.assignment.interval.ms` that a group may have."),
    Setting {
        name: SHARE_ASSIGNORS,
        default: Literal("simple"),
        doc: "The assignor of share groups. There is only this one.",
        parser: Parser::None,
    },
    integer!("group.share.max.size", "200", share.members.size_max, 1, 1000,
        "The maximum number of members of a share group."),
    integer!("group.share.max.share.sessions", "2000", share.sessions_max, 1, INT_MAX,
        "The maximum number of share sessions on this broker."),
    integer!("group.share.session.timeout.ms", "45000", share.members.session_timeout_ms.default, 1, INT_MAX,
        "How long a member may send no heartbeat before it is removed."),
    integer!("group.share.min.session.timeout.ms", "45000", share.members.session_timeout_ms.min, 1, INT_MAX,
        "The lowest `share.session.timeout.ms` that a group may have."),
    integer!("group.share.max.session.timeout.ms", "60000", share.members.session_timeout_ms.max, 1, INT_MAX,
        "The highest `share.session.timeout.ms` that a group may have."),
    integer!("group.share.heartbeat.interval.ms", "5000", share.members.heartbeat_interval_ms.default, 1, INT_MAX,
        "The interval at which members send heartbeats."),
    integer!("group.share.min.heartbeat.interval.ms", "5000", share.members.heartbeat_interval_ms.min, 1, INT_MAX,
        "The lowest `share.heartbeat.interval.ms` that a group may have."),
    integer!("group.share.max.heartbeat.interval.ms", "15000", share.members.heartbeat_interval_ms.max, 1, INT_MAX,
        "The highest `share.heartbeat.interval.ms` that a group may have."),
    integer!("group.share.assignment.interval.ms", "1000", share.members.assignment_interval_ms.default, 0, INT_MAX,
        "The shortest time between two assignments of a group."),
    integer!("group.share.min.assignment.interval.ms", "0", share.members.assignment_interval_ms.min, 0, INT_MAX,
        "The lowest `share.assignment.interval.ms` that a group may have."),
    integer!("group.share.max.assignment.interval.ms", "15000", share.members.assignment_interval_ms.max, 0, INT_MAX,
        "The highest `share.assignment.interval.ms` that a group may have."),
    integer!("group.share.record.lock.duration.ms", "30000", share.record_lock_duration_ms.default, 1000, 3_600_000,
        "How long a member may hold a record before it is delivered again."),
    integer!("group.share.min.record.lock.duration.ms", "15000", share.record_lock_duration_ms.min, 1000, 30_000,
        "The lowest `share.record.lock.duration.ms` that a group may have."),
    integer!("group.share.max.record.lock.duration.ms", "60000", share.record_lock_duration_ms.max, 30_000, 3_600_000,
        "The highest `share.record.lock.duration.ms` that a group may have."),
    integer!("group.share.delivery.count.limit", "5", share.delivery_count_limit.default, 2, 10,
        "How often a record is delivered before it is archived."),
    integer!("group.share.min.delivery.count.limit", "2", share.delivery_count_limit.min, 2, 5,
        "The lowest `share.delivery.count.limit` that a group may have."),
    integer!("group.share.max.delivery.count.limit", "10", share.delivery_count_limit.max, 5, 25,
        "The highest `share.delivery.count.limit` that a group may have."),
    integer!("group.share.partition.max.record.locks", "2000", share.record_locks_max.default, 100, 10_000,
        "The most records that a group may have in flight in one partition."),
    integer!("group.share.min.partition.max.record.locks", "100", share.record_locks_max.min, 100, 2000,
        "The lowest `share.partition.max.record.locks` that a group may have."),
    integer!("group.share.max.partition.max.record.locks", "4000", share.record_locks_max.max, 2000, 10_000,
        "The highest `share.partition.max.record.locks` that a group may have."),
    Setting {
        name: CREATES_DEAD_LETTER_TOPICS,
        default: Literal("false"),
        doc: "Whether a missing [dead letter topic](../use/share-groups.md#dead-letter-topics) is created.",
        parser: Parser::None,
    },
    Setting {
        name: DEAD_LETTER_PREFIX,
        default: Literal("dlq."),
        doc: "How the name of a dead letter topic must start. It may be empty.",
        parser: Parser::None,
    },
];

impl KafkaSettings {
    /// Applies the settings that are not numbers, and checks the numbers against each other.
    pub(super) fn apply_group_protocols(&self, groups: &mut GroupProtocolSettings, errors: &mut ConfigErrors) {
        if let Some(Some(enabled)) = errors.ok(self.parsed(PROTOCOLS, has_consumer_protocol)) {
            groups.consumer.enabled = enabled;
        }
        if let Some(Some(assignors)) = errors.ok(self.parsed(CONSUMER_ASSIGNORS, consumer_assignors)) {
            groups.consumer.assignors = assignors;
        }
        let policy = |value: &str| {
            MigrationPolicy::from_name(value)
                .ok_or_else(|| "must be bidirectional, upgrade, downgrade or disabled".to_owned())
        };
        if let Some(Some(policy)) = errors.ok(self.parsed(MIGRATION_POLICY, policy)) {
            groups.consumer.migration_policy = policy;
        }
        errors.ok(self.parsed(SHARE_ASSIGNORS, |value| match short_name(value) {
            "simple" => Ok(()),
            _ => Err("must be simple, because tidelog cannot load Java classes".to_owned()),
        }));
        if let Ok(Some(creates)) = self.parsed(CREATES_DEAD_LETTER_TOPICS, boolean) {
            groups.share.creates_dead_letter_topics = creates;
        }
        if let Some(prefix) = self.0.get(DEAD_LETTER_PREFIX) {
            groups.share.dead_letter_topic_prefix.clone_from(prefix);
        }
        for (key, message) in groups.conflicts() {
            if errors.get(key).is_none() {
                errors.push(ConfigError::new(key, message));
            }
        }
    }
}

fn has_consumer_protocol(value: &str) -> Result<bool, String> {
    let protocols: Vec<String> = items(value, ',').map(str::to_ascii_lowercase).collect();
    let has = |name: &str| protocols.iter().any(|protocol| protocol == name);
    if !has("classic") || !protocols.iter().all(|it| ["classic", "consumer", "share", "streams"].contains(&&**it)) {
        return Err("must list classic, and may list consumer, share and streams".to_owned());
    }
    Ok(has("consumer"))
}

/// Kafka also accepts the class name of a built-in assignor.
fn short_name(assignor: &str) -> &str {
    match assignor.strip_prefix("org.apache.kafka.coordinator.group.assignor.") {
        Some("UniformAssignor") => "uniform",
        Some("RangeAssignor") => "range",
        Some("SimpleAssignor") => "simple",
        _ => assignor,
    }
}

fn consumer_assignors(value: &str) -> Result<Vec<ServerAssignor>, String> {
    let assignors: Option<Vec<_>> = items(value, ',').map(|name| ServerAssignor::from_name(short_name(name))).collect();
    assignors
        .filter(|assignors| !assignors.is_empty())
        .ok_or_else(|| "must list uniform, range or both, because tidelog cannot load Java classes".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<GroupProtocolSettings, String> {
        KafkaSettings::parse(text).broker_settings().map(|settings| settings.group_protocols).map_err(String::from)
    }

    #[test]
    fn settings_of_kafka_brokers_are_applied() {
        let text = "group.coordinator.rebalance.protocols=classic, consumer,share\n\
                    group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor\n\
                    group.consumer.migration.policy=UPGRADE\ngroup.share.record.lock.duration.ms=15000\n\
                    errors.deadletterqueue.auto.create.topics.enable=TRUE\nerrors.deadletterqueue.topic.name.prefix=";
        let mut expected = GroupProtocolSettings::default();
        expected.share.creates_dead_letter_topics = true;
        expected.share.dead_letter_topic_prefix.clear();
        expected.consumer.assignors = vec![ServerAssignor::Range];
        expected.consumer.migration_policy = MigrationPolicy::Upgrade;
        expected.share.record_lock_duration_ms.default = 15_000;
        assert_eq!(parse(text), Ok(expected));
        assert_eq!(parse("group.coordinator.rebalance.protocols=classic").map(|it| it.consumer.enabled), Ok(false));
    }

    #[test]
    fn contradictory_settings_are_rejected() {
        for (text, reason) in [
            ("group.share.record.lock.duration.ms=5000", "below group.share.min.record.lock.duration.ms=15000"),
            ("group.consumer.session.timeout.ms=90000", "above group.consumer.max.session.timeout.ms=60000"),
            ("group.share.min.session.timeout.ms=1\ngroup.share.session.timeout.ms=5000", "must be less than"),
            ("group.coordinator.rebalance.protocols=consumer", "must list classic"),
            ("group.consumer.assignors=com.example.Sticky", "cannot load Java classes"),
        ] {
            let message = parse(text).expect_err(text);
            assert!(message.contains(reason), "{message}");
        }
    }
}
