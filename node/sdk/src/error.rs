//! The error type of connectors.

use std::fmt;
use std::io::{self, ErrorKind};

use crate::protocol::ErrorClass;

/// The result of a connector's method.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failure that ends the task's attempt. Its class decides how often the worker restarts the task.
///
/// `?` converts any other error. An I/O error is [`ErrorClass::Config`] if a path is missing, forbidden or of the wrong
/// kind, [`ErrorClass::Data`] if data is invalid, and otherwise [`ErrorClass::Retriable`]. An error that was not caused
/// by I/O is [`ErrorClass::Bug`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    class: ErrorClass,
    message: String,
}

impl Error {
    /// The external system is unavailable for now. The worker keeps restarting the task.
    pub fn retriable(message: impl fmt::Display) -> Self {
        Self { class: ErrorClass::Retriable, message: message.to_string() }
    }

    /// An operator must change the config or the external system.
    pub fn config(message: impl fmt::Display) -> Self {
        Self { class: ErrorClass::Config, message: message.to_string() }
    }

    /// A record is invalid. To skip a record in a sink, call [`SinkRecord::reject`](crate::SinkRecord::reject) instead.
    pub fn data(message: impl fmt::Display) -> Self {
        Self { class: ErrorClass::Data, message: message.to_string() }
    }

    /// The connector is wrong.
    pub fn bug(message: impl fmt::Display) -> Self {
        Self { class: ErrorClass::Bug, message: message.to_string() }
    }

    /// Puts what was attempted in front of the message, and keeps the class.
    #[must_use]
    pub fn context(self, context: impl fmt::Display) -> Self {
        Self { message: format!("{context}: {}", self.message), ..self }
    }

    /// Returns the kind of failure.
    pub fn class(&self) -> ErrorClass {
        self.class
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl<E: std::error::Error + 'static> From<E> for Error {
    fn from(error: E) -> Self {
        let first: &(dyn std::error::Error + 'static) = &error;
        let causes = || std::iter::successors(Some(first), |cause| cause.source());
        let class = match causes().find_map(|cause| cause.downcast_ref::<io::Error>()).map(io::Error::kind) {
            Some(
                ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::IsADirectory | ErrorKind::NotADirectory,
            ) => ErrorClass::Config,
            Some(ErrorKind::InvalidData) => ErrorClass::Data,
            Some(_) => ErrorClass::Retriable,
            None => ErrorClass::Bug,
        };
        Self { class, message: causes().map(ToString::to_string).collect::<Vec<_>>().join(": ") }
    }
}
