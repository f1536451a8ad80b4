//! The commands that change the security state.

use super::{CommandError, Origin, node_id, origin, uuid, wire};
use crate::id::{DirectoryId, NodeId};
use crate::security::state::{BrokerListeners, SecurityChange};
use crate::security::wire::{ChangeRecord, ListenersRecord};

/// Changes ACLs, SCRAM credentials or quotas. Only the broker builds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlterSecurity {
    pub(crate) origin: Origin,
    pub(crate) change: SecurityChange,
}

/// Registers the listeners of a broker's current incarnation, and whether it enforces ACLs. Only the broker builds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegisterListeners {
    pub(crate) node: NodeId,
    pub(crate) directory: DirectoryId,
    pub(crate) boot: u64,
    pub(crate) listeners: BrokerListeners,
    pub(crate) allow_without_authorizer: bool,
}

impl From<&AlterSecurity> for wire::AlterSecurity {
    fn from(alter: &AlterSecurity) -> Self {
        Self { origin: Some(alter.origin.into()), change: ChangeRecord::new(&alter.change) }
    }
}

impl TryFrom<wire::AlterSecurity> for AlterSecurity {
    type Error = CommandError;

    fn try_from(alter: wire::AlterSecurity) -> Result<Self, CommandError> {
        let change = alter.change.parse().ok_or(CommandError::Field("security change"))?;
        Ok(Self { origin: origin(alter.origin)?, change })
    }
}

impl From<&RegisterListeners> for wire::RegisterListeners {
    fn from(register: &RegisterListeners) -> Self {
        Self {
            node: register.node.0,
            directory: register.directory.0.to_vec().into(),
            boot: register.boot,
            listeners: ListenersRecord::new(&register.listeners),
            allow_without_authorizer: register.allow_without_authorizer,
        }
    }
}

impl TryFrom<wire::RegisterListeners> for RegisterListeners {
    type Error = CommandError;

    fn try_from(register: wire::RegisterListeners) -> Result<Self, CommandError> {
        Ok(Self {
            node: node_id(register.node)?,
            directory: DirectoryId(uuid(&register.directory, "directory")?),
            boot: register.boot,
            listeners: register.listeners.parse().ok_or(CommandError::Field("listener"))?,
            allow_without_authorizer: register.allow_without_authorizer,
        })
    }
}
