//! Requests about consumer groups. Nobody joins who would be the second member, since he would have to wait for the first.

use tidelog_core::kafka::messages::*;
use tidelog_core::kafka::{ApiKey, RequestBody};
use tidelog_properties::model::PREFIX;

use super::{Draw, Kind, LOG, TABLE, UNKNOWN};

/// The feature level from which there are groups.
pub(super) const FROM_LEVEL: i16 = 3;
/// What is asked until there are coordinators.
pub(super) const FIRST: Kind = (4, ApiKey::FindCoordinator, find);

pub(super) const KINDS: &[Kind] = &[
    FIRST,
    (14, ApiKey::JoinGroup, join),
    (12, ApiKey::SyncGroup, sync),
    (3, ApiKey::Heartbeat, heartbeat),
    (5, ApiKey::LeaveGroup, leave),
    (20, ApiKey::OffsetCommit, commit),
    (14, ApiKey::OffsetFetch, positions),
    (8, ApiKey::OffsetDelete, delete_positions),
    (7, ApiKey::DescribeGroups, describe),
    (6, ApiKey::ListGroups, list),
    (5, ApiKey::DeleteGroups, delete),
];

/// The longest session, in milliseconds: no run lasts as long.
const SESSION_MS: i32 = 1_800_000;

/// The name of a group, whose coordinator is preferred.
fn group(draw: &mut Draw<'_>) -> String {
    let (longest, longer) = (format!("{PREFIX:x<1024}"), format!("{PREFIX:x<1025}"));
    let usual = draw.one(&["exam-0", "exam-0", "exam-1"]);
    let name = draw.mostly(usual, &["", &longest, &longer]).to_owned();
    draw.prefer(draw.model.cluster().coordinator(&name));
    name
}

/// Mostly the id, instance and generation of the member of a group; of nobody, if it has none.
fn speaker(draw: &mut Draw<'_>, name: &str) -> (String, Option<String>, i32) {
    let group = draw.model.group(name);
    let member = group.and_then(|it| Some((it.member.as_ref()?, it.generation)));
    let (id, instance, generation) = match member.filter(|_| !draw.one_in(10)) {
        Some((member, generation)) => (member.id.as_str(), member.instance.as_deref(), generation),
        None => (group.and_then(|it| it.pending.first()).map_or("", String::as_str), None, -1),
    };
    let (id, instance) = (draw.mostly(id, &["", "stranger"]), draw.mostly(instance, &[None, Some("other")]));
    (id.to_owned(), instance.map(Into::into), draw.mostly(generation, &[-1, 0, generation + 1]))
}

fn find(draw: &mut Draw<'_>) -> RequestBody {
    let (key, coordinator_keys) = (group(draw), draw.some(group));
    draw.node = draw.broker();
    FindCoordinatorRequest { key, key_type: draw.one(&[0, 0, 0, 0, 1, 2]), coordinator_keys }.into()
}

/// A way to assign, with the subscription to one topic, or with nothing.
fn protocol(draw: &mut Draw<'_>) -> JoinGroupRequestProtocol {
    let topic = draw.one(&[LOG, TABLE]);
    let subscription = [&[0, 0, 0, 0, 0, 1, 0, topic.len() as u8], topic.as_bytes(), &[0xff; 4]].concat();
    let name = draw.mostly("range", &["sticky"]).to_owned();
    JoinGroupRequestProtocol { name, metadata: draw.mostly(subscription, &[Vec::new()]).into() }
}

fn join(draw: &mut Draw<'_>) -> RequestBody {
    let group_id = group(draw);
    let group = draw.model.group(&group_id);
    let (member, pending) = (group.and_then(|it| it.member.as_ref()), group.and_then(|it| it.pending.first()));
    let mut protocols = vec![protocol(draw)];
    let (id, instance) = match (member, pending) {
        (Some(member), _) if member.instance.is_some() && draw.version >= 5 => {
            (draw.one(&["", &member.id]), member.instance.clone())
        }
        (Some(member), _) if member.instance.is_none() => (member.id.as_str(), None),
        (Some(_), _) => ("stranger", None),
        (None, Some(id)) => (id.as_str(), None),
        (None, None) => ("", draw.one_in(2).then(|| "static".to_owned())),
    };
    let counts: &[usize] = if member.is_some() { &[0, 101] } else { &[0, 100, 101] };
    let count = draw.mostly(1, counts);
    protocols.extend((1..count).map(|nth| JoinGroupRequestProtocol { name: nth.to_string(), ..Default::default() }));
    protocols.truncate(count);
    // A member does not change the kind of its group.
    let kind = member.and(group).map_or(draw.one(&["consumer", "consumer", "connect"]), |it| &it.protocol_type);
    let request = JoinGroupRequest {
        group_id,
        session_timeout_ms: draw.mostly(SESSION_MS, &[-1, 999, SESSION_MS + 1]),
        rebalance_timeout_ms: draw.one(&[-1, SESSION_MS]),
        member_id: draw.mostly(id, &[id, "stranger"]).to_owned(),
        group_instance_id: instance,
        protocol_type: draw.mostly(kind, &[kind, ""]).to_owned(),
        protocols,
        reason: None,
    };
    request.into()
}

fn sync(draw: &mut Draw<'_>) -> RequestBody {
    let group_id = group(draw);
    let (member_id, group_instance_id, generation_id) = speaker(draw, &group_id);
    let kind = draw.model.group(&group_id).map(|it| it.protocol_type.as_str());
    let [protocol_type, protocol_name] =
        [kind, Some("range")].map(|it| draw.mostly(it, &[None, Some("sticky")]).map(Into::into));
    let assignments = draw.some(|draw| SyncGroupRequestAssignment {
        member_id: draw.mostly(member_id.as_str(), &["stranger"]).to_owned(),
        assignment: draw.between(0, 999).to_string().into(),
    });
    SyncGroupRequest {
        group_id,
        generation_id,
        member_id,
        group_instance_id,
        protocol_type,
        protocol_name,
        assignments,
    }
    .into()
}

fn heartbeat(draw: &mut Draw<'_>) -> RequestBody {
    let group_id = group(draw);
    let (member_id, group_instance_id, generation_id) = speaker(draw, &group_id);
    HeartbeatRequest { group_id, generation_id, member_id, group_instance_id }.into()
}

fn leave(draw: &mut Draw<'_>) -> RequestBody {
    let group_id = group(draw);
    let members = draw.some(|draw| {
        let (member_id, group_instance_id, _) = speaker(draw, &group_id);
        MemberIdentity { member_id, group_instance_id, reason: None }
    });
    LeaveGroupRequest { member_id: speaker(draw, &group_id).0, group_id, members }.into()
}

fn commit(draw: &mut Draw<'_>) -> RequestBody {
    // A broker waits for seconds until it believes that there is no such topic.
    let other = if draw.one_in(12) { UNKNOWN } else { TABLE };
    let places = draw.places(&[other], |draw, (_, partition_index)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: draw.between(-1, 99),
        committed_leader_epoch: draw.between(-2, 2) as i32,
        committed_metadata: draw
            .mostly(Some(3), &[None, Some(0), Some(4_096), Some(4_097)])
            .map(|bytes| "m".repeat(bytes)),
    });
    let topics =
        places.into_iter().map(|(name, topic_id, partitions)| OffsetCommitRequestTopic { name, topic_id, partitions });
    let (group_id, retention_time_ms) = (group(draw), draw.one(&[-1, i64::from(i32::MAX)]));
    let (member_id, group_instance_id, generation_id) = speaker(draw, &group_id);
    OffsetCommitRequest {
        group_id,
        generation_id,
        member_id,
        group_instance_id,
        retention_time_ms,
        topics: topics.collect(),
    }
    .into()
}

fn positions(draw: &mut Draw<'_>) -> RequestBody {
    let places = (draw.version < 2 || draw.one_in(2)).then(|| draw.places(&[UNKNOWN], |_, place| place.1));
    if draw.version < 8 {
        let topic = |(name, _, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes };
        let topics = places.map(|places| places.into_iter().map(topic).collect());
        return OffsetFetchRequest { group_id: group(draw), topics, ..Default::default() }.into();
    }
    let topic = |(name, topic_id, partition_indexes)| OffsetFetchRequestTopics { name, topic_id, partition_indexes };
    let topics: Option<Vec<_>> = places.map(|places| places.into_iter().map(topic).collect());
    let groups = draw.some(|draw| OffsetFetchRequestGroup {
        group_id: group(draw),
        topics: topics.clone(),
        ..Default::default()
    });
    OffsetFetchRequest { groups, require_stable: draw.one_in(2), ..Default::default() }.into()
}

fn delete_positions(draw: &mut Draw<'_>) -> RequestBody {
    let places = draw.places(&[UNKNOWN], |_, (_, partition_index)| OffsetDeleteRequestPartition { partition_index });
    let topics =
        places.into_iter().map(|(name, _, partitions)| OffsetDeleteRequestTopic { name, partitions }).collect();
    OffsetDeleteRequest { group_id: group(draw), topics }.into()
}

fn describe(draw: &mut Draw<'_>) -> RequestBody {
    DescribeGroupsRequest { groups: draw.some(group), include_authorized_operations: draw.one_in(2) }.into()
}

fn list(draw: &mut Draw<'_>) -> RequestBody {
    group(draw);
    let mut filter = |words: &[&str]| (0..draw.between(0, 2)).map(|_| draw.one(words).to_owned()).collect();
    let states_filter = filter(&["Empty", "stable", "CompletingRebalance"]);
    ListGroupsRequest { states_filter, types_filter: filter(&["Classic", "consumer"]) }.into()
}

fn delete(draw: &mut Draw<'_>) -> RequestBody {
    let mut groups_names = draw.distinct(group);
    // For a consumer that was only given its id, a coordinator remembers a group that was deleted.
    groups_names.retain(|name| draw.model.group(name).is_none_or(|group| group.pending.is_empty()));
    DeleteGroupsRequest { groups_names }.into()
}
