//! Generates consumer group requests. A group never gets a second member, because its join would block on the first.

use tidelog_properties::model::PREFIX;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ApiKey, RequestBody};

use super::{Draw, Kind, LOG, TABLE, UNKNOWN};

/// The first feature level that supports consumer groups.
pub(super) const FROM_LEVEL: i16 = 3;
/// The only group request that is sent until the offsets topic exists.
pub(super) const FIRST: Kind = (4, ApiKey::FindCoordinator, find);

pub(super) const KINDS: &[Kind] = &[
    FIRST,
    (14, ApiKey::JoinGroup, join),
    (12, ApiKey::SyncGroup, sync),
    (3, ApiKey::Heartbeat, heartbeat),
    (5, ApiKey::LeaveGroup, leave),
    (20, ApiKey::OffsetCommit, commit),
    (14, ApiKey::OffsetFetch, fetch_offsets),
    (8, ApiKey::OffsetDelete, delete_offsets),
    (7, ApiKey::DescribeGroups, describe),
    (6, ApiKey::ListGroups, list),
    (5, ApiKey::DeleteGroups, delete),
];

/// The maximum session timeout, in milliseconds. It is longer than any run.
const SESSION_MS: i32 = 1_800_000;

/// Draws a group id, and prefers that group's coordinator as the destination.
fn group(draw: &mut Draw<'_>) -> String {
    let (longest, longer) = (format!("{PREFIX:x<1024}"), format!("{PREFIX:x<1025}"));
    let usual = draw.one(&["exam-0", "exam-0", "exam-1"]);
    let name = draw.mostly(usual, &["", &longest, &longer]).to_owned();
    draw.prefer(draw.model.cluster().coordinator(&name));
    name
}

/// Draws a member id, an instance id and a generation. They usually match the group's member, if it has one.
fn member_identity(draw: &mut Draw<'_>, name: &str) -> (String, Option<String>, i32) {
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

/// Draws an assignor whose metadata is a subscription to one topic, or empty.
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
    // An existing member keeps the group's protocol type.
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
    let (member_id, group_instance_id, generation_id) = member_identity(draw, &group_id);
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
    let (member_id, group_instance_id, generation_id) = member_identity(draw, &group_id);
    HeartbeatRequest { group_id, generation_id, member_id, group_instance_id }.into()
}

fn leave(draw: &mut Draw<'_>) -> RequestBody {
    let group_id = group(draw);
    let members = draw.some(|draw| {
        let (member_id, group_instance_id, _) = member_identity(draw, &group_id);
        MemberIdentity { member_id, group_instance_id, reason: None }
    });
    LeaveGroupRequest { member_id: member_identity(draw, &group_id).0, group_id, members }.into()
}

fn commit(draw: &mut Draw<'_>) -> RequestBody {
    // Rarely use an unknown topic, because a broker waits for seconds before it reports one.
    let other = if draw.one_in(12) { UNKNOWN } else { TABLE };
    let by_topic = draw.per_partition(&[other], |draw, (_, partition_index)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: draw.between(-1, 99),
        committed_leader_epoch: draw.between(-2, 2) as i32,
        committed_metadata: draw
            .mostly(Some(3), &[None, Some(0), Some(4_096), Some(4_097)])
            .map(|bytes| "m".repeat(bytes)),
    });
    let topics = by_topic.into_iter().map(|(name, topic_id, partitions)| OffsetCommitRequestTopic {
        name,
        topic_id,
        partitions,
    });
    let (group_id, retention_time_ms) = (group(draw), draw.one(&[-1, i64::from(i32::MAX)]));
    let (member_id, group_instance_id, generation_id) = member_identity(draw, &group_id);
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

fn fetch_offsets(draw: &mut Draw<'_>) -> RequestBody {
    let by_topic = (draw.version < 2 || draw.one_in(2))
        .then(|| draw.per_partition(&[UNKNOWN], |_, topic_partition| topic_partition.1));
    if draw.version < 8 {
        let topic = |(name, _, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes };
        let topics = by_topic.map(|by_topic| by_topic.into_iter().map(topic).collect());
        return OffsetFetchRequest { group_id: group(draw), topics, ..Default::default() }.into();
    }
    let topic = |(name, topic_id, partition_indexes)| OffsetFetchRequestTopics { name, topic_id, partition_indexes };
    let topics: Option<Vec<_>> = by_topic.map(|by_topic| by_topic.into_iter().map(topic).collect());
    let groups = draw.some(|draw| OffsetFetchRequestGroup {
        group_id: group(draw),
        topics: topics.clone(),
        ..Default::default()
    });
    OffsetFetchRequest { groups, require_stable: draw.one_in(2), ..Default::default() }.into()
}

fn delete_offsets(draw: &mut Draw<'_>) -> RequestBody {
    let by_topic =
        draw.per_partition(&[UNKNOWN], |_, (_, partition_index)| OffsetDeleteRequestPartition { partition_index });
    let topics =
        by_topic.into_iter().map(|(name, _, partitions)| OffsetDeleteRequestTopic { name, partitions }).collect();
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
    // A coordinator keeps a deleted group while the group has a pending member id.
    groups_names.retain(|name| draw.model.group(name).is_none_or(|group| group.pending.is_empty()));
    DeleteGroupsRequest { groups_names }.into()
}
