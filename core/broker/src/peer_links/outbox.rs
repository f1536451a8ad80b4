//! Decides what a link sends first, and what it drops.
//!
//! Entries, snapshot pieces and dead letters take the data lane. Everything else takes the control lane, which keeps
//! its order, and drops the newest envelope when it is full.
//!
//! The data lane is a fair queue of *flows*, one for each receiving replica. A flow keeps its order, and all flows get
//! the same share of the bytes, so a small write does not wait for the backlog of other partitions.
//!
//! Raft and snapshot transfers repeat a message that has had no response for a while. On a full link that would only
//! add to the delay, so the outbox drops a repetition while the original may still be on its way.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::id::{Index, RaftGroupId, ReplicaId, Term};
use crate::mutants::{Mutant, Mutants};
use crate::peer_protocol::{CoordinatorMessage, Envelope, GroupMessage, MessageKind, SnapshotBody, SnapshotMessage};
use crate::work_limits::{WorkLimit, WorkLimits};

/// The estimated memory overhead of each envelope, message and entry, on top of its payload.
const OVERHEAD_BYTES: usize = 64;

/// One of the two connections of a link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Lane {
    /// Heartbeats, votes, gossip and commands.
    Control,
    /// Entries, snapshot pieces and dead letters.
    Data,
}

/// What the host must send next.
#[derive(PartialEq, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every frame is an envelope")]
pub enum Frame {
    /// An envelope.
    Envelope(Envelope),
    /// A request for a receipt. The host must call [`Outbox::confirmed`] once the peer has read it.
    Confirm,
}

/// A Raft group, and the receiving replica.
type FlowId = (RaftGroupId, ReplicaId);
/// Equal for a message and its repetitions: the flow, the index, and a term or a position in a file.
type Key = (FlowId, Index, [u64; 2]);

#[derive(Debug)]
enum Item {
    Raft(GroupMessage),
    Snapshot(SnapshotMessage),
    DeadLetters(CoordinatorMessage),
}

impl Item {
    fn flow(&self) -> FlowId {
        match self {
            Self::Raft(message) => (message.group, message.to),
            Self::Snapshot(message) => (message.group, message.to),
            Self::DeadLetters(message) => (message.partition, ReplicaId(0)),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Raft(message) => raft_bytes(message),
            Self::Snapshot(message) => snapshot_bytes(message),
            Self::DeadLetters(message) => OVERHEAD_BYTES + dead_letter_bytes(message),
        }
    }

    fn key(&self) -> Key {
        match self {
            Self::Raft(message) => (self.flow(), message.raft.index, [message.raft.term.0, u64::MAX]),
            Self::Snapshot(message) => match message.body {
                SnapshotBody::Piece { file, at, .. } => (self.flow(), message.index, [file, at]),
                _ => unreachable!("only pieces take the data lane"),
            },
            Self::DeadLetters(message) => {
                let call = message.dead_letters().map_or([0; 2], |(call, _)| call.into());
                (self.flow(), Index(message.coordinator.0), call)
            }
        }
    }
}

fn raft_bytes(message: &GroupMessage) -> usize {
    let entries = message.raft.entries.iter().map(|entry| OVERHEAD_BYTES + entry.data.len() + entry.context.len());
    OVERHEAD_BYTES + entries.sum::<usize>()
}

fn snapshot_bytes(message: &SnapshotMessage) -> usize {
    match &message.body {
        SnapshotBody::Piece { bytes, .. } => OVERHEAD_BYTES + bytes.len(),
        SnapshotBody::Offer(offer) => OVERHEAD_BYTES + offer.conf.len() + offer.manifest.len(),
        _ => OVERHEAD_BYTES,
    }
}

fn dead_letter_bytes(message: &CoordinatorMessage) -> usize {
    message.dead_letters().map_or(0, |(_, batch)| batch.len())
}

fn envelope_bytes(envelope: &Envelope) -> usize {
    let messages = envelope.messages.iter().map(raft_bytes).chain(envelope.copies.iter().map(snapshot_bytes));
    let commands = envelope.commands.iter().map(|command| OVERHEAD_BYTES + command.len());
    let letters = envelope.coordinator_messages.iter().map(dead_letter_bytes);
    OVERHEAD_BYTES + 16 * envelope.leading.len() + messages.chain(commands).chain(letters).sum::<usize>()
}

#[derive(Default, Debug)]
struct Flow {
    queued: usize,
    /// The virtual time at which its last message has been sent.
    end: u64,
    /// The term and the index of the latest append whose entries were dropped, until the leader goes back to them.
    gap: Option<(Term, Index)>,
}

/// The large messages that may not have arrived yet.
#[derive(Default, Debug)]
struct Unconfirmed {
    keys: BTreeSet<Key>,
    /// Those that were sent after the latest request for a receipt.
    sent: VecDeque<Key>,
    /// Those that were sent before it, until the receipt arrives.
    confirming: Option<VecDeque<Key>>,
    is_receipt_wanted: bool,
}

/// The messages that wait for one link.
#[derive(Default, Debug)]
pub struct Outbox {
    mutants: Mutants,
    limits: WorkLimits,
    envelopes_max: usize,
    control: VecDeque<Envelope>,
    control_bytes: usize,
    /// An empty envelope with the header for the data lane, once there is one.
    header: Option<Envelope>,
    /// By the virtual time at which each message would have been sent if all flows shared the link byte by byte.
    data: BTreeMap<(u64, FlowId), (Item, usize)>,
    data_bytes: usize,
    flows: BTreeMap<FlowId, Flow>,
    virtual_time: u64,
    /// Whether the host has yet to come back for the next frame of the data lane.
    is_writing: bool,
    unconfirmed: Unconfirmed,
    dropped: u64,
}

impl Outbox {
    /// Creates an outbox whose control lane holds up to `envelopes_max` envelopes.
    pub fn new(envelopes_max: usize, limits: WorkLimits, mutants: Mutants) -> Self {
        Self { mutants, limits, envelopes_max, ..Self::default() }
    }

    /// Whether the host must open the connection of the data lane.
    pub fn has_data_lane(&self) -> bool {
        self.header.is_some()
    }

    /// Whether [`Self::next`] has no frame for a lane.
    pub fn is_empty(&self, lane: Lane) -> bool {
        match lane {
            Lane::Control => self.control.is_empty(),
            Lane::Data => self.data.is_empty() && !self.unconfirmed.is_receipt_wanted,
        }
    }

    /// The estimated memory of the queued messages.
    pub fn bytes(&self) -> usize {
        self.control_bytes + self.data_bytes
    }

    /// The number of envelopes and messages that were dropped because a lane was full or the link was down.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Queues an envelope. Each lane holds up to `bytes_max` bytes and up to [`WorkLimit::LinkBytes`], or one envelope or
    /// message of any size.
    pub fn push(&mut self, mut envelope: Envelope, bytes_max: usize) {
        let limits = self.limits.clone();
        let is_too_much = |bytes: usize| bytes > bytes_max || limits.is_exceeded(WorkLimit::LinkBytes, bytes);
        if envelope.formation.is_none() && !self.mutants.planted(Mutant::HeartbeatsBehindBatches) {
            self.take_data(&mut envelope);
            while self.data.len() > 1 && is_too_much(self.data_bytes) {
                self.drop_last();
            }
            if envelope.is_empty() {
                return;
            }
        }
        let bytes = envelope_bytes(&envelope);
        let fits = || self.control.len() < self.envelopes_max && !is_too_much(self.control_bytes + bytes);
        if self.control.is_empty() || fits() {
            self.control_bytes += bytes;
            self.control.push_back(envelope);
        } else {
            self.dropped += 1;
        }
    }

    fn take_data(&mut self, envelope: &mut Envelope) {
        let Envelope { cluster, from, to, format, newest, .. } = *envelope;
        self.header = Some(Envelope { cluster, from, to, format, newest, ..Envelope::default() });
        let limits = self.limits.clone();
        let is_idle = self.data.is_empty() && !self.is_writing;
        let is_data = |message: &mut GroupMessage| match message.raft.kind {
            // A request that waits for the controller must not wait for a batch.
            MessageKind::Append if message.group == RaftGroupId::CONTROLLER => {
                limits.is_reached(WorkLimit::LargeMessageBytes, raft_bytes(message))
            }
            MessageKind::Append | MessageKind::Entries => true,
            // This lets one write carry the entries and the acknowledgements of a step.
            MessageKind::AppendResponse => is_idle && message.group != RaftGroupId::CONTROLLER,
            _ => false,
        };
        for mut message in envelope.messages.extract_if(.., is_data) {
            if message.raft.kind != MessageKind::Append || self.admit_append(&mut message) {
                self.enqueue(Item::Raft(message));
            }
        }
        for piece in envelope.copies.extract_if(.., |message| matches!(message.body, SnapshotBody::Piece { .. })) {
            self.enqueue(Item::Snapshot(piece));
        }
        for letters in envelope.coordinator_messages.extract_if(.., |message| message.dead_letters().is_some()) {
            self.enqueue(Item::DeadLetters(letters));
        }
    }

    /// Removes the entries that the follower would reject, and returns whether the append is still of use.
    fn admit_append(&mut self, message: &mut GroupMessage) -> bool {
        let Some(flow) = self.flows.get_mut(&(message.group, message.to)) else { return true };
        let raft = &mut message.raft;
        if !raft.entries.is_empty() {
            let follows_gap = flow.gap.is_some_and(|(term, index)| term == raft.term && index < raft.index);
            flow.gap = follows_gap.then_some((raft.term, raft.index));
            if follows_gap {
                raft.entries.clear();
            }
        }
        // An empty append finds lost entries. The leader sends another after each heartbeat until the follower has all.
        !raft.entries.is_empty() || flow.queued == 0
    }

    fn enqueue(&mut self, item: Item) {
        let bytes = item.bytes();
        if self.limits.is_reached(WorkLimit::LargeMessageBytes, bytes) && !self.unconfirmed.keys.insert(item.key()) {
            // The receiver may have ignored the original. After a receipt, the next repetition passes.
            self.unconfirmed.is_receipt_wanted = self.unconfirmed.confirming.is_none();
            return;
        }
        if matches!(&item, Item::Raft(message) if !message.raft.entries.is_empty()) {
            // The leader has gone back, so the follower has rejected what was sent after this index.
            let (flow, index, _) = item.key();
            let later = (flow, Index(index.0 + 1), [0; 2])..=(flow, Index(u64::MAX), [u64::MAX; 2]);
            while let Some(key) = self.unconfirmed.keys.range(later.clone()).next().copied() {
                self.unconfirmed.keys.remove(&key);
            }
        }
        let flow = self.flows.entry(item.flow()).or_default();
        flow.queued += 1;
        flow.end = flow.end.max(self.virtual_time) + bytes as u64;
        self.data_bytes += bytes;
        self.data.insert((flow.end, item.flow()), (item, bytes));
    }

    /// Drops the newest message of the flow with the longest backlog. A follower can use a prefix, but not a suffix.
    fn drop_last(&mut self) {
        let Some(((_, id), (item, bytes))) = self.data.pop_last() else { return };
        self.dropped += 1;
        if self.limits.is_reached(WorkLimit::LargeMessageBytes, bytes) {
            self.unconfirmed.keys.remove(&item.key());
        }
        if let Some(flow) = self.flows.get_mut(&id) {
            flow.end -= bytes as u64;
            if let Item::Raft(GroupMessage { raft, .. }) = item
                && !raft.entries.is_empty()
            {
                flow.gap = Some((raft.term, raft.index));
            }
        }
        self.release(id, bytes);
    }

    fn release(&mut self, id: FlowId, bytes: usize) {
        self.data_bytes -= bytes;
        let flow = self.flows.get_mut(&id).expect("a queued message has a flow");
        flow.queued -= 1;
        if flow.queued == 0 && flow.gap.is_none() {
            self.flows.remove(&id);
        }
    }

    /// Takes the next frame of a lane. The host must call this again as soon as its connection has accepted the frame.
    pub fn next(&mut self, lane: Lane) -> Option<Frame> {
        if lane == Lane::Control {
            let envelope = self.control.pop_front()?;
            self.control_bytes -= envelope_bytes(&envelope);
            return Some(Frame::Envelope(envelope));
        }
        self.is_writing = !self.is_empty(Lane::Data);
        let unconfirmed = &mut self.unconfirmed;
        if std::mem::take(&mut unconfirmed.is_receipt_wanted) {
            unconfirmed.confirming = Some(std::mem::take(&mut unconfirmed.sent));
            return Some(Frame::Confirm);
        }
        self.data.first_key_value()?;
        let mut envelope = self.header.clone()?;
        let mut total = 0;
        while let Some(first) = self.data.first_entry()
            && (total == 0 || !self.limits.is_exceeded(WorkLimit::DataEnvelopeBytes, total + first.get().1))
        {
            let ((end, id), (item, bytes)) = first.remove_entry();
            total += bytes;
            self.virtual_time = (self.virtual_time + (bytes / self.flows.len()) as u64).max(end - bytes as u64);
            self.release(id, bytes);
            if self.limits.is_reached(WorkLimit::LargeMessageBytes, bytes) {
                self.remember(item.key());
            }
            match item {
                Item::Raft(message) => envelope.messages.push(message),
                Item::Snapshot(message) => envelope.copies.push(message),
                Item::DeadLetters(message) => envelope.coordinator_messages.push(message),
            }
        }
        Some(Frame::Envelope(envelope))
    }

    fn remember(&mut self, key: Key) {
        let Unconfirmed { keys, sent, .. } = &mut self.unconfirmed;
        sent.push_back(key);
        if self.limits.is_exceeded(WorkLimit::RememberedMessages, sent.len())
            && let Some(oldest) = sent.pop_front()
        {
            keys.remove(&oldest);
        }
    }

    /// Records that the peer has read everything before the latest [`Frame::Confirm`].
    pub fn confirmed(&mut self) {
        for key in self.unconfirmed.confirming.take().unwrap_or_default() {
            self.unconfirmed.keys.remove(&key);
        }
    }

    /// Drops the heartbeats from before a connection attempt. The peer may have restarted since, and would take
    /// an old commit index for the one that it must reach to be ready.
    pub fn drop_stale(&mut self) {
        for envelope in &mut self.control {
            envelope.messages.retain(|message| message.raft.kind != MessageKind::Heartbeat);
        }
        self.control_bytes = self.control.iter().map(envelope_bytes).sum();
    }

    /// Drops everything, because the connections have ended or could not be opened. The messages are stale by then.
    pub fn clear(&mut self) {
        let dropped = self.dropped + (self.control.len() + self.data.len()) as u64;
        *self = Self {
            dropped,
            header: self.header.take(),
            ..Self::new(self.envelopes_max, self.limits.clone(), self.mutants)
        };
    }
}
