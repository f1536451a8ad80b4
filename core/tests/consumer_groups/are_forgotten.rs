//! Groups and positions go when an operator deletes them, when their topic is gone, and when nobody came for them for long; and no others.

use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_core::kafka::ErrorCode;
use tidelog_core::kafka::messages::*;
use tidelog_core::peer::Envelope;
use tidelog_core::time::Duration;

use super::support::*;
use crate::support::test_cluster::TestCluster;

const RETENTION: u64 = 1_000;

/// Brokers believe their clocks soon, and look for what is old with every tick.
fn looks_often(house: &mut TestCluster) {
    house.settings.retention_look_every = Duration::from_millis(100);
    house.settings.groups.offsets_retention = Duration::from_millis(RETENTION);
    house.settings.groups.offsets_look_every = Duration::from_millis(TICK);
}

/// Groups with a member that reads `t`, and a position in `t` and in `u`: one of consumers, and one of another kind. Gives the members.
fn running(desk: &mut GroupFixture) -> [String; 2] {
    ["consumer", "connect"].map(|kind| {
        let member = desk.member(JoinGroupRequest { protocol_type: kind.into(), ..join(kind) });
        assert_eq!(desk.told(8, commit_as(kind, &member, &[("t", 0, 1), ("u", 0, 2)])), ErrorCode::None);
        member
    })
}

/// The group is there for so many milliseconds from now, and no longer.
#[track_caller]
fn lasts(desk: &mut GroupFixture, group: &str, millis: u64) {
    let positions = desk.stands(group);
    desk.pass(millis - TICK);
    assert_eq!((desk.stands(group), &*desk.described(group).group_state), (positions, "Empty"));
    desk.pass(TICK);
    assert_eq!((desk.stands(group), &*desk.described(group).group_state), (vec![], "Dead"));
}

#[test]
fn each_group_that_is_to_be_deleted_has_its_own_answer() {
    let mut desk = GroupFixture::alone();
    let [member, _] = running(&mut desk);
    desk.ask(2, leave("consumer", &member));
    // Old consumers that assign themselves commit under no name.
    desk.ask(8, commit("", &[("t", 0, 1)]));
    let answer = the!(DeleteGroups, desk.ask(2, delete(&["consumer", "connect", "", "none"])));
    let errors: Vec<_> = answer.results.iter().map(|one| one.error_code).collect();
    let expected = [ErrorCode::None, ErrorCode::NonEmptyGroup, ErrorCode::None, ErrorCode::GroupIdNotFound];
    assert_eq!(errors, expected.map(ErrorCode::code));
    assert_eq!(["consumer", "connect", ""].map(|it| desk.described(it).group_state), ["Dead", "Stable", "Dead"]);
    assert_eq!(the!(DeleteGroups, desk.ask(2, delete(&[]))).results, []);
}

#[test]
fn only_positions_that_are_named_and_that_no_member_may_read_are_deleted() {
    let mut desk = GroupFixture::alone();
    let [consumer, worker] = running(&mut desk);
    desk.ask(8, commit_as("consumer", &consumer, &[("u", 1, 3)]));
    let request = delete_offsets("consumer", &[("t", 0), ("u", 0), ("u", 2), ("u", -1), ("none", 0)]);
    let answer = the!(OffsetDelete, desk.ask(0, request));
    let errors: Vec<_> = answer.topics.iter().map(|topic| topic.partitions[0].error_code).collect();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(errors, [ErrorCode::GroupSubscribedToTopic.code(), 0, unknown, unknown, unknown]);
    assert_eq!(desk.stands("consumer"), ["t/0@1", "u/1@3"]);
    for (group, expected) in
        [("connect", ErrorCode::NonEmptyGroup), ("", ErrorCode::InvalidGroupId), ("none", ErrorCode::GroupIdNotFound)]
    {
        assert_eq!(desk.told(0, delete_offsets(group, &[("u", 0)])), expected);
    }
    desk.ask(2, leave("connect", &worker));
    assert_eq!(desk.told(0, delete_offsets("connect", &[("t", 0), ("u", 0)])), ErrorCode::None);
    assert_eq!((desk.stands("connect"), &*desk.described("connect").group_state), (vec![], "Empty"));
}

#[test]
fn a_deletion_takes_along_what_was_being_committed_when_it_came() {
    let mut desk = GroupFixture::alone();
    desk.ask(8, commit("g", &[("t", 0, 1)]));
    desk.house.slow = |_| true;
    let conns = [desk.send(8, commit("g", &[("t", 1, 2)])), desk.send(2, delete(&["g"]))];
    desk.house.release_disk_commands();
    assert_eq!(conns.map(|conn| error(&desk.awaits(conn).0)), [ErrorCode::None; 2]);
    assert_eq!(desk.described("g").group_state, "Dead");
}

#[test]
fn who_joins_a_group_that_is_being_deleted_is_told_to_ask_again_and_begins_a_new_one() {
    let mut desk = GroupFixture::alone();
    let member = desk.member(join("g"));
    desk.ask(2, leave("g", &member));
    desk.house.slow = |_| true;
    let conns = [desk.send(2, delete(&["g"])), desk.send(3, join("g"))];
    desk.house.release_disk_commands();
    assert_eq!(conns.map(|conn| error(&desk.awaits(conn).0)), [ErrorCode::None, ErrorCode::NotCoordinator]);
    assert_eq!(the!(JoinGroup, desk.ask(3, join("g"))).generation_id, 1);
}

#[test]
fn a_position_without_members_lasts_for_the_retention_or_as_long_as_its_commit_says() {
    let mut desk = GroupFixture::new(1, looks_often);
    for (retention_time_ms, expected) in [(-1, RETENTION), (0, TICK), (200, 200), (1_400, 1_400)] {
        desk.ask(2, OffsetCommitRequest { retention_time_ms, ..commit("g", &[("t", 0, 1), ("t", 1, 1)]) });
        lasts(&mut desk, "g", expected);
    }
    assert_eq!(desk.counted().expired, 8);
}

#[test]
fn members_keep_the_positions_that_they_may_read_and_the_retention_begins_when_the_last_leaves() {
    let mut desk = GroupFixture::new(1, looks_often);
    let [consumer, worker] = running(&mut desk);
    desk.ask(2, OffsetCommitRequest { retention_time_ms: 100, ..commit_as("connect", &worker, &[("t", 1, 3)]) });
    desk.pass(RETENTION - TICK);
    assert_eq!(desk.stands("consumer"), ["t/0@1", "u/0@2"]);
    desk.pass(RETENTION);
    assert_eq!(desk.stands("consumer"), ["t/0@1"]);
    assert_eq!(desk.stands("connect"), ["t/0@1", "t/1@3", "u/0@2"]);
    desk.ask(2, leave("consumer", &consumer));
    lasts(&mut desk, "consumer", RETENTION);
}

#[test]
fn group_without_members_is_dropped_at_the_next_check_unless_it_has_an_offset() {
    let mut desk = GroupFixture::new(1, looks_often);
    let member = desk.member(join("g"));
    desk.ask(2, leave("g", &member));
    lasts(&mut desk, "g", TICK);
    let member = desk.member(join("g"));
    desk.ask(8, commit_as("g", &member, &[("t", 0, 1)]));
    desk.ask(2, leave("g", &member));
    desk.pass(RETENTION / 2);
    desk.ask(8, commit("g", &[("t", 0, 1)]));
    lasts(&mut desk, "g", RETENTION);
    assert_eq!(desk.counted().expired, 1);
}

#[test]
fn offsets_of_a_deleted_topic_are_removed_without_waiting_for_the_next_check() {
    let mut desk = GroupFixture::new(1, |house| house.settings.groups.offsets_look_every = Duration::from_secs(600));
    desk.ask(8, commit("g", &[("t", 0, 1), ("u", 0, 2), ("u", 1, 3)]));
    desk.ask(5, DeleteTopicsRequest { topic_names: vec!["u".into()], timeout_ms: 5_000, ..Default::default() });
    desk.pass(TICK);
    assert_eq!(desk.counted().expired, 2);
}

#[test]
fn after_a_leap_of_the_clock_nothing_is_old_but_positions_still_go_with_their_topic() {
    let mut desk = GroupFixture::new(1, looks_often);
    let member = desk.member(join("empty"));
    desk.ask(8, commit_as("empty", &member, &[("t", 0, 1)]));
    desk.ask(2, leave("empty", &member));
    desk.ask(8, commit("g", &[("t", 0, 1), ("u", 0, 2)]));
    desk.house.now.wall.0 += 24 * 60 * 60 * 1_000;
    desk.ask(5, DeleteTopicsRequest { topic_names: vec!["u".into()], timeout_ms: 5_000, ..Default::default() });
    desk.create("u");
    assert_eq!(desk.stands("g"), ["t/0@1"], "a new topic under the old name is read from anew");
    desk.pass(100);
    assert_eq!((desk.stands("g"), desk.counted().expired), (vec!["t/0@1".to_owned()], 1));
    assert_eq!(desk.described("empty").group_state, "Empty");
}

#[test]
fn a_group_that_members_are_joining_is_neither_deleted_nor_forgotten() {
    let mut desk = GroupFixture::new(1, |house| {
        looks_often(house);
        house.settings.groups.initial_delay = Some(Duration::from_millis(RETENTION * 3 / 2));
    });
    let member = desk.member(join("back"));
    desk.ask(2, leave("back", &member));
    let conns = ["back", "new"].map(|group| desk.send(3, join(group)));
    for group in ["back", "new"] {
        assert_eq!(desk.told(2, delete(&[group])), ErrorCode::NonEmptyGroup);
    }
    desk.pass(RETENTION + TICK);
    assert_eq!(desk.counted().states, [("PreparingRebalance", 1)].into(), "the one that was written still is");
    assert_eq!(conns.map(|conn| the!(JoinGroup, desk.awaits(conn).0).generation_id), [3, 1]);
}

#[test]
fn a_deleted_group_leaves_a_tombstone_for_each_record_that_it_had() {
    let mut desk = GroupFixture::alone();
    let member = desk.member(join("joined"));
    desk.ask(2, leave("joined", &member));
    let conn = desk.house.open(desk.node, 1_000);
    let end = |desk: &mut GroupFixture| desk.house.fetch(desk.node, conn, OFFSETS, 0, 0).high_watermark;
    for (group, tombstones) in [("joined", 3), ("simple", 2)] {
        desk.ask(8, commit(group, &[("t", 0, 1), ("t", 1, 1)]));
        let before = end(&mut desk);
        assert_eq!(desk.told(2, delete(&[group])), ErrorCode::None);
        assert_eq!(end(&mut desk) - before, tombstones, "{group}");
    }
}

#[test]
fn a_consumer_that_restarts_finds_a_position_that_it_has_not_moved_for_long() {
    let mut desk = GroupFixture::new(1, |house| {
        looks_often(house);
        house.settings.groups.initial_delay = Some(Duration::from_millis(100));
    });
    let member = desk.member(join("g"));
    desk.ask(8, commit_as("g", &member, &[("t", 0, 1)]));
    desk.pass(2 * RETENTION);
    desk.ask(2, leave("g", &member));
    desk.pass(100);
    assert_eq!(desk.stands("g"), ["t/0@1"], "the retention began when it left");
    desk.ask(3, join("g"));
    assert_eq!(desk.stands("g"), ["t/0@1"]);
}

#[test]
fn a_coordinator_that_has_not_heard_of_a_topic_keeps_the_positions_in_it() {
    fn hears_no_controller<const NODE: u32>(envelope: &mut Envelope) {
        if envelope.to == NodeId(NODE) {
            envelope.messages.retain(|message| message.group != RaftGroupId::CONTROLLER);
        }
    }
    let mut desk = GroupFixture::new(3, |house| house.settings.groups.offsets_look_every = Duration::from_millis(TICK));
    let first = desk.node;
    let mut others: Vec<NodeId> = (1..=3).map(NodeId).filter(|node| *node != first).collect();
    others.sort_by_key(|node| desk.house.homes[node].broker.status().groups[0].leading);
    let (behind, third) = (others[0], others[1]);
    let deaf = [hears_no_controller::<1>, hears_no_controller::<2>, hears_no_controller::<3>];
    desk.house.spoils = deaf[behind.0 as usize - 1];
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![first.0 as i32] }];
    let topic = CreatableTopic {
        name: "new".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..Default::default()
    };
    desk.ask(7, CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..Default::default() });
    // The third broker misses the commit, so the one that is behind coordinates next.
    desk.house.cut_off.insert(third);
    assert_eq!(desk.told(8, commit("g", &[("new", 0, 7)])), ErrorCode::None);
    desk.house.cut_off = [first].into();
    desk.node = behind;
    desk.pass(3_000);
    assert_eq!(desk.house.homes[&behind].broker.inspect().topic("new"), None);
    assert_eq!((desk.stands("g"), desk.counted().expired), (vec!["new/0@7".to_owned()], 0));
}
