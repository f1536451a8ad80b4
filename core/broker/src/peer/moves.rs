//! The part of a broker's status for the moves of replicas between brokers. Requires feature level 9.

/// Travels in [`BrokerStatus`](super::BrokerStatus).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MovesStatus {}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {}

impl MovesStatus {
    /// Returns `None` for the empty status, which is not sent.
    pub(super) fn to_wire(&self) -> Option<Wire> {
        (*self != Self::default()).then_some(Wire {})
    }

    pub(super) fn from_wire(_wire: Wire) -> Self {
        Self {}
    }
}
