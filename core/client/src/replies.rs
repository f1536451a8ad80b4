//! What an answer means for the call that asked: done, refused for good, or to be asked again.

use super::api::Outcome;
use tidelog_protocol::kafka::ErrorCode;

/// What an answer means for a call.
#[derive(Debug)]
pub(super) enum AdminReply {
    Done(Outcome),
    /// The broker refuses for good.
    Refused(ErrorCode, String),
    /// To be asked again; the order may have been carried out if `doubtful`.
    Again {
        error: ErrorCode,
        message: String,
        doubtful: bool,
    },
}

pub(super) fn silent() -> AdminReply {
    let message = "the broker's answer does not mention what was asked".to_owned();
    AdminReply::Again { error: ErrorCode::UnknownServerError, message, doubtful: true }
}

/// What an error code means; `None` if there is no error. `missing_is_final`: a topic that is not there will not be.
pub(super) fn verdict(code: i16, message: Option<&String>, about: &str, missing_is_final: bool) -> Option<AdminReply> {
    let known = ErrorCode::from_code(code);
    let error = known.unwrap_or(ErrorCode::UnknownServerError);
    let name = known.map_or_else(|| format!("error {code}"), |error| error.name().to_owned());
    let message = match message {
        Some(message) => format!("{about}: {message}"),
        None => format!("{about}: the broker answered {name}"),
    };
    let missing = matches!(error, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    match error {
        ErrorCode::None => None,
        _ if missing && missing_is_final => Some(AdminReply::Refused(error, message)),
        // A broker that is not the controller has not begun the order.
        ErrorCode::NotController => Some(AdminReply::Again { error, message, doubtful: false }),
        _ if error.is_retriable() => Some(AdminReply::Again { error, message, doubtful: true }),
        // A broker that fails in an order it began may have carried it out.
        ErrorCode::UnknownServerError => Some(AdminReply::Again { error, message, doubtful: true }),
        _ => Some(AdminReply::Refused(error, message)),
    }
}
