//! Responses to requests for features that are off, because of a setting or the cluster's feature level.
//!
//! Their APIs are advertised all the same, because some clients would otherwise wait forever or report only a closed
//! connection. The error code is the one that Kafka returns when the feature is off. After UNSUPPORTED_VERSION, admin
//! clients fall back from ConsumerGroupDescribe to DescribeGroups.

use super::{Caller, Cx};
use crate::event::Event;
use crate::kafka::messages::*;
use crate::kafka::{ErrorCode, RequestBody, ResponseBody};
use crate::level::FeatureLevel;
use crate::security::Login;

const NO_SASL: &str = "this listener does not use SASL. Check the port and security.protocol in the client.";
const NO_CONSUMER_PROTOCOL: &str = "The broker's group.coordinator.rebalance.protocols does not list consumer. Set \
                                    group.protocol=classic in the consumer.";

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
    cx.respond(caller, SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), ..Default::default() });
}

pub(super) fn sasl_authenticate(cx: &mut Cx<'_>, caller: &Caller) {
    cx.respond(
        caller,
        SaslAuthenticateResponse { error_code: ErrorCode::IllegalSaslState.code(), ..Default::default() },
    );
}

/// Returns the reason if the request is for a type of group that is off.
pub(super) fn disabled_group_type(cx: &Cx<'_>, body: &RequestBody) -> Option<String> {
    let (feature, needed) = match body {
        RequestBody::ConsumerGroupHeartbeat(_) | RequestBody::ConsumerGroupDescribe(_) => {
            if !cx.config.settings.group_protocols.consumer.enabled {
                return Some(NO_CONSUMER_PROTOCOL.to_owned());
            }
            ("Consumers with group.protocol=consumer", FeatureLevel::CONSUMER_GROUPS)
        }
        RequestBody::ShareGroupHeartbeat(_)
        | RequestBody::ShareGroupDescribe(_)
        | RequestBody::ShareFetch(_)
        | RequestBody::ShareAcknowledge(_)
        | RequestBody::DescribeShareGroupOffsets(_)
        | RequestBody::AlterShareGroupOffsets(_)
        | RequestBody::DeleteShareGroupOffsets(_) => ("Share groups", FeatureLevel::SHARE_GROUPS),
        _ => return None,
    };
    // A broker without an image leads no partition, so the handler returns a retriable error.
    let level = cx.view.image()?.level();
    (level < needed).then(|| level.too_low_for(feature, needed))
}

/// Responds with UNSUPPORTED_VERSION to a request for which [`disabled_group_type`] has a reason.
pub(super) fn group_request(cx: &mut Cx<'_>, caller: &Caller, body: &RequestBody, message: &str) {
    macro_rules! failed {
        ($type:ident $(, $group_id:expr)?) => {
            $type {
                error_code: ErrorCode::UnsupportedVersion.code(),
                error_message: Some(message.to_owned()),
                $(group_id: $group_id.clone(),)?
                ..Default::default()
            }
        };
    }
    let response: ResponseBody = match body {
        RequestBody::ConsumerGroupHeartbeat(_) => {
            log_rejection(cx, message);
            failed!(ConsumerGroupHeartbeatResponse).into()
        }
        RequestBody::ShareGroupHeartbeat(_) => {
            log_rejection(cx, message);
            failed!(ShareGroupHeartbeatResponse).into()
        }
        RequestBody::ConsumerGroupDescribe(request) => {
            let groups = request.group_ids.iter().map(|id| failed!(DescribedConsumerGroup, id));
            ConsumerGroupDescribeResponse { groups: groups.collect(), ..Default::default() }.into()
        }
        RequestBody::ShareGroupDescribe(request) => {
            let groups = request.group_ids.iter().map(|id| failed!(DescribedShareGroup, id));
            ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() }.into()
        }
        RequestBody::DescribeShareGroupOffsets(request) => {
            let groups = request.groups.iter().map(|of| failed!(DescribeShareGroupOffsetsResponseGroup, of.group_id));
            DescribeShareGroupOffsetsResponse { groups: groups.collect(), ..Default::default() }.into()
        }
        RequestBody::ShareFetch(_) => failed!(ShareFetchResponse).into(),
        RequestBody::ShareAcknowledge(_) => failed!(ShareAcknowledgeResponse).into(),
        RequestBody::AlterShareGroupOffsets(_) => failed!(AlterShareGroupOffsetsResponse).into(),
        RequestBody::DeleteShareGroupOffsets(_) => failed!(DeleteShareGroupOffsetsResponse).into(),
        other => unreachable!("{:?} is not an API of one group type", other.api_key()),
    };
    cx.respond(caller, response);
}
