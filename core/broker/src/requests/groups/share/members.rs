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
use crate::requests::unsupported::build;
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
            return build::<DescribedShareGroup>(|it| {
                (it.error_code, it.error_message) = (error.code(), Some(message))
            });
        }
    };
    let members = state.members().iter().map(|(id, member)| {
        let current = state.assignment(id);
        build::<DescribedShareGroupMember>(|it| {
            it.member_id.clone_from(id);
            it.rack_id.clone_from(&member.rack);
            it.member_epoch = current.map_or(0, |current| current.epoch);
            it.client_id.clone_from(&member.client_id);
            it.client_host.clone_from(&member.client_host);
            it.subscribed_topic_names = member.topics.iter().cloned().collect();
            it.assignment = assignment(cx, &current.into_iter().flat_map(|current| current.held()).collect_set());
        })
    });
    build::<DescribedShareGroup>(|it| {
        it.group_state = state.name().to_owned();
        it.group_epoch = state.epoch();
        it.assignment_epoch = state.target_epoch();
        it.assignor_name = "simple".to_owned();
        it.members = members.collect();
    })
}
