//! Simulates an operator's typo: one broker starts with a voter list that omits another broker, and is later restarted
//! with the correct list.
//!
//! Until then the broker must not join a cluster, no cluster may be bootstrapped with it as a voter, and its status
//! must name the mismatch.

use tidelog_core::id::NodeId;
use tidelog_properties::{Details, Fact};

use super::{SimEvent, World};
use crate::scenario::SECOND;

impl World {
    /// Gives a broker that has not started yet a wrong voter list until `until`, if the scenario asks for it. Returns
    /// whether it did.
    pub(super) fn set_wrong_voters(&mut self, broker_index: u32, until: u64) -> bool {
        // The wrong list must keep two voters, because a single voter may bootstrap a cluster alone.
        if !self.scenario.wrong_list || self.scenario.voters < 3 {
            return false;
        }
        let voters = &mut self.hosts[broker_index as usize].config.voters;
        let others: Vec<NodeId> = voters.iter().copied().filter(|node| node.0 != broker_index + 1).collect();
        let missing = others[(self.scenario.seed % others.len() as u64) as usize];
        voters.retain(|node| *node != missing);
        self.wrong_voters = Some(broker_index);
        self.tally.mark("lists_differ");
        self.add_to_timeline(
            Some(broker_index),
            format!("fault: broker {missing} is missing from the voter list of broker {}", broker_index + 1),
        );
        self.queue.push(until, SimEvent::CorrectVoters { broker_index });
        true
    }

    /// Restarts the broker with the correct voter list.
    pub(super) fn correct_voters(&mut self, broker_index: u32) {
        let host = &self.hosts[broker_index as usize];
        if let Some(process) = &host.process {
            let waits = process.broker.status().waiting_for;
            let must_have_noticed = self.tally.faults.is_empty() && self.now > self.scenario.spread + SECOND;
            if must_have_noticed && !waits.contains("the same list") {
                self.report_ignored_list(
                    broker_index,
                    &format!("its status does not name the mismatch: it is waiting for {waits}"),
                );
            }
            self.end_process(broker_index, false);
        }
        self.wrong_voters = None;
        let host = &mut self.hosts[broker_index as usize];
        host.config.voters = (1..=self.scenario.voters).map(NodeId).collect();
        let incarnation = host.incarnation;
        self.boot(broker_index, incarnation);
    }

    /// Checks a broker that has just stored a bootstrap record: a wrong voter list should have prevented that.
    pub(super) fn check_voter_lists(&mut self, broker_index: u32) {
        if let Some(wrong) = self.wrong_voters.filter(|wrong| *wrong == broker_index || *wrong < self.scenario.voters) {
            self.report_ignored_list(wrong, &format!("broker {} joined a cluster", broker_index + 1));
        }
    }

    fn report_ignored_list(&mut self, broker_index: u32, problem: &str) {
        let node = NodeId(broker_index + 1);
        let message =
            format!("Broker {node} was started with a different voter list than the other brokers, but {problem}.");
        let details = Details::new("the broker names the mismatch and joins no cluster", problem)
            .fact(Fact::broker(self.hosts[broker_index as usize].booted_at, node, "starts with a wrong voter list"))
            .fact(Fact::new(self.now, format!("The voter lists still differ, but {problem}")));
        self.oracles.findings.invariant("list-ignored", node, message, details);
    }
}
