//! APIs for features that tidelog does not have.
//!
//! Each is advertised because some client would otherwise wait forever or report only a closed connection. Admin UIs
//! also send the read-only requests first, and treat a failure as an unhealthy broker. Where a Kafka broker can have the
//! feature turned off, the error code is the one that it returns then.
//!
//! ConsumerGroupDescribe must stay unadvertised or fail with UNSUPPORTED_VERSION, so that admin clients fall back to
//! DescribeGroups.

use super::{Caller, Cx};
use crate::event::Event;
use crate::kafka::ErrorCode;
use crate::kafka::messages::*;
use crate::security::Login;

const NO_SASL: &str = "this listener does not use SASL. Check the port and security.protocol in the client.";
const NO_CONSUMER_PROTOCOL: &str =
    "tidelog does not support group.protocol=consumer. Set group.protocol=classic in the consumer.";
const NO_SHARE_GROUPS: &str = "tidelog does not support share groups. Use a consumer group instead.";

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
