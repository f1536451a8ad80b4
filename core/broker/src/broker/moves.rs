//! The broker's part in the moves of replicas between brokers.

use super::Broker;
use crate::controller::moves::MovesApplied;
use crate::effect::Effects;

impl Broker {
    /// Handles an applied command, whichever broker submitted it.
    pub(super) fn moves_applied(&mut self, applied: &MovesApplied, _out: &mut Effects) {
        match *applied {}
    }
}
