//! The steps of a plan that heal the cluster: they rebuild the replicas of lost brokers, and relieve full disks.

use super::Pause;
use super::planner::{Planner, partitions, replaced};
use crate::collections::SharedSort;
use crate::controller::moves::Cause;
use crate::id::NodeId;

impl Planner<'_> {
    /// Plans both steps if healing is on. Returns the reason why balancing must wait for them, if there is one.
    pub(super) fn heal(&mut self, is_settled: bool) -> Option<Pause> {
        self.policy.heal_delay?;
        if self.suspects_network_fault() {
            return Some(Pause::NetworkFault);
        }
        let is_rebuilding = self.rebuild();
        if is_settled && self.policy.placer.policy.allows_balancing() {
            self.relieve_disks();
        }
        is_rebuilding.then_some(Pause::Rebuilding)
    }

    /// Machines seldom fail together. If several are silent and they are a third of all, as a rack of three is, they are
    /// likelier to be cut off, and their replicas would overload the rest. An emptied broker no longer counts.
    fn suspects_network_fault(&self) -> bool {
        let hosts = self.brokers.all.iter().filter(|(_, broker)| broker.is_host);
        let counted = hosts.filter(|(node, _)| !self.is_written_off(**node));
        let states: Vec<bool> = counted.map(|(node, it)| it.is_fenced || self.observed.silent.contains(node)).collect();
        let silent = states.iter().filter(|is_silent| **is_silent).count();
        silent > 1 && 3 * silent >= states.len()
    }

    /// Whether a broker is lost, and no partition needs it any longer.
    pub(super) fn is_written_off(&self, node: NodeId) -> bool {
        self.observed.lost.contains(&node) && self.brokers.all[&node].replicas.total() == 0
    }

    /// Replaces the replicas on lost brokers, and returns whether any such move is due or running. A partition without a
    /// leader has no size, so its move does not start.
    fn rebuild(&mut self) -> bool {
        let image = self.image;
        let mut is_rebuilding = image.moves().any(|(_, running)| running.cause == Cause::Rebuild);
        let lost = &self.observed.lost;
        if lost.is_empty() && !is_rebuilding {
            return false;
        }
        for (topic, partition) in partitions(image) {
            if image.move_of(partition.group).is_some_and(|running| running.cause == Cause::Rebuild) {
                self.replace_unfit_destination((topic, partition), Cause::Rebuild);
            } else if partition.nodes().any(|node| lost.contains(&node)) && self.is_movable(partition.group) {
                let target = self.replace((topic, partition), |node| lost.contains(&node));
                self.start((topic, partition), target, Cause::Rebuild);
                is_rebuilding = true;
            }
        }
        is_rebuilding
    }

    /// Moves replicas off each disk that is past the limit, to disks that stay within it, without harm to their racks.
    fn relieve_disks(&mut self) {
        let Some(usage) = self.usage else { return };
        let image = self.image;
        for (from, disk) in &usage.disks {
            let leaving = image.moves().filter(|(_, running)| running.removing.iter().any(|(node, _)| node == from));
            let freed: u64 = leaving.filter_map(|(group, _)| usage.sizes.get(&group)).sum();
            let mut excess = disk.bytes_past(self.policy.disk_percent_max).saturating_sub(freed);
            if excess == 0 {
                continue;
            }
            let held = partitions(image).filter(|(_, partition)| partition.nodes().any(|node| node == *from));
            let mut held: Vec<_> = held.filter_map(|it| Some((*usage.sizes.get(&it.1.group)?, it))).collect();
            // The smallest partition that is enough comes first, and otherwise the largest.
            held.shared_sort_by_key(|(size, _)| (*size < excess, size.abs_diff(excess)));
            for (size, (topic, partition)) in held {
                if excess == 0 || size == 0 || !self.is_movable(partition.group) {
                    continue;
                }
                let kept: Vec<NodeId> = partition.nodes().filter(|node| node != from).collect();
                let mates = |node| self.brokers.rack_mates(node, kept.iter().copied());
                if let Ok(to) = self.brokers.destination(topic.kind, &kept, size, self.unfit_for(topic))
                    && mates(to) <= mates(*from)
                    && !image.members.broken_links.separates(to, partition.nodes())
                {
                    self.start((topic, partition), Ok(replaced(partition, *from, to)), Cause::Balance);
                    excess = excess.saturating_sub(size);
                }
            }
        }
    }
}
