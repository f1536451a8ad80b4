//! The supported SASL mechanisms.

use tidelog_protocol::security::ScramMechanism;

/// A SASL mechanism.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Mechanism {
    /// The client sends its password.
    Plain,
    /// The client proves that it knows the password, and the server that it knows the verifier.
    Scram(ScramMechanism),
    /// The client sends a token from an identity provider.
    OAuthBearer,
}

impl Mechanism {
    /// All mechanisms.
    pub const ALL: &[Self] =
        &[Self::Plain, Self::Scram(ScramMechanism::Sha256), Self::Scram(ScramMechanism::Sha512), Self::OAuthBearer];

    /// The name in SaslHandshake and in settings.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(mechanism) => mechanism.name(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The inverse of [`Self::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|mechanism| mechanism.name() == name)
    }
}
