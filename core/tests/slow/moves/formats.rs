//! The formats of feature levels 9 and later stay readable. Add files for a new version instead of changing these.

use bytes::Bytes;
use tidelog_broker::controller::command::{Command, CommandError, CreateTopic};
use tidelog_broker::controller::image::{Controller, Image};
use tidelog_broker::controller::moves::Cause;
use tidelog_broker::controller::snapshot::SnapshotError;
use tidelog_broker::formation::{Message, NoRecord, Record, Role, Written};
use tidelog_broker::object_store::StoreHealth;
use tidelog_broker::peer_protocol::{BadEnvelope, Envelope};
use tidelog_protocol::id::{DirectoryId, NodeId, Offset, RaftGroupId, ReplicaId, Term};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use crate::support::codec::unhex;
use crate::support::controller::{CLUSTER, Cluster, assigned, register};

const OLDER: FeatureLevel = FeatureLevel::BULK_FILES;

/// Parses the paragraphs of a golden file.
fn samples(golden: &str) -> Vec<Bytes> {
    let digits = |paragraph: &str| paragraph.lines().filter(|line| !line.starts_with('#')).collect::<String>();
    golden.split("\n\n").map(|paragraph| unhex(&digits(paragraph)).into()).collect()
}

fn founders(level: FeatureLevel) -> Cluster {
    let founder = |id: u8| {
        let directory = DirectoryId([id; 16]);
        (NodeId(id.into()), Controller { replica: ReplicaId(id.into()), directory, voter: true, renewed: 0 })
    };
    let mut cluster = Cluster::new(0);
    cluster.image = Image::new(CLUSTER).with_initial_members(level, [1, 2, 3].map(founder));
    for node in 1..=3 {
        cluster.apply(Command::RegisterBroker(register(node))).unwrap();
    }
    cluster
}

/// Applies the golden commands to three founders with the topic `t`.
fn image_after_the_commands() -> Image {
    let mut cluster = founders(FeatureLevel::SCALING);
    let assignment = assigned(&[(0, &[1, 2]), (1, &[1, 2]), (2, &[2, 3])]);
    let create = CreateTopic { assignment, ..cluster.topic("t", -1, -1) };
    cluster.apply_create(create).unwrap();
    for bytes in samples(include_str!("../../golden/controller_commands_v7.hex")) {
        assert_eq!(Command::decode(bytes.clone(), OLDER), Err(CommandError::Version(7)));
        let command = Command::decode(bytes.clone(), FeatureLevel::SCALING).unwrap();
        assert_eq!(command.encode(), bytes);
        cluster.apply(command).unwrap();
    }
    cluster.image
}

#[test]
fn commands_of_version_7_keep_their_meaning() {
    let image = image_after_the_commands();
    let members = image.controllers().iter().map(|(node, member)| (node.0, member.voter, image.is_draining(*node)));
    assert_eq!(members.collect::<Vec<_>>(), [(1, true, false), (2, true, false), (3, true, true)]);
    let partitions = image.topic_named("t").unwrap().partitions.iter().map(|partition| {
        let listed: Vec<_> = image.listed_replicas(partition).map(|(node, replica)| (node.0, replica.0)).collect();
        (listed, image.move_of(partition.group).map(|running| running.cause), image.is_pinned(partition.group))
    });
    let expected = [
        (vec![(2, 2)], None, true),
        (vec![(2, 3), (1, 1)], Some(Cause::Recovery), false),
        (vec![(2, 1), (3, 2), (1, 3)], Some(Cause::Operator), true),
    ];
    assert_eq!(partitions.collect::<Vec<_>>(), expected);
}

#[test]
fn snapshot_of_version_6_is_written_and_read() {
    let golden = samples(include_str!("../../golden/controller_snapshot_v6.hex")).remove(0);
    let image = image_after_the_commands();
    assert_eq!(format!("{:x}", image.encode()), format!("{golden:x}"));
    assert_eq!(Image::decode(golden.clone(), FeatureLevel::SCALING), Ok(image));
    assert_eq!(Image::decode(golden, OLDER), Err(SnapshotError::Version(6)));
}

#[test]
fn formation_record_of_version_11_is_read() {
    let golden = samples(include_str!("../../golden/formation_member_v11.hex")).remove(0);
    assert_eq!(Written::decode(&golden, OLDER), Err(NoRecord::Version(11)));
    let written = Written::decode(&golden, FeatureLevel::SCALING).unwrap();
    assert_eq!((written.opened, written.number, written.level), (2, 3, FeatureLevel::SCALING));
    let Record::Charter(bootstrap, role) = written.record else { panic!("the node is a member") };
    assert_eq!((bootstrap.cluster, bootstrap.level, role), (CLUSTER, OLDER, Role::Member(ReplicaId(5))));
}

#[test]
fn command_of_version_11_and_snapshot_of_version_10_are_written_and_read() {
    let bytes = samples(include_str!("../../golden/controller_commands_v11.hex")).remove(0);
    assert_eq!(Command::decode(bytes.clone(), FeatureLevel::TIERED_STORAGE), Err(CommandError::Version(11)));
    let command = Command::decode(bytes.clone(), FeatureLevel::LINKS).unwrap();
    assert_eq!(command.encode(), bytes);
    let mut cluster = founders(FeatureLevel::LINKS);
    cluster.apply(command).unwrap();
    let create = cluster.topic("t", 3, 2);
    cluster.apply_create(create).unwrap();
    let partitions = &cluster.image.topic_named("t").unwrap().partitions;
    assert!(partitions.iter().all(|partition| partition.replicas.iter().any(|(node, _)| *node == NodeId(1))));

    let golden = samples(include_str!("../../golden/controller_snapshot_v10.hex")).remove(0);
    assert_eq!(format!("{:x}", cluster.image.encode()), format!("{golden:x}"));
    assert_eq!(Image::decode(golden.clone(), FeatureLevel::LINKS), Ok(cluster.image));
    assert_eq!(Image::decode(golden, FeatureLevel::TIERED_STORAGE), Err(SnapshotError::Version(10)));
}

#[test]
fn commands_of_version_12_and_snapshot_of_version_11_are_written_and_read() {
    let level = FeatureLevel::STORE_COUNTER;
    let mut cluster = founders(level);
    for bytes in samples(include_str!("../../golden/controller_commands_v12.hex")) {
        assert_eq!(Command::decode(bytes.clone(), FeatureLevel::LINKS), Err(CommandError::Version(12)));
        let command = Command::decode(bytes.clone(), level).unwrap();
        assert_eq!(command.encode(), bytes);
        cluster.apply(command).unwrap();
    }
    // The fields are private.
    let state = "number: 1, tickets: {1: 7, 10: 8}, has_uploads: true, takeover: Some(Takeover { accepts_loss: true })";
    assert!(format!("{:?}", cluster.image).contains(state), "{:?}", cluster.image);

    let golden = samples(include_str!("../../golden/controller_snapshot_v11.hex")).remove(0);
    assert_eq!(format!("{:x}", cluster.image.encode()), format!("{golden:x}"));
    assert_eq!(Image::decode(golden.clone(), level), Ok(cluster.image));
    assert_eq!(Image::decode(golden, FeatureLevel::LINKS), Err(SnapshotError::Version(11)));
}

#[test]
fn envelopes_of_version_18_are_written_and_read() {
    let decode = |frame: Bytes| {
        let envelope = Envelope::decode(frame.clone(), FeatureLevel::PREVIOUS_RELEASE).unwrap();
        assert_eq!(envelope.encode().concat()[4..], frame);
        envelope
    };
    let envelopes: Vec<_> = samples(include_str!("../../golden/envelopes_v18.hex")).into_iter().map(decode).collect();
    let [dead_letters, moves, wanted, apply, refused, removed, store_error, relay, outdated_store] = &envelopes[..]
    else {
        panic!("the file has {} envelopes", envelopes.len());
    };
    // Most fields are private.
    let has = |envelope: &Envelope, fields: &[&str]| {
        let text = format!("{envelope:?}");
        assert!(fields.iter().all(|field| text.contains(field)), "{fields:?}: {text}");
    };
    has(dead_letters, &["call: (2, 9), batch: b\"batch\"", "Err(MESSAGE_TOO_LARGE)"]);
    assert_eq!(moves.status.as_ref().unwrap().deleted_below, [(RaftGroupId(20), Offset(99))]);
    has(moves, &["BrokerDown", "remaining_bytes: 1000", "bytes: 500", "is_stopped: true", "used_bytes: 8000"]);

    let directory = DirectoryId([4; 16]);
    let other = DirectoryId([1; 16]);
    assert_eq!(wanted.formation, Some(Message::ApplicationWanted { directory }));
    assert!(matches!(apply.formation, Some(Message::Apply { cluster: CLUSTER, .. })));
    assert_eq!(refused.formation, Some(Message::Refused { directory, refused: other, reason: "why".into() }));
    assert_eq!(removed.formation, Some(Message::Removed { directory, removed: other }));

    let store = &store_error.status.as_ref().unwrap().store;
    assert_eq!(store.health, StoreHealth::MarkerMissing);
    assert_eq!(store.last_error, Some((Duration::from_secs(2), "why".into())));
    has(outdated_store, &["health: Outdated, last_error: None, verdict: Behind, audit: Lacking"]);

    let [one, two, three, four] = [1, 2, 3, 4].map(NodeId);
    let group = RaftGroupId(20);
    has(relay, &[&format!("silent: [{four:?}]"), &format!("route: {:?}", Some((three, two)))]);
    has(relay, &[&format!("node: {three:?}, leading: {:?}, out_of_sync: {:?}", [(group, Term(2))], [(group, one)])]);
}

#[test]
fn commands_of_version_13_and_snapshot_of_version_12_are_written_and_read() {
    let level = FeatureLevel::LAST_COPY;
    let mut cluster = founders(level);
    for bytes in samples(include_str!("../../golden/controller_commands_v13.hex")) {
        assert_eq!(Command::decode(bytes.clone(), FeatureLevel::DEAD_LETTERS), Err(CommandError::Version(13)));
        let command = Command::decode(bytes.clone(), level).unwrap();
        assert_eq!(command.encode(), bytes);
        cluster.apply(command).unwrap();
    }
    let mut create = cluster.topic("t", 1, -1);
    create.defaults.replication_factor = 5;
    cluster.apply_create(create).unwrap();
    // The fields are private.
    let text = format!("{:?}", cluster.image);
    assert!(text.contains(r#"values: Some({"retention.ms": "-1"})"#), "{text}");
    assert!(text.contains(&format!("wanted_factors: {{{:?}: 5}}", RaftGroupId(7 << 20))), "{text}");

    let golden = samples(include_str!("../../golden/controller_snapshot_v12.hex")).remove(0);
    assert_eq!(format!("{:x}", cluster.image.encode()), format!("{golden:x}"));
    assert_eq!(Image::decode(golden.clone(), level), Ok(cluster.image));
    assert_eq!(Image::decode(golden, FeatureLevel::DEAD_LETTERS), Err(SnapshotError::Version(12)));
}

#[test]
fn envelope_of_version_19_is_written_and_read() {
    let frame = samples(include_str!("../../golden/envelopes_v19.hex")).remove(0);
    assert_eq!(Envelope::decode(frame.clone(), FeatureLevel::DEAD_LETTERS), Err(BadEnvelope::Version(19)));
    let envelope = Envelope::decode(frame.clone(), FeatureLevel::LAST_COPY).unwrap();
    assert_eq!(envelope.encode().concat()[4..], frame);
    let text = format!("{envelope:?}");
    assert!(text.contains("Data { id: 7, bytes: b\"batch\" }"), "{text}");
}
