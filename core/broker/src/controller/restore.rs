//! Rewrites the image of a backup for the nodes of a restored cluster.
//!
//! Each node does this for itself, so the result depends only on the arguments.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::restored::RestoredCluster;

use super::configs::dynamic::RESTORE_PAUSED;
use super::image::{BrokerInfo, Controller, Image, OriginWindow, PartitionInfo};
use super::members::MembersState;
use super::moves::MovesState;
use super::{growth, placement};
use crate::formation::{BootstrapRecord, InitialVoter};
use crate::id::{ClusterId, DirectoryId, Index, NodeId, ReplicaId};
use crate::level::FeatureLevel;
use crate::membership::Profile;
use crate::security::state::BrokerListeners;

/// The highest log index to which a restore skips. Producer ids then stay exact as the numbers of JSON.
const SKIPPED_INDEX_MAX: u64 = 1 << 43;

/// Returns whether two clusters are the same, or stem from the same one by restores.
pub(crate) fn are_related(one: ClusterId, other: ClusterId) -> bool {
    one.0[..8] == other.0[..8]
}

/// Returns whether the cluster was restored, and has not been resumed.
pub(crate) fn is_paused(image: &Image) -> bool {
    image.dynamic_value(None, RESTORE_PAUSED).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Turns `image` into that of the paused cluster `restored` on `nodes`, and returns its bootstrap record. Without
/// `has_remote_segments`, the cluster starts with no object store and adopts any.
pub(crate) fn rewrite(
    image: &mut Image,
    restored: RestoredCluster,
    nodes: &BTreeMap<NodeId, DirectoryId>,
    has_remote_segments: bool,
) -> BootstrapRecord {
    let cluster = restored.id();
    image.cluster = cluster;
    // Topic ids and producer ids derive from the index.
    image.pass(Index(restored.skip(image.applied.0, SKIPPED_INDEX_MAX)));
    image.set_level(image.level.max(FeatureLevel::RESTORES));
    let brokers = |image: &Image| -> Vec<NodeId> {
        image.controllers.keys().copied().filter(|node| image.role(*node).is_broker()).collect()
    };
    let former = brokers(image);
    replace_members(image, nodes);
    let hosts = brokers(image);
    // With as many brokers as before, each takes the place of one, which keeps the racks of the replicas apart.
    let successors: BTreeMap<NodeId, NodeId> =
        if former.len() == hosts.len() { former.into_iter().zip(hosts.clone()).collect() } else { BTreeMap::new() };
    assign_replicas(image, &hosts, &successors);
    for (scope, configs) in std::mem::take(&mut image.broker_configs) {
        let scope = scope.map_or(Some(None), |node| successors.get(&node).copied().map(Some));
        image.broker_configs.extend(scope.map(|scope| (scope, configs)));
    }
    image.broker_configs.entry(None).or_default().insert(RESTORE_PAUSED.to_owned(), "true".to_owned());

    // A broker without the authorizer must not serve the data of a cluster that enforced ACLs.
    let enforcing = hosts.iter().filter(|_| image.security.requires_authorizer);
    image.security.brokers =
        enforcing.map(|node| (*node, BrokerListeners { endpoints: Vec::new(), authorizer: true })).collect();
    image.retention.forget_members();
    image.tiering.counter.takeover = None;
    if !has_remote_segments {
        image.tiering.marker = None;
        image.tiering.counter = Default::default();
        image.tiering.purges.clear();
    }
    let founders = image.controllers.iter().filter(|(node, _)| !image.members.joined.contains(node));
    let members: Vec<InitialVoter> =
        founders.map(|(node, it)| InitialVoter { node: *node, directory: it.directory, replica: it.replica }).collect();
    BootstrapRecord { cluster, founder: members[0].directory, members, level: image.level }
}

/// Makes `nodes` the members. No address of the original cluster remains, so no node or client is sent there.
fn replace_members(image: &mut Image, nodes: &BTreeMap<NodeId, DirectoryId>) {
    let former = std::mem::take(&mut image.members);
    // The same nodes keep their roles and votes, so that their settings files still work.
    let is_same = image.controllers.keys().eq(nodes.keys());
    let has_founder = nodes.keys().any(|node| !former.joined.contains(node));
    let joined: BTreeSet<NodeId> = if is_same && has_founder {
        former.joined
    } else {
        nodes.keys().copied().skip(crate::membership::WANTED_VOTERS_MAX.into()).collect()
    };
    let profiles = former.profiles.iter().filter(|_| is_same);
    let profiles = profiles.map(|(node, profile)| (*node, Profile { address: None, ..profile.clone() }));
    let member = |((node, directory), replica): ((&NodeId, &DirectoryId), u64)| {
        let voter = if is_same { image.controllers[node].voter } else { !joined.contains(node) };
        (*node, Controller { replica: ReplicaId(replica), directory: *directory, voter, renewed: 0 })
    };
    image.controllers = nodes.iter().zip(1..).map(member).collect();
    image.next_controller = ReplicaId(nodes.len() as u64 + 1);
    image.members = MembersState {
        profiles: profiles.filter(|(_, profile)| *profile != Profile::default()).collect(),
        joined,
        chosen_voters: if is_same { former.chosen_voters } else { None },
        // This covers no replica id, but still shows that the controller may have forgotten a tiered topic.
        uncertain_below: former.uncertain_below.min(ReplicaId(1)),
        ..MembersState::default()
    };
    let unregistered = |directory: DirectoryId| BrokerInfo {
        host: String::new(),
        port: 0,
        rack: None,
        directory,
        boot: 0,
        retired: Vec::new(),
        window: OriginWindow::default(),
        fenced: false,
    };
    image.brokers = nodes.iter().map(|(node, directory)| (*node, unregistered(*directory))).collect();
}

/// Puts each partition on the successors of its target replicas, or else spreads it over `hosts`.
fn assign_replicas(image: &mut Image, hosts: &[NodeId], successors: &BTreeMap<NodeId, NodeId>) {
    let MovesState { running, pinned, is_upgraded, predates_healing, wanted_factors, .. } =
        std::mem::take(&mut image.moves);
    let pinned = if successors.is_empty() { BTreeSet::new() } else { pinned };
    image.moves = MovesState { pinned, is_upgraded, predates_healing, wanted_factors, ..MovesState::default() };
    for topic in image.topics.values_mut() {
        let count = topic.partitions.len() as u32;
        let mut layouts: BTreeMap<usize, Vec<Vec<NodeId>>> = BTreeMap::new();
        for (nth, partition) in topic.partitions.iter_mut().enumerate() {
            // A forced recovery leaves one replica, and rebuilds the others afterwards.
            let rebuilt = running.get(&partition.group).map(|it| it.restore.clone()).filter(|it| !it.is_empty());
            let target = rebuilt.unwrap_or_else(|| partition.nodes().collect());
            let factor = target.len().min(hosts.len());
            let nodes = target.iter().map(|node| successors.get(node).copied()).collect::<Option<_>>();
            let nodes = nodes.unwrap_or_else(|| {
                let place = || placement::place(hosts, count, factor, topic.created_index.0);
                layouts.entry(factor).or_insert_with(place)[nth].clone()
            });
            *partition = PartitionInfo::new(partition.group, nodes);
            growth::want(&mut image.moves, image.level, partition, target.len());
        }
    }
}
