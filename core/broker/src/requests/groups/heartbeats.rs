//! Converts between ConsumerGroupHeartbeat and the version-independent types of the group state machine.

use super::{Caller, Cx};
use crate::collections::CollectTree;
use crate::controller::image::Rejection;
use crate::coordinator::groups::modern::{Accepted, Heartbeat, JOIN_EPOCH, MEMBER_ID_BYTES_MAX, STATIC_LEAVE_EPOCH};
use crate::coordinator::groups::partitions::{Partitions, by_topic};
use crate::coordinator::groups::state::State;
use crate::kafka::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupHeartbeatAssignment, GroupHeartbeatTopic,
    ShareGroupHeartbeatResponse,
};
use crate::kafka::{ApiKey, ErrorCode};

/// The first version in which the consumer generates its member id (KIP-1082).
const OWN_MEMBER_ID_FROM: i16 = 1;
/// The maximum number of topic names in a request, and likewise of owned partitions.
const LISTED_MAX: usize = 200_000;

/// The reason why a request is malformed, if it is.
fn flaw(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Option<String> {
    let joins = request.member_epoch == JOIN_EPOCH;
    let may_lack_id = joins && version < OWN_MEMBER_ID_FROM && request.member_id.is_empty();
    let ids = [
        ("MemberId", (!may_lack_id).then_some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ];
    for (field, value) in ids {
        if value.is_some_and(|value| value.trim().is_empty()) {
            return Some(format!("{field} cannot be empty."));
        }
        if field != "GroupId" && value.is_some_and(|value| value.len() > MEMBER_ID_BYTES_MAX) {
            return Some(format!("{field} cannot be longer than {MEMBER_ID_BYTES_MAX} bytes."));
        }
    }
    let owned: usize = request.topic_partitions.iter().flatten().map(|topic| topic.partitions.len()).sum();
    if owned > LISTED_MAX || request.subscribed_topic_names.as_ref().is_some_and(|names| names.len() > LISTED_MAX) {
        return Some(format!("A heartbeat cannot list more than {LISTED_MAX} topics or partitions."));
    }
    let message = if joins && request.rebalance_timeout_ms == -1 {
        "A member that joins must send RebalanceTimeoutMs."
    } else if joins && request.topic_partitions.as_ref().is_none_or(|topics| !topics.is_empty()) {
        "A member that joins must send an empty TopicPartitions."
    } else if joins && request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
        "A member that joins must send SubscribedTopicNames or SubscribedTopicRegex."
    } else if request.member_epoch < STATIC_LEAVE_EPOCH {
        "MemberEpoch cannot be below -2."
    } else {
        return None;
    };
    Some(message.to_owned())
}

/// Validates the fields of a request. Returns the group id and the heartbeat, whose member id is empty if the
/// coordinator must generate one.
pub(super) fn parse(
    cx: &Cx<'_>,
    caller: &Caller,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<(String, Heartbeat), Rejection> {
    if let Some(message) = flaw(&request, caller.header.api_version) {
        return Err(Rejection::new(ErrorCode::InvalidRequest, message));
    }
    let added = || cx.config.settings.added_assignors.all.iter().map(|assignor| assignor.name);
    let offered =
        || cx.config.settings.group_protocols.consumer.assignors.iter().map(|assignor| assignor.name()).chain(added());
    if let Some(name) = request.server_assignor.as_ref().filter(|name| offered().all(|it| it != *name)) {
        let offered = offered().collect::<Vec<_>>().join(", ");
        let message = format!("Unknown assignor {name:.100}. Set group.remote.assignor to one of: {offered}.");
        return Err(Rejection::new(ErrorCode::UnsupportedAssignor, message));
    }
    let partitions = |topics: Vec<GroupHeartbeatTopic>| -> Partitions {
        topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect_set()
    };
    let heartbeat = Heartbeat {
        conn: caller.conn,
        member: request.member_id,
        epoch: request.member_epoch,
        client_id: caller.header.client_id.clone().unwrap_or_default(),
        client_host: cx.connections.host(caller.conn),
        instance: request.instance_id,
        rack: request.rack_id,
        rebalance_timeout_ms: (request.rebalance_timeout_ms != -1).then_some(request.rebalance_timeout_ms),
        topics: request.subscribed_topic_names.map(|names| names.into_iter().collect_set()),
        pattern: request.subscribed_topic_regex,
        assignor: request.server_assignor,
        owned: request.topic_partitions.map(partitions),
        topics_version: 0,
    };
    Ok((request.group_id, heartbeat))
}

/// Fills in the instance id of a static member that leaves without it, as franz-go does. Kafka rejects such a request,
/// and the member's successor then cannot join until its session has expired.
pub(super) fn complete_static_leave(stored: Option<&State>, request: &mut Heartbeat) -> Result<(), Rejection> {
    if request.epoch != STATIC_LEAVE_EPOCH || request.instance.is_some() {
        return Ok(());
    }
    let instance = stored.and_then(|state| state.members().get(&request.member)?.instance.clone());
    let invalid = || Rejection::new(ErrorCode::InvalidRequest, "Only a static member can leave with epoch -2.");
    request.instance = Some(instance.ok_or_else(invalid)?);
    Ok(())
}

fn assignment(partitions: Partitions) -> GroupHeartbeatAssignment {
    let topic = |(topic_id, partitions)| GroupHeartbeatTopic { topic_id, partitions };
    GroupHeartbeatAssignment { topic_partitions: by_topic(partitions).into_iter().map(topic).collect() }
}

/// A rejection that has nothing to add to its error code.
pub(super) fn plain(error: ErrorCode) -> Rejection {
    Rejection::new(error, error.to_string())
}

pub(super) fn respond(cx: &mut Cx<'_>, caller: &Caller, result: Result<Accepted, Rejection>) {
    let mut response = ConsumerGroupHeartbeatResponse::default();
    match result {
        Ok(accepted) => {
            response.member_id = Some(accepted.member);
            response.member_epoch = accepted.epoch;
            response.heartbeat_interval_ms = i32::try_from(accepted.interval.as_millis()).unwrap_or(i32::MAX);
            response.assignment = accepted.assignment.map(assignment);
        }
        Err(rejection) => {
            response.error_code = rejection.error.code();
            response.error_message = Some(rejection.message);
        }
    }
    if caller.header.api_key == ApiKey::ShareGroupHeartbeat {
        return cx.respond(caller, share_response(response));
    }
    cx.respond(caller, response);
}

/// The two responses have the same fields.
fn share_response(response: ConsumerGroupHeartbeatResponse) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse {
        error_code: response.error_code,
        error_message: response.error_message,
        member_id: response.member_id,
        member_epoch: response.member_epoch,
        heartbeat_interval_ms: response.heartbeat_interval_ms,
        assignment: response.assignment,
        ..Default::default()
    }
}
