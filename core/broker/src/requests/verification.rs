//! Holds transactional writes until their coordinator confirms that the partition is in the transaction (KIP-890).
//!
//! Without this, a delayed write could open a transaction that no coordinator would ever end (KAFKA-14402). A write
//! needs no verification once its transaction is open in the partition. A producer's writes to one partition leave the
//! queue in arrival order (KAFKA-14904).
//!
//! A transaction that was open before a forced recovery is the exception. It may be an *orphan*, which its coordinator
//! has ended or forgotten, and the writes of the producer's next transaction must not join it.

use std::collections::{BTreeMap, VecDeque};

use super::Cx;
use super::coordinator::partition_of;
use super::resend::Resend;
use super::view::View;
use crate::controller::command::TopicKind;
use crate::coordinator::sequence::TxnSequence;
use crate::coverage;
use crate::event::Event;
use crate::id::{Index, ProducerId, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::mutants::Mutant;
use crate::peer_protocol::{CallId, CoordinatorBody, CoordinatorMessage};
use crate::time::Instant;

/// A partition and a producer that writes to it.
pub(super) type Writer = (RaftGroupId, ProducerId);

/// Writes that have left their queue, each with its transaction.
///
/// The errors are the coordinator's, except that a fenced producer gets INVALID_PRODUCER_EPOCH, as in Kafka.
/// CONCURRENT_TRANSACTIONS and COORDINATOR_NOT_AVAILABLE mean that the producer should retry.
pub(super) type Verified<T> = Vec<(T, Result<TxnSequence, ErrorCode>)>;

/// What a write states about its transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Claim {
    pub(super) transactional_id: String,
    pub(super) epoch: i16,
    /// Whether the coordinator should add the partition to the transaction.
    pub(super) adds: bool,
}

/// The verification of the first write in a queue.
#[derive(Debug)]
struct Call {
    id: CallId,
    /// The length of the queue when the call started. A refusal says nothing about later writes.
    covers: usize,
    resend: Resend,
    until: Instant,
}

#[derive(Debug)]
struct Queue<T> {
    writes: VecDeque<(Claim, T)>,
    call: Call,
}

/// The writes (`T`) of one handler that await verification. No queue is empty.
#[derive(Debug)]
pub(super) struct Verifications<T> {
    queues: BTreeMap<Writer, Queue<T>>,
}

impl<T> Default for Verifications<T> {
    fn default() -> Self {
        Self { queues: BTreeMap::new() }
    }
}

impl Call {
    fn new(cx: &mut Cx<'_>, covers: usize) -> Self {
        let until = cx.now.mono + cx.config.settings.request_timeout;
        Self { id: cx.ids.next_call_id(), covers, resend: Resend::default(), until }
    }
}

impl<T> Queue<T> {
    /// Sends or resends the call.
    fn send(&mut self, cx: &mut Cx<'_>, (partition, producer): Writer) {
        let Claim { transactional_id, epoch, adds } = &self.writes[0].0;
        let coordinator = partition_of(cx.view, TopicKind::Transactions, transactional_id);
        let named = cx.view.image().and_then(|image| image.partition_of(partition));
        let Some((coordinator, (topic, index, _))) = coordinator.zip(named) else {
            // There is no coordinator yet, or the topic was deleted.
            self.call.until = cx.now.mono;
            return;
        };
        let call = self.call.id;
        self.call.resend.poll(cx, coordinator, || {
            let add = adds.then(|| (topic.name.clone(), index));
            let body = CoordinatorBody::Verify { call, transactional_id: transactional_id.clone(), epoch: *epoch, add };
            CoordinatorMessage::new(coordinator, partition, producer, body)
        });
    }
}

/// Returns the writer's open transaction, if it began before a forced recovery of its partition or its coordinator.
fn possible_orphan(view: &dyn View, (partition, producer): Writer) -> Option<TxnSequence> {
    let image = view.image()?;
    let (_, latest) = view.producers(partition)?.transaction(producer)?;
    let first_offset = latest.first_offset()?;
    let sequence = latest.sequence;
    let may_be_forgotten = image.last_recovery(sequence.coordinator).is_some_and(|it| sequence.index <= it.index);
    let may_lack_marker = image.last_recovery(partition).is_some_and(|recovery| {
        let epoch = i32::try_from(recovery.term.0).unwrap_or(i32::MAX);
        recovery.survivor.is_some() && view.epoch_end(partition, epoch - 1).is_none_or(|(_, end)| first_offset < end)
    });
    (may_be_forgotten || may_lack_marker).then_some(sequence)
}

/// Requests the abort of the writer's open transaction if its coordinator has begun a later one, `verified`. The
/// producer retries its write until the orphan has ended, so a lost request is repeated.
fn abort_orphan(cx: &mut Cx<'_>, writer: Writer, verified: Index) {
    let Some(TxnSequence { coordinator, index }) = possible_orphan(cx.view, writer) else { return };
    if index < verified {
        let (partition, producer) = writer;
        let body = CoordinatorBody::Abort { sequence: index };
        Resend::default().poll(cx, coordinator, || CoordinatorMessage::new(coordinator, partition, producer, body));
    }
}

impl<T> Verifications<T> {
    /// The transaction of a write that can skip verification.
    pub(super) fn known(&self, cx: &Cx<'_>, writer: Writer, epoch: i16) -> Option<TxnSequence> {
        let open = cx.view.producers(writer.0)?.open_transaction(writer.1, epoch)?;
        let must_verify = self.queues.contains_key(&writer) || possible_orphan(cx.view, writer).is_some();
        (!must_verify).then_some(open)
    }

    /// Adds a write to the end of its queue.
    pub(super) fn push(&mut self, cx: &mut Cx<'_>, writer: Writer, claim: Claim, write: T) {
        if let Some(queue) = self.queues.get_mut(&writer) {
            return queue.writes.push_back((claim, write));
        }
        let mut queue = Queue { writes: VecDeque::from([(claim, write)]), call: Call::new(cx, 1) };
        queue.send(cx, writer);
        self.queues.insert(writer, queue);
    }

    /// Handles a coordinator's response.
    pub(super) fn receive(&mut self, cx: &mut Cx<'_>, message: &CoordinatorMessage) -> Verified<T> {
        let (writer, coordinator) = ((message.partition, message.producer), message.coordinator);
        let CoordinatorBody::Verified { call, result } = message.body else { return Vec::new() };
        let Some(queue) = self.queues.get(&writer) else { return Vec::new() };
        if queue.call.id != call {
            cx.out.event(Event::Sometimes(coverage::VERIFICATION_STALE));
            return Vec::new();
        }
        let result = match result {
            // The call is resent once the new leader is known.
            Err(ErrorCode::NotCoordinator) => return Vec::new(),
            Err(_) if cx.planted(Mutant::VerificationSkipped) => Ok(Index(u64::from(u32::MAX))),
            Err(ErrorCode::ProducerFenced) => Err(ErrorCode::InvalidProducerEpoch),
            result => result,
        };
        if let Ok(verified) = result {
            abort_orphan(cx, writer, verified);
        }
        self.finish(cx, writer, result.map(|index| TxnSequence { coordinator, index }))
    }

    /// Resends the calls that are due, and fails those that have timed out.
    pub(super) fn poll(&mut self, cx: &mut Cx<'_>) -> Verified<T> {
        let mut expired = Vec::new();
        for (writer, queue) in &mut self.queues {
            if queue.call.until <= cx.now.mono {
                queue.call.covers = queue.writes.len();
                expired.push(*writer);
                cx.out.event(Event::Sometimes(coverage::VERIFICATION_TIMED_OUT));
            } else {
                queue.send(cx, *writer);
            }
        }
        let error = Err(ErrorCode::CoordinatorNotAvailable);
        expired.into_iter().flat_map(|writer| self.finish(cx, writer, error)).collect()
    }

    /// Releases the writes to which the call's result applies, and starts a call for the next one.
    fn finish(&mut self, cx: &mut Cx<'_>, writer: Writer, result: Result<TxnSequence, ErrorCode>) -> Verified<T> {
        let Some(mut queue) = self.queues.remove(&writer) else { return Vec::new() };
        let same = queue.writes.iter().take_while(|(claim, _)| *claim == queue.writes[0].0).count();
        let count = match result {
            Ok(_) => same,
            Err(ErrorCode::CoordinatorNotAvailable) => queue.call.covers,
            Err(_) => same.min(queue.call.covers),
        };
        let verified = queue.writes.drain(..count).map(|(_, write)| (write, result)).collect();
        if !queue.writes.is_empty() {
            queue.call = Call::new(cx, queue.writes.len());
            queue.send(cx, writer);
            self.queues.insert(writer, queue);
        }
        verified
    }
}
