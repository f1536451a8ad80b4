//! JoinGroup, SyncGroup and LeaveGroup in their versions; whose commits count; and for how long members are waited for.

use tidelog_broker::effect::Input;
use tidelog_broker::event::Event;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::limits::{GROUP_NAME_BYTES_MAX, GROUP_PROTOCOLS_MAX};
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::requests::body_of;
use crate::support::test_cluster::Seen;

#[test]
fn a_join_is_admitted_at_each_limit_and_refused_beyond() {
    let mut fixture = GroupFixture::alone();
    let limits = &fixture.cluster.settings.groups;
    let [least, most] = [limits.session_min, limits.session_max].map(|it| it.as_millis() as i32);
    let session = |session_timeout_ms| JoinGroupRequest { session_timeout_ms, ..join("g") };
    let protocols = |count| JoinGroupRequest { protocols: vec![join("g").protocols.remove(0); count], ..join("g") };
    let admitted = ErrorCode::MemberIdRequired;
    let cases = [
        (session(least - 1), ErrorCode::InvalidSessionTimeout),
        (session(least), admitted),
        (session(most), admitted),
        (session(most + 1), ErrorCode::InvalidSessionTimeout),
        (protocols(0), ErrorCode::InconsistentGroupProtocol),
        (protocols(GROUP_PROTOCOLS_MAX), admitted),
        (protocols(GROUP_PROTOCOLS_MAX + 1), ErrorCode::InconsistentGroupProtocol),
        (JoinGroupRequest { protocol_type: String::new(), ..join("g") }, ErrorCode::InconsistentGroupProtocol),
        (join(&"g".repeat(GROUP_NAME_BYTES_MAX)), admitted),
        (join(&"g".repeat(GROUP_NAME_BYTES_MAX + 1)), ErrorCode::InvalidGroupId),
        // As in Kafka the name is judged first.
        (JoinGroupRequest::default(), ErrorCode::InvalidGroupId),
    ];
    for (at, (request, expected)) in cases.into_iter().enumerate() {
        assert_eq!(fixture.told(5, request), expected, "case {at}");
    }
    assert_eq!(fixture.told(3, heartbeat("", "m")), ErrorCode::InvalidGroupId);
}

#[test]
fn a_consumer_is_told_its_id_first_from_version_4_on_and_of_no_protocol_by_null_from_7_on() {
    let mut fixture = GroupFixture::alone();
    for version in 0..=9 {
        let group = format!("g{version}");
        let mut answer = body_of!(JoinGroup, fixture.ask(version, join(&group)));
        let member = answer.member_id.clone();
        if version >= 4 {
            assert_eq!(answer.error_code, ErrorCode::MemberIdRequired.code(), "version {version}");
            assert_eq!(answer.protocol_name, (version < 7).then(String::new), "version {version}");
            answer = body_of!(
                JoinGroup,
                fixture.ask(version, JoinGroupRequest { member_id: member.clone(), ..join(&group) })
            );
        }
        assert_eq!((answer.error_code, answer.generation_id, &answer.leader), (0, 1, &member), "version {version}");
        // Tools take it for the name of the client and a UUID.
        let uuid = member.strip_prefix("test-").expect("it begins with the name of the client");
        assert_eq!(uuid.split('-').map(str::len).collect::<Vec<_>>(), [8, 4, 4, 4, 12]);
    }
}

#[test]
fn a_static_leader_that_is_back_is_told_to_skip_the_assignment_from_version_9_on() {
    let mut fixture = GroupFixture::alone();
    let request = JoinGroupRequest { group_instance_id: Some("one".into()), ..join("g") };
    fixture.member(request.clone());
    for (version, skips) in [(8, false), (9, true)] {
        let answer = body_of!(JoinGroup, fixture.ask(version, request.clone()));
        assert_eq!((answer.generation_id, answer.skip_assignment), (1, skips));
        assert_eq!(answer.leader == answer.member_id, skips, "an older one would assign if it knew that it leads");
    }
}

#[test]
fn from_version_5_on_a_sync_has_to_say_both_the_type_and_the_name_of_its_protocol() {
    let mut fixture = GroupFixture::alone();
    let member = fixture.member(join("g"));
    for (kind, name) in [(false, false), (true, false), (false, true), (true, true)] {
        let (protocol_type, protocol_name) = (kind.then(|| "consumer".into()), name.then(|| "range".into()));
        let request = SyncGroupRequest { protocol_type, protocol_name, ..sync("g", &member) };
        let expected = if kind && name { ErrorCode::None } else { ErrorCode::InconsistentGroupProtocol };
        assert_eq!(fixture.told(5, request), expected);
    }
}

#[test]
fn a_member_leaves_by_itself_up_to_version_2_and_in_a_list_from_then_on() {
    let mut fixture = GroupFixture::alone();
    let member = fixture.member(join("g"));
    assert_eq!(fixture.told(2, leave("g", "stranger")), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.told(2, leave("g", &member)), ErrorCode::None);
    let member = fixture.member(join("h"));
    let members = ["stranger", &member].map(|id| MemberIdentity { member_id: id.into(), ..Default::default() });
    let answer = body_of!(LeaveGroup, fixture.ask(3, LeaveGroupRequest { members: members.into(), ..leave("h", "") }));
    let each: Vec<_> = answer.members.iter().map(|one| (one.member_id.as_str(), one.error_code)).collect();
    assert_eq!((answer.error_code, each), (0, vec![("stranger", ErrorCode::UnknownMemberId.code()), (&member, 0)]));
    assert_eq!(["g", "h"].map(|group| fixture.described(group).group_state), ["Empty"; 2]);
}

#[test]
fn a_new_group_waits_for_more_members_only_in_a_cluster_or_where_that_is_set() {
    for (nodes, set, expected) in [(1, None, 0), (2, None, 500), (1, Some(200), 200), (2, Some(0), 0)] {
        let mut fixture =
            GroupFixture::new(nodes, |cluster| cluster.settings.groups.initial_delay = set.map(Duration::from_millis));
        let conn = fixture.send(3, join("g"));
        let (answer, waited) = fixture.awaits(conn);
        assert_eq!((error(&answer), waited), (ErrorCode::None, expected), "{nodes} brokers, {set:?}");
    }
}

#[test]
fn a_rebalance_waits_as_long_as_members_asked_for_and_in_version_0_for_a_session() {
    let mut fixture = GroupFixture::alone();
    for (version, rebalance_timeout_ms, expected) in [(0, -1, 1_000), (1, 400, 400), (1, 0, 0)] {
        let group = format!("g{expected}");
        let request = JoinGroupRequest { session_timeout_ms: 1_000, rebalance_timeout_ms, ..join(&group) };
        fixture.ask(version, request.clone());
        // The first one never joins again.
        let conn = fixture.send(version, request);
        let (answer, waited) = fixture.awaits(conn);
        assert_eq!((body_of!(JoinGroup, answer).members.len(), waited), (1, expected));
    }
}

#[test]
fn a_consumer_that_hangs_up_before_it_knows_its_id_is_no_member() {
    let mut fixture =
        GroupFixture::new(1, |cluster| cluster.settings.groups.initial_delay = Some(Duration::from_millis(200)));
    let [gone, stays] = [(); 2].map(|()| fixture.send(3, join("g")));
    fixture.cluster.inputs.push_back((fixture.node, Input::Closed { conn: gone }));
    let answer = body_of!(JoinGroup, fixture.awaits(stays).0);
    assert_eq!((answer.leader, answer.members.len()), (answer.member_id, 1));
}

#[test]
fn sessions_do_not_run_while_their_coordinator_is_paused() {
    let mut fixture = GroupFixture::alone();
    fixture.member(JoinGroupRequest { session_timeout_ms: 1_000, ..join("g") });
    fixture.cluster.now.mono = fixture.cluster.now.mono + Duration::from_secs(5);
    fixture.cluster.now.wall.0 += 5_000;
    fixture.pass(900);
    assert_eq!(fixture.counted().members, 1);
    fixture.pass(200);
    assert_eq!(fixture.counted().members, 0);
}

#[test]
fn the_operator_is_told_of_a_member_that_fell_silent() {
    let mut fixture = GroupFixture::alone();
    fixture.cluster.watch = Some(|_, _, seen| match seen {
        Seen::Event(Event::MemberRemoved { group, member, missed, .. }) => Some(format!("{group} {member} {missed:?}")),
        _ => None,
    });
    let member = fixture.member(JoinGroupRequest { session_timeout_ms: 1_000, ..join("g") });
    fixture.pass(1_000);
    assert_eq!(fixture.cluster.log, [format!("g {member} Session")]);
}

#[test]
fn a_member_that_commits_lives() {
    let mut fixture = GroupFixture::alone();
    let member = fixture.member(JoinGroupRequest { session_timeout_ms: 1_000, ..join("g") });
    for offset in 0..3 {
        fixture.pass(600);
        assert_eq!(fixture.told(8, commit_as("g", &member, &[("t", 0, offset)])), ErrorCode::None);
    }
    // But not by commits that are refused.
    fixture.pass(600);
    let stale = OffsetCommitRequest { generation_id: 0, ..commit_as("g", &member, &[("t", 0, 9)]) };
    assert_eq!(fixture.told(8, stale), ErrorCode::IllegalGeneration);
    fixture.pass(600);
    assert_eq!(fixture.told(3, heartbeat("g", &member)), ErrorCode::UnknownMemberId);
}

#[test]
fn a_commit_to_a_generation_of_no_group_is_told_so_from_version_9_on() {
    let mut fixture = GroupFixture::alone();
    for (version, generation_id, expected) in [
        (8, 0, ErrorCode::IllegalGeneration),
        (9, 0, ErrorCode::GroupIdNotFound),
        (9, 1, ErrorCode::GroupIdNotFound),
        (9, -1, ErrorCode::None),
        // Now there is the group.
        (9, 1, ErrorCode::UnknownMemberId),
        (5, 1, ErrorCode::UnknownMemberId),
    ] {
        let request = OffsetCommitRequest { generation_id, ..commit("g", &[("t", 0, 1)]) };
        assert_eq!(fixture.told(version, request), expected, "version {version}, generation {generation_id}");
    }
}

#[test]
fn a_stranger_cannot_commit_for_a_group_whose_first_generation_is_yet_to_be_written() {
    let mut fixture =
        GroupFixture::new(1, |cluster| cluster.settings.groups.initial_delay = Some(Duration::from_secs(1)));
    fixture.send(3, join("g"));
    for (member, generation_id) in [("stranger", -1), ("stranger", 1), ("", 0)] {
        let request = OffsetCommitRequest { generation_id, ..commit_as("g", member, &[("t", 0, 1)]) };
        assert_eq!(fixture.told(9, request), ErrorCode::UnknownMemberId, "{member} in {generation_id}");
    }
}

#[test]
fn unknown_partition_takes_precedence_over_the_group_error_and_that_over_the_metadata_size() {
    let mut fixture = GroupFixture::alone();
    let member = fixture.member(join("g"));
    for (member, generation_id, expected) in
        [("stranger", 1, ErrorCode::UnknownMemberId), (&*member, 7, ErrorCode::IllegalGeneration)]
    {
        for count in [2, 3] {
            let offsets = &[("t", 9, 1), ("t", 0, 1), ("t", 1, 1)][..count];
            let mut request = OffsetCommitRequest { generation_id, ..commit_as("g", member, offsets) };
            request.topics[1].partitions[0].committed_metadata = Some("m".repeat(5_000));
            let topics = body_of!(OffsetCommit, fixture.ask(8, request)).topics;
            let codes: Vec<i16> = topics.iter().map(|topic| topic.partitions[0].error_code).collect();
            assert_eq!(codes, [ErrorCode::UnknownTopicOrPartition, expected, expected].map(ErrorCode::code)[..count]);
        }
    }
}

#[test]
fn each_limit_is_logged_once_a_minute_however_many_groups_reach_it() {
    let mut fixture = GroupFixture::new(1, |cluster| cluster.settings.groups.size_max = 1);
    let warnings =
        |fixture: &GroupFixture| fixture.cluster.notes.iter().filter(|it| it.1.contains("group.max.size")).count();
    for (group, pause, expected) in [("a", 0, 1), ("b", 0, 1), ("c", 60_000, 2)] {
        fixture.pass(pause);
        fixture.member(join(group));
        assert_eq!(fixture.told(3, join(group)), ErrorCode::GroupMaxSizeReached);
        assert_eq!(warnings(&fixture), expected, "{:?}", fixture.cluster.notes);
    }
}
