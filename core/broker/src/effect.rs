//! The interface between the broker and its host: [`Input`]s go in and [`Effect`]s come out. Both are plain printable
//! data, with no closures, channels or futures.
//!
//! **Ordering.** The host may perform effects concurrently and in any order, except that the responses and flushes of
//! one connection must stay in order. Wherever else order matters, the core emits the second effect only after the
//! first has completed.

use std::sync::Arc;

use tidelog_protocol::security::ScramCredentials;

use crate::disk::{DiskCommand, DiskOutput, DiskResult, DiskSpace};
use crate::event::Event;
use crate::halt::Halt;
use crate::id::{ClusterId, ConnId, JobId, NodeId, OpId, RequestId};
use crate::kafka::batch::{Check, views};
use crate::kafka::{ApiKey, Request, RequestBody, Response};
use crate::membership::PeerTable;
use crate::object_store::{StoreCommand, StoreResult};
use crate::peer_protocol::{Envelope, MessageKind};
use crate::security::Identity;
use crate::time::Instant;

/// An external event that the host passes to the broker.
#[derive(Clone, Debug)]
pub enum Input {
    /// The time requested by [`Effect::WakeAt`] has arrived. Early, late and extra wake-ups are harmless. This is also
    /// the first input after a start.
    Wake,
    /// A client connected.
    Opened {
        /// The new connection.
        conn: ConnId,
        /// The client's address, for logs.
        peer: String,
    },
    /// A client sent a request. The host decodes and validates it with [`crate::kafka::decode_request`] before the
    /// step.
    Request {
        /// The connection that it arrived on.
        conn: ConnId,
        /// An id that the host assigns, increasing within the connection.
        id: RequestId,
        /// The decoded request.
        request: Request,
    },
    /// All responses that preceded an [`Effect::Flush`] have been sent. Delivered once per flush, unless the connection
    /// closes first.
    Flushed {
        /// The connection.
        conn: ConnId,
    },
    /// A connection was closed by either side.
    Closed {
        /// The connection.
        conn: ConnId,
    },
    /// Another broker sent an envelope.
    Peer {
        /// The sending broker.
        from: NodeId,
        /// The envelope, decoded by [`Envelope::decode`].
        envelope: Envelope,
    },
    /// Another broker's inbound connection closed and it has no newer one, so that broker is probably down. This is
    /// only a hint: it may be late, missing or wrong.
    Lost {
        /// The broker that is probably down.
        node: NodeId,
    },
    /// A disk operation completed. Delivered exactly once per [`Effect::Disk`].
    DiskDone {
        /// The id from the [`Effect::Disk`].
        op: OpId,
        /// The operation's result.
        result: DiskResult,
    },
    /// A background job completed. Delivered exactly once per [`Effect::Compute`].
    Computed {
        /// The id from the [`Effect::Compute`].
        job: JobId,
        /// The job's result.
        output: crate::compute::Output,
    },
    /// The operator requested a shutdown. The broker transfers leadership and emits [`Effect::Halt`] within a bounded
    /// time.
    Stop,
    /// The host measured the disk space. The broker only reports it to operators, so a host need not send it.
    DiskSpace(DiskSpace),
    /// The host has authenticated a connection. It must come before the connection's first request. Without it, the
    /// connection has the default [`Identity`].
    Identified {
        /// The connection.
        conn: ConnId,
        /// Its listener and principal.
        identity: Identity,
    },
    /// The host has found a node at an address through which this one should join, and can send to it.
    Discovered {
        /// That node's id.
        node: NodeId,
    },
    /// The host has dropped a handshake or an envelope, because this version no longer supports its format.
    OlderPeer {
        /// The sender.
        node: NodeId,
    },
    /// The host has rejected a connection from a node that counts this one as a member of its cluster.
    Called {
        /// That node's id.
        node: NodeId,
        /// Its cluster.
        cluster: ClusterId,
    },
    /// A request to the object store completed. Delivered exactly once per [`Effect::Store`].
    StoreDone {
        /// The id from the [`Effect::Store`].
        op: OpId,
        /// The request's result.
        result: StoreResult,
    },
    /// A request to the object store is slow, but does not hang: its bytes move, or those of the requests before it do.
    /// Delivered about once per second, and possibly after [`Input::StoreDone`].
    StoreProgress {
        /// The id from the [`Effect::Store`].
        op: OpId,
    },
}

impl Input {
    /// Whether the input may share a [step](crate::broker::Broker::step_batch) with others. These inputs carry the
    /// records, and need little time each.
    pub fn is_batchable(&self) -> bool {
        use MessageKind::{Append, AppendResponse, Heartbeat, HeartbeatResponse};
        match self {
            Self::Request { request, .. } => matches!(request.header.api_key, ApiKey::Produce | ApiKey::Fetch),
            // A replica notices its new role when it is settled, so it must not win and lose an election in one step.
            Self::Peer { envelope, .. } => {
                let mut kinds = envelope.messages.iter().map(|message| message.raft.kind);
                kinds.all(|kind| matches!(kind, Append | AppendResponse | Heartbeat | HeartbeatResponse))
                    && envelope.copies.is_empty()
                    && envelope.formation.is_none()
            }
            Self::DiskDone { .. } | Self::Flushed { .. } => true,
            _ => false,
        }
    }

    /// The size of the records that a batchable input may add to the journal.
    pub fn record_bytes(&self) -> usize {
        match self {
            Self::Request { request: Request { body: RequestBody::Produce(produce), .. }, .. } => {
                let partitions = produce.topic_data.iter().flat_map(|topic| &topic.partition_data);
                partitions.filter_map(|partition| partition.records.as_ref()).map(|records| records.len()).sum()
            }
            Self::Peer { envelope, .. } => {
                let entries = envelope.messages.iter().flat_map(|message| &message.raft.entries);
                entries.map(|entry| entry.data.len()).sum()
            }
            _ => 0,
        }
    }
}

/// An input, and the work on it that another thread has done for the broker. That work changes no result of a step.
#[derive(Debug)]
pub struct PreparedInput {
    /// An input is too large to be copied at each function that it passes.
    input: Box<Input>,
    /// The size of the whole batches with a correct CRC at the start of a disk read.
    verified_bytes: usize,
}

impl PreparedInput {
    /// Verifies the batches of a disk read. Those of any other input are verified when it is decoded.
    #[inline]
    pub fn new(input: Input) -> Self {
        Self::boxed(Box::new(input))
    }

    fn boxed(input: Box<Input>) -> Self {
        let verified_bytes = match &*input {
            Input::DiskDone { result: Ok(DiskOutput::Read(bytes)), .. } => {
                views(bytes.clone(), Check::Crc).map_while(Result::ok).map(|batch| batch.bytes().len()).sum()
            }
            _ => 0,
        };
        Self { input, verified_bytes }
    }

    /// Leaves all work to the broker.
    pub(crate) fn unverified(input: Input) -> Self {
        Self { input: Box::new(input), verified_bytes: 0 }
    }

    /// Returns the input that was prepared.
    pub fn input(&self) -> &Input {
        &self.input
    }

    /// Returns the input and the size of its verified batches.
    #[inline]
    pub fn into_parts(self) -> (Box<Input>, usize) {
        (self.input, self.verified_bytes)
    }
}

/// An action that the host must perform for the broker.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a response. Emitted once per request that has one (a produce with `acks=0` does not), in the connection's
    /// request order.
    Respond {
        /// The connection to send it on.
        conn: ConnId,
        /// The request that it responds to.
        id: RequestId,
        /// The response, to be encoded by [`Response::encode`].
        response: Response,
    },
    /// Deliver [`Input::Flushed`] once all earlier responses on the connection have been sent and their memory is
    /// freed.
    Flush {
        /// The connection.
        conn: ConnId,
    },
    /// Close the connection after sending its earlier responses, then deliver [`Input::Closed`].
    Close {
        /// The connection.
        conn: ConnId,
        /// The reason, for the log.
        reason: String,
    },
    /// Stop reading from the connection, because it reached a memory limit or a quota.
    Mute {
        /// The connection.
        conn: ConnId,
    },
    /// Resume reading from the connection.
    Unmute {
        /// The connection.
        conn: ConnId,
    },
    /// Send an envelope to another broker. It may be lost, delayed, duplicated or reordered.
    Send {
        /// The receiving broker.
        to: NodeId,
        /// The envelope, to be encoded by [`Envelope::encode`].
        envelope: Envelope,
    },
    /// Perform a disk operation, then deliver [`Input::DiskDone`] exactly once, unless the process dies.
    Disk {
        /// The id to return with the result.
        op: OpId,
        /// The operation to perform.
        command: DiskCommand,
    },
    /// Run a job in the background, then deliver [`Input::Computed`] exactly once, unless the process dies.
    Compute {
        /// The id to return with the result.
        job: JobId,
        /// The job, to be run by [`crate::compute::Job::run`].
        job_input: crate::compute::Job,
    },
    /// Deliver [`Input::Wake`] at this time. Replaces any earlier `WakeAt`.
    WakeAt(Instant),
    /// End the process. No step follows.
    Halt(Halt),
    /// Verify logins against these credentials from now on. The host starts with none.
    Credentials(Arc<ScramCredentials>),
    /// Keep connections to these nodes from now on. Emitted only by a broker that has a
    /// [peer address](crate::membership::MembershipSettings::peer_address), for the first time in the step in which it
    /// learns whether it is a member. The host should apply it before that step's [`Effect::Send`].
    Peers(Box<PeerTable>),
    /// Send a request to the object store, then deliver [`Input::StoreDone`] exactly once, unless the process dies.
    /// Emitted only by a broker that has a [store](crate::broker::Settings::store).
    Store {
        /// The id to return with the result. It is unrelated to those of disk operations.
        op: OpId,
        /// The request.
        command: StoreCommand,
    },
    /// Change the level of one logger. Emitted only by a broker whose [settings](crate::broker::Settings::log_level) list
    /// loggers.
    LogLevel {
        /// `root`, or a module of the host with dots in its path. The loggers below it keep their own levels.
        logger: String,
        /// A level of Log4j, from `FATAL` to `TRACE`, or `None` for that of the logger's parent.
        level: Option<String>,
    },
}

/// The output of a step: effects for the host to perform, and events for checkers, traces and logs.
#[derive(Default, Debug)]
pub struct Effects {
    /// The effects. Their order matters only among the responses and flushes of one connection.
    pub effects: Vec<Effect>,
    /// The events, in the order in which they happened.
    pub events: Vec<Event>,
}

impl Effects {
    /// Adds an effect.
    pub fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Adds an event.
    pub fn event(&mut self, event: Event) {
        self.events.push(event);
    }

    /// Empties both lists, keeping their memory.
    pub fn clear(&mut self) {
        self.effects.clear();
        self.events.clear();
    }
}
