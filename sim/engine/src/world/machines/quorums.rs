//! Decides from the true voters and disks whether a run can recover. Every fault that destroys data asks here first, and
//! so does the operator before it forces a recovery.

use std::collections::BTreeMap;

use tidelog_broker::event::{Event, PlacementEvent};
use tidelog_properties::whitebox::RestoredGroup;
use tidelog_protocol::id::{DirectoryId, Index, NodeId, RaftGroupId, ReplicaId, Term};

use super::Machines;
use super::placement::newest_image;
use crate::machine::damage::ReplicaDamage;
use crate::machine::host::Host;

/// What becomes of a Raft group once all faults have ended, from the best case to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Outlook {
    Elects,
    /// The operator must force a recovery, which finds every committed entry.
    NeedsRecovery,
    LosesRecords,
}

/// The voters and the outgoing voters.
type Configuration = [Vec<ReplicaId>; 2];

#[derive(Debug)]
struct Replica {
    id: ReplicaId,
    disk: DirectoryId,
    configuration: Configuration,
    /// Its last durable entry.
    durable: (Term, Index),
    /// The highest index that it has applied in any incarnation.
    applied: Index,
    checkpoint: Index,
}

impl Replica {
    fn new(id: ReplicaId, disk: DirectoryId) -> Self {
        let configuration = Configuration::default();
        Self { id, disk, configuration, durable: Default::default(), applied: Index(0), checkpoint: Index(0) }
    }

    /// Whether it has stored an entry, or the committed one in its place. A `term` of `None` asks for the latter.
    fn has_stored(&self, index: Index, term: Option<Term>) -> bool {
        let (last_term, last) = self.durable;
        index <= last && (index <= self.applied || term == Some(last_term))
    }
}

#[derive(Debug, Default)]
struct Group {
    /// The latest configuration that any replica has applied.
    latest: Option<(Index, Configuration)>,
    committed: (Term, Index),
    /// The replica that each broker last started.
    replicas: BTreeMap<NodeId, Replica>,
}

#[derive(Debug, Default)]
pub(crate) struct Quorums(BTreeMap<RaftGroupId, Group>);

impl Quorums {
    /// Returns the state of a restored cluster whose brokers have not started. Its terms only increase from here.
    pub(crate) fn restored(groups: &[RestoredGroup], hosts: &[Host]) -> Self {
        let mut quorums = Self::default();
        for RestoredGroup { id, index, replicas, voters } in groups {
            let configuration = [voters.clone(), Vec::new()];
            let group = quorums.group(*id);
            group.committed = (Term(0), *index);
            for &(node, id) in replicas {
                let replica = Replica {
                    id,
                    disk: hosts[node.0 as usize - 1].config.directory,
                    configuration: configuration.clone(),
                    durable: group.committed,
                    applied: *index,
                    checkpoint: *index,
                };
                group.replicas.insert(node, replica);
            }
            group.latest = Some((*index, configuration));
        }
        quorums
    }

    pub(crate) fn on_event(&mut self, host: &Host, event: &Event) {
        let node = host.config.node;
        let disk = host.config.directory;
        match event {
            // The founders are voters before they learn of the cluster. Until it commits, another may take its place.
            Event::Chartered { members, .. } if self.group(RaftGroupId::CONTROLLER).committed.1 == Index(0) => {
                let group = self.group(RaftGroupId::CONTROLLER);
                group.latest = Some((Index(0), [members.iter().map(|(.., id)| *id).collect(), Vec::new()]));
                group.replicas.extend(members.iter().map(|(node, disk, id)| (*node, Replica::new(*id, *disk))));
            }
            Event::Recovered { group, replica, .. }
            | Event::Placement(PlacementEvent::Restarted { group, replica, .. }) => {
                let replicas = &mut self.group(*group).replicas;
                if replicas.get(&node).is_none_or(|known| (known.id, known.disk) != (*replica, disk)) {
                    replicas.insert(node, Replica::new(*replica, disk));
                }
            }
            Event::Placement(PlacementEvent::Deleted { group, .. }) => _ = self.group(*group).replicas.remove(&node),
            Event::Persisted { group, index, term, .. } | Event::Installed { group, index, term, .. } => {
                self.group(*group).replicas.entry(node).and_modify(|it| it.durable = (*term, *index));
            }
            Event::Checkpointed { group, applied } => {
                self.group(*group).replicas.entry(node).and_modify(|it| it.checkpoint = *applied);
            }
            Event::Applied { group, index, term, .. } => {
                self.group(*group).replicas.entry(node).and_modify(|it| it.applied = it.applied.max(*index));
                let committed = &mut self.group(*group).committed;
                *committed = (*term, *index).max(*committed);
            }
            Event::Configured { group, index, voters, outgoing } if !voters.is_empty() => {
                let group = self.group(*group);
                let configuration = [voters.iter().map(|(_, id)| *id).collect(), outgoing.clone()];
                group.replicas.entry(node).and_modify(|it| it.configuration.clone_from(&configuration));
                if group.latest.as_ref().is_none_or(|(latest, _)| index > latest) {
                    group.latest = Some((*index, configuration));
                }
            }
            _ => {}
        }
    }

    fn group(&mut self, id: RaftGroupId) -> &mut Group {
        self.0.entry(id).or_default()
    }

    /// Returns an index that the durable checkpoint of a broker's replica covers.
    pub(crate) fn checkpoint(&self, id: RaftGroupId, node: NodeId) -> Index {
        self.0.get(&id).and_then(|group| group.replicas.get(&node)).map_or(Index(0), |replica| replica.checkpoint)
    }

    /// Whether some voter of a Raft group is linked to a majority of the voters. `is_linked` takes the indexes of two
    /// brokers, which may be the same.
    pub(crate) fn has_majority(&self, id: RaftGroupId, hosts: &[Host], is_linked: &dyn Fn(u32, u32) -> bool) -> bool {
        let Some(Group { latest: Some((_, halves)), replicas, .. }) = self.0.get(&id) else { return false };
        let reaches_majority = |from: &NodeId, voters: &Vec<ReplicaId>| {
            let mut reached = 0;
            for (node, replica) in replicas {
                let is_intact = hosts[node.0 as usize - 1].config.directory == replica.disk;
                reached += usize::from(is_intact && voters.contains(&replica.id) && is_linked(from.0 - 1, node.0 - 1));
            }
            voters.is_empty() || 2 * reached > voters.len()
        };
        let [voters, outgoing] = halves;
        replicas.iter().any(|(node, replica)| {
            let is_intact = hosts[node.0 as usize - 1].config.directory == replica.disk;
            let votes = voters.contains(&replica.id) || outgoing.contains(&replica.id);
            is_intact && votes && reaches_majority(node, voters) && reaches_majority(node, outgoing)
        })
    }

    /// Returns the outlook of a Raft group if the brokers with the indexes `lost` never return with their data.
    pub(crate) fn outlook(&self, id: RaftGroupId, hosts: &[Host], lost: &[u32]) -> Outlook {
        let Some(Group { latest: Some((_, latest)), committed, replicas }) = self.0.get(&id) else {
            return Outlook::NeedsRecovery;
        };
        let mut remaining: Vec<(&Replica, &ReplicaDamage)> = Vec::new();
        for (node, replica) in replicas {
            let host = &hosts[node.0 as usize - 1];
            let has_disk = host.config.directory == replica.disk && !host.lost && !lost.contains(&host.index);
            if let Some(damage) = host.damage_of(id)
                && has_disk
                && !damage.has_lost_votes
            {
                remaining.push((replica, damage));
            }
        }
        let has_majority = |halves: &Configuration| {
            let survivors = |half: &Vec<ReplicaId>| remaining.iter().filter(|(it, _)| half.contains(&it.id)).count();
            halves.iter().all(|half| half.is_empty() || 2 * survivors(half) > half.len())
        };
        let votes = |replica: &Replica| latest.iter().any(|half| half.contains(&replica.id));
        // The end of a move may be about to delete the other replicas of a partition.
        let sources = || remaining.iter().filter(|(it, _)| votes(it) || id == RaftGroupId::CONTROLLER);
        let has_copy = |(index, term): &(Index, Option<Term>)| {
            sources().any(|(it, damage)| it.has_stored(*index, *term) && damage.spares(*index))
        };
        let can_repair = |damage: &ReplicaDamage| {
            let has_files = || sources().any(|(it, damage)| it.durable >= *committed && !damage.has_lost_files);
            damage.entries.iter().all(has_copy) && (!damage.has_lost_files || has_files())
        };
        // A voter that has not applied the latest configuration still depends on its own.
        let elects = remaining.iter().all(|(it, _)| !votes(it) || has_majority(&it.configuration));
        if has_majority(latest) && elects && remaining.iter().all(|(_, damage)| can_repair(damage)) {
            return Outlook::Elects;
        }
        let is_complete = sources().any(|(it, damage)| it.durable >= *committed && *damage == ReplicaDamage::NONE);
        if is_complete { Outlook::NeedsRecovery } else { Outlook::LosesRecords }
    }
}

impl Machines {
    /// Returns the worst outlook of any Raft group if a broker loses its data.
    pub(crate) fn outlook_without(&self, broker_index: u32) -> Outlook {
        // A topic that is created later may be placed on both brokers.
        if self.hosts.iter().any(|host| host.index != broker_index && host.has_unknown_damage()) {
            return Outlook::LosesRecords;
        }
        if !self[broker_index].member {
            return Outlook::Elects;
        }
        let tombstones = newest_image(&self.hosts).into_iter().flat_map(|image| image.tombstones().values());
        let deleted: Vec<RaftGroupId> = tombstones.flat_map(|it| it.groups.iter().copied()).collect();
        let groups = self.quorums.0.keys().filter(|group| !deleted.contains(group));
        groups.map(|group| self.quorums.outlook(*group, &self.hosts, &[broker_index])).max().unwrap_or(Outlook::Elects)
    }
}

#[cfg(test)]
mod tests {
    use tidelog_protocol::mutants::Mutants;

    use super::*;
    use crate::machine::damage::{DiskDamage, Loss};
    use crate::scenario::Scenario;

    #[test]
    fn damaged_replicas_elect_while_each_entry_has_a_copy() {
        let id = RaftGroupId(7);
        let entry = |index| Loss::Entry(Index(index), Some(Term(1)));
        let cases = [
            ([entry(5), entry(5), entry(6)], Outlook::Elects),
            ([entry(5), entry(5), entry(5)], Outlook::LosesRecords),
            // The third replica has never stored entry 9.
            ([entry(9), entry(9), entry(5)], Outlook::LosesRecords),
            ([Loss::Files, entry(5), entry(6)], Outlook::Elects),
            ([Loss::Files, entry(5), entry(5)], Outlook::LosesRecords),
            ([Loss::Votes, entry(5), entry(6)], Outlook::Elects),
            ([Loss::Votes, Loss::Votes, entry(6)], Outlook::LosesRecords),
        ];
        for (losses, expected) in cases {
            let mut hosts: Vec<_> = (0..3).map(|index| Host::new(index, &Scenario::example(), Mutants::NONE)).collect();
            let mut quorums = Quorums::default();
            let group = quorums.group(id);
            group.committed = (Term(1), Index(9));
            group.latest = Some((Index(1), [(1..=3).map(ReplicaId).collect(), Vec::new()]));
            for ((host, last), loss) in hosts.iter_mut().zip([9, 9, 8]).zip(losses) {
                let replica = Replica::new(ReplicaId(host.config.node.0.into()), host.config.directory);
                group.replicas.insert(host.config.node, Replica { durable: (Term(1), Index(last)), ..replica });
                host.mark_corrupt();
                host.known_damage.insert(DiskDamage::new()).entry(id).or_default().add(loss);
            }
            assert_eq!(quorums.outlook(id, &hosts, &[]), expected, "{losses:?}");
        }
    }

    #[test]
    fn outlook_follows_from_the_voters_and_logs_that_remain() {
        let id = RaftGroupId(7);
        let mut hosts: Vec<_> = (0..4).map(|index| Host::new(index, &Scenario::example(), Mutants::NONE)).collect();
        let mut quorums = Quorums::default();
        for (host, last) in hosts.iter().zip([9, 9, 8, 9]) {
            let replica = Replica::new(ReplicaId(host.config.node.0.into()), host.config.directory);
            quorums.group(id).replicas.insert(host.config.node, Replica { durable: (Term(1), Index(last)), ..replica });
        }
        quorums.group(id).committed = (Term(1), Index(9));
        hosts[0].wipe();
        type Case = ([&'static [u64]; 2], &'static [u32], Outlook);
        let cases: [Case; 5] = [
            ([&[1, 2, 3], &[]], &[], Outlook::Elects),
            ([&[1, 2, 3], &[]], &[2], Outlook::NeedsRecovery),
            ([&[1, 2, 3], &[]], &[1], Outlook::LosesRecords),
            ([&[1, 2, 3, 4], &[]], &[3], Outlook::NeedsRecovery),
            ([&[1, 2, 3], &[1, 2, 4]], &[3], Outlook::NeedsRecovery),
        ];
        for (halves, lost, expected) in cases {
            quorums.group(id).latest = Some((Index(1), halves.map(|ids| ids.iter().copied().map(ReplicaId).collect())));
            assert_eq!(quorums.outlook(id, &hosts, lost), expected, "{halves:?} without {lost:?}");
        }
    }
}
