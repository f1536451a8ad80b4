//! The broker's part in the brokers that belong to the cluster and their roles.

use super::Broker;
use crate::controller::members::MembersApplied;
use crate::effect::Effects;

impl Broker {
    /// Handles an applied command, whichever broker submitted it.
    pub(super) fn members_applied(&mut self, applied: &MembersApplied, _out: &mut Effects) {
        match *applied {}
    }
}
