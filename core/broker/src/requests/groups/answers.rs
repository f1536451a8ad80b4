//! From requests of members to what happens to their group, and from what it says to answers, in every version.

use super::{Caller, Cx};
use crate::coordinator::groups::classic::{Join, Reply};
use crate::coordinator::groups::part::Identity;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember, LeaveGroupResponse,
    MemberResponse, SyncGroupResponse,
};
use crate::limits::GROUP_PROTOCOLS_MAX;
use crate::time::Duration;

/// The version of JoinGroup from which a consumer joins only once it knows its id (KIP-394).
const TOLD_FIRST: i16 = 4;
/// The one from which a protocol can be null, where there is none.
const NULL_PROTOCOL: i16 = 7;
/// The one from which a leader can be told that it has nothing to assign (KIP-814).
const MAY_SKIP: i16 = 9;
/// The version of LeaveGroup from which several leave at once.
const SEVERAL_LEAVE: i16 = 3;

/// What a member asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Question {
    /// To join, under this id.
    Join(String),
    Sync,
    Heartbeat,
    Leave,
}

/// Whether a LeaveGroup request is about the one member that sent it.
pub(super) fn leaves_alone(caller: &Caller) -> bool {
    caller.header.api_version < SEVERAL_LEAVE
}

/// What a consumer says when it joins, if it can join any group; else its id and the error.
pub(super) fn join(
    cx: &mut Cx<'_>,
    caller: &Caller,
    request: JoinGroupRequest,
) -> Result<(String, Join), (String, ErrorCode)> {
    let settings = &cx.config.settings.groups;
    let millis = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    let session = millis(request.session_timeout_ms);
    let refused = if request.group_id.is_empty() {
        Some(ErrorCode::InvalidGroupId)
    } else if !(settings.session_min..=settings.session_max).contains(&session) {
        Some(ErrorCode::InvalidSessionTimeout)
    } else if !(1..=GROUP_PROTOCOLS_MAX).contains(&request.protocols.len()) || request.protocol_type.is_empty() {
        Some(ErrorCode::InconsistentGroupProtocol)
    } else {
        None
    };
    if let Some(error) = refused {
        return Err((request.member_id, error));
    }
    let client_id = caller.header.client_id.clone().unwrap_or_default();
    let name = request.group_instance_id.as_ref().unwrap_or(&client_id);
    // No other ever gets it: the origin of a command is never given twice.
    let origin = cx.numbers.origin();
    let (boot, high, low) = (origin.boot as u32, (origin.sequence >> 48) as u16, origin.sequence & 0xffff_ffff_ffff);
    let fresh = format!("{name}-{:08x}-{:04x}-{:04x}-{high:04x}-{low:012x}", origin.node.0, boot >> 16, boot & 0xffff);
    let join = Join {
        who: Identity { member: request.member_id, instance: request.group_instance_id },
        fresh,
        told_first: caller.header.api_version >= TOLD_FIRST,
        may_skip: caller.header.api_version >= MAY_SKIP,
        client_id,
        client_host: cx.connections.host(caller.conn),
        session,
        // Version 0 has one time for both.
        rebalance: if request.rebalance_timeout_ms < 0 { session } else { millis(request.rebalance_timeout_ms) },
        protocol_type: request.protocol_type,
        protocols: request.protocols.into_iter().map(|protocol| (protocol.name, protocol.metadata)).collect(),
    };
    Ok((request.group_id, join))
}

pub(super) fn refuse(cx: &mut Cx<'_>, caller: &Caller, question: Question, error: ErrorCode) {
    answer(cx, caller, question, Reply::Refused(error));
}

pub(super) fn answer(cx: &mut Cx<'_>, caller: &Caller, question: Question, reply: Reply) {
    let error = if let Reply::Refused(error) = &reply { *error } else { ErrorCode::None };
    let error_code = error.code();
    match question {
        Question::Join(member) => cx.answer(caller, joined(caller.header.api_version, member, reply)),
        Question::Sync => {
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
            cx.answer(caller, response);
        }
        Question::Heartbeat => cx.answer(caller, HeartbeatResponse { error_code, ..HeartbeatResponse::default() }),
        Question::Leave => {
            let left = if let Reply::Left(left) = reply { left } else { Vec::new() };
            let response = match leaves_alone(caller) {
                true => {
                    let of_one = left.first().map_or(error, |(_, error)| *error);
                    LeaveGroupResponse { error_code: of_one.code(), ..LeaveGroupResponse::default() }
                }
                false => {
                    let members = left.into_iter().map(|(who, error)| MemberResponse {
                        member_id: who.member,
                        group_instance_id: who.instance,
                        error_code: error.code(),
                    });
                    LeaveGroupResponse { error_code, members: members.collect(), ..LeaveGroupResponse::default() }
                }
            };
            cx.answer(caller, response);
        }
    }
}

fn joined(version: i16, member_id: String, reply: Reply) -> JoinGroupResponse {
    let none = (version < NULL_PROTOCOL).then(String::new);
    let response = JoinGroupResponse { member_id, protocol_name: none, ..JoinGroupResponse::default() };
    match reply {
        Reply::IdRequired(member_id) => {
            JoinGroupResponse { error_code: ErrorCode::MemberIdRequired.code(), member_id, ..response }
        }
        Reply::Joined(joined) => {
            let members = joined.members.into_iter().map(|(who, metadata)| JoinGroupResponseMember {
                member_id: who.member,
                group_instance_id: who.instance,
                metadata,
            });
            JoinGroupResponse {
                generation_id: joined.generation,
                protocol_type: Some(joined.protocol_type),
                protocol_name: Some(joined.protocol),
                leader: joined.leader,
                skip_assignment: joined.skips,
                member_id: joined.member,
                members: members.collect(),
                ..response
            }
        }
        Reply::Refused(error) => JoinGroupResponse { error_code: error.code(), ..response },
        Reply::Assigned { .. } | Reply::Alive | Reply::Left(_) => response,
    }
}
