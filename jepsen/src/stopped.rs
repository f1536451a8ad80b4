//! The error that ends a run early.

/// The reason why a run ended without a verdict.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stopped {
    /// A requirement is missing or the harness failed. Holds the error message.
    Environment(String),
    /// The run received SIGINT or SIGTERM, or writing to stdout failed.
    Interrupted,
}

impl From<String> for Stopped {
    fn from(message: String) -> Self {
        Self::Environment(message)
    }
}

/// Wraps an I/O error as an environment failure.
pub(crate) fn failed(action: &'static str) -> impl FnOnce(std::io::Error) -> Stopped {
    move |error| Stopped::Environment(format!("{action}: {error}"))
}
