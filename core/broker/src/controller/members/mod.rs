//! The state and the commands for the brokers that belong to the cluster and their roles, from feature level 9 on.
//!
//! The image and the controller's commands contain these types, so this module must not import them. The commands are
//! applied in `apply_members.rs`.

pub(super) mod wire;

use super::digest::Digest;
use super::origin::Origin;

/// The part of the metadata image for the brokers that belong to the cluster and their roles.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct MembersState {}

/// A command that changes the brokers that belong to the cluster and their roles.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MembersCommand {}

impl MembersCommand {
    /// Returns the command's origin, or `None` if it is idempotent.
    pub(super) fn origin(&self) -> Option<Origin> {
        match *self {}
    }
}

/// The result of a successful [`MembersCommand`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MembersApplied {}

impl MembersApplied {
    /// Returns whether the command may have changed a broker's set of replicas.
    pub(super) fn concerns_replicas(&self) -> bool {
        match *self {}
    }

    /// Adds the result to the image's digest.
    pub(super) fn digest(&self, _digest: Digest) -> Digest {
        match *self {}
    }
}
