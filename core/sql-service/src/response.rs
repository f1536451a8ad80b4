//! Errors in the format of ksqlDB.

use std::fmt::Display;

use serde_json::{Value as Json, json};
use tidelog_client::{ErrorCode, Failure};
use tidelog_rest::service::{Response, status_of};
use tidelog_sql::{Position, SqlError};

/// The most characters of a caller's text that a message quotes.
const QUOTED_CHARS_MAX: usize = 300;

/// The values of `error_code`. The first three digits are the HTTP status.
pub(crate) mod code {
    pub(crate) const BAD_REQUEST: u32 = 40000;
    pub(crate) const BAD_STATEMENT: u32 = 40001;
    pub(crate) const QUERY_ENDPOINT: u32 = 40002;
    pub(crate) const UNAUTHORIZED: u32 = 40100;
    pub(crate) const FORBIDDEN: u32 = 40301;
    pub(crate) const NOT_FOUND: u32 = 40400;
    pub(crate) const METHOD_NOT_ALLOWED: u32 = 40500;
    pub(crate) const NOT_ACCEPTABLE: u32 = 40600;
    pub(crate) const ASSERTION_FAILED: u32 = 41700;
    pub(crate) const TOO_MANY: u32 = 42900;
    pub(crate) const SERVER_ERROR: u32 = 50000;
    pub(crate) const UNAVAILABLE: u32 = 50302;
}

/// Returns an error with this HTTP status, for a request that the host refuses.
pub fn error_response(status: u16, message: impl Display) -> Response {
    Error::new(u32::from(status) * 100, message).into()
}

/// The reason that a request has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Error {
    pub(crate) code: u32,
    /// The description of the error, without a final period.
    reason: String,
    hint: Option<String>,
    position: Option<Position>,
    statement: Option<String>,
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub(crate) fn new(code: u32, reason: impl Display) -> Self {
        let text = reason.to_string();
        let mut letters = text.trim_end_matches('.').chars();
        let reason = letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect();
        Self { code, reason, hint: None, position: None, statement: None }
    }

    pub(crate) fn bad_request(reason: impl Display) -> Self {
        Self::new(code::BAD_REQUEST, reason)
    }

    pub(crate) fn bad_statement(reason: impl Display) -> Self {
        Self::new(code::BAD_STATEMENT, reason)
    }

    pub(crate) fn unavailable(reason: impl Display) -> Self {
        Self::new(code::UNAVAILABLE, reason)
    }

    /// Explains a failed call. `action` completes "Cannot".
    pub(crate) fn kafka(action: impl Display, failure: &Failure) -> Self {
        let code = match failure {
            _ if failure.is_unauthorized() => code::FORBIDDEN,
            Failure::Definite { error: ErrorCode::SaslAuthenticationFailed, .. } => code::UNAUTHORIZED,
            Failure::Definite { error: ErrorCode::RequestTimedOut | ErrorCode::NetworkException, .. }
            | Failure::Unknown { .. } => code::UNAVAILABLE,
            Failure::Definite { .. } => code::BAD_STATEMENT,
        };
        Self::new(code, format!("Cannot {action}: {failure}"))
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Adds the statement that has failed, and its position unless the error has a more exact one.
    pub(crate) fn in_statement(self, text: &str, start: Position) -> Self {
        let position = self.position.or((self.code == code::BAD_STATEMENT).then_some(start));
        Self { statement: Some(text.to_owned()), position, ..self }
    }

    pub(crate) fn status(&self) -> u16 {
        status_of(self.code)
    }

    pub(crate) fn to_json(&self) -> Json {
        let place = self.position.map(|it| format!("Line {}, column {}: ", it.line, it.column)).unwrap_or_default();
        let hint = self.hint.as_ref().map(|hint| format!(" {hint}")).unwrap_or_default();
        let message = format!("{place}{}.{hint}", self.reason);
        let mut json = json!({
            "@type": if self.statement.is_some() { "statement_error" } else { "generic_error" },
            "error_code": self.code,
            "message": tidelog_text::escape(&message),
            "reason": self.reason,
        });
        if let Some(hint) = &self.hint {
            json["hint"] = hint.as_str().into();
        }
        if let Some(Position { line, column }) = self.position {
            json["line"] = line.into();
            json["column"] = column.into();
        }
        if let Some(statement) = &self.statement {
            json["statementText"] = statement.as_str().into();
            json["entities"] = json!([]);
        }
        json
    }
}

impl From<SqlError> for Error {
    fn from(SqlError { message, hint, position, .. }: SqlError) -> Self {
        Self { code: code::BAD_STATEMENT, reason: message, hint, position, statement: None }
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        Self::new(error.status(), error.to_json().to_string())
    }
}

/// Shortens a caller's text for a message.
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

pub(crate) fn warnings(messages: &[String]) -> Json {
    messages.iter().map(|message| json!({ "message": message })).collect()
}
