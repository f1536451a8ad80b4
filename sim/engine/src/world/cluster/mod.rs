//! The operations that involve machines, network and clients together, such as the end of a process.
//!
//! Faults and phases drive a [`Cluster`], and it never calls them.

mod brokers;
mod clients;
mod controller_recovery;
mod logins;
pub(super) mod traffic;

use super::clients::Clients;
use super::machines::Machines;
use super::network::Network;
use super::runtime::Runtime;
use crate::oracle::{Findings, Oracle, Oracles, Run};

/// The system under test, and the oracles that watch it.
pub(crate) struct Cluster {
    pub(super) rt: Runtime,
    pub(super) machines: Machines,
    pub(super) network: Network,
    pub(super) clients: Clients,
    pub(super) oracles: Oracles,
}

impl Cluster {
    /// Calls a hook about the whole run on every oracle.
    pub(super) fn notify_run(&mut self, hook: impl Fn(&mut dyn Oracle, &Run<'_>, &mut Findings)) {
        let (run, oracles) = self.as_run();
        oracles.notify_run(&run, hook);
    }

    /// Returns the oracles, and what they see of the whole run.
    pub(super) fn as_run(&mut self) -> (Run<'_>, &mut Oracles) {
        let Self { rt, machines, clients, oracles, .. } = self;
        let history = clients.record.history();
        let run = Run {
            now: rt.now,
            scenario: &rt.scenario,
            hosts: &machines.hosts,
            history,
            disturbances: &rt.disturbances,
            shared: &clients.shared,
        };
        (run, oracles)
    }
}
