//! Converts between the membership APIs (JoinGroup, SyncGroup, Heartbeat and LeaveGroup) and the version-independent
//! types of the group state machine.

use tidelog_protocol::restored::RestoredCluster;

use super::{Caller, Cx, heartbeats};
use crate::coordinator::groups::classic::{Join, Reply};
use crate::coordinator::groups::write::Identity;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember, LeaveGroupResponse,
    MemberResponse, SyncGroupResponse,
};
use crate::time::Duration;

/// The first JoinGroup version in which a consumer must obtain a member id before it joins (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// The first JoinGroup version in which the protocol name is nullable.
const NULL_PROTOCOL_FROM: i16 = 7;
/// The first JoinGroup version with `skip_assignment` (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;
/// The first LeaveGroup version that takes a list of members.
const BATCH_LEAVE_FROM: i16 = 3;

/// The API of a request, which determines the type of its response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum MembershipApi {
    /// JoinGroup, with the member id from the request.
    Join(String),
    Sync,
    Heartbeat,
    Leave,
    /// ConsumerGroupHeartbeat or ShareGroupHeartbeat.
    GroupHeartbeat,
}

/// Whether this LeaveGroup version names a single member, the sender.
pub(super) fn is_single_leave(caller: &Caller) -> bool {
    caller.header.api_version < BATCH_LEAVE_FROM
}

/// Returns a member id that starts with `name`. It is unique because an origin is never issued twice.
pub(super) fn new_member_id(cx: &mut Cx<'_>, name: &str) -> String {
    let origin = cx.ids.next_origin();
    // The boot counters of a restored cluster start again.
    let restored = cx.view.image().and_then(|image| RestoredCluster::of(image.cluster()));
    let boot = (origin.boot ^ restored.map_or(0, RestoredCluster::random)) as u32;
    let high = (origin.sequence >> 48) as u16;
    let low = origin.sequence & 0xffff_ffff_ffff;
    format!("{name}-{:08x}-{:04x}-{:04x}-{high:04x}-{low:012x}", origin.node.0, boot >> 16, boot & 0xffff)
}

/// Validates a JoinGroup request. Returns the group id and the parsed request, or else the member id and the error.
pub(super) fn join(
    cx: &mut Cx<'_>,
    caller: &Caller,
    request: JoinGroupRequest,
) -> Result<(String, Join), (String, ErrorCode)> {
    let settings = &cx.config.settings.groups;
    let millis = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    let session_timeout = millis(request.session_timeout_ms);
    let rejected = if request.group_id.is_empty() {
        Some(ErrorCode::InvalidGroupId)
    } else if !(settings.session_min..=settings.session_max).contains(&session_timeout) {
        Some(ErrorCode::InvalidSessionTimeout)
    } else {
        None
    };
    if let Some(error) = rejected {
        return Err((request.member_id, error));
    }
    let client_id = caller.header.client_id.clone().unwrap_or_default();
    let new_member_id = new_member_id(cx, request.group_instance_id.as_ref().unwrap_or(&client_id));
    let join = Join {
        identity: Identity { member: request.member_id, instance: request.group_instance_id },
        new_member_id,
        requires_member_id: caller.header.api_version >= MEMBER_ID_REQUIRED_FROM,
        supports_skip_assignment: caller.header.api_version >= SKIP_ASSIGNMENT_FROM,
        client_id,
        client_host: cx.connections.host(caller.conn),
        session_timeout,
        // Version 0 has no rebalance timeout and uses the session timeout for both.
        rebalance_timeout: if request.rebalance_timeout_ms < 0 {
            session_timeout
        } else {
            millis(request.rebalance_timeout_ms)
        },
        protocol_type: request.protocol_type,
        protocols: request.protocols.into_iter().map(|protocol| (protocol.name, protocol.metadata)).collect(),
    };
    Ok((request.group_id, join))
}

pub(super) fn reject(cx: &mut Cx<'_>, caller: &Caller, api: MembershipApi, error: ErrorCode) {
    respond(cx, caller, api, Reply::Rejected(error));
}

pub(super) fn respond(cx: &mut Cx<'_>, caller: &Caller, api: MembershipApi, reply: Reply) {
    let error = if let Reply::Rejected(error) = &reply { *error } else { ErrorCode::None };
    let error_code = error.code();
    match api {
        MembershipApi::Join(member) => cx.respond(caller, joined(caller.header.api_version, member, reply)),
        MembershipApi::GroupHeartbeat => heartbeats::respond(cx, caller, Err(heartbeats::plain(error))),
        MembershipApi::Sync => {
            let response = SyncGroupResponse { error_code, ..SyncGroupResponse::default() };
            let response = match reply {
                Reply::Assigned { protocol_type, protocol, assignment } => SyncGroupResponse {
                    protocol_type: Some(protocol_type),
                    protocol_name: Some(protocol),
                    assignment,
                    ..response
                },
                _ => response,
            };
            cx.respond(caller, response);
        }
        MembershipApi::Heartbeat => {
            // As in Kafka, a member keeps going while its coordinator loads. The Java client fails on that error here.
            let error_code = if error == ErrorCode::CoordinatorLoadInProgress { 0 } else { error_code };
            cx.respond(caller, HeartbeatResponse { error_code, ..HeartbeatResponse::default() })
        }
        MembershipApi::Leave => {
            let left = if let Reply::Left(left) = reply { left } else { Vec::new() };
            let response = match is_single_leave(caller) {
                true => {
                    let member_error = left.first().map_or(error, |(_, error)| *error);
                    LeaveGroupResponse { error_code: member_error.code(), ..LeaveGroupResponse::default() }
                }
                false => {
                    let members = left.into_iter().map(|(identity, error)| MemberResponse {
                        member_id: identity.member,
                        group_instance_id: identity.instance,
                        error_code: error.code(),
                    });
                    LeaveGroupResponse { error_code, members: members.collect(), ..LeaveGroupResponse::default() }
                }
            };
            cx.respond(caller, response);
        }
    }
}

fn joined(version: i16, member_id: String, reply: Reply) -> JoinGroupResponse {
    let no_protocol = (version < NULL_PROTOCOL_FROM).then(String::new);
    let response = JoinGroupResponse { member_id, protocol_name: no_protocol, ..JoinGroupResponse::default() };
    match reply {
        Reply::IdRequired(member_id) => {
            JoinGroupResponse { error_code: ErrorCode::MemberIdRequired.code(), member_id, ..response }
        }
        Reply::Joined(joined) => {
            let members = joined.members.into_iter().map(|(identity, metadata)| JoinGroupResponseMember {
                member_id: identity.member,
                group_instance_id: identity.instance,
                metadata,
            });
            JoinGroupResponse {
                generation_id: joined.generation,
                protocol_type: Some(joined.protocol_type),
                protocol_name: Some(joined.protocol),
                leader: joined.leader,
                skip_assignment: joined.skip_assignment,
                member_id: joined.member,
                members: members.collect(),
                ..response
            }
        }
        Reply::Rejected(error @ ErrorCode::GroupMaxSizeReached) => {
            JoinGroupResponse { error_code: error.code(), member_id: String::new(), ..response }
        }
        Reply::Rejected(error) => JoinGroupResponse { error_code: error.code(), ..response },
        Reply::Assigned { .. } | Reply::HeartbeatOk | Reply::Left(_) => response,
    }
}
