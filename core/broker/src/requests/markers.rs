//! Ends transactions in the partitions that this broker leads.
//!
//! A coordinator sends a marker request only after its decision is final, and repeats it until it is applied. A repeat
//! therefore succeeds without effect, and the coordinator's epoch needs no check. A marker needs a majority of the
//! replicas, whatever `min.insync.replicas` is, and it is accepted on a full disk.
//!
//! WriteTxnMarkers serves only operators. It asks the coordinator to abort the whole transaction, because a marker in a
//! single partition would break atomicity.

use std::collections::{BTreeMap, BTreeSet};

use super::handler::Handler;
use super::pending::{Key, Table, Wait};
use super::resend::Resend;
use super::transactions::{partition_result, topic_result};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::coordinator::sequence::TxnSequence;
use crate::coverage;
use crate::event::Event;
use crate::id::{Index, NodeId, ProducerId, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::kafka::batch::Marker;
use crate::kafka::messages::{
    WritableTxnMarker, WritableTxnMarkerResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use crate::mutants::Mutant;
use crate::partition::producers::TxnStatus;
use crate::peer_protocol::{CoordinatorBody, CoordinatorMessage};
use crate::time::Instant;

/// An operator's abort of the transaction that is open in one partition.
#[derive(Debug)]
struct Abort {
    partition: RaftGroupId,
    producer: ProducerId,
    sequence: TxnSequence,
    resend: Resend,
}

/// A pending WriteTxnMarkers request.
#[derive(Debug)]
struct Aborts {
    caller: Caller,
    response: WriteTxnMarkersResponse,
    /// The unfinished aborts, each with the position of its marker, topic and partition in the response.
    open: Vec<([usize; 3], Abort)>,
}

/// The handler for marker requests and WriteTxnMarkers.
#[derive(Debug, Default)]
pub(super) struct Markers {
    /// The markers that are being proposed, each with the broker and the response to send once it is applied.
    proposed: BTreeMap<Key, (NodeId, CoordinatorMessage)>,
    /// The same markers, so that a repeated request is not proposed twice.
    in_flight: BTreeSet<(RaftGroupId, ProducerId, Index)>,
    aborts: Table<Aborts>,
}

impl Abort {
    /// Returns `None` if the producer has no open transaction in the partition.
    fn of(cx: &Cx<'_>, marker: &WritableTxnMarker, topic: &str, index: i32) -> Result<Option<Self>, ErrorCode> {
        if marker.transaction_result {
            return Err(ErrorCode::InvalidRequest);
        }
        let partition = cx.view.group_of(topic, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        cx.view.partition(partition)?.serving_term?;
        let producer = ProducerId(marker.producer_id);
        match cx.view.producers(partition).and_then(|producers| producers.transaction(producer)) {
            Some((epoch, _)) if marker.producer_epoch != epoch => Err(ErrorCode::InvalidProducerEpoch),
            Some((_, latest)) if latest.first_offset().is_some() => {
                Ok(Some(Self { partition, producer, sequence: latest.sequence, resend: Resend::default() }))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Returns the result once the transaction has ended, and keeps asking its coordinator until then.
    fn poll(&mut self, cx: &mut Cx<'_>) -> Option<ErrorCode> {
        let Self { partition, producer, sequence, .. } = *self;
        if let Err(error) = cx.view.partition(partition).and_then(|replica| replica.serving_term) {
            return Some(error);
        }
        let latest = cx.view.producers(partition).and_then(|producers| producers.transaction(producer));
        match latest.filter(|(_, latest)| latest.sequence == sequence).map(|(_, latest)| latest.status) {
            Some(TxnStatus::Open(_)) => {
                let (coordinator, body) = (sequence.coordinator, CoordinatorBody::Abort { sequence: sequence.index });
                self.resend.poll(cx, coordinator, || CoordinatorMessage::new(coordinator, partition, producer, body));
                None
            }
            Some(TxnStatus::Aborted) => Some(ErrorCode::None),
            // The producer committed first.
            Some(TxnStatus::Committed) | None => Some(ErrorCode::InvalidTxnState),
        }
    }
}

/// Returns whether a partition's target does not include this broker.
fn has_moved(cx: &Cx<'_>, partition: RaftGroupId) -> bool {
    let found = cx.view.image().and_then(|image| image.partition_of(partition));
    found.is_some_and(|(.., partition)| partition.nodes().all(|node| node != cx.config.node))
}

impl Markers {
    /// Handles a coordinator's marker request. A broker that does not lead the partition ignores it.
    pub(super) fn receive(&mut self, cx: &mut Cx<'_>, key: Key, from: NodeId, message: &CoordinatorMessage) {
        let CoordinatorBody::Marker { sequence: index, epoch, committed, coordinator_epoch } = message.body else {
            return;
        };
        let CoordinatorMessage { coordinator, partition, producer, .. } = *message;
        let is_leader = cx.view.partition(partition).is_ok_and(|replica| replica.serving_term.is_ok());
        let response = message.with(CoordinatorBody::MarkerApplied { sequence: index });
        if cx.planted(Mutant::MarkerDroppedAfterMove) && !is_leader && has_moved(cx, partition) {
            return cx.actions.push(Action::Send { to: from, message: response });
        }
        let Some(producers) = cx.view.producers(partition).filter(|_| is_leader) else { return };
        let sequence = TxnSequence { coordinator, index };
        // The coordinator of an orphaned transaction does not know the producer's epoch.
        let epoch = if epoch == 0 { producers.open_epoch(producer, sequence).unwrap_or(0) } else { epoch };
        if producers.has_ended(producer, sequence) {
            cx.out.event(Event::Sometimes(coverage::MARKER_REPEATED));
            cx.actions.push(Action::Send { to: from, message: response });
        } else if self.in_flight.insert((partition, producer, index)) {
            self.proposed.insert(key, (from, response));
            let (waiter, marker) =
                (Waiter::new(Kind::Markers, key, 0), Marker::new(producer, epoch, committed, coordinator_epoch));
            cx.actions.push(Action::ProposeMarker { group: partition, waiter, marker, sequence });
        }
    }

    /// Starts a WriteTxnMarkers request.
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &WriteTxnMarkersRequest) {
        let mut aborts = Aborts { caller, response: WriteTxnMarkersResponse::default(), open: Vec::new() };
        for (marker_at, marker) in request.markers.iter().enumerate() {
            let mut result = WritableTxnMarkerResult { producer_id: marker.producer_id, ..Default::default() };
            for (topic_at, topic) in marker.topics.iter().enumerate() {
                let partitions = topic.partitions.iter().enumerate().map(|(at, index)| {
                    let error = match Abort::of(cx, marker, &topic.name, *index) {
                        Ok(Some(abort)) => {
                            aborts.open.push(([marker_at, topic_at, at], abort));
                            ErrorCode::RequestTimedOut
                        }
                        Ok(None) => ErrorCode::None,
                        Err(error) => error,
                    };
                    partition_result(*index, error)
                });
                result.topics.push(topic_result(topic.name.clone(), partitions));
            }
            aborts.response.markers.push(result);
        }
        self.aborts.insert(key, aborts, cx.now.mono + cx.config.settings.request_timeout);
        self.poll_aborts(cx, key);
    }

    fn poll_aborts(&mut self, cx: &mut Cx<'_>, key: Key) {
        let Some(Aborts { response, open, .. }) = self.aborts.get_mut(key) else { return };
        open.retain_mut(|([marker, topic, partition], abort)| {
            let result = abort.poll(cx);
            if let Some(result) = result {
                response.markers[*marker].topics[*topic].partitions[*partition].error_code = result.code();
            }
            result.is_none()
        });
        if open.is_empty() {
            self.expire(cx, key);
        }
    }
}

impl Handler for Markers {
    /// A marker was applied or lost. The coordinator repeats a lost one.
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let Some((to, message)) = self.proposed.remove(&waiter.key) else { return };
        if let CoordinatorBody::MarkerApplied { sequence } = message.body {
            self.in_flight.remove(&(message.partition, message.producer, sequence));
        }
        if matches!(outcome, Outcome::TransactionApplied(_)) {
            self.metadata_changed(cx);
            cx.actions.push(Action::Send { to, message });
        } else {
            cx.out.event(Event::Sometimes(coverage::MARKER_LOST));
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.aborts.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(Aborts { caller, response, .. }) = self.aborts.remove(key) {
            cx.respond(&caller, response);
        }
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        for key in self.aborts.iter().map(|(key, _)| key).collect::<Vec<_>>() {
            self.poll_aborts(cx, key);
        }
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.aborts.check(now, |_, _| vec![Wait::Image], all);
        let proposed = self.proposed.iter();
        all.extend(proposed.map(|(key, (_, it))| Wait::Group(Waiter::new(Kind::Markers, *key, 0), it.partition)));
        assert_eq!(self.proposed.len(), self.in_flight.len(), "each proposed marker must be listed once");
    }
}
