//! The marker, the generations and the purges in the metadata image, and the rules for the configs of tiered topics.

use bytes::Bytes;
use tidelog_broker::controller::command::{AlterConfigs, Change, Command, CommandError, CreateTopic, TieringCommand};
use tidelog_broker::controller::configs::{Overrides, TopicConfig};
use tidelog_broker::controller::image::{Applied, Image, Rejection};
use tidelog_broker::controller::snapshot::SnapshotError;
use tidelog_protocol::id::{Index, TopicId};
use tidelog_protocol::kafka::ErrorCode::{InvalidConfig, UnsupportedVersion};
use tidelog_protocol::level::FeatureLevel;

use crate::support::codec::unhex;
use crate::support::controller::{CLUSTER, Cluster, assert_rejected, name, register};

const OLDER: FeatureLevel = FeatureLevel::MEMBER_GOSSIP;
const LEVEL: FeatureLevel = FeatureLevel::TIERED_STORAGE;
const ENABLE: &str = "remote.storage.enable=true";
const DISABLE: &str = "remote.storage.enable=false remote.log.delete.on.disable=true";

/// Parses `name=value` pairs that spaces separate.
fn overrides(configs: &str) -> Overrides {
    configs.split(' ').filter_map(|it| it.split_once('=')).map(|(name, value)| (name.into(), value.into())).collect()
}

fn at_level(level: FeatureLevel) -> Cluster {
    let mut cluster = Cluster::new(0);
    cluster.image = Image::new(CLUSTER).with_initial_members(level, []);
    cluster.apply(Command::RegisterBroker(register(1))).unwrap();
    cluster
}

fn create(cluster: &mut Cluster, name: &str, configs: &str) -> Result<TopicId, Rejection> {
    let create = CreateTopic { configs: overrides(configs), ..cluster.topic(name, 1, 1) };
    cluster.apply_create(create)
}

/// Alters the topic `t`. An empty value deletes a config.
fn alter(cluster: &mut Cluster, configs: &str, replaces: bool) -> Result<Applied, Rejection> {
    let change =
        |(name, value): (String, String)| (name, if value.is_empty() { Change::Delete } else { Change::Set(value) });
    let changes = overrides(configs).into_iter().map(change).collect();
    let alter = AlterConfigs { origin: cluster.origin(), topic: "t".into(), changes, replaces };
    cluster.apply(Command::AlterConfigs(alter))
}

fn finish_purge(cluster: &mut Cluster, topic: TopicId, ended_below: u64) {
    let command = TieringCommand::FinishPurge { topic, ended_below: Index(ended_below) };
    assert_eq!(cluster.apply(Command::Tiering(command)), Ok(Applied::Tiering));
}

/// Asserts that the image survives a snapshot, and that its private state of tiered storage prints these words.
#[track_caller]
fn assert_state(cluster: &Cluster, words: &[&str]) {
    assert_eq!(Image::decode(cluster.image.encode(), LEVEL).as_ref(), Ok(&cluster.image));
    let text = format!("{:?}", cluster.image);
    let state = &text[text.find("TieringState").unwrap()..text.find(" names: ").unwrap()];
    assert!(words.iter().all(|words| state.contains(words)), "{state}");
}

#[test]
fn enabling_again_starts_a_generation_above_the_purge() {
    let mut cluster = at_level(LEVEL);
    let id = create(&mut cluster, "t", ENABLE).unwrap();
    alter(&mut cluster, "remote.storage.enable=TRUE retention.ms=5", false).unwrap();
    assert_state(&cluster, &["generation: Some(i2), ended_below: i0", "purges: {}"]);
    alter(&mut cluster, DISABLE, false).unwrap();
    assert_state(&cluster, &["generation: None, ended_below: i4", r#""t", ended_below: i4"#]);
    alter(&mut cluster, ENABLE, false).unwrap();
    assert_state(&cluster, &["generation: Some(i5), ended_below: i4", r#""t", ended_below: i4"#]);

    cluster.delete(name("t")).unwrap();
    finish_purge(&mut cluster, id, 4);
    assert_state(&cluster, &["topics: {}", r#""t", ended_below: i6"#]);
    finish_purge(&mut cluster, id, 6);
    finish_purge(&mut cluster, id, 6);
    assert_state(&cluster, &["topics: {}, purges: {}"]);
}

#[test]
fn first_marker_stays_and_plain_topics_leave_no_purge() {
    let mut cluster = at_level(LEVEL);
    for marker in [0, 8] {
        cluster.apply(Command::Tiering(TieringCommand::RecordMarker(marker))).unwrap();
    }
    create(&mut cluster, "t", "").unwrap();
    cluster.delete(name("t")).unwrap();
    assert_state(&cluster, &["marker: Some(0),", "topics: {}, purges: {}"]);
}

#[test]
fn every_way_of_disabling_needs_consent() {
    for (configs, replaces) in [("remote.storage.enable=false", false), ("remote.storage.enable=", false), ("", true)] {
        let mut cluster = at_level(LEVEL);
        create(&mut cluster, "t", ENABLE).unwrap();
        assert_rejected(alter(&mut cluster, configs, replaces), InvalidConfig, "remote.log.delete.on.disable=true");
        assert_state(&cluster, &["generation: Some(i2)", "purges: {}"]);
        alter(&mut cluster, &format!("{configs} remote.log.delete.on.disable=true"), replaces).unwrap();
        assert_state(&cluster, &["generation: None"]);
    }
}

#[test]
fn contradicting_configs_are_refused_only_on_tiered_topics() {
    let cases = [
        ("cleanup.policy=delete,compact", "cannot be compacted"),
        ("retention.ms=5 local.retention.ms=6", "more than retention.ms"),
        ("retention.ms=5 local.retention.ms=-1", "unlimited"),
        ("retention.bytes=0 local.retention.bytes=1", "more than retention.bytes"),
        ("retention.ms=-1 local.retention.ms=6 remote.log.copy.disable=true", "stops local deletion"),
    ];
    for (configs, words) in cases {
        let mut cluster = at_level(LEVEL);
        assert_rejected(create(&mut cluster, "t", &format!("{ENABLE} {configs}")), InvalidConfig, words);
        create(&mut cluster, "t", configs).unwrap();
        assert_rejected(alter(&mut cluster, ENABLE, false), InvalidConfig, words);
    }
    let accepted = [
        "retention.ms=5 local.retention.ms=5 remote.log.copy.disable=true",
        "retention.ms=5 local.retention.ms=-2 remote.log.copy.disable=true",
        "retention.ms=-1 local.retention.ms=-1 retention.bytes=-7 local.retention.bytes=9",
    ];
    for configs in accepted {
        create(&mut at_level(LEVEL), "t", &format!("{ENABLE} {configs}")).unwrap();
    }
}

#[test]
fn default_of_a_broker_does_not_compact_a_tiered_topic() {
    let broker = overrides("cleanup.policy=compact,delete");
    assert!(TopicConfig::of(&Overrides::new(), &broker).compacts);
    assert!(!TopicConfig::of(&overrides(ENABLE), &broker).compacts);
}

#[test]
fn older_level_keeps_its_results() {
    let mut cluster = at_level(OLDER);
    // The message is part of the digest, so it is that of release 0.3.0.
    let message = "Invalid value true for configuration remote.storage.enable: tidelog does not support this feature, \
                   so the value must be false";
    assert_eq!(create(&mut cluster, "t", ENABLE), Err(Rejection::new(InvalidConfig, message)));
    create(&mut cluster, "t", DISABLE).unwrap();
    assert_eq!(alter(&mut cluster, ENABLE, false), Err(Rejection::new(InvalidConfig, message)));
    assert_rejected(cluster.apply(Command::Tiering(TieringCommand::RecordMarker(1))), UnsupportedVersion, "level 13");
    assert_eq!(Image::decode(cluster.image.encode(), OLDER), Ok(cluster.image));
}

/// Parses the paragraphs of a golden file.
fn samples(golden: &str) -> Vec<Bytes> {
    let digits = |paragraph: &str| paragraph.lines().filter(|line| !line.starts_with('#')).collect::<String>();
    golden.split("\n\n").map(|paragraph| unhex(&digits(paragraph)).into()).collect()
}

#[test]
fn commands_of_version_10_and_snapshot_of_version_9_are_written_and_read() {
    let commands = samples(include_str!("../golden/controller_commands_v10.hex"));
    let expected = [
        TieringCommand::RecordMarker(7),
        TieringCommand::FinishPurge { topic: TopicId([9; 16]), ended_below: Index(4) },
    ];
    assert_eq!(commands, expected.map(|command| Command::Tiering(command).encode()));
    let mut cluster = at_level(LEVEL);
    for bytes in commands {
        assert_eq!(Command::decode(bytes.clone(), OLDER), Err(CommandError::Version(10)));
        cluster.apply(Command::decode(bytes, LEVEL).unwrap()).unwrap();
    }
    create(&mut cluster, "t", ENABLE).unwrap();
    alter(&mut cluster, DISABLE, false).unwrap();
    alter(&mut cluster, ENABLE, false).unwrap();
    create(&mut cluster, "deleted", ENABLE).unwrap();
    cluster.delete(name("deleted")).unwrap();

    let snapshot = samples(include_str!("../golden/controller_snapshot_v9.hex")).remove(0);
    assert_eq!(format!("{:x}", cluster.image.encode()), format!("{snapshot:x}"));
    assert_eq!(Image::decode(snapshot.clone(), LEVEL), Ok(cluster.image));
    assert_eq!(Image::decode(snapshot, OLDER), Err(SnapshotError::Version(9)));
}

#[test]
fn copy_lag_must_not_exceed_the_local_retention() {
    let mut cluster = at_level(FeatureLevel::NEWEST);
    create(&mut cluster, "t", &format!("{ENABLE} local.retention.ms=100 remote.copy.lag.ms=100")).unwrap();
    for configs in ["remote.copy.lag.ms=101", "local.retention.bytes=-2 retention.bytes=5 remote.copy.lag.bytes=6"] {
        let rejection = alter(&mut cluster, configs, false).unwrap_err();
        assert!(rejection.message.contains("must not be more than local.retention."), "{rejection:?}");
    }
    alter(&mut cluster, "remote.copy.lag.ms=101 local.retention.ms=-1", false).unwrap();
}

/// The error is part of the image's digest, so it must be that of the older brokers in a mixed cluster.
#[test]
fn command_with_a_config_of_kafka_4_4_is_rejected_as_unknown_below_its_level() {
    let mut cluster = at_level(LEVEL);
    let unknown = "Unknown topic config name: remote.copy.lag.ms";
    assert_eq!(create(&mut cluster, "t", "remote.copy.lag.ms=0").unwrap_err().message, unknown);
    create(&mut cluster, "t", "").unwrap();
    for change in [Change::Set("0".into()), Change::Append("0".into())] {
        let changes = [("remote.copy.lag.ms".to_owned(), change)].into();
        let alter = AlterConfigs { origin: cluster.origin(), topic: "t".into(), changes, replaces: false };
        assert_eq!(cluster.apply(Command::AlterConfigs(alter)).unwrap_err().message, unknown);
    }
}
