//! The error that ends an attempt of a plugin.

use tidelog_sdk::protocol::ProtocolError;
use tidelog_spi::contract::Class;

/// The reason why a plugin's process is of no further use.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{why}")]
pub struct Failure {
    pub(crate) class: Class,
    pub(crate) why: String,
}

impl Failure {
    pub(super) fn new(class: Class, why: impl Into<String>) -> Self {
        Self { class, why: why.into() }
    }

    /// Reports a violation of the protocol.
    pub(super) fn violation(what: impl std::fmt::Display) -> Self {
        Self::new(Class::Bug, format!("the plugin violated the protocol: {what}"))
    }
}

impl From<ProtocolError> for Failure {
    fn from(error: ProtocolError) -> Self {
        Self::violation(error)
    }
}
