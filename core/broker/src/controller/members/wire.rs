//! The protobuf messages of this module's commands and state. Field tags must never be reused.

use super::{MembersCommand, MembersState};

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct CommandRecord {}

impl CommandRecord {
    pub(in crate::controller) fn new(command: &MembersCommand) -> Self {
        match *command {}
    }

    /// Returns `None` if a field is missing or out of range.
    pub(in crate::controller) fn parse(self) -> Option<MembersCommand> {
        None
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::controller) struct StateRecord {}

impl StateRecord {
    /// Returns `None` for the empty state, which is not stored.
    pub(in crate::controller) fn new(state: &MembersState) -> Option<Self> {
        (*state != MembersState::default()).then_some(Self {})
    }

    /// Returns `None` if a field is missing or out of range.
    pub(in crate::controller) fn parse(self) -> Option<MembersState> {
        Some(MembersState {})
    }
}
