//! As its memory for replicated state fills, a coordinator refuses new groups, and then new members and offsets.

use tidelog_broker::broker::set_state_bytes;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::ConsumerGroupHeartbeatRequest;

use super::support::{GroupFixture, commit, commit_as, delete, error, heartbeat, join};
use crate::support::requests::{body_of, error_of};

const REFUSED: ErrorCode = ErrorCode::CoordinatorNotAvailable;

fn used_bytes(fixture: &mut GroupFixture) -> u64 {
    fixture.pass(100);
    fixture.cluster.metrics(fixture.node).state_bytes
}

fn set_limit(fixture: &mut GroupFixture, bytes: u64) {
    set_state_bytes(&mut fixture.cluster.nodes.get_mut(&fixture.node).expect("the broker is running").broker, bytes);
}

fn join_with_consumer_protocol(fixture: &mut GroupFixture, group: &str) -> ErrorCode {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    error_of(body_of!(ConsumerGroupHeartbeat, fixture.ask(1, request)).error_code)
}

#[test]
fn member_counts_while_it_waits_to_join() {
    const METADATA_BYTES: usize = 100_000;
    let mut fixture = GroupFixture::alone();
    fixture.member(join("g"));
    let before = used_bytes(&mut fixture);
    let mut request = join("g");
    request.protocols[0].metadata = vec![0; METADATA_BYTES].into();
    fixture.send(3, request);
    assert!(used_bytes(&mut fixture) >= before + METADATA_BYTES as u64);
}

#[test]
fn new_groups_are_refused_before_new_members_and_offsets() {
    let mut fixture = GroupFixture::alone();
    for group in 0..30 {
        assert_eq!(error(&fixture.ask(8, commit(&format!("g{group}"), &[("t", 0, 1)]))), ErrorCode::None);
    }
    let used = used_bytes(&mut fixture);
    set_limit(&mut fixture, used + used / 16);
    assert_eq!(fixture.told(8, commit("new", &[("t", 0, 1)])), REFUSED);
    assert_eq!(fixture.told(3, join("new")), REFUSED);
    assert_eq!(join_with_consumer_protocol(&mut fixture, "new"), REFUSED);
    let member = fixture.member(join("g0"));
    assert_eq!(error(&fixture.ask(8, commit_as("g0", &member, &[("t", 1, 1)]))), ErrorCode::None);

    set_limit(&mut fixture, used);
    assert_eq!(fixture.told(3, join("g1")), REFUSED);
    assert_eq!(join_with_consumer_protocol(&mut fixture, "g1"), REFUSED);
    assert_eq!(fixture.told(8, commit_as("g0", &member, &[("u", 0, 1)])), REFUSED);
    assert_eq!(fixture.told(3, heartbeat("g0", &member)), ErrorCode::None);
    assert_eq!(error(&fixture.ask(8, commit_as("g0", &member, &[("t", 0, 2)]))), ErrorCode::None);
    assert_eq!(fixture.stands("g0"), ["t/0@2", "t/1@1"]);

    for group in 1..20 {
        assert_eq!(error(&fixture.ask(2, delete(&[&format!("g{group}")]))), ErrorCode::None);
    }
    assert!(used_bytes(&mut fixture) < used);
    assert_eq!(join_with_consumer_protocol(&mut fixture, "new"), ErrorCode::None);
}
