//! Checks that the brokers have the disk space for the moves that an operator requests.
//!
//! Brokers report their disks and the sizes of their partitions only on request, through the gossip. A disk or a size
//! that was not reported prevents no move.

use std::collections::BTreeMap;

use super::view::View;
use crate::collections::VecMap;
use crate::controller::image::{Image, PartitionInfo, Rejection};
use crate::id::{NodeId, RaftGroupId};
use crate::kafka::ErrorCode;

/// The space that is left for further moves.
#[derive(Debug, Default)]
pub(super) struct FreeSpace {
    /// The free bytes of each broker, after its reserve and the moves that are running or planned.
    available: VecMap<NodeId, u64>,
    sizes: BTreeMap<RaftGroupId, u64>,
}

impl FreeSpace {
    /// Returns whether all brokers that are up have reported.
    pub(super) fn is_reported(view: &dyn View, image: &Image) -> bool {
        let has_reported = |node| view.move_reports().of(node).is_some_and(|status| status.usage.is_some());
        image.brokers().keys().all(|node| view.is_offline(*node) || has_reported(*node))
    }

    pub(super) fn new(view: &dyn View, image: &Image) -> Self {
        let mut space = Self::default();
        for (node, status) in view.move_reports().iter() {
            let Some((disk, sizes)) = &status.usage else { continue };
            space.sizes.extend(sizes);
            space.available.extend(disk.available_bytes().map(|bytes| (node, bytes)));
        }
        for (.., partition) in image.moves().filter_map(|(group, _)| image.partition_of(group)) {
            let group = partition.group;
            let in_sync = view.in_sync_replicas(group);
            for node in partition.nodes().filter(|node| !in_sync.contains(node) && image.is_adding(group, *node)) {
                let copy = view.move_reports().of(node).and_then(|status| status.copies.get(&group));
                space.take(node, space.size(partition).saturating_sub(copy.map_or(0, |copy| copy.bytes)));
            }
        }
        space
    }

    fn size(&self, partition: &PartitionInfo) -> u64 {
        self.sizes.get(&partition.group).copied().unwrap_or(0)
    }

    fn take(&mut self, node: NodeId, bytes: u64) {
        if let Some(available) = self.available.get_mut(&node) {
            *available = available.saturating_sub(bytes);
        }
    }

    /// Returns whether a broker has the space for a new replica of a partition.
    pub(super) fn fits(&self, partition: &PartitionInfo, node: NodeId) -> bool {
        self.available.get(&node).is_none_or(|available| *available > self.size(partition))
    }

    /// Reserves the space for new replicas on all of `nodes`, or on none.
    pub(super) fn reserve(&mut self, partition: &PartitionInfo, nodes: &[NodeId]) -> Result<(), Rejection> {
        let size = self.size(partition);
        if let Some(node) = nodes.iter().find(|node| !self.fits(partition, **node)) {
            let message = format!(
                "The disk of broker {node} is too full: the partition has {size} bytes, and {} are left for moves. Free \
                 space there or choose another broker.",
                self.available[node]
            );
            return Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        nodes.iter().for_each(|node| self.take(*node, size));
        Ok(())
    }
}
