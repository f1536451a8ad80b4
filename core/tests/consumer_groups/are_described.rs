//! What DescribeGroups, ListGroups, OffsetFetch and the status of a broker tell of groups.

use bytes::Bytes;
use tidelog_broker::broker::ConsumerGroups;
use tidelog_protocol::id::{NodeId, TopicId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::requests::body_of;

/// Groups that are called after their states, and `simple`, which only has positions. Of `forming` nothing is written yet.
fn one_of_each() -> GroupFixture {
    let mut fixture =
        GroupFixture::new(1, |cluster| cluster.settings.groups.initial_delay = Some(Duration::from_millis(100)));
    fixture.member(join("stable"));
    let member = fixture.member(join("empty"));
    fixture.ask(2, leave("empty", &member));
    fixture.ask(3, join("completing"));
    fixture.member(join("preparing"));
    fixture.send(3, join("preparing"));
    fixture.ask(8, commit("simple", &[("t", 0, 1), ("t", 1, 1), ("t", 2, 1)]));
    fixture.send(3, join("forming"));
    fixture
}

#[test]
fn a_group_is_described_in_each_state_and_its_assignments_only_while_they_hold() {
    let mut fixture = one_of_each();
    for (name, state, kind, members) in [
        ("stable", "Stable", "consumer", 1),
        ("completing", "CompletingRebalance", "consumer", 1),
        ("preparing", "PreparingRebalance", "consumer", 2),
        ("forming", "PreparingRebalance", "consumer", 1),
        ("empty", "Empty", "consumer", 0),
        ("simple", "Empty", "", 0),
        ("none", "Dead", "", 0),
    ] {
        let group = fixture.described(name);
        let told = (group.error_code, &*group.group_state, &*group.protocol_type, group.members.len());
        assert_eq!(told, (0, state, kind, members), "{name}");
        let holds =
            if name == "stable" { ("range", SUBSCRIPTION, ASSIGNMENT) } else { ("", Bytes::new(), Bytes::new()) };
        for member in group.members {
            assert_eq!((&*group.protocol_data, member.member_metadata, member.member_assignment), holds, "{name}");
        }
    }
    let none = body_of!(DescribeGroups, fixture.ask(6, describe("none"))).groups.remove(0);
    assert_eq!((none.error_code, none.error_message.is_some()), (ErrorCode::GroupIdNotFound.code(), true));
}

#[test]
fn who_asks_what_he_may_do_with_a_group_is_told_all() {
    let mut fixture = GroupFixture::alone();
    // Kafka's `AclOperation`: read, delete, describe, describe configs and alter configs.
    let all = [3, 6, 8, 10, 11].iter().map(|operation| 1 << operation).sum();
    for (include_authorized_operations, expected) in [(true, all), (false, i32::MIN)] {
        let request = DescribeGroupsRequest { include_authorized_operations, ..describe("g") };
        assert_eq!(body_of!(DescribeGroups, fixture.ask(5, request)).groups[0].authorized_operations, expected);
    }
}

#[test]
fn groups_are_listed_once_each_by_state_and_type_in_any_case() {
    let mut fixture = one_of_each();
    for (states, types, expected) in [
        ("", "", "completing empty forming preparing simple stable"),
        ("Empty", "", "empty simple"),
        ("STABLE preparingrebalance", "Classic", "forming preparing stable"),
        ("", "consumer", ""),
    ] {
        let [states_filter, types_filter] = [states, types].map(|it| it.split_whitespace().map(Into::into).collect());
        let answer = body_of!(ListGroups, fixture.ask(5, ListGroupsRequest { states_filter, types_filter }));
        let names: Vec<_> = answer.groups.into_iter().map(|group| group.group_id).collect();
        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn the_status_counts_groups_by_state_and_their_members_generations_and_commits() {
    let states = [("Stable", 1), ("CompletingRebalance", 1), ("PreparingRebalance", 1), ("Empty", 2)].into();
    assert_eq!(one_of_each().counted(), ConsumerGroups { states, members: 4, rebalances: 4, commits: 2, expired: 0 });
}

#[test]
fn positions_are_committed_and_fetched_by_the_id_of_their_topic() {
    let mut fixture = GroupFixture::alone();
    let (known, _) = fixture.cluster.nodes[&fixture.node].broker.inspect().topic("t").expect("it was made");
    let unknown = TopicId([9; 16]);
    for (topic_id, error, offset) in [(known, ErrorCode::None, 7), (unknown, ErrorCode::UnknownTopicId, -1)] {
        let mut request = commit("g", &[("", 0, 7)]);
        request.topics[0].topic_id = topic_id;
        assert_eq!(fixture.told(10, request), error);
        let topics = vec![OffsetFetchRequestTopics { topic_id, partition_indexes: vec![0, 1], ..Default::default() }];
        let answer = body_of!(OffsetFetch, fixture.ask(10, fetch_of("g", Some(topics))));
        let partitions = answer.groups[0].topics[0].partitions.iter();
        let told: Vec<_> =
            partitions.map(|it| (it.error_code, it.committed_offset, it.committed_leader_epoch)).collect();
        assert_eq!(told, [(error.code(), offset, -1), (error.code(), -1, -1)]);
    }
}

#[test]
fn a_broker_that_does_not_coordinate_says_so_at_once_where_each_version_has_a_place_for_it() {
    let mut fixture = GroupFixture::new(2, |_| {});
    let member = fixture.member(join("g"));
    fixture.node = *fixture.cluster.nodes.keys().find(|node| **node != fixture.node).expect("there are two");
    for (version, request) in every_request(&member) {
        assert_eq!(fixture.told(version, request.clone()), ErrorCode::NotCoordinator, "{request:?}");
    }
    let list = fixture.send(4, ListGroupsRequest::default());
    assert_eq!(body_of!(ListGroups, fixture.cluster.take_response(list).expect("it is answered at once")).groups, []);
    let topics = Some(vec![OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] }]);
    let elsewhere = ErrorCode::NotCoordinator.code();
    for (version, on_top, beside) in [(1, 0, vec![(elsewhere, -1)]), (2, elsewhere, vec![])] {
        let answer =
            body_of!(OffsetFetch, fixture.ask(version, OffsetFetchRequest { topics: topics.clone(), ..fetch("g") }));
        let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        let told: Vec<_> = partitions.map(|one| (one.error_code, one.committed_offset)).collect();
        assert_eq!((answer.error_code, told), (on_top, beside));
    }
}

#[test]
fn each_broker_tells_of_the_groups_of_the_partitions_that_it_leads() {
    let mut fixture = GroupFixture::new(2, |cluster| cluster.settings.groups.offsets_partitions = 4);
    // Their hashes are neighbours: each is of another partition.
    let names = ["a", "b", "c", "d"];
    let request = FindCoordinatorRequest { coordinator_keys: names.map(Into::into).into(), ..Default::default() };
    let coordinators = body_of!(FindCoordinator, fixture.ask(4, request)).coordinators;
    for one in &coordinators {
        fixture.node = NodeId(one.node_id as u32);
        assert_eq!(fixture.told(8, commit(&one.key, &[("t", 0, 1)])), ErrorCode::None);
    }
    for node in [1, 2] {
        fixture.node = NodeId(node as u32);
        let own: Vec<_> = coordinators.iter().filter(|it| it.node_id == node).map(|it| it.key.clone()).collect();
        assert_eq!(own.len(), 2, "brokers share the work");
        let listed = body_of!(ListGroups, fixture.ask(4, ListGroupsRequest::default())).groups;
        let mut listed: Vec<_> = listed.into_iter().map(|group| group.group_id).collect();
        listed.sort();
        assert_eq!(listed, own);
        let groups = names.iter().flat_map(|name| fetch_of(name, None).groups).collect();
        let fetched = body_of!(OffsetFetch, fixture.ask(8, OffsetFetchRequest { groups, ..Default::default() })).groups;
        for (group, coordinator) in fetched.iter().zip(&coordinators) {
            let expected = if coordinator.node_id == node { (0, 1) } else { (ErrorCode::NotCoordinator.code(), 0) };
            assert_eq!((group.error_code, group.topics.len()), expected, "{}", group.group_id);
        }
    }
}

#[test]
fn all_positions_are_told_by_topic_with_the_epoch_and_metadata_that_were_committed() {
    let mut fixture = GroupFixture::alone();
    let mut request = commit("g", &[("t", 0, 5), ("t", 1, 6), ("u", 0, 7)]);
    for (topic, epoch) in request.topics.iter_mut().zip([3, -1, -7]) {
        topic.partitions[0].committed_leader_epoch = epoch;
    }
    request.topics[0].partitions[0].committed_metadata = Some("note".into());
    fixture.ask(8, request);
    let mut told = |topics| {
        let answer = body_of!(OffsetFetch, fixture.ask(7, OffsetFetchRequest { topics, ..fetch("g") }));
        let one = |it: OffsetFetchResponsePartition| {
            assert_eq!(it.error_code, 0);
            (it.committed_offset, it.committed_leader_epoch, it.metadata.expect("it is never null"))
        };
        answer.topics.into_iter().map(|topic| topic.partitions.into_iter().map(one).collect()).collect::<Vec<Vec<_>>>()
    };
    assert_eq!(told(None), [vec![(5, 3, "note".into()), (6, -1, String::new())], vec![(7, -1, String::new())]]);
    let nowhere = vec![OffsetFetchRequestTopic { name: "u".into(), partition_indexes: vec![1] }];
    assert_eq!(told(Some(nowhere)), [[(-1, -1, String::new())]]);
}
