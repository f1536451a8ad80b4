//! Snapshots and commands of the controller that are well formed, and that a broker refuses all the same: no log that it could follow gives them.

use prost::Message as _;
use tidelog_broker::controller::command::{AlterConfigs, Change, Command, CommandError, RaiseLevel};
use tidelog_broker::controller::image::Image;
use tidelog_broker::controller::snapshot::SnapshotError;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::limits::TOPIC_PARTITIONS_MAX;

use crate::support::controller::{Cluster, origin};

/// Several levels write the same version of a snapshot: the level alone tells an older broker that it cannot follow.
#[test]
fn a_snapshot_of_a_level_that_a_broker_does_not_know_is_refused() {
    let mut cluster = Cluster::new(1);
    for level in 1..=FeatureLevel::NEWEST.0 {
        let raise = RaiseLevel { origin: cluster.origin(), level: FeatureLevel(level) };
        cluster.apply(Command::RaiseLevel(raise)).unwrap();
        let known = |newest| Image::decode(cluster.image.encode(), FeatureLevel(newest)).is_ok();
        assert_eq!((known(level - 1), known(level)), (false, true), "level {level}");
    }
}

/// The topics of a snapshot, as far as they are changed here; the rest is carried along unread.
#[derive(Clone, PartialEq, prost::Message)]
struct Topics {
    #[prost(message, repeated, tag = "6")]
    topics: Vec<Topic>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Topic {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(uint64, tag = "4")]
    created_index: u64,
    #[prost(bytes = "vec", tag = "5")]
    origin: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "6")]
    partitions: Vec<Vec<u8>>,
}

/// Reads the snapshot of one broker with one topic, which was changed so.
fn read_with(change: impl FnOnce(&mut Topic)) -> Result<(), SnapshotError> {
    let (mut with, mut without) = (Cluster::new(1), Cluster::new(1));
    with.create("t", 1, 1).expect("created");
    without.image.pass(with.image.applied());
    let mut topics = Topics::decode(with.image.encode()).expect("a snapshot");
    change(&mut topics.topics[0]);
    let bytes = [without.image.encode().to_vec(), topics.encode_to_vec()].concat();
    Image::decode(bytes.into(), FeatureLevel::NEWEST).map(drop)
}

#[test]
fn no_topic_is_older_than_the_log() {
    assert_eq!(read_with(|_| {}), Ok(()));
    // Its id ends with that index.
    assert_eq!(read_with(|topic| (topic.created_index, topic.id[15]) = (0, 0)), Err(SnapshotError::Field("topic id")));
}

#[test]
fn a_topic_has_only_so_many_partitions() {
    let most = TOPIC_PARTITIONS_MAX as usize;
    let copied = |count| read_with(|topic| topic.partitions = vec![topic.partitions[0].clone(); count]);
    assert_eq!(copied(most + 1), Err(SnapshotError::Field("partitions")));
    assert_eq!(copied(most), Err(SnapshotError::Field("group")), "all that is wrong is that they share one");
}

/// Protobuf passes over what it does not know; a replica that did would become another than the rest.
#[test]
fn what_says_more_than_a_broker_knows_is_refused() {
    let newest = FeatureLevel::NEWEST;
    let raise = |level| Command::RaiseLevel(RaiseLevel { origin: origin(1), level }).encode();
    let (image, field) = (Cluster::new(1).image.encode(), [0xf8, 0x07, 1]);
    assert!(Command::decode(raise(newest), newest).is_ok());
    assert!(Command::decode(raise(FeatureLevel(newest.0 + 1)), newest).is_err());
    assert!(Command::decode([&raise(newest)[..], &field].concat().into(), newest).is_err());
    assert!(Image::decode([&image[..], &field].concat().into(), newest).is_err());
    assert_eq!(Image::decode(image.slice(2..), newest), Err(SnapshotError::Version(0)), "it names no version");
    // A value that is set becomes one that is deleted: the operation stands before its tag and length.
    let changes = [("a".into(), Change::Set("#".into()))].into();
    let alter = AlterConfigs { origin: origin(1), topic: "t".into(), changes, replaces: false };
    let mut bytes = Command::AlterConfigs(alter).encode().to_vec();
    let at = bytes.windows(4).position(|word| word == [1, 18, 1, b'#']).expect("it holds its change");
    bytes[at] = 2;
    assert_eq!(Command::decode(bytes.into(), newest), Err(CommandError::Field("change of a config")));
}
