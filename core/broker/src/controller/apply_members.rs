//! Applies the commands that change the brokers that belong to the cluster and their roles.

use super::image::{Image, Rejection};
use super::members::{MembersApplied, MembersCommand};
use crate::id::Index;

impl Image {
    pub(super) fn apply_members(
        &mut self,
        _index: Index,
        command: MembersCommand,
    ) -> Result<MembersApplied, Rejection> {
        match command {}
    }

    /// Returns whether this part of the state agrees with the rest of the image.
    pub(super) fn has_consistent_members(&self) -> bool {
        true
    }
}
