//! Assignments follow the subscriptions, the topics and the ACLs.

use tidelog_broker::effect::Input;
use tidelog_broker::security::{Identity, Login};
use tidelog_protocol::security::{ANONYMOUS, AclOperation, ResourceType};

use super::*;
use crate::support::requests::{body_of, delete_request};

fn pattern(pattern: &str) -> impl FnOnce(&mut ConsumerGroupHeartbeatRequest) {
    move |it| {
        it.subscribed_topic_names = Some(Vec::new());
        it.subscribed_topic_regex = Some(pattern.into());
    }
}

/// The partitions that a member has after a few heartbeats.
#[track_caller]
fn settled(fixture: &mut GroupFixture, member: &mut Consumer) -> String {
    member.beat(fixture);
    member.beat(fixture);
    member.beat(fixture).split_once(':').expect("the epoch comes first").1.trim().to_owned()
}

fn delete_topic(fixture: &mut GroupFixture, name: &str) {
    let request = delete_request(name);
    assert_eq!(body_of!(DeleteTopics, fixture.ask(5, request)).responses[0].error_code, 0);
}

#[test]
fn assignment_follows_created_grown_and_deleted_topics() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    assert_eq!(a.beat_with(fixture, |it| it.subscribed_topic_names = Some(vec!["v".into()])), "2:");
    fixture.create("other");
    assert_eq!(a.beat(fixture), "2:");
    fixture.create("v");
    assert_eq!(a.beat(fixture), "3: v0 v1");
    let topics = vec![CreatePartitionsTopic { name: "v".into(), count: 3, assignments: None }];
    fixture.ask(3, CreatePartitionsRequest { topics, timeout_ms: 5_000, validate_only: false });
    assert_eq!(a.beat(fixture), "4: v0 v1 v2");
    delete_topic(fixture, "v");
    fixture.create("v");
    assert_eq!([a.beat(fixture), a.beat(fixture)], ["4:", "5: v0 v1"]);
    assert_eq!(a.owned[0].topic_id, topic_id(fixture, "v"));
}

#[test]
fn unsubscribed_topic_is_revoked_before_the_next_assignment() {
    let fixture = &mut start(1, |cluster| {
        cluster.settings.group_protocols.consumer.members.assignment_interval_ms.default = 1_000
    });
    let mut a = Consumer::new("a");
    a.beat(fixture);
    assert_eq!(a.beat_with(fixture, |it| it.subscribed_topic_names = Some(vec!["u".into()])), "2:");
    fixture.pass(1_100);
    assert_eq!(a.beat(fixture), "3: u0 u1");
}

#[test]
fn members_choose_the_assignor() {
    let fixture = &mut start(1, |_| {});
    let both = |it: &mut ConsumerGroupHeartbeatRequest| {
        it.subscribed_topic_names = Some(vec!["t".into(), "u".into()]);
        it.server_assignor = Some("range".into());
    };
    let mut a = Consumer::new("a");
    let mut b = Consumer::new("b");
    a.beat_with(fixture, both);
    b.beat_with(fixture, both);
    assert_eq!([settled(fixture, &mut a), settled(fixture, &mut b)], ["t0 u0", "t1 u1"]);
    assert_eq!(described(fixture).assignor_name, "range");
}

#[test]
fn pattern_matches_whole_names_and_follows_the_topics() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    assert_eq!(a.beat_with(fixture, pattern(r"t|\Qv.\E\d")), "1:");
    assert_eq!(a.beat(fixture), "2: t0 t1");
    for name in ["tt", "v.1", "vx1"] {
        fixture.create(name);
    }
    assert_eq!(settled(fixture, &mut a), "t0 t1 v.10 v.11");
    delete_topic(fixture, "v.1");
    assert_eq!(settled(fixture, &mut a), "t0 t1");
    assert!(a.beat_with(fixture, pattern("[tu]")).ends_with("t0 t1"), "the member keeps what still matches");
    assert_eq!(settled(fixture, &mut a), "t0 t1 u0 u1");
    a.beat_with(fixture, pattern(""));
    assert_eq!(settled(fixture, &mut a), "");
}

#[test]
fn pattern_has_the_syntax_of_re2() {
    let fixture = &mut start(1, |_| {});
    fixture.create("V-1");
    let mut a = Consumer::new("a");
    let (t, v) = ("t0 t1", "V-10 V-11");
    for (text, expected) in [
        (r"V[\w-.]+", v),
        (r"[\d-t]", t),
        ("V[[:digit:]-_]+", v),
        ("[a-c-t]", t),
        ("V[+--]1", v),
        ("[[t]", t),
        ("[t&&~~]", t),
        ("[^]u]", t),
        ("t{1}|u{|u{,1}|u{ 1}", t),
        (r"t|\<u\>", t),
        (r"\126\055[\x30-\x{31}]", v),
        (r"\p{Lu}\pP\PL", v),
        (r"[^\p{^Latin}u]|\pZ", t),
        ("(?P<1>t)|(?P<1>x)|(?<y>y)", t),
    ] {
        a.beat_with(fixture, pattern(text));
        assert_eq!(settled(fixture, &mut a), expected, "{text}");
    }
}

#[test]
fn pattern_may_have_thousands_of_unnamed_groups() {
    let fixture = &mut start(1, |_| {});
    fixture.create("v.1");
    let mut a = Consumer::new("a");
    // The last class is the range from `(` to `/`, which contains the dot.
    let groups = format!(r"{}|\(|([](])|([[:alpha:](])[(-/](1)|(t)", "(a)".repeat(5_000));
    a.beat_with(fixture, pattern(&groups));
    assert_eq!(settled(fixture, &mut a), "t0 t1 v.10 v.11");
}

#[test]
fn heartbeat_stores_only_changed_details() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    a.beat_with(fixture, |it| it.rack_id = Some("east".into()));
    let applied = fixture.replica(fixture.node).applied;
    a.beat_with(fixture, |it| it.rack_id = Some("east".into()));
    assert_eq!(fixture.replica(fixture.node).applied, applied);
    assert_eq!(a.beat_with(fixture, |it| it.rack_id = Some("west".into())), "2: t0 t1");
    assert_eq!(described(fixture).members[0].rack_id.as_deref(), Some("west"));
}

#[test]
fn new_member_gets_its_named_topics_before_those_of_its_pattern() {
    let fixture = &mut start(1, |_| {});
    let mut a = Consumer::new("a");
    assert_eq!(a.beat_with(fixture, |it| it.subscribed_topic_regex = Some("u".into())), "2: t0 t1");
    assert_eq!(a.beat(fixture), "3: t0 t1 u0 u1");
}

#[test]
fn pattern_matches_only_the_topics_that_its_sender_may_describe() {
    let fixture = &mut start(1, |cluster| {
        cluster.settings.security.authorizer = true;
        cluster.settings.security.super_users.insert(ANONYMOUS.to_owned());
    });
    let allow = |fixture: &mut GroupFixture, resource: ResourceType, name: &str| {
        let acl = AclCreation {
            resource_type: resource.code(),
            resource_pattern_type: 3,
            resource_name: name.into(),
            principal: "User:tenant".into(),
            host: "*".into(),
            operation: AclOperation::Read.code(),
            permission_type: 3,
        };
        let response = fixture.ask(3, CreateAclsRequest { creations: vec![acl] });
        assert_eq!(body_of!(CreateAcls, response).results[0].error_code, 0);
    };
    let conn = fixture.cluster.open(fixture.node, 9_000);
    let identity = Identity::new("", "User:tenant", Login::External);
    fixture.cluster.inputs.push_back((fixture.node, Input::Identified { conn, identity }));
    let mut a = Consumer { conn: Some(conn), ..Consumer::new("a") };
    assert_eq!(a.error(fixture, pattern(".*")), ErrorCode::GroupAuthorizationFailed);
    allow(fixture, ResourceType::Group, "g");
    assert_eq!(a.error(fixture, |_| {}), ErrorCode::TopicAuthorizationFailed);
    allow(fixture, ResourceType::Topic, "u");
    a.beat_with(fixture, pattern(".*"));
    // Another member's rights do not count.
    Consumer::new("root").beat_with(fixture, |it| it.subscribed_topic_names = Some(Vec::new()));
    assert_eq!(settled(fixture, &mut a), "u0 u1");
    allow(fixture, ResourceType::Topic, "t");
    assert_eq!(settled(fixture, &mut a), "t0 t1 u0 u1");
}
