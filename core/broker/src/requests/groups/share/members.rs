//! Converts ShareGroupHeartbeat and ShareGroupDescribe to and from the types of the group state machine.

use crate::collections::CollectTree;
use crate::controller::image::Rejection;
use crate::coordinator::groups::modern::{Heartbeat, JOIN_EPOCH, LEAVE_EPOCH};
use crate::coordinator::groups::share_topics::SHARE_TOPICS_MAX;
use crate::coordinator::groups::state::State;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{DescribedShareGroup, DescribedShareGroupMember, ShareGroupHeartbeatRequest};
use crate::partition::share::MEMBER_ID_BYTES_MAX;
use crate::requests::groups::consumer_describe::assignment;
use crate::requests::{Caller, Cx};

/// The reason why a request is malformed, if it is.
fn flaw(request: &ShareGroupHeartbeatRequest) -> Option<String> {
    let ids = [
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("RackId", request.rack_id.as_ref()),
    ];
    let topics = request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
    if let Some((field, _)) = ids.into_iter().find(|(_, value)| value.is_some_and(|value| value.trim().is_empty())) {
        Some(format!("{field} cannot be empty."))
    } else if request.member_id.len() > MEMBER_ID_BYTES_MAX {
        Some(format!("MemberId cannot be longer than {MEMBER_ID_BYTES_MAX} bytes."))
    } else if request.member_epoch == JOIN_EPOCH && topics == 0 {
        Some("A member that joins must send SubscribedTopicNames.".to_owned())
    } else if topics > SHARE_TOPICS_MAX {
        Some(format!("A member of a share group cannot subscribe to more than {SHARE_TOPICS_MAX} topics."))
    } else {
        (request.member_epoch < LEAVE_EPOCH).then(|| "MemberEpoch cannot be below -1.".to_owned())
    }
}

/// Validates the fields of a request. Returns the group id and the heartbeat.
pub(super) fn parse(
    cx: &Cx<'_>,
    caller: &Caller,
    request: ShareGroupHeartbeatRequest,
) -> Result<(String, Heartbeat), Rejection> {
    if let Some(message) = flaw(&request) {
        return Err(Rejection::new(ErrorCode::InvalidRequest, message));
    }
    let heartbeat = Heartbeat {
        conn: caller.conn,
        member: request.member_id,
        epoch: request.member_epoch,
        client_id: caller.header.client_id.clone().unwrap_or_default(),
        client_host: cx.connections.host(caller.conn),
        instance: None,
        rack: request.rack_id,
        rebalance_timeout_ms: None,
        topics: request.subscribed_topic_names.map(|names| names.into_iter().collect_set()),
        pattern: None,
        assignor: None,
        owned: None,
        topics_version: 0,
    };
    Ok((request.group_id, heartbeat))
}

/// Describes a group, apart from its id and the authorized operations.
pub(in crate::requests::groups) fn describe(cx: &Cx<'_>, found: Result<&State, Rejection>) -> DescribedShareGroup {
    let state = match found {
        Ok(state) => state,
        Err(Rejection { error, message }) => {
            return DescribedShareGroup {
                error_code: error.code(),
                error_message: Some(message),
                ..Default::default()
            };
        }
    };
    let members = state.members().iter().map(|(id, member)| {
        let current = state.assignment(id);
        DescribedShareGroupMember {
            member_id: id.clone(),
            rack_id: member.rack.clone(),
            member_epoch: current.map_or(0, |current| current.epoch),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.topics.iter().cloned().collect(),
            assignment: assignment(cx, &current.into_iter().flat_map(|current| current.held()).collect_set()),
        }
    });
    DescribedShareGroup {
        group_state: state.name().to_owned(),
        group_epoch: state.epoch(),
        assignment_epoch: state.target_epoch(),
        assignor_name: "simple".to_owned(),
        members: members.collect(),
        ..Default::default()
    }
}
