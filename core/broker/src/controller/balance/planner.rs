//! The steps of one plan. Each partition changes at most once in a plan.

use std::collections::{BTreeMap, BTreeSet};

use super::brokers::Brokers;
use super::{Observed, Obstacle, Pause, Plan, Policy, Usage};
use crate::collections::{SharedSort, VecMap};
use crate::controller::command::TopicKind;
use crate::controller::growth::{self, TOLERANT_REPLICAS};
use crate::controller::image::{Image, PartitionInfo, TopicInfo};
use crate::controller::moves::{Cause, MoveChange, PARTITIONS_PER_COMMAND_MAX};
use crate::controller::placement_policy::{Replacement, candidates};
use crate::id::{NodeId, RaftGroupId, TopicId};

/// The number of a broker's partitions among which the one to move is chosen.
const CANDIDATES_MAX: usize = 256;

type Partition<'a> = (&'a TopicInfo, &'a PartitionInfo);

pub(super) struct Planner<'a> {
    pub(super) image: &'a Image,
    pub(super) policy: &'a Policy,
    pub(super) usage: Option<&'a Usage>,
    pub(super) observed: &'a Observed,
    pub(super) brokers: Brokers,
    planned: BTreeSet<RaftGroupId>,
    plan: Plan,
}

/// The replicas of one kind of topic, for evening out their counts.
struct Placement<'a> {
    movable: VecMap<NodeId, Vec<Partition<'a>>>,
    per_topic: BTreeMap<(TopicId, NodeId), i64>,
}

pub(super) fn partitions(image: &Image) -> impl Iterator<Item = Partition<'_>> {
    image.topics().values().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
}

/// Returns a partition's brokers with `to` in the place of `from`.
pub(super) fn replaced(partition: &PartitionInfo, from: NodeId, to: NodeId) -> Vec<NodeId> {
    partition.nodes().map(|node| if node == from { to } else { node }).collect()
}

impl<'a> Planner<'a> {
    pub(super) fn new(image: &'a Image, policy: &'a Policy, usage: Option<&'a Usage>, observed: &'a Observed) -> Self {
        let mut brokers = Brokers::new(image);
        usage.into_iter().for_each(|usage| brokers.limit(image, policy, usage));
        Self { image, policy, usage, observed, brokers, planned: BTreeSet::new(), plan: Plan::default() }
    }

    pub(super) fn run(mut self, is_settled: bool) -> Plan {
        self.cancel_obsolete_moves();
        self.drain();
        let is_draining = self.plan.has_work || self.image.moves().any(|(_, it)| it.cause == Cause::Drain);
        self.grow_topics();
        self.brokers.observes_disk_limit = true;
        let blocked = self.plan.blocked;
        let healing = self.heal(is_settled);
        if is_draining {
            // A decommission that is waited for reports this obstacle as its own.
            self.plan.blocked = blocked;
        }
        self.plan.pause = if is_draining { Some(Pause::Draining) } else { healing.or_else(|| self.pause(is_settled)) };
        if self.plan.pause.is_some() {
            return self.plan;
        }
        self.repair_racks();
        for kind in [TopicKind::Records, TopicKind::Offsets, TopicKind::Transactions] {
            self.even_out_replicas(kind);
        }
        if self.plan.changes.is_empty() && self.image.moves().len() == 0 {
            self.even_out_leaders();
        }
        self.plan
    }

    fn pause(&self, is_settled: bool) -> Option<Pause> {
        let fenced =
            self.brokers.all.iter().find(|(node, it)| it.is_host && it.is_fenced && !self.is_written_off(**node));
        let is_host = |node| self.brokers.all.get(node).is_some_and(|broker| broker.can_receive());
        let mut links = self.image.members.broken_links.pairs().iter();
        if !self.policy.is_enabled || !self.policy.placer.policy.allows_balancing() {
            Some(Pause::Off)
        } else if let Some((node, _)) = fenced {
            Some(Pause::Fenced(*node))
        } else if let Some((one, other)) = links.find(|(one, other)| is_host(one) && is_host(other)) {
            Some(Pause::BrokenLink(*one, *other))
        } else if self.image.moves().any(|(_, running)| !running.cause.is_automatic()) {
            Some(Pause::OperatorMoves)
        } else {
            (!is_settled).then_some(Pause::Delay)
        }
    }

    /// Without usage, one change is enough to show that there is work.
    fn is_full(&self) -> bool {
        self.plan.changes.len() >= if self.usage.is_some() { PARTITIONS_PER_COMMAND_MAX } else { 1 }
    }

    fn size(&self, partition: &PartitionInfo) -> Result<u64, Obstacle> {
        self.usage.map_or(Ok(0), |usage| usage.sizes.get(&partition.group).copied().ok_or(Obstacle::NoLeader))
    }

    /// Returns the brokers that could not read a topic's remote records.
    pub(super) fn unfit_for(&self, topic: &TopicInfo) -> &'a [NodeId] {
        if self.image.tiering().is_enabled(topic.id) { &self.observed.without_store } else { &[] }
    }

    pub(super) fn is_movable(&self, group: RaftGroupId) -> bool {
        !self.image.is_pinned(group) && self.image.move_of(group).is_none() && !self.planned.contains(&group)
    }

    /// Adds a move to the plan, or records why it cannot start.
    pub(super) fn start(
        &mut self,
        (topic, partition): Partition<'_>,
        target: Result<Vec<NodeId>, Obstacle>,
        cause: Cause,
    ) {
        self.plan.has_work = true;
        let expected: Vec<NodeId> = partition.nodes().collect();
        let admitted = target.and_then(|target| {
            let size = self.size(partition)?;
            let has_turn = target.iter().all(|node| expected.contains(node) || self.brokers.has_turn(*node, size));
            if has_turn && !self.is_full() { Ok((target, size)) } else { Err(Obstacle::Busy) }
        });
        match admitted {
            Ok((target, size)) => {
                self.brokers.assign(topic.kind, partition, &target, size);
                self.planned.insert(partition.group);
                self.plan.changes.push((partition.group, MoveChange::Reassign { target, expected, cause }));
            }
            Err(Obstacle::Busy) => {}
            Err(obstacle) => self.plan.blocked = self.plan.blocked.or(Some((partition.group, obstacle))),
        }
    }

    /// Returns whether `node` is fenced, lacks the store or has a broken link to another replica, and the partition's
    /// automatic move is still to give it a replica.
    fn is_unfit_destination(&self, group: RaftGroupId, node: NodeId) -> bool {
        let is_automatic = self.image.move_of(group).is_some_and(|running| running.cause.is_automatic());
        let is_unfit = |(topic, _, partition)| {
            self.image.is_fenced(node) || self.unfit_for(topic).contains(&node) || self.is_apart(partition, node)
        };
        is_automatic && self.image.is_adding(group, node) && self.image.partition_of(group).is_some_and(is_unfit)
    }

    /// Returns whether `node` has a broken link to a running replica. The leader may be one that is leaving.
    fn is_apart(&self, partition: &PartitionInfo, node: NodeId) -> bool {
        let running = self.image.listed_replicas(partition).map(|it| it.0).filter(|it| !self.image.is_fenced(*it));
        self.image.members.broken_links.separates(node, running)
    }

    /// Cancels the balancing moves to unfit brokers, the moves of a decommission that was cancelled, and the rebuilding
    /// of replicas whose brokers have returned with them.
    fn cancel_obsolete_moves(&mut self) {
        let image = self.image;
        for (group, running) in image.moves() {
            let Some((.., partition)) = image.partition_of(group) else { continue };
            let mut leaving = running.removing.iter().map(|(node, _)| *node);
            let is_obsolete = match running.cause {
                Cause::Balance => partition.nodes().any(|node| self.is_unfit_destination(group, node)),
                // The decommission has taken over a move that adds replicas, such as the one after a forced recovery.
                // A cancellation would undo that move too, and lower the replication factor for good.
                Cause::Drain if running.original.len() < partition.replicas.len() => false,
                Cause::Drain => {
                    leaving.clone().any(|node| running.original.contains(&node))
                        && !leaving.any(|node| image.is_draining(node))
                }
                Cause::Rebuild => {
                    let mut replaced = leaving.filter(|node| running.original.contains(node)).peekable();
                    replaced.peek().is_some() && replaced.all(|node| self.brokers.all[&node].can_receive())
                }
                _ => false,
            };
            if is_obsolete && !self.is_full() {
                self.planned.insert(group);
                self.plan.changes.push((group, MoveChange::Cancel { cause: running.cause }));
            }
        }
    }

    /// Replaces the replicas on draining brokers, and chooses another destination for a move whose own is unfit.
    fn drain(&mut self) {
        let has_broken_links = !self.image.members.broken_links.pairs().is_empty();
        if !has_broken_links && self.brokers.all.values().all(|broker| broker.can_receive()) {
            return;
        }
        for (topic, partition) in partitions(self.image) {
            let group = partition.group;
            if self.planned.contains(&group) || self.image.recovery_of(group).is_some() {
                continue;
            }
            let is_draining = |node: NodeId| !self.brokers.all[&node].is_host;
            if partition.nodes().any(is_draining) {
                let target = self.replace((topic, partition), is_draining);
                self.start((topic, partition), target, Cause::Drain);
            } else if let Some(running) = self.image.move_of(group).filter(|it| it.cause != Cause::Rebuild) {
                self.replace_unfit_destination((topic, partition), running.cause);
            }
        }
    }

    pub(super) fn replace_unfit_destination(&mut self, (topic, partition): Partition<'_>, cause: Cause) {
        let is_unfit = |node| self.is_unfit_destination(partition.group, node);
        let is_down = |node| is_unfit(node) && self.image.is_fenced(node);
        if partition.nodes().any(is_unfit)
            && !self.planned.contains(&partition.group)
            && let Ok(target) = self.replace((topic, partition), is_unfit)
            // A destination behind a broken link is better than a fenced one, but two of them must not take turns.
            && (partition.nodes().any(is_down) || !target.iter().copied().any(is_unfit))
        {
            self.start((topic, partition), Ok(target), cause);
        }
    }

    /// Returns a target in which other brokers take the places of those that are `leaving`.
    pub(super) fn replace(
        &self,
        (topic, partition): Partition<'_>,
        leaving: impl Fn(NodeId) -> bool,
    ) -> Result<Vec<NodeId>, Obstacle> {
        let size = self.size(partition)?;
        let mut kept: Vec<NodeId> = partition.nodes().filter(|node| !leaving(*node)).collect();
        let apart = self.brokers.all.keys().filter(|node| self.is_apart(partition, **node));
        let avoided: Vec<NodeId> = apart.chain(self.unfit_for(topic)).copied().collect();
        let place = |node| {
            if !leaving(node) {
                return Ok(node);
            }
            let choose = |excluded| self.replacement((topic, partition), node, &kept, size, excluded);
            let destination = choose(&avoided).or_else(|_| choose(self.unfit_for(topic)))?;
            kept.push(destination);
            Ok(destination)
        };
        let mut target = partition.nodes().map(place).collect::<Result<Vec<_>, _>>()?;
        // Destinations are chosen by their replicas, so one broker could inherit all preferred leaders.
        if leaving(partition.replicas[0].0) {
            let brokers = target.iter().map(|node| &self.brokers.all[node]).enumerate();
            let best = brokers.min_by_key(|(_, broker)| (!broker.can_receive(), broker.leaders.of(topic.kind)));
            let best = best.map_or(0, |(at, _)| at);
            target.swap(0, best);
        }
        Ok(target)
    }

    /// Returns the broker that the placement policy chooses for the replica on `leaving`, apart from those `excluded`.
    fn replacement(
        &self,
        (topic, partition): Partition<'_>,
        leaving: NodeId,
        kept: &[NodeId],
        size: u64,
        excluded: &[NodeId],
    ) -> Result<NodeId, Obstacle> {
        let suggested = self.brokers.destination(topic.kind, kept, size, excluded)?;
        let is_free = |node| !kept.contains(&node) && !excluded.contains(&node);
        let fits = |node| self.brokers.all[&node].can_receive() && self.brokers.has_space(node, size);
        let placer = self.policy.placer;
        let request = Replacement {
            topic: &topic.name,
            partition: self.image.partition_of(partition.group).map_or(0, |(_, index, _)| index.unsigned_abs()),
            leaving,
            kept: &candidates(self.image, &|node| kept.contains(&node)),
            brokers: &candidates(self.image, &|node| is_free(node) && fits(node)),
            suggested,
            seed: placer.seed,
        };
        Ok(placer.policy.replace(&request, &mut placer.rng(&topic.name, request.partition)))
    }

    /// Adds replicas to the partitions for which the cluster had too few brokers.
    fn grow_topics(&mut self) {
        let brokers = self.brokers.all.values().filter(|broker| broker.can_receive()).count();
        for (topic, partition) in partitions(self.image) {
            let grows_by_kind = match topic.kind {
                TopicKind::Records => false,
                TopicKind::Offsets => self.policy.grows_offsets,
                TopicKind::Transactions => self.policy.grows_transactions,
            };
            let (wanted, cause) = match grows_by_kind {
                true => (TOLERANT_REPLICAS, Cause::InternalTopic),
                false => (growth::wanted_factor(self.image, partition), Cause::Growth),
            };
            let factor = wanted.min(brokers);
            // A partition with two replicas needs both brokers, so that is no step on the way to more.
            let is_due = factor > partition.replicas.len() && factor >= wanted.min(TOLERANT_REPLICAS);
            if !is_due || !self.is_movable(partition.group) {
                continue;
            }
            let target = self.size(partition).and_then(|size| {
                let mut target: Vec<NodeId> = partition.nodes().collect();
                while target.len() < factor {
                    target.push(self.brokers.destination(topic.kind, &target, size, self.unfit_for(topic))?);
                }
                Ok(target)
            });
            self.start((topic, partition), target, cause);
        }
    }

    /// Moves one replica of each partition that has two in a rack, if another rack has fewer of them.
    fn repair_racks(&mut self) {
        if !self.brokers.has_several_racks() {
            return;
        }
        for (topic, partition) in partitions(self.image) {
            let is_spread = partition.nodes().all(|node| self.brokers.rack_mates(node, partition.nodes()) == 0);
            if is_spread || !self.is_movable(partition.group) {
                continue;
            }
            let mut kept: Vec<NodeId> = partition.nodes().collect();
            let Some(from) = self.brokers.surplus(topic.kind, &kept).map(|at| kept.remove(at)) else { continue };
            let mates = |node: NodeId| self.brokers.rack_mates(node, kept.iter().copied());
            let improves = |node: &NodeId| mates(*node) < mates(from) && !self.unfit_for(topic).contains(node);
            if !self.brokers.all.iter().any(|(node, it)| it.can_receive() && !kept.contains(node) && improves(node)) {
                continue;
            }
            let to = self
                .size(partition)
                .and_then(|size| self.brokers.destination(topic.kind, &kept, size, self.unfit_for(topic)));
            let target =
                to.and_then(|to| improves(&to).then(|| replaced(partition, from, to)).ok_or(Obstacle::DiskLimit));
            self.start((topic, partition), target, Cause::Balance);
        }
    }

    /// Moves replicas from the brokers with the most to those with at least two fewer.
    fn even_out_replicas(&mut self, kind: TopicKind) {
        let mut placement = None;
        let mut exhausted = BTreeSet::new();
        while let Some((from, to)) = self.most_uneven_pair(kind, &exhausted)
            && !self.is_full()
        {
            let placement = placement.get_or_insert_with(|| self.placement(kind));
            let before = self.plan.changes.len();
            if let Some((topic, partition)) = self.candidate(placement, from, to) {
                let fits = self.size(partition).map(|size| self.brokers.has_space(to, size));
                let target =
                    fits.and_then(|fits| fits.then(|| replaced(partition, from, to)).ok_or(Obstacle::DiskLimit));
                self.start((topic, partition), target, Cause::Balance);
                if self.plan.changes.len() > before {
                    *placement.per_topic.entry((topic.id, from)).or_default() -= 1;
                    *placement.per_topic.entry((topic.id, to)).or_default() += 1;
                }
            }
            if self.plan.changes.len() == before {
                exhausted.insert((from, to));
            }
        }
    }

    fn most_uneven_pair(&self, kind: TopicKind, exhausted: &BTreeSet<(NodeId, NodeId)>) -> Option<(NodeId, NodeId)> {
        let hosts = self.brokers.all.iter().filter(|(_, broker)| broker.can_receive());
        let mut counts: Vec<(i64, NodeId)> = hosts.map(|(node, broker)| (broker.replicas.of(kind), *node)).collect();
        counts.shared_sort();
        counts.iter().rev().find_map(|(most, from)| {
            let fewer = counts.iter().take_while(|(count, _)| most - count >= 2);
            fewer.map(|(_, to)| (*from, *to)).find(|pair| !exhausted.contains(pair))
        })
    }

    fn placement(&self, kind: TopicKind) -> Placement<'a> {
        let mut placement = Placement { movable: VecMap::new(), per_topic: BTreeMap::new() };
        for (topic, partition) in partitions(self.image).filter(|(topic, _)| topic.kind == kind) {
            let is_movable = self.is_movable(partition.group);
            for node in partition.nodes() {
                *placement.per_topic.entry((topic.id, node)).or_default() += 1;
                placement.movable.get_or_default(node).extend(is_movable.then_some((topic, partition)));
            }
        }
        placement
    }

    /// Returns the partition to move between two brokers without harm to its racks. It prefers one that fits, and then
    /// the topic that is spread most unevenly between them.
    fn candidate(&self, placement: &Placement<'a>, from: NodeId, to: NodeId) -> Option<Partition<'a>> {
        let movable = placement.movable.get(&from)?;
        let is_possible = |(topic, partition): &&Partition<'a>| {
            let mates = |node| self.brokers.rack_mates(node, partition.nodes().filter(|other| *other != from));
            !self.planned.contains(&partition.group)
                && partition.nodes().all(|it| it != to)
                && mates(to) <= mates(from)
                && !self.unfit_for(topic).contains(&to)
        };
        // Sample the whole list, in which the partitions of a topic are adjacent.
        let step = movable.len().div_ceil(CANDIDATES_MAX).max(1);
        let sample = (0..step).flat_map(|start| movable.iter().skip(start).step_by(step));
        let count = |topic: TopicId, node| placement.per_topic.get(&(topic, node)).copied().unwrap_or(0);
        let best = sample.filter(is_possible).take(CANDIDATES_MAX).max_by_key(|(topic, partition)| {
            let fits = self.size(partition).is_ok_and(|size| self.brokers.has_space(to, size));
            (fits, count(topic.id, from) - count(topic.id, to))
        });
        best.copied()
    }

    /// Makes a follower the preferred leader wherever its broker is preferred for at least two partitions fewer.
    fn even_out_leaders(&mut self) {
        for (topic, partition) in partitions(self.image) {
            let leaders = |node: &NodeId| self.brokers.all[node].leaders.of(topic.kind);
            let first = partition.replicas[0].0;
            let Some(best) = partition.nodes().min_by_key(leaders) else { continue };
            if leaders(&first) - leaders(&best) >= 2 && self.is_movable(partition.group) {
                let target = [best].into_iter().chain(partition.nodes().filter(|node| *node != best));
                self.start((topic, partition), Ok(target.collect()), Cause::Balance);
            }
        }
    }
}
