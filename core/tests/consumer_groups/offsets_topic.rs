//! The configs and the disk usage of `__consumer_offsets`.

use tidelog_protocol::id::FileKind;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use super::support::{GroupFixture, OFFSETS, commit, error};

fn set(fixture: &mut GroupFixture, conn: u64, change: (&str, Option<&str>)) -> Result<(), (ErrorCode, String)> {
    let conn = fixture.cluster.open(fixture.node, 1_000 + conn);
    fixture.cluster.set_config((fixture.node, conn), (2, OFFSETS), change)
}

#[test]
fn configs_can_be_altered_but_the_topic_stays_compacted() {
    let mut fixture = GroupFixture::alone();
    assert_eq!(set(&mut fixture, 1, ("segment.bytes", Some("2000000"))), Ok(()));
    assert_eq!(set(&mut fixture, 2, ("cleanup.policy", None)), Ok(()));
    for (conn, policy) in (3..).zip(["delete", "compact,delete", ""]) {
        let refused = set(&mut fixture, conn, ("cleanup.policy", Some(policy)));
        assert!(matches!(&refused, Err((ErrorCode::InvalidConfig, why)) if why.contains("compact")), "{refused:?}");
    }
    let image = fixture.cluster.nodes[&fixture.node].broker.inspect().image().expect("the broker is running");
    let configs = &image.topic_named(OFFSETS).expect("the topic exists").configs;
    assert_eq!([&configs["cleanup.policy"], &configs["segment.bytes"]], ["compact", "2000000"]);
}

#[test]
fn altering_it_below_the_feature_level_names_the_upgrade() {
    let mut fixture = GroupFixture::new(1, |cluster| {
        cluster.newest = [(tidelog_protocol::id::NodeId(1), FeatureLevel::RETENTION)].into()
    });
    let refused = set(&mut fixture, 1, ("segment.bytes", Some("2000000")));
    assert!(refused.is_err_and(|(_, why)| why.contains("tidelog cluster upgrade")));
}

#[test]
fn replaced_offsets_free_their_space_without_a_full_segment_or_the_periodic_check() {
    let mut fixture = GroupFixture::new(1, |cluster| {
        cluster.settings.retention_look_every = Duration::from_secs(3_600);
        cluster.settings.compaction_bytes = 1 << 20;
    });
    let mut request = commit("g", &[("t", 0, 1), ("t", 1, 1), ("u", 0, 1), ("u", 1, 1)]);
    let partitions = request.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    partitions.for_each(|partition| partition.committed_metadata = Some("m".repeat(4_000)));
    // Three megabytes in all.
    for _ in 0..200 {
        assert_eq!(error(&fixture.ask(8, request.clone())), ErrorCode::None);
        fixture.pass(20);
    }
    fixture.pass(1_000);
    let files = &fixture.cluster.nodes[&fixture.node].disk.files;
    let used: usize = files.iter().filter(|(file, _)| file.kind() == FileKind::Segment).map(|(_, it)| it.len()).sum();
    assert!(used < 700_000, "the segments take {used} bytes");
    assert_eq!(fixture.stands("g").len(), 4);
}
