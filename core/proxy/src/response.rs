//! Responses, and Confluent's error codes.

use std::fmt::Display;

use serde_json::{Value as Json, json};
use tidelog_client::{ErrorCode, Failure};
use tidelog_rest::service::{Response, status_of};

pub(crate) const V2_TYPE: &str = "application/vnd.kafka.v2+json";
/// The most characters of the caller's text that a message quotes.
const QUOTED_CHARS_MAX: usize = 100;

/// Creates a response of API v2.
pub(crate) fn v2_json(body: impl Into<Json>) -> Response {
    Response::json(body).with_type(V2_TYPE)
}

/// Creates an error. The first three digits of `code` are the HTTP status.
pub fn error_response(code: u32, message: impl Display) -> Response {
    Response::error(code, message).with_type(V2_TYPE)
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
        status_of(self.code)
    }

    pub(crate) fn to_json(&self) -> Json {
        json!({ "error_code": self.code, "message": self.message })
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        error_response(error.code, error.message)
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
