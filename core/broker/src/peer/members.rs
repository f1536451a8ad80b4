//! The part of a broker's status for the brokers that belong to the cluster and their roles. Requires feature level 9.

/// Travels in [`BrokerStatus`](super::BrokerStatus).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MembersStatus {}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {}

impl MembersStatus {
    /// Returns `None` for the empty status, which is not sent.
    pub(super) fn to_wire(&self) -> Option<Wire> {
        (*self != Self::default()).then_some(Wire {})
    }

    pub(super) fn from_wire(_wire: Wire) -> Self {
        Self {}
    }
}
