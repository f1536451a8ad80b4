//! Invalid heartbeats get Kafka's error codes and change nothing.

use super::*;

type Change = fn(&mut ConsumerGroupHeartbeatRequest);

#[test]
fn invalid_join_leaves_the_group_as_it_is() {
    use ErrorCode::{InvalidRegularExpression, InvalidRequest};
    let fixture = &mut start(1, |_| {});
    dynamic_pair(fixture);
    let before = (described(fixture), fixture.replica(fixture.node).applied);
    let changes: [(Change, ErrorCode); 15] = [
        (|it| it.group_id = " ".into(), InvalidRequest),
        (|it| it.group_id = "g".repeat(2_000), ErrorCode::InvalidGroupId),
        (|it| it.member_id = "m".repeat(5_000), InvalidRequest),
        (|it| it.instance_id = Some(String::new()), InvalidRequest),
        (|it| it.rack_id = Some(String::new()), InvalidRequest),
        (|it| it.rebalance_timeout_ms = -1, InvalidRequest),
        (|it| it.topic_partitions = None, InvalidRequest),
        (|it| it.subscribed_topic_names = None, InvalidRequest),
        (|it| it.member_epoch = -2, InvalidRequest),
        (|it| it.member_epoch = -3, InvalidRequest),
        (|it| it.member_epoch = -1, ErrorCode::UnknownMemberId),
        (|it| it.server_assignor = Some("sticky".into()), ErrorCode::UnsupportedAssignor),
        (|it| it.subscribed_topic_regex = Some("a".repeat(20_000)), InvalidRegularExpression),
        (|it| it.subscribed_topic_names = Some(vec!["n".repeat(2 << 20)]), ErrorCode::GroupMaxSizeReached),
        (|it| it.subscribed_topic_names = Some(vec!["n".repeat(17 << 20)]), ErrorCode::GroupMaxSizeReached),
    ];
    for (nth, (change, expected)) in changes.into_iter().enumerate() {
        assert_eq!(Consumer::new("x").error(fixture, change), expected, "change {nth}");
    }
    let classes = ["[", "[]", "[a-", "[z-a]", r"[a-\d]", "[[:none:]]", r"\p{Alpha}", r"\p{L", r"\p"];
    let others = ["a)|(b", "(?=a)", "(?<=a)b>", "(?P<>a)", r"(a)\1", "((a{99}){99}){99}", "a\\", r"\x{", r"\xé"];
    for pattern in classes.into_iter().chain(others) {
        let error = Consumer::new("x").error(fixture, |it| it.subscribed_topic_regex = Some(pattern.into()));
        assert_eq!(error, InvalidRegularExpression, "{pattern}");
    }
    assert_eq!((described(fixture), fixture.replica(fixture.node).applied), before);
}

#[test]
fn rejected_heartbeat_creates_no_group() {
    let fixture = &mut start(1, |_| {});
    assert_eq!(Consumer::new("a").error(fixture, |it| it.member_epoch = 1), ErrorCode::GroupIdNotFound);
    let error = Consumer::new("a").error(fixture, |it| it.subscribed_topic_regex = Some("[".into()));
    assert_eq!((error, listed(fixture)), (ErrorCode::InvalidRegularExpression, String::new()));
}

#[test]
fn full_group_admits_only_the_successor_of_a_static_member() {
    let fixture = &mut start(1, |cluster| cluster.settings.group_protocols.consumer.members.size_max = 2);
    let (mut a, _) = pair(fixture, Consumer::of_instance("a", "i"), Consumer::new("b"));
    assert_eq!(Consumer::new("c").error(fixture, |_| {}), ErrorCode::GroupMaxSizeReached);
    assert!(fixture.cluster.has_note("group.consumer.max.size"));
    a.leave(fixture, -2);
    assert_eq!(Consumer::of_instance("c", "i").beat(fixture), "3: t0");
}
