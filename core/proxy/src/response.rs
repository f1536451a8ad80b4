//! Responses, and Confluent's error codes.

use std::fmt::Display;

use serde_json::{Value as Json, json};
use tidelog_client::{ErrorCode, Failure};

pub(crate) const V2_TYPE: &str = "application/vnd.kafka.v2+json";
pub(crate) const V3_TYPE: &str = "application/json";
/// The most characters of the caller's text that a message quotes.
const QUOTED_CHARS_MAX: usize = 100;

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The media type of the body.
    pub content_type: &'static str,
    /// JSON, or nothing with status 204.
    pub body: String,
}

impl Response {
    pub(crate) fn new(content_type: &'static str, body: String) -> Self {
        Self { status: 200, content_type, body }
    }

    pub(crate) fn json(body: impl Into<Json>) -> Self {
        Self::new(V2_TYPE, body.into().to_string())
    }

    pub(crate) fn empty() -> Self {
        Self { status: 204, content_type: V2_TYPE, body: String::new() }
    }

    /// Creates an error. The first three digits of `code` are the HTTP status.
    pub fn error(code: u32, message: impl Display) -> Self {
        Error::new(code, message).into()
    }
}

pub(crate) mod code {
    pub(crate) const BAD_REQUEST: u32 = 400;
    pub(crate) const REJECTED_BY_BROKER: u32 = 40002;
    pub(crate) const UNAUTHENTICATED: u32 = 40101;
    pub(crate) const UNAUTHORIZED: u32 = 40301;
    pub(crate) const NOT_FOUND: u32 = 404;
    pub(crate) const TOPIC_NOT_FOUND: u32 = 40401;
    pub(crate) const PARTITION_NOT_FOUND: u32 = 40402;
    pub(crate) const INSTANCE_NOT_FOUND: u32 = 40403;
    pub(crate) const METHOD_NOT_ALLOWED: u32 = 405;
    pub(crate) const FORMAT_MISMATCH: u32 = 40601;
    pub(crate) const UNDECODABLE: u32 = 40801;
    pub(crate) const INSTANCE_EXISTS: u32 = 40902;
    pub(crate) const ILLEGAL_STATE: u32 = 40903;
    pub(crate) const TOO_LARGE: u32 = 413;
    pub(crate) const UNSUPPORTED_TYPE: u32 = 415;
    pub(crate) const INVALID: u32 = 422;
    pub(crate) const KEY_SCHEMA_MISSING: u32 = 42201;
    pub(crate) const VALUE_SCHEMA_MISSING: u32 = 42202;
    pub(crate) const SCHEMA_MISMATCH: u32 = 42203;
    pub(crate) const INVALID_CONSUMER_CONFIG: u32 = 42204;
    pub(crate) const INVALID_SCHEMA: u32 = 42205;
    pub(crate) const REJECTED_BY_REGISTRY: u32 = 42207;
    pub(crate) const TOO_MANY: u32 = 429;
    pub(crate) const FAILED: u32 = 50002;
    pub(crate) const RETRIABLE: u32 = 50003;
}

/// The failure of a request, or of one of its records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Error {
    pub(crate) code: u32,
    pub(crate) message: String,
}

impl Error {
    pub(crate) fn new(code: u32, message: impl Display) -> Self {
        Self { code, message: message.to_string() }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(code::INVALID, message)
    }

    pub(crate) fn unknown_field(name: &str, known: &str) -> Self {
        Self::invalid(format!("Unrecognized field {}: the fields are {known}.", quote(name)))
    }

    /// Adds the part of the request that the error is about.
    pub(crate) fn within(self, part: impl Display) -> Self {
        Self::new(self.code, format!("{part}: {}", self.message))
    }

    pub(crate) fn status(&self) -> u16 {
        (if self.code < 1_000 { self.code } else { self.code / 100 }) as u16
    }

    pub(crate) fn to_json(&self) -> Json {
        json!({ "error_code": self.code, "message": self.message })
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        Self { status: error.status(), content_type: V2_TYPE, body: error.to_json().to_string() }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let Failure::Definite { error, .. } = &failure else { return Self::new(code::RETRIABLE, failure) };
        let code = match error {
            _ if failure.is_unauthorized() => code::UNAUTHORIZED,
            _ if failure.is_record_rejection() => code::REJECTED_BY_BROKER,
            ErrorCode::SaslAuthenticationFailed => code::UNAUTHENTICATED,
            ErrorCode::UnknownTopicOrPartition => code::TOPIC_NOT_FOUND,
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {
                code::ILLEGAL_STATE
            }
            _ if error.is_retriable() => code::RETRIABLE,
            _ => code::FAILED,
        };
        Self::new(code, failure)
    }
}

/// Shortens and quotes the caller's text for a message.
pub(crate) fn quote(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("'{}...'", &text[..end]),
        None => format!("'{text}'"),
    }
}
