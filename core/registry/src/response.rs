//! Responses, and Confluent's error codes.

use std::fmt::Display;

use serde_json::{Value as Json, json};

/// The media type of every response.
pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// JSON, or the text of a schema.
    pub body: String,
}

impl Response {
    pub(crate) fn json(body: impl Into<Json>) -> Self {
        Self { status: 200, body: body.into().to_string() }
    }

    /// Creates an error. The first three digits of `code` are the HTTP status.
    pub fn error(code: u32, message: impl Display) -> Self {
        let status = if code < 1_000 { code } else { code / 100 };
        Self { status: status as u16, body: json!({ "error_code": code, "message": message.to_string() }).to_string() }
    }

    /// Adds a member to an error.
    pub(crate) fn with(self, name: &str, value: impl Into<Json>) -> Self {
        let mut body: Json = serde_json::from_str(&self.body).unwrap_or_default();
        body[name] = value.into();
        Self { body: body.to_string(), ..self }
    }

    pub(crate) fn message(&self) -> String {
        let body: Json = serde_json::from_str(&self.body).unwrap_or_default();
        body["message"].as_str().unwrap_or_default().to_owned()
    }

    pub(crate) fn has_code(&self, code: u32) -> bool {
        serde_json::from_str::<Json>(&self.body).is_ok_and(|body| body["error_code"] == code)
    }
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
