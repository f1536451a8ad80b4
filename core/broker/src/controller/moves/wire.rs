//! The protobuf messages of this module's commands and state. Field tags must never be reused.

use super::{MovesCommand, MovesState};

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct CommandRecord {}

impl CommandRecord {
    pub(in crate::controller) fn new(command: &MovesCommand) -> Self {
        match *command {}
    }

    /// Returns `None` if a field is missing or out of range.
    pub(in crate::controller) fn parse(self) -> Option<MovesCommand> {
        None
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct StateRecord {}

impl StateRecord {
    /// Returns `None` for the empty state, which is not stored.
    pub(in crate::controller) fn new(state: &MovesState) -> Option<Self> {
        (*state != MovesState::default()).then_some(Self {})
    }

    /// Returns `None` if a field is missing or out of range.
    pub(in crate::controller) fn parse(self) -> Option<MovesState> {
        Some(MovesState {})
    }
}
