//! APIs for features that tidelog does not have.
//!
//! Each is advertised because some client would otherwise wait forever or report only a closed connection. Admin UIs
//! also send the read-only requests first, and treat a failure as an unhealthy broker. Where a Kafka broker can have the
//! feature turned off, the error code is the one that it returns then.
//!
//! ConsumerGroupDescribe must stay unadvertised or fail with UNSUPPORTED_VERSION, so that admin clients fall back to
//! DescribeGroups.

use super::{Caller, Cx};
use crate::controller::image::PartitionInfo;
use crate::event::Event;
use crate::kafka::ErrorCode;
use crate::kafka::messages::*;
use crate::security::Login;

const NO_SASL: &str = "this listener does not use SASL. Check the port and security.protocol in the client.";
const NO_CONSUMER_PROTOCOL: &str =
    "tidelog does not support group.protocol=consumer. Set group.protocol=classic in the consumer.";
const NO_SHARE_GROUPS: &str = "tidelog does not support share groups. Use a consumer group instead.";
const NO_REASSIGNMENT: &str = "tidelog cannot move replicas. Choose their brokers when you create the topic.";
const NO_UNCLEAN_ELECTION: &str =
    "tidelog does not support unclean leader election. Start a majority of the partition's replicas.";
const NO_MANUAL_ELECTION: &str =
    "tidelog does not start elections on request. The preferred replica takes over by itself once it has caught up.";

/// Values of `election_type`.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Builds a non-exhaustive message, which has no struct literal outside its crate.
pub(super) fn build<T: Default>(set: impl FnOnce(&mut T)) -> T {
    let mut message = T::default();
    set(&mut message);
    message
}

/// The `error_code` and `error_message` of a response.
fn error(code: ErrorCode, message: &str) -> (i16, Option<String>) {
    (code.code(), Some(message.to_owned()))
}

/// Logs a rejection that some clients report without its message. The text names no client, so that the host can
/// suppress repetitions however many clients retry.
fn log_rejection(cx: &mut Cx<'_>, message: &str) {
    cx.out.event(Event::Note(format!("rejected a client request: {message}")));
}

/// The host handles SASL. During re-authentication it passes on empty requests and replaces their responses, which keeps
/// all responses in order.
pub(super) fn sasl_handshake(cx: &mut Cx<'_>, caller: &Caller) {
    if caller.session.identity.login == Login::None {
        log_rejection(cx, NO_SASL);
    }
    cx.respond(caller, build::<SaslHandshakeResponse>(|it| it.error_code = ErrorCode::IllegalSaslState.code()));
}

pub(super) fn sasl_authenticate(cx: &mut Cx<'_>, caller: &Caller) {
    cx.respond(caller, build::<SaslAuthenticateResponse>(|it| it.error_code = ErrorCode::IllegalSaslState.code()));
}

pub(super) fn consumer_group_heartbeat(cx: &mut Cx<'_>, caller: &Caller) {
    log_rejection(cx, NO_CONSUMER_PROTOCOL);
    let mut response = ConsumerGroupHeartbeatResponse::default();
    (response.error_code, response.error_message) = error(ErrorCode::UnsupportedVersion, NO_CONSUMER_PROTOCOL);
    cx.respond(caller, response);
}

pub(super) fn share_group_heartbeat(cx: &mut Cx<'_>, caller: &Caller) {
    log_rejection(cx, NO_SHARE_GROUPS);
    let mut response = ShareGroupHeartbeatResponse::default();
    (response.error_code, response.error_message) = error(ErrorCode::UnsupportedVersion, NO_SHARE_GROUPS);
    cx.respond(caller, response);
}

pub(super) fn list_partition_reassignments(cx: &mut Cx<'_>, caller: &Caller) {
    cx.respond(caller, ListPartitionReassignmentsResponse::default());
}

fn find_partition<'a>(cx: &Cx<'a>, topic: &str, index: i32) -> Option<&'a PartitionInfo> {
    cx.view.image()?.topic_named(topic)?.partitions.get(usize::try_from(index).ok()?)
}

fn unknown_partition() -> (i16, Option<String>) {
    error(ErrorCode::UnknownTopicOrPartition, "The topic or partition does not exist.")
}

/// Accepts only an assignment that the partition already has.
pub(super) fn reassign_partitions(cx: &mut Cx<'_>, caller: &Caller, request: AlterPartitionReassignmentsRequest) {
    let partition = |topic: &str, wanted: &ReassignablePartition| {
        let found = find_partition(cx, topic, wanted.partition_index);
        let current = found.map(|partition| partition.replicas.iter().map(|(node, _)| i64::from(node.0)));
        let mut result = build::<ReassignablePartitionResponse>(|it| it.partition_index = wanted.partition_index);
        (result.error_code, result.error_message) = match (current, &wanted.replicas) {
            (None, _) => unknown_partition(),
            (Some(_), None) => error(ErrorCode::NoReassignmentInProgress, "The partition is not being reassigned."),
            (Some(current), Some(target)) => match current.eq(target.iter().copied().map(i64::from)) {
                true => (ErrorCode::None.code(), None),
                false => error(ErrorCode::UnsupportedVersion, NO_REASSIGNMENT),
            },
        };
        result
    };
    let topics = request.topics.into_iter().map(|topic| {
        build::<ReassignableTopicResponse>(|it| {
            it.partitions = topic.partitions.iter().map(|wanted| partition(&topic.name, wanted)).collect();
            it.name = topic.name;
        })
    });
    let response = build::<AlterPartitionReassignmentsResponse>(|it| it.responses = topics.collect());
    cx.respond(caller, response);
}

/// Reports for each partition whether it needs an election, but starts none.
pub(super) fn elect_leaders(cx: &mut Cx<'_>, caller: &Caller, request: ElectLeadersRequest) {
    let Some(image) = cx.view.image() else {
        return cx.close_as_starting(caller);
    };
    let all = request.topic_partitions.is_none();
    let requested: Vec<(String, Vec<i32>)> = match request.topic_partitions {
        Some(topics) => topics.into_iter().map(|topic| (topic.topic, topic.partitions)).collect(),
        None => image.topics_by_name().map(|it| (it.name.clone(), (0..it.partition_count()).collect())).collect(),
    };
    let mut response = ElectLeadersResponse::default();
    for (topic, partitions) in requested {
        let mut results = ElectLeadersTopicResult::default();
        for index in partitions {
            let mut result = build::<ElectLeadersPartitionResult>(|it| it.partition_id = index);
            (result.error_code, result.error_message) = election_error(cx, request.election_type, (&topic, index));
            // As in Kafka, a request for all partitions omits those that need no election.
            if !all || result.error_code != ErrorCode::ElectionNotNeeded.code() {
                results.partition_result.push(result);
            }
        }
        results.topic = topic;
        response.replica_election_results.push(results);
    }
    cx.respond(caller, response);
}

fn election_error(cx: &Cx<'_>, election_type: i8, (topic, index): (&str, i32)) -> (i16, Option<String>) {
    let Some(partition) = find_partition(cx, topic, index) else { return unknown_partition() };
    let leader = cx.view.leader(partition.group).map(|leader| leader.node);
    let preferred = partition.replicas.first().map(|(node, _)| *node);
    match election_type {
        PREFERRED if leader != preferred => error(ErrorCode::PreferredLeaderNotAvailable, NO_MANUAL_ELECTION),
        UNCLEAN if leader.is_none() => error(ErrorCode::EligibleLeadersNotAvailable, NO_UNCLEAN_ELECTION),
        PREFERRED | UNCLEAN => error(ErrorCode::ElectionNotNeeded, "The partition needs no election."),
        other => error(ErrorCode::InvalidRequest, &format!("Unknown election type {other}: must be 0 or 1.")),
    }
}
