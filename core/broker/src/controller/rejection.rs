//! The error of a controller command.

use crate::kafka::errors::ErrorCode;

/// The reason a command was rejected, for the response to the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rejection {
    /// The error code that Kafka returns in the same situation.
    pub error: ErrorCode,
    /// The human-readable error message.
    pub message: String,
}

impl Rejection {
    /// Creates a rejection.
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Self {
        Self { error, message: message.into() }
    }
}

impl std::fmt::Display for Rejection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.error, self.message)
    }
}

impl std::error::Error for Rejection {}
