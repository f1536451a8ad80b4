//! Classifies the response to an admin request as a success, a final rejection or a reason to retry.

use super::api::{Outcome, is_unauthorized};
use super::connections::Lost;
use tidelog_protocol::kafka::ErrorCode;

#[derive(Debug)]
pub(super) enum AdminReply {
    Done(Outcome),
    /// The broker rejected the request, and a retry would not help.
    Rejected(ErrorCode, String),
    /// The broker applied some items of the request, and rejected others.
    PartlyApplied(String),
    /// The request should be retried. If `maybe_applied` is set, this attempt may have taken effect.
    Retry {
        error: ErrorCode,
        message: String,
        maybe_applied: bool,
    },
}

impl From<Lost> for AdminReply {
    fn from(lost: Lost) -> Self {
        let message = lost.to_string();
        match lost {
            Lost::Connection(_) => Self::Retry { error: ErrorCode::NetworkException, message, maybe_applied: true },
            Lost::Rejected(rejection) => Self::Rejected(rejection.error, message),
            Lost::Unsupported(_) => Self::Rejected(ErrorCode::UnsupportedVersion, message),
        }
    }
}

pub(super) fn incomplete_response() -> AdminReply {
    let message = "the broker's response omits the requested resource".to_owned();
    AdminReply::Retry { error: ErrorCode::UnknownServerError, message, maybe_applied: true }
}

/// Classifies an error code, or returns `None` if there is no error. With `missing_is_final`, an unknown topic is not
/// retried.
pub(super) fn classify_error(
    code: i16,
    message: Option<&String>,
    subject: &str,
    missing_is_final: bool,
) -> Option<AdminReply> {
    let known = ErrorCode::from_code(code);
    let error = known.unwrap_or(ErrorCode::UnknownServerError);
    let name = known.map_or_else(|| format!("error {code}"), |error| error.name().to_owned());
    let message = match message {
        // Apache Kafka's message for a denial can be a dump of the whole request.
        _ if is_unauthorized(error) => format!("{subject}: not authorized"),
        Some(message) => format!("{subject}: {message}"),
        None => format!("{subject}: the broker returned {name}"),
    };
    let missing = matches!(error, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    match error {
        ErrorCode::None => None,
        _ if missing && missing_is_final => Some(AdminReply::Rejected(error, message)),
        // A broker returns these before it applies the request.
        ErrorCode::NotController | ErrorCode::ThrottlingQuotaExceeded => {
            Some(AdminReply::Retry { error, message, maybe_applied: false })
        }
        _ if error.is_retriable() => Some(AdminReply::Retry { error, message, maybe_applied: true }),
        // The broker may have failed after applying the request.
        ErrorCode::UnknownServerError => Some(AdminReply::Retry { error, message, maybe_applied: true }),
        _ => Some(AdminReply::Rejected(error, message)),
    }
}
