//! Decides from the true voters and disks whether a Raft group can ever elect a leader again.

use std::collections::BTreeMap;

use tidelog_core::event::{Event, PlacementEvent};
use tidelog_core::id::{DirectoryId, Index, RaftGroupId, ReplicaId};

use crate::machine::host::Host;

#[derive(Debug, Default)]
pub(crate) struct Quorums {
    /// The latest configuration that any replica has applied: its index, its voters and its outgoing voters.
    configurations: BTreeMap<RaftGroupId, (Index, [Vec<ReplicaId>; 2])>,
    /// The disk of each replica that has started.
    disks: BTreeMap<(RaftGroupId, ReplicaId), DirectoryId>,
}

impl Quorums {
    pub(crate) fn on_event(&mut self, host: &Host, event: &Event) {
        match event {
            Event::Recovered { group, replica, .. }
            | Event::Placement(PlacementEvent::Restarted { group, replica, .. }) => {
                self.disks.insert((*group, *replica), host.config.directory);
            }
            Event::Configured { group, index, voters, outgoing }
                if self.configurations.get(group).is_none_or(|(latest, _)| index > latest) =>
            {
                let voters = voters.iter().map(|(_, replica)| *replica).collect();
                self.configurations.insert(*group, (*index, [voters, outgoing.clone()]));
            }
            _ => {}
        }
    }

    /// Whether the disks of a majority of the group's voters still exist. Otherwise only `partition recover` helps.
    pub(crate) fn has_majority(&self, group: RaftGroupId, hosts: &[Host]) -> bool {
        let exists = |disk: &DirectoryId| hosts.iter().any(|host| host.config.directory == *disk);
        let survives = |replica: &&ReplicaId| self.disks.get(&(group, **replica)).is_none_or(exists);
        let mut sets = self.configurations.get(&group).into_iter().flat_map(|(_, sets)| sets);
        sets.all(|voters| voters.is_empty() || 2 * voters.iter().filter(survives).count() > voters.len())
    }
}

#[cfg(test)]
mod tests {
    use tidelog_core::mutants::Mutants;

    use super::*;
    use crate::scenario::Scenario;

    #[test]
    fn both_halves_of_a_joint_configuration_need_a_majority_of_their_disks() {
        let group = RaftGroupId(7);
        let mut hosts: Vec<_> = (0..4).map(|index| Host::new(index, &Scenario::example(), Mutants::NONE)).collect();
        let disks = (1..).zip(&hosts).map(|(id, host)| ((group, ReplicaId(id)), host.config.directory));
        let mut quorums = Quorums { disks: disks.collect(), ..Quorums::default() };
        hosts[0].wipe();
        hosts[3].wipe();
        let cases: [([&[u64]; 2], bool); 3] =
            [([&[1, 2, 3], &[]], true), ([&[1, 2, 3, 4], &[]], false), ([&[1, 2, 3], &[1, 2, 4]], false)];
        for (sets, expected) in cases {
            let sets = sets.map(|ids| ids.iter().copied().map(ReplicaId).collect());
            quorums.configurations.insert(group, (Index(1), sets));
            assert_eq!(quorums.has_majority(group, &hosts), expected, "{quorums:?}");
        }
    }
}
