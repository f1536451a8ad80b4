//! The protobuf encoding of security state in controller commands and snapshots. Field tags must never be reused.
//!
//! Each `parse` returns `None` for a message that no valid value encodes to.

use std::collections::BTreeMap;

use prost::Message;
use tidelog_protocol::security::{SCRAM_ITERATIONS, ScramCredential, ScramMechanism, Secret};

use super::acl::{Acl, AclFilter, Kinds};
use super::host::Endpoint;
use super::quota::{EntityName, QuotaChange, QuotaEntity, QuotaType};
use super::state::{BrokerListeners, CredentialChange, SecurityChange, SecurityState};
use crate::collections::CollectTree;
use crate::id::NodeId;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StateRecord {
    #[prost(message, required, tag = "1")]
    contents: ChangeRecord,
    #[prost(btree_map = "uint32, message", tag = "2")]
    brokers: BTreeMap<u32, ListenersRecord>,
    #[prost(bool, tag = "3")]
    requires_authorizer: bool,
}

impl StateRecord {
    /// Returns `None` for the empty state, which is all that older formats can hold.
    pub(crate) fn new(state: &SecurityState) -> Option<Self> {
        let record = Self {
            contents: ChangeRecord::new(&state.as_change()),
            brokers: state.brokers.iter().map(|(node, broker)| (node.0, ListenersRecord::new(broker))).collect_map(),
            requires_authorizer: state.requires_authorizer,
        };
        (record != Self::default()).then_some(record)
    }

    pub(crate) fn parse(self) -> Option<SecurityState> {
        let brokers = self.brokers.into_iter().map(|(node, broker)| Some((NodeId(node), broker.parse()?)));
        let brokers = brokers.collect::<Option<Vec<_>>>()?.into_iter().collect_map();
        let requires_authorizer = self.requires_authorizer;
        let mut state = SecurityState { brokers, requires_authorizer, ..SecurityState::default() };
        state.apply(self.contents.parse()?);
        (state != SecurityState::default()).then_some(state)
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ChangeRecord {
    #[prost(message, repeated, tag = "1")]
    create_acls: Vec<AclRecord>,
    #[prost(message, repeated, tag = "2")]
    delete_acls: Vec<AclRecord>,
    #[prost(message, repeated, tag = "3")]
    credentials: Vec<CredentialRecord>,
    #[prost(message, repeated, tag = "4")]
    quotas: Vec<QuotaRecord>,
}

impl ChangeRecord {
    pub(crate) fn new(change: &SecurityChange) -> Self {
        let acl = |it: &Acl| AclRecord::new(it.kinds, [&it.name, &it.principal, &it.host].map(Some));
        let filter = |it: &AclFilter| AclRecord::new(it.kinds, [&it.name, &it.principal, &it.host].map(Option::as_ref));
        Self {
            create_acls: change.create_acls.iter().map(acl).collect(),
            delete_acls: change.delete_acls.iter().map(filter).collect(),
            credentials: change.credentials.iter().map(CredentialRecord::new).collect(),
            quotas: change.quotas.iter().map(QuotaRecord::new).collect(),
        }
    }

    pub(crate) fn parse(self) -> Option<SecurityChange> {
        let acl = |record: AclRecord| {
            let AclFilter { kinds, name, principal, host } = record.parse()?;
            Acl::parse(kinds.codes(), name?, principal?, host?).ok()
        };
        Some(SecurityChange {
            create_acls: self.create_acls.into_iter().map(acl).collect::<Option<_>>()?,
            delete_acls: self.delete_acls.into_iter().map(AclRecord::parse).collect::<Option<_>>()?,
            credentials: self.credentials.into_iter().map(CredentialRecord::parse).collect::<Option<_>>()?,
            quotas: self.quotas.into_iter().map(QuotaRecord::parse).collect::<Option<_>>()?,
        })
    }
}

/// An ACL or a filter.
#[derive(Clone, PartialEq, Message)]
struct AclRecord {
    /// Kafka's numbers of the resource type, pattern type, operation and permission, from the lowest byte up.
    #[prost(fixed32, tag = "1")]
    codes: u32,
    #[prost(string, optional, tag = "2")]
    name: Option<String>,
    #[prost(string, optional, tag = "3")]
    principal: Option<String>,
    #[prost(string, optional, tag = "4")]
    host: Option<String>,
}

impl AclRecord {
    fn new(kinds: Kinds, texts: [Option<&String>; 3]) -> Self {
        let [name, principal, host] = texts.map(|text| text.cloned());
        Self { codes: u32::from_le_bytes(kinds.codes().map(i8::cast_unsigned)), name, principal, host }
    }

    fn parse(self) -> Option<AclFilter> {
        let kinds = Kinds::parse(self.codes.to_le_bytes().map(u8::cast_signed)).ok()?;
        Some(AclFilter { kinds, name: self.name, principal: self.principal, host: self.host })
    }
}

#[derive(Clone, PartialEq, Message)]
struct CredentialRecord {
    #[prost(string, tag = "1")]
    user: String,
    #[prost(int32, tag = "2")]
    mechanism: i32,
    /// Zero deletes the credential.
    #[prost(uint32, tag = "3")]
    iterations: u32,
    #[prost(bytes = "vec", tag = "4")]
    salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    server_key: Vec<u8>,
}

impl CredentialRecord {
    fn new(change: &CredentialChange) -> Self {
        let deletion = Self { user: change.user.clone(), mechanism: change.mechanism.code().into(), ..Self::default() };
        let Some(credential) = &change.credential else { return deletion };
        Self {
            iterations: credential.iterations,
            salt: credential.salt.clone(),
            stored_key: credential.stored_key.expose().to_vec(),
            server_key: credential.server_key.expose().to_vec(),
            ..deletion
        }
    }

    fn parse(self) -> Option<CredentialChange> {
        let mechanism = ScramMechanism::from_code(self.mechanism.try_into().ok()?)?;
        let key = |bytes: Vec<u8>| (bytes.len() == mechanism.key_bytes()).then(|| Secret::new(bytes));
        let credential = match self.iterations {
            0 => None,
            count if !SCRAM_ITERATIONS.contains(&count) => return None,
            count => Some(ScramCredential::new(self.salt, count, key(self.stored_key)?, key(self.server_key)?)),
        };
        Some(CredentialChange { user: self.user, mechanism, credential })
    }
}

/// An empty user or client id stands for the default.
#[derive(Clone, PartialEq, Message)]
struct QuotaRecord {
    #[prost(string, optional, tag = "1")]
    user: Option<String>,
    #[prost(string, optional, tag = "2")]
    client: Option<String>,
    /// 0 for produce and 1 for fetch.
    #[prost(uint32, tag = "3")]
    kind: u32,
    #[prost(uint64, tag = "4")]
    rate: u64,
}

impl QuotaRecord {
    fn new(QuotaChange { entity, kind, rate }: &QuotaChange) -> Self {
        let [user, client] = [&entity.user, &entity.client].map(|name| match name {
            EntityName::Absent => None,
            EntityName::Default => Some(String::new()),
            EntityName::Named(name) => Some(name.clone()),
        });
        Self { user, client, kind: *kind as u32, rate: *rate }
    }

    fn parse(self) -> Option<QuotaChange> {
        let [user, client] = [self.user, self.client].map(|name| match name {
            None => EntityName::Absent,
            Some(name) if name.is_empty() => EntityName::Default,
            Some(name) => EntityName::Named(name),
        });
        let (entity, kind) = (QuotaEntity { user, client }, *QuotaType::ALL.get(self.kind as usize)?);
        (entity != QuotaEntity::default()).then_some(QuotaChange { entity, kind, rate: self.rate })
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ListenersRecord {
    #[prost(message, repeated, tag = "1")]
    endpoints: Vec<EndpointRecord>,
    #[prost(bool, tag = "2")]
    authorizer: bool,
}

#[derive(Clone, PartialEq, Message)]
struct EndpointRecord {
    #[prost(string, tag = "1")]
    listener: String,
    #[prost(string, tag = "2")]
    host: String,
    #[prost(uint32, tag = "3")]
    port: u32,
}

impl ListenersRecord {
    pub(crate) fn new(broker: &BrokerListeners) -> Self {
        let record = |Endpoint { listener, host, port }| EndpointRecord { listener, host, port: u32::from(port) };
        Self { endpoints: broker.endpoints.iter().cloned().map(record).collect(), authorizer: broker.authorizer }
    }

    pub(crate) fn parse(self) -> Option<BrokerListeners> {
        let endpoints =
            self.endpoints.into_iter().map(|it| Some(Endpoint::new(it.listener, it.host, it.port.try_into().ok()?)));
        Some(BrokerListeners { endpoints: endpoints.collect::<Option<_>>()?, authorizer: self.authorizer })
    }
}
