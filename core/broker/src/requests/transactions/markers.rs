//! Sends the markers of a prepared transaction.
//!
//! Each marker request is repeated until the partition's leader has applied it, or the topic is deleted. The progress
//! is not replicated, so a new coordinator sends all markers again.

use std::collections::BTreeMap;

use crate::collections::CollectTree;
use crate::coordinator::transactions::metadata::{Metadata, ProducerIdAndEpoch, State};
use crate::coverage;
use crate::event::Event;
use crate::id::{Index, RaftGroupId, Term};
use crate::peer_protocol::{CoordinatorBody, CoordinatorMessage};
use crate::requests::Cx;
use crate::requests::resend::Resend;
use crate::requests::view::View;

/// Returns the marker for the abort of a transaction that is open in a partition, but not at its coordinator.
///
/// Only a forced recovery leaves such a transaction: the partition has lost the marker, or the coordinator has lost the
/// transaction. No other marker will come for it, because the coordinator has applied the entry that began it.
pub(super) fn for_orphan(view: &dyn View, message: &CoordinatorMessage) -> Option<CoordinatorMessage> {
    let CoordinatorBody::Abort { sequence } = message.body else { return None };
    let CoordinatorMessage { coordinator, partition, producer, .. } = *message;
    let (image, table) = view.image().zip(view.transactions(coordinator))?;
    let term = view.partition(coordinator).and_then(|replica| replica.serving_term).ok()?;
    let is_open = table.open_of(producer).and_then(|id| table.get(id)).is_some_and(|open| open.sequence == sequence);
    let was_recovered = image.was_recovered(partition) || image.was_recovered(coordinator);
    if is_open || !was_recovered || sequence > view.applied_index(coordinator) {
        return None;
    }
    let coordinator_epoch = i32::try_from(term.0).unwrap_or(i32::MAX);
    Some(message.with(CoordinatorBody::Marker { sequence, epoch: 0, committed: false, coordinator_epoch }))
}

/// The markers of one transaction that are not known to be applied.
#[derive(Debug)]
pub(super) struct PendingMarkers {
    coordinator: (RaftGroupId, Term),
    pub(super) sequence: Index,
    producer: ProducerIdAndEpoch,
    committed: bool,
    partitions: BTreeMap<RaftGroupId, Resend>,
}

impl PendingMarkers {
    /// Sends the first marker request to each partition.
    pub(super) fn start(
        cx: &mut Cx<'_>,
        coordinator: (RaftGroupId, Term),
        metadata: &Metadata,
        sequence: Index,
        partitions: impl Iterator<Item = RaftGroupId>,
    ) -> Self {
        let (producer, committed) = (metadata.owner(), metadata.state == State::PrepareCommit);
        let partitions = partitions.map(|partition| (partition, Resend::default())).collect_map();
        let mut markers = Self { coordinator, sequence, producer, committed, partitions };
        markers.poll(cx);
        markers
    }

    /// Repeats the requests that are due, and gives up on deleted topics.
    pub(super) fn poll(&mut self, cx: &mut Cx<'_>) {
        let Self { coordinator: (coordinator, term), sequence, producer, committed, .. } = *self;
        let (image, coordinator_epoch) = (cx.view.image(), i32::try_from(term.0).unwrap_or(i32::MAX));
        let pending = self.partitions.len();
        self.partitions.retain(|partition, _| !image.is_some_and(|image| image.has_deleted_partition(*partition)));
        if self.partitions.len() < pending {
            cx.out.event(Event::Sometimes(coverage::MARKER_TOPIC_DELETED));
        }
        for (&partition, resend) in &mut self.partitions {
            let body = CoordinatorBody::Marker { sequence, epoch: producer.epoch, committed, coordinator_epoch };
            resend.poll(cx, partition, || CoordinatorMessage::new(coordinator, partition, producer.id, body));
        }
    }

    pub(super) fn applied(&mut self, partition: RaftGroupId) {
        self.partitions.remove(&partition);
    }

    pub(super) fn contains(&self, partition: RaftGroupId) -> bool {
        self.partitions.contains_key(&partition)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }
}
