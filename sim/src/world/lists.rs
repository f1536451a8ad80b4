//! An operator's typo: one broker is started with a list of voters in which another is missing, and later again with the right one.
//!
//! Until then it takes part in no cluster, none is founded that counts on it, and it says what it waits for.

use tidelog_core::id::NodeId;

use super::{SimEvent, World};
use crate::scenario::SECOND;

impl World {
    /// Gives a broker that has not run yet a wrong list until this moment, if the scenario says so. Whether it did.
    pub(super) fn mislist(&mut self, place: u32, until: u64) -> bool {
        // What is left of the list has two voters at least: one alone would found a cluster by right.
        if !self.scenario.wrong_list || self.scenario.voters < 3 {
            return false;
        }
        let voters = &mut self.hosts[place as usize].config.voters;
        let others: Vec<NodeId> = voters.iter().copied().filter(|node| node.0 != place + 1).collect();
        let missing = others[(self.scenario.seed % others.len() as u64) as usize];
        voters.retain(|node| *node != missing);
        self.mislisted = Some(place);
        self.tally.mark("lists_differ");
        self.tell(Some(place), format!("fault: broker {missing} is missing in the list of broker {}", place + 1));
        self.queue.push(until, SimEvent::Relist { place });
        true
    }

    /// The operator sees the typo.
    pub(super) fn relist(&mut self, place: u32) {
        let host = &self.hosts[place as usize];
        if let Some(process) = &host.process {
            let waits = process.broker.status().waiting_for;
            let heard = self.tally.faults.is_empty() && self.now > self.scenario.spread + SECOND;
            if heard && !waits.contains("the same list") {
                self.oracle.list_ignored(place + 1, &format!("it says that it waits for {waits}"));
            }
            self.end_process(place, false);
        }
        self.mislisted = None;
        let host = &mut self.hosts[place as usize];
        host.config.voters = (1..=self.scenario.voters).map(NodeId).collect();
        let life = host.incarnation;
        self.boot(place, life);
    }

    /// A broker has taken a charter.
    pub(super) fn judge_lists(&mut self, place: u32) {
        if let Some(wrong) = self.mislisted.filter(|wrong| *wrong == place || *wrong < self.scenario.voters) {
            self.oracle.list_ignored(wrong + 1, &format!("broker {} takes a charter", place + 1));
        }
    }
}
