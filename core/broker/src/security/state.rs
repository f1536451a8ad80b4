//! The security state in the metadata image, and the changes that controller commands make to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidelog_protocol::security::{ScramCredential, ScramCredentials, ScramMechanism};

use super::acl::{Acl, AclFilter};
use super::acl_table::AclTable;
use super::host::Endpoint;
use super::quota::{QuotaChange, Quotas};
use super::{ACL_BYTES_MAX, QUOTAS_MAX, USERS_MAX};
use crate::collections::CollectTree;
use crate::id::NodeId;

/// The settings of a broker that other brokers need to know.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct BrokerListeners {
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) authorizer: bool,
}

/// Sets a user's credential for one mechanism, or deletes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CredentialChange {
    pub(crate) user: String,
    pub(crate) mechanism: ScramMechanism,
    pub(crate) credential: Option<ScramCredential>,
}

/// The valid items of one admin request. They are applied in one step, so that no request is authorized against half of
/// a change (KAFKA-14214).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SecurityChange {
    pub(crate) create_acls: Vec<Acl>,
    pub(crate) delete_acls: Vec<AclFilter>,
    pub(crate) credentials: Vec<CredentialChange>,
    pub(crate) quotas: Vec<QuotaChange>,
}

/// The result of a change to ACLs, credentials or quotas. Only the broker reads it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SecurityOutcome {
    /// The ACLs that each filter deleted.
    pub(crate) deleted_acls: Vec<Vec<Acl>>,
    /// The users that were left unchanged, because a credential to delete did not exist.
    pub(crate) unchanged_users: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SecurityState {
    pub(crate) acls: AclTable,
    /// Shared with the host. Every user has at least one credential.
    pub(crate) credentials: Arc<ScramCredentials>,
    pub(crate) quotas: Quotas,
    /// Omits the brokers that have the default settings.
    pub(crate) brokers: BTreeMap<NodeId, BrokerListeners>,
    /// Set once all brokers have the authorizer, and cleared once none has.
    pub(crate) requires_authorizer: bool,
}

impl SecurityState {
    /// Fails with a message if the change would exceed a limit.
    pub(crate) fn check_limits(&self, change: &SecurityChange) -> Result<(), String> {
        if self.acls.bytes() + change.create_acls.iter().map(Acl::bytes).sum::<usize>() > ACL_BYTES_MAX {
            return Err(format!("The ACLs would exceed {ACL_BYTES_MAX} bytes. Use prefixed ACLs, or delete some."));
        }
        let users = change.credentials.iter().filter(|it| it.credential.is_some()).map(|it| &it.user);
        let new_users = users.filter(|user| !self.credentials.contains_key(*user)).collect_set();
        if self.credentials.len() + new_users.len() > USERS_MAX {
            return Err(format!("A cluster can store at most {USERS_MAX} users. Delete some first."));
        }
        let is_new = |it: &&QuotaChange| it.rate > 0 && !self.quotas.contains_key(&(it.entity.clone(), it.kind));
        if self.quotas.len() + change.quotas.iter().filter(is_new).count() > QUOTAS_MAX {
            return Err(format!(
                "A cluster can store at most {QUOTAS_MAX} quotas. Use default quotas, or delete some."
            ));
        }
        Ok(())
    }

    pub(crate) fn apply(&mut self, change: SecurityChange) -> SecurityOutcome {
        // As in Kafka, an ACL that several filters match is reported for each of them.
        let matching = |filter| self.acls.matching(filter).cloned().collect();
        let deleted_acls: Vec<Vec<Acl>> = change.delete_acls.iter().map(matching).collect();
        deleted_acls.iter().flatten().for_each(|acl| self.acls.remove(acl));
        change.create_acls.into_iter().for_each(|acl| self.acls.insert(acl));
        for QuotaChange { entity, kind, rate } in change.quotas {
            match rate {
                0 => self.quotas.remove(&(entity, kind)),
                rate => self.quotas.insert((entity, kind), rate),
            };
        }
        SecurityOutcome { deleted_acls, unchanged_users: self.change_credentials(change.credentials) }
    }

    fn change_credentials(&mut self, changes: Vec<CredentialChange>) -> BTreeSet<String> {
        let exists =
            |it: &CredentialChange| self.credentials.get(&it.user).is_some_and(|own| own.contains_key(&it.mechanism));
        let missing = changes.iter().filter(|it| it.credential.is_none() && !exists(it));
        let unchanged = missing.map(|it| it.user.clone()).collect_set();
        for CredentialChange { user, mechanism, credential } in
            changes.into_iter().filter(|it| !unchanged.contains(&it.user))
        {
            let users = Arc::make_mut(&mut self.credentials);
            let own = users.entry(user.clone()).or_default();
            match credential {
                Some(credential) => own.insert(mechanism, credential),
                None => own.remove(&mechanism),
            };
            if own.is_empty() {
                users.remove(&user);
            }
        }
        unchanged
    }

    /// The change that builds these ACLs, credentials and quotas from nothing.
    pub(crate) fn as_change(&self) -> SecurityChange {
        let credentials = self.credentials.iter().flat_map(|(user, own)| {
            own.iter().map(|(mechanism, credential)| CredentialChange {
                user: user.clone(),
                mechanism: *mechanism,
                credential: Some(credential.clone()),
            })
        });
        let quotas = self.quotas.iter().map(|((entity, kind), rate)| QuotaChange {
            entity: entity.clone(),
            kind: *kind,
            rate: *rate,
        });
        SecurityChange {
            create_acls: self.acls.iter().cloned().collect(),
            delete_acls: Vec::new(),
            credentials: credentials.collect(),
            quotas: quotas.collect(),
        }
    }

    /// Stores the settings of one of `broker_count` registered brokers.
    pub(crate) fn register(&mut self, node: NodeId, listeners: BrokerListeners, broker_count: usize) {
        match listeners == BrokerListeners::default() {
            true => self.brokers.remove(&node),
            false => self.brokers.insert(node, listeners),
        };
        let enforcing = self.brokers.values().filter(|broker| broker.authorizer).count();
        self.requires_authorizer = enforcing == broker_count || (self.requires_authorizer && enforcing > 0);
    }
}
