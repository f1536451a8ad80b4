//! The security types that pass between the broker and its host.

use std::collections::BTreeSet;

use tidelog_protocol::security::{ANONYMOUS, AclOperation, ResourceType};

use crate::kafka::{ApiKey, ErrorCode};

/// The advertised address of one listener.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Endpoint {
    /// The listener's name, in upper case.
    pub listener: String,
    /// The advertised host name.
    pub host: String,
    /// The advertised port.
    pub port: u16,
}

impl Endpoint {
    /// Creates an endpoint.
    pub fn new(listener: impl Into<String>, host: impl Into<String>, port: u16) -> Self {
        Self { listener: listener.into(), host: host.into(), port }
    }
}

/// The listener and the principal of a connection. The default is `User:ANONYMOUS` on the default listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The listener's name, or an empty string for the default listener.
    pub listener: String,
    /// The principal with its type, such as `User:alice`.
    pub principal: String,
    /// How the client logged in.
    pub login: Login,
}

impl Identity {
    /// Creates an identity.
    pub fn new(listener: impl Into<String>, principal: impl Into<String>, login: Login) -> Self {
        Self { listener: listener.into(), principal: principal.into(), login }
    }
}

impl Default for Identity {
    fn default() -> Self {
        Self::new("", ANONYMOUS, Login::None)
    }
}

/// Whether a client logged in with SASL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Login {
    /// It did not. The principal is anonymous or comes from a certificate.
    None,
    /// With a credential that the cluster stores. The broker closes the connection when the user is deleted.
    Stored,
    /// With a token, or with a password from the host's configuration.
    External,
}

/// The security settings of a broker. The default allows every request.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct SecuritySettings {
    /// Whether ACLs are enforced (Kafka: `authorizer.class.name`).
    pub authorizer: bool,
    /// The principals that ACLs do not restrict (Kafka: `super.users`).
    pub super_users: BTreeSet<String>,
    /// Whether a resource without any ACL is open to all (Kafka: `allow.everyone.if.no.acl.found`).
    pub allow_if_no_acl: bool,
    /// Whether this broker serves clients without the authorizer, although all brokers have had it enabled.
    pub allow_without_authorizer: bool,
    /// Whether any listener uses SASL.
    pub sasl: bool,
    /// Whether the broker emits [`Event::Audit`](crate::event::Event::Audit).
    pub audit: bool,
    /// Whether the peer port is less protected than the client listeners, and the operator has not chosen that. Such a
    /// broker keeps its cluster from being upgraded, and halts in one that is.
    pub lacks_peer_tls_choice: bool,
}

/// The next step for a broker with [`SecuritySettings::lacks_peer_tls_choice`].
pub const PEER_TLS_HINT: &str = "set tidelog.peer.tls=required with a key store, a trust store and \
    tidelog.peer.principals (in a running cluster, first `optional`), or tidelog.peer.tls=off if only brokers can \
    reach the peer ports and their network";

/// A denied operation, or the result of an administrative change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditRecord {
    /// The client's principal.
    pub principal: String,
    /// The client's address, without the port.
    pub address: String,
    /// The API of the request.
    pub api: ApiKey,
    /// The operation that the request needed.
    pub operation: AclOperation,
    /// The type of the resource.
    pub resource_type: ResourceType,
    /// The name of the resource. A client chooses it, so it can contain any character.
    pub resource: String,
    /// The requested change, such as the text of an ACL. May be empty.
    pub detail: String,
    /// Whether the authorizer denied the operation.
    pub denied: bool,
    /// The result that the client received.
    pub result: ErrorCode,
}
