//! Simulates an operator's typo: one broker starts with a voter list that omits another broker, and is later restarted
//! with the correct list.
//!
//! Until then the broker must not join a cluster, no cluster may be bootstrapped with it as a voter, and its status
//! must name the mismatch.

use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::NodeId;

use crate::oracle::Oracles;
use crate::scenario::SECOND;
use crate::world::SimEvent;
use crate::world::cluster::brokers::{boot, end_process};
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// The state of this fault.
#[derive(Default)]
pub(crate) struct VoterLists {
    /// The broker that currently runs with a wrong voter list.
    wrong_voters: Option<u32>,
}

impl VoterLists {
    /// Gives a broker that has not started yet a wrong voter list until `until`, if the scenario asks for it. Returns
    /// whether it did.
    pub(crate) fn set_wrong_voters(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        broker_index: u32,
        until: u64,
    ) -> bool {
        // The wrong list must keep two voters, because a single voter may bootstrap a cluster alone.
        if !rt.scenario.wrong_list || rt.scenario.voters < 3 {
            return false;
        }
        let voters = &mut machines[broker_index].config.voters;
        let others: Vec<NodeId> = voters.iter().copied().filter(|node| node.0 != broker_index + 1).collect();
        let missing = others[(rt.scenario.seed % others.len() as u64) as usize];
        voters.retain(|node| *node != missing);
        self.wrong_voters = Some(broker_index);
        rt.tally.mark("lists_differ");
        let text = format!("fault: broker {missing} is missing from the voter list of broker {}", broker_index + 1);
        rt.add_to_timeline(Some(broker_index), text);
        rt.queue.push(until, SimEvent::CorrectVoters { broker_index });
        true
    }

    /// Restarts the broker with the correct voter list.
    pub(crate) fn correct_voters(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
        broker_index: u32,
    ) {
        let host = &machines[broker_index];
        if let Some(process) = &host.process {
            let waits = process.broker.status().waiting_for;
            let must_have_noticed = rt.tally.faults.is_empty() && rt.now > rt.scenario.spread + SECOND;
            if must_have_noticed && !waits.contains("the same list") {
                report_ignored_list(
                    rt,
                    machines,
                    oracles,
                    broker_index,
                    &format!("its status does not name the mismatch: it is waiting for {waits}"),
                );
            }
            end_process(rt, machines, network, oracles, broker_index, false);
        }
        self.wrong_voters = None;
        let host = &mut machines[broker_index];
        host.config.voters = (1..=rt.scenario.voters).map(NodeId).collect();
        let incarnation = host.incarnation;
        boot(rt, machines, network, oracles, broker_index, incarnation);
    }

    /// Checks a broker that has just stored a bootstrap record: a wrong voter list should have prevented that.
    pub(crate) fn check_voter_lists(
        &self,
        rt: &Runtime,
        machines: &Machines,
        oracles: &mut Oracles,
        broker_index: u32,
    ) {
        if let Some(wrong) = self.wrong_voters.filter(|wrong| *wrong == broker_index || *wrong < rt.scenario.voters) {
            report_ignored_list(rt, machines, oracles, wrong, &format!("broker {} joined a cluster", broker_index + 1));
        }
    }
}

fn report_ignored_list(rt: &Runtime, machines: &Machines, oracles: &mut Oracles, broker_index: u32, problem: &str) {
    let node = NodeId(broker_index + 1);
    let message =
        format!("Broker {node} was started with a different voter list than the other brokers, but {problem}.");
    let details = Details::new("the broker names the mismatch and joins no cluster", problem)
        .fact(Fact::broker(machines[broker_index].booted_at, node, "starts with a wrong voter list"))
        .fact(Fact::new(rt.now, format!("The voter lists still differ, but {problem}")));
    oracles.findings.invariant("list-ignored", node, message, details);
}
