//! Groups and positions go when an operator deletes them, when their topic is gone, and when nobody came for them for long; and no others.

use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::requests::{body_of, delete_request};
use crate::support::test_cluster::TestCluster;

const RETENTION: u64 = 1_000;

/// Brokers believe their clocks soon, and look for what is old with every tick.
fn looks_often(cluster: &mut TestCluster) {
    cluster.settings.retention_look_every = Duration::from_millis(100);
    cluster.settings.groups.offsets_retention = Duration::from_millis(RETENTION);
    cluster.settings.groups.offsets_look_every = Duration::from_millis(TICK);
}

/// Groups with a member that reads `t`, and a position in `t` and in `u`: one of consumers, and one of another kind. Gives the members.
fn running(fixture: &mut GroupFixture) -> [String; 2] {
    ["consumer", "connect"].map(|kind| {
        let member = fixture.member(JoinGroupRequest { protocol_type: kind.into(), ..join(kind) });
        assert_eq!(fixture.told(8, commit_as(kind, &member, &[("t", 0, 1), ("u", 0, 2)])), ErrorCode::None);
        member
    })
}

/// The group is there for so many milliseconds from now, and no longer.
#[track_caller]
fn lasts(fixture: &mut GroupFixture, group: &str, millis: u64) {
    let positions = fixture.stands(group);
    fixture.pass(millis - TICK);
    assert_eq!((fixture.stands(group), &*fixture.described(group).group_state), (positions, "Empty"));
    fixture.pass(TICK);
    assert_eq!((fixture.stands(group), &*fixture.described(group).group_state), (vec![], "Dead"));
}

#[test]
fn each_group_that_is_to_be_deleted_has_its_own_answer() {
    let mut fixture = GroupFixture::alone();
    let [member, _] = running(&mut fixture);
    fixture.ask(2, leave("consumer", &member));
    // Old consumers that assign themselves commit under no name.
    fixture.ask(8, commit("", &[("t", 0, 1)]));
    let answer = body_of!(DeleteGroups, fixture.ask(2, delete(&["consumer", "connect", "", "none"])));
    let errors: Vec<_> = answer.results.iter().map(|one| one.error_code).collect();
    let expected = [ErrorCode::None, ErrorCode::NonEmptyGroup, ErrorCode::None, ErrorCode::GroupIdNotFound];
    assert_eq!(errors, expected.map(ErrorCode::code));
    assert_eq!(["consumer", "connect", ""].map(|it| fixture.described(it).group_state), ["Dead", "Stable", "Dead"]);
    assert_eq!(body_of!(DeleteGroups, fixture.ask(2, delete(&[]))).results, []);
}

#[test]
fn only_positions_that_are_named_and_that_no_member_may_read_are_deleted() {
    let mut fixture = GroupFixture::alone();
    let [consumer, worker] = running(&mut fixture);
    fixture.ask(8, commit_as("consumer", &consumer, &[("u", 1, 3)]));
    let request = delete_offsets("consumer", &[("t", 0), ("u", 0), ("u", 2), ("u", -1), ("none", 0)]);
    let answer = body_of!(OffsetDelete, fixture.ask(0, request));
    let errors: Vec<_> = answer.topics.iter().map(|topic| topic.partitions[0].error_code).collect();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(errors, [ErrorCode::GroupSubscribedToTopic.code(), 0, unknown, unknown, unknown]);
    assert_eq!(fixture.stands("consumer"), ["t/0@1", "u/1@3"]);
    for (group, expected) in
        [("connect", ErrorCode::NonEmptyGroup), ("", ErrorCode::InvalidGroupId), ("none", ErrorCode::GroupIdNotFound)]
    {
        assert_eq!(fixture.told(0, delete_offsets(group, &[("u", 0)])), expected);
    }
    fixture.ask(2, leave("connect", &worker));
    assert_eq!(fixture.told(0, delete_offsets("connect", &[("t", 0), ("u", 0)])), ErrorCode::None);
    assert_eq!((fixture.stands("connect"), &*fixture.described("connect").group_state), (vec![], "Empty"));
}

#[test]
fn a_deletion_takes_along_what_was_being_committed_when_it_came() {
    let mut fixture = GroupFixture::alone();
    fixture.ask(8, commit("g", &[("t", 0, 1)]));
    fixture.cluster.slow = |_| true;
    let conns = [fixture.send(8, commit("g", &[("t", 1, 2)])), fixture.send(2, delete(&["g"]))];
    fixture.cluster.release_disk_commands();
    assert_eq!(conns.map(|conn| error(&fixture.awaits(conn).0)), [ErrorCode::None; 2]);
    assert_eq!(fixture.described("g").group_state, "Dead");
}

#[test]
fn who_joins_a_group_that_is_being_deleted_is_told_to_ask_again_and_begins_a_new_one() {
    let mut fixture = GroupFixture::alone();
    let member = fixture.member(join("g"));
    fixture.ask(2, leave("g", &member));
    fixture.cluster.slow = |_| true;
    let conns = [fixture.send(2, delete(&["g"])), fixture.send(3, join("g"))];
    fixture.cluster.release_disk_commands();
    assert_eq!(conns.map(|conn| error(&fixture.awaits(conn).0)), [ErrorCode::None, ErrorCode::NotCoordinator]);
    assert_eq!(body_of!(JoinGroup, fixture.ask(3, join("g"))).generation_id, 1);
}

#[test]
fn a_position_without_members_lasts_for_the_retention_or_as_long_as_its_commit_says() {
    let mut fixture = GroupFixture::new(1, looks_often);
    for (retention_time_ms, expected) in [(-1, RETENTION), (0, TICK), (200, 200), (1_400, 1_400)] {
        fixture.ask(2, OffsetCommitRequest { retention_time_ms, ..commit("g", &[("t", 0, 1), ("t", 1, 1)]) });
        lasts(&mut fixture, "g", expected);
    }
    assert_eq!(fixture.counted().expired, 8);
}

#[test]
fn members_keep_the_positions_that_they_may_read_and_the_retention_begins_when_the_last_leaves() {
    let mut fixture = GroupFixture::new(1, looks_often);
    let [consumer, worker] = running(&mut fixture);
    fixture.ask(2, OffsetCommitRequest { retention_time_ms: 100, ..commit_as("connect", &worker, &[("t", 1, 3)]) });
    fixture.pass(RETENTION - TICK);
    assert_eq!(fixture.stands("consumer"), ["t/0@1", "u/0@2"]);
    fixture.pass(RETENTION);
    assert_eq!(fixture.stands("consumer"), ["t/0@1"]);
    assert_eq!(fixture.stands("connect"), ["t/0@1", "t/1@3", "u/0@2"]);
    fixture.ask(2, leave("consumer", &consumer));
    lasts(&mut fixture, "consumer", RETENTION);
}

#[test]
fn group_without_members_is_dropped_at_the_next_check_unless_it_has_an_offset() {
    let mut fixture = GroupFixture::new(1, looks_often);
    let member = fixture.member(join("g"));
    fixture.ask(2, leave("g", &member));
    lasts(&mut fixture, "g", TICK);
    let member = fixture.member(join("g"));
    fixture.ask(8, commit_as("g", &member, &[("t", 0, 1)]));
    fixture.ask(2, leave("g", &member));
    fixture.pass(RETENTION / 2);
    fixture.ask(8, commit("g", &[("t", 0, 1)]));
    lasts(&mut fixture, "g", RETENTION);
    assert_eq!(fixture.counted().expired, 1);
}

#[test]
fn offsets_of_a_deleted_topic_are_removed_without_waiting_for_the_next_check() {
    let mut fixture =
        GroupFixture::new(1, |cluster| cluster.settings.groups.offsets_look_every = Duration::from_secs(600));
    fixture.ask(8, commit("g", &[("t", 0, 1), ("u", 0, 2), ("u", 1, 3)]));
    fixture.ask(5, delete_request("u"));
    fixture.pass(TICK);
    assert_eq!(fixture.counted().expired, 2);
}

#[test]
fn after_a_leap_of_the_clock_nothing_is_old_but_positions_still_go_with_their_topic() {
    let mut fixture = GroupFixture::new(1, looks_often);
    let member = fixture.member(join("empty"));
    fixture.ask(8, commit_as("empty", &member, &[("t", 0, 1)]));
    fixture.ask(2, leave("empty", &member));
    fixture.ask(8, commit("g", &[("t", 0, 1), ("u", 0, 2)]));
    fixture.cluster.now.wall.0 += 24 * 60 * 60 * 1_000;
    fixture.ask(5, delete_request("u"));
    fixture.create("u");
    assert_eq!(fixture.stands("g"), ["t/0@1"], "a new topic under the old name is read from anew");
    fixture.pass(100);
    assert_eq!((fixture.stands("g"), fixture.counted().expired), (vec!["t/0@1".to_owned()], 1));
    assert_eq!(fixture.described("empty").group_state, "Empty");
}

#[test]
fn a_group_that_members_are_joining_is_neither_deleted_nor_forgotten() {
    let mut fixture = GroupFixture::new(1, |cluster| {
        looks_often(cluster);
        cluster.settings.groups.initial_delay = Some(Duration::from_millis(RETENTION * 3 / 2));
    });
    let member = fixture.member(join("back"));
    fixture.ask(2, leave("back", &member));
    let conns = ["back", "new"].map(|group| fixture.send(3, join(group)));
    for group in ["back", "new"] {
        assert_eq!(fixture.told(2, delete(&[group])), ErrorCode::NonEmptyGroup);
    }
    fixture.pass(RETENTION + TICK);
    assert_eq!(fixture.counted().states, [("PreparingRebalance", 1)].into(), "the one that was written still is");
    assert_eq!(conns.map(|conn| body_of!(JoinGroup, fixture.awaits(conn).0).generation_id), [3, 1]);
}

#[test]
fn a_deleted_group_leaves_a_tombstone_for_each_record_that_it_had() {
    let mut fixture = GroupFixture::alone();
    let member = fixture.member(join("joined"));
    fixture.ask(2, leave("joined", &member));
    let conn = fixture.cluster.open(fixture.node, 1_000);
    let end = |fixture: &mut GroupFixture| fixture.cluster.fetch(fixture.node, conn, OFFSETS, 0, 0).high_watermark;
    for (group, tombstones) in [("joined", 3), ("simple", 2)] {
        fixture.ask(8, commit(group, &[("t", 0, 1), ("t", 1, 1)]));
        let before = end(&mut fixture);
        assert_eq!(fixture.told(2, delete(&[group])), ErrorCode::None);
        assert_eq!(end(&mut fixture) - before, tombstones, "{group}");
    }
}

#[test]
fn a_consumer_that_restarts_finds_a_position_that_it_has_not_moved_for_long() {
    let mut fixture = GroupFixture::new(1, |cluster| {
        looks_often(cluster);
        cluster.settings.groups.initial_delay = Some(Duration::from_millis(100));
    });
    let member = fixture.member(join("g"));
    fixture.ask(8, commit_as("g", &member, &[("t", 0, 1)]));
    fixture.pass(2 * RETENTION);
    fixture.ask(2, leave("g", &member));
    fixture.pass(100);
    assert_eq!(fixture.stands("g"), ["t/0@1"], "the retention began when it left");
    fixture.ask(3, join("g"));
    assert_eq!(fixture.stands("g"), ["t/0@1"]);
}

#[test]
fn a_coordinator_that_has_not_heard_of_a_topic_keeps_the_positions_in_it() {
    fn hears_no_controller<const NODE: u32>(envelope: &mut Envelope) {
        if envelope.to == NodeId(NODE) {
            envelope.messages.retain(|message| message.group != RaftGroupId::CONTROLLER);
        }
    }
    let mut fixture =
        GroupFixture::new(3, |cluster| cluster.settings.groups.offsets_look_every = Duration::from_millis(TICK));
    let first = fixture.node;
    let mut others: Vec<NodeId> = (1..=3).map(NodeId).filter(|node| *node != first).collect();
    others.sort_by_key(|node| fixture.cluster.nodes[node].broker.status().groups[0].leading);
    let (behind, third) = (others[0], others[1]);
    let deaf = [hears_no_controller::<1>, hears_no_controller::<2>, hears_no_controller::<3>];
    fixture.cluster.spoils = deaf[behind.0 as usize - 1];
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![first.0 as i32] }];
    let topic = CreatableTopic {
        name: "new".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..Default::default()
    };
    fixture.ask(7, CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..Default::default() });
    // The third broker misses the commit, so the one that is behind coordinates next.
    fixture.cluster.cut_off.insert(third);
    assert_eq!(fixture.told(8, commit("g", &[("new", 0, 7)])), ErrorCode::None);
    fixture.cluster.cut_off = [first].into();
    fixture.node = behind;
    fixture.pass(3_000);
    assert_eq!(fixture.cluster.nodes[&behind].broker.inspect().topic("new"), None);
    assert_eq!((fixture.stands("g"), fixture.counted().expired), (vec!["new/0@7".to_owned()], 0));
}
