//! The errors that pages show.

use tidelog_client::Failure;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::client::unreachable::Unreachable;
use tidelog_service::http::StatusCode;

#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) status: StatusCode,
    pub(super) title: &'static str,
    pub(super) message: String,
}

impl Problem {
    pub(super) fn new(status: StatusCode, title: &'static str, message: impl Into<String>) -> Self {
        Self { status, title, message: message.into() }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "Request rejected", message)
    }

    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "Not found", message)
    }

    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", message)
    }

    pub(super) fn unauthorized(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "Password required", message)
    }

    pub(super) fn denied(what: &str) -> Self {
        let message = format!("{what}. An administrator can grant access with `tidelog acl add`.");
        Self::new(StatusCode::FORBIDDEN, "Access denied", message)
    }

    /// Converts a failure. If it is a denial, `requirement` names the right that the user lacks.
    pub(super) fn requiring(requirement: &str, failure: Failure) -> Self {
        if failure.is_unauthorized() { Self::denied(requirement) } else { failure.into() }
    }

    pub(super) fn unknown_outcome(why: &str) -> Self {
        let message = format!("The change may or may not have been made ({why}). Check the result before you retry.");
        Self::new(StatusCode::GATEWAY_TIMEOUT, "Outcome unknown", message)
    }

    pub(super) fn no_topic(name: &str) -> Self {
        Self::not_found(format!("Topic {name} does not exist. It may have been deleted."))
    }

    pub(super) fn recreated_topic(name: &str) -> Self {
        Self::not_found(format!(
            "Topic {name} was deleted and created again. Open the new one from the list of topics."
        ))
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        use ErrorCode::{GroupIdNotFound, NonEmptyGroup, UnknownMemberId, UnknownTopicId, UnknownTopicOrPartition};
        let text = capitalize(describe(&failure));
        match &failure {
            Failure::Unknown { why } => Self::unknown_outcome(why),
            Failure::Definite { error: UnknownTopicOrPartition | UnknownTopicId | GroupIdNotFound, .. } => {
                Self::not_found(format!("{text}. It may have been deleted."))
            }
            _ if failure.is_unauthorized() => Self::denied(&text),
            Failure::Definite { error: ErrorCode::SaslAuthenticationFailed, .. } => {
                Self::new(StatusCode::FORBIDDEN, "Login rejected", format!("{text}. Reload the page."))
            }
            Failure::Definite { error: ErrorCode::IllegalSaslState | ErrorCode::UnsupportedSaslMechanism, .. } => {
                Self::unavailable(format!("{text}. The console takes its client settings from --console-config."))
            }
            Failure::Definite { error: NonEmptyGroup | UnknownMemberId, .. } => {
                Self::invalid(format!("{text}. Stop the group's consumers first."))
            }
            Failure::Definite { message, .. } if message.contains(Unreachable::PREFIX) => {
                Self::unavailable(format!("{message}."))
            }
            Failure::Definite { error, .. } if error.is_retriable() => {
                Self::unavailable(format!("{text}. The cluster page shows the state of the brokers."))
            }
            Failure::Definite { error: ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, .. } => {
                Self::invalid(format!("{text}. Send a smaller message, or raise the topic's max.message.bytes."))
            }
            Failure::Definite { .. } => Self::invalid(format!("{text}.")),
        }
    }
}

/// Returns a clause with the cause of a failure, also where the broker has sent only an error code.
pub(super) fn describe(failure: &Failure) -> String {
    let Failure::Definite { error, message } = failure else { return failure.to_string() };
    let name = error.name();
    if let Some(cause) = cause(*error)
        && message.ends_with(name)
    {
        let subject = message.split_once(": ").map(|(subject, _)| format!("{subject}: ")).unwrap_or_default();
        return format!("{subject}{cause} ({name})");
    }
    // The client puts the name before a broker's explanation of a rejected record.
    let message = message.replace(&format!("{name}, "), "").trim_end_matches('.').to_owned();
    Failure::Definite { error: *error, message }.to_string()
}

fn cause(error: ErrorCode) -> Option<&'static str> {
    use ErrorCode::*;
    Some(match error {
        MessageTooLarge | RecordListTooLarge => "it is too large",
        NotEnoughReplicas => "fewer replicas are in sync than min.insync.replicas requires",
        KafkaStorageError => "the broker's disk is full, or its storage is failing",
        LeaderNotAvailable | NotLeaderOrFollower => "the partition has no leader",
        CoordinatorNotAvailable | CoordinatorLoadInProgress | NotCoordinator => "its coordinator is not available",
        UnknownTopicOrPartition | UnknownTopicId => "the topic or partition does not exist",
        GroupIdNotFound => "the group does not exist",
        NonEmptyGroup | UnknownMemberId => "the group has members",
        NoReassignmentInProgress => "the move has already ended",
        _ => return Option::None,
    })
}

/// Starts a sentence with a capital letter, unless it starts with a name such as `retention.ms`.
fn capitalize(mut text: String) -> String {
    if text.split_once(' ').is_some_and(|(word, _)| !word.is_empty() && word.bytes().all(|it| it.is_ascii_lowercase()))
    {
        text[..1].make_ascii_uppercase();
    }
    text
}
