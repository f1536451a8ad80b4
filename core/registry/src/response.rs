//! Errors, with Confluent's codes.

use std::fmt::Display;

use serde_json::Value as Json;
use tidelog_rest::service::Response;

/// The usual media type of a response. The host replaces [that of the registry](Response::content_type) with the one
/// that the caller accepts.
pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Adds a member to an error.
pub(crate) fn with_member(error: Response, name: &str, value: impl Into<Json>) -> Response {
    let mut body: Json = serde_json::from_str(&error.body).unwrap_or_default();
    body[name] = value.into();
    Response { body: body.to_string(), ..error }
}

pub(crate) fn message_of(error: &Response) -> String {
    let body: Json = serde_json::from_str(&error.body).unwrap_or_default();
    body["message"].as_str().unwrap_or_default().to_owned()
}

pub(crate) fn has_code(response: &Response, code: u32) -> bool {
    serde_json::from_str::<Json>(&response.body).is_ok_and(|body| body["error_code"] == code)
}

/// The result of a handler.
pub(crate) type Outcome<T> = Result<T, Response>;

pub(crate) mod code {
    pub(crate) const DENIED: u32 = 40301;
    pub(crate) const SUBJECT_NOT_FOUND: u32 = 40401;
    pub(crate) const VERSION_NOT_FOUND: u32 = 40402;
    pub(crate) const SCHEMA_NOT_FOUND: u32 = 40403;
    pub(crate) const SUBJECT_SOFT_DELETED: u32 = 40404;
    pub(crate) const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
    pub(crate) const VERSION_SOFT_DELETED: u32 = 40406;
    pub(crate) const VERSION_NOT_SOFT_DELETED: u32 = 40407;
    pub(crate) const CONFIG_NOT_FOUND: u32 = 40408;
    pub(crate) const MODE_NOT_FOUND: u32 = 40409;
    /// Confluent's newest releases use 40901, but clients such as franz-go know only this code.
    pub(crate) const INCOMPATIBLE: u32 = 409;
    pub(crate) const INVALID_SCHEMA: u32 = 42201;
    pub(crate) const INVALID_VERSION: u32 = 42202;
    pub(crate) const INVALID_CONFIG: u32 = 42203;
    pub(crate) const INVALID_MODE: u32 = 42204;
    pub(crate) const NOT_PERMITTED: u32 = 42205;
    pub(crate) const REFERENCED: u32 = 42206;
    pub(crate) const INVALID_SUBJECT: u32 = 42208;
    pub(crate) const TOO_LARGE: u32 = 42209;
    pub(crate) const INVALID_RULE_SET: u32 = 42210;
    pub(crate) const CONTEXT_NOT_EMPTY: u32 = 42211;
    pub(crate) const STORE_ERROR: u32 = 50001;
    pub(crate) const TIMEOUT: u32 = 50002;
}

pub(crate) fn invalid_schema(why: impl Display) -> Response {
    Response::error(code::INVALID_SCHEMA, format!("Invalid schema: {why}"))
}

/// Some clients look for exactly this message.
pub(crate) fn subject_not_found(subject: &str) -> Response {
    Response::error(code::SUBJECT_NOT_FOUND, format!("Subject '{subject}' not found."))
}

pub(crate) fn version_not_found(version: i32) -> Response {
    Response::error(code::VERSION_NOT_FOUND, format!("Version {version} not found."))
}
