//! The inputs that a host gives the broker core, and the effects that the core asks the host for. Plain printable data, no
//! closure, channel or future.
//!
//! **Order.** A host may run effects in any order and overlap them, except that the responses and flushes of one connection stay in
//! line. Where order matters anywhere else, the core has not asked for the second thing until the first came back.

use crate::disk::{DiskCommand, DiskResult};
use crate::event::Event;
use crate::halt::Halt;
use crate::id::{ConnId, JobId, NodeId, OpId, RequestId};
use crate::kafka::{Request, Response};
use crate::peer::Envelope;
use crate::time::Instant;

/// What happened outside.
#[derive(Clone, Debug)]
pub enum Input {
    /// The moment asked for by [`Effect::WakeAt`] has come. Early, late and extra wakes are harmless. The first input of a life.
    Wake,
    /// A client connected.
    Opened {
        /// The new connection.
        conn: ConnId,
        /// The client's end, for logs.
        peer: String,
    },
    /// A client asked. Decoded and validated by [`crate::kafka::decode_request`], which hosts call before the step.
    Request {
        /// On which connection.
        conn: ConnId,
        /// The host's number for it; ascending within the connection.
        id: RequestId,
        /// What is asked.
        request: Request,
    },
    /// What was answered on a connection before an [`Effect::Flush`] has been sent. Once for each, unless the connection is closed.
    Flushed {
        /// The connection.
        conn: ConnId,
    },
    /// A connection is closed, by either end.
    Closed {
        /// The connection.
        conn: ConnId,
    },
    /// Another broker sent something.
    Peer {
        /// The broker at the other end.
        from: NodeId,
        /// Decoded by [`Envelope::decode`].
        envelope: Envelope,
    },
    /// The connection over which another broker sent has ended, and it has no newer one: most likely it is down. A hint that may
    /// come late, or never, or of a broker that is well.
    Lost {
        /// The broker.
        node: NodeId,
    },
    /// A disk operation came to its end. Exactly once for each [`Effect::Disk`].
    DiskDone {
        /// Which one.
        op: OpId,
        /// How it ended.
        result: DiskResult,
    },
    /// A computation came to its end. Exactly once for each [`Effect::Compute`].
    Computed {
        /// Which one.
        job: JobId,
        /// What it gave.
        output: crate::compute::Output,
    },
    /// The operator wants the broker to end. What that means is the core's to say: it answers with [`Effect::Halt`] in time.
    Stop,
}

/// What the broker wants done.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Answer a request. Once for each that is answered (`acks=0` is not), in the order of the requests of the connection.
    Respond {
        /// On which connection.
        conn: ConnId,
        /// Which request.
        id: RequestId,
        /// Encoded by [`Response::encode`].
        response: Response,
    },
    /// Say `Flushed` once what was answered on the connection has been sent, and takes no memory any more.
    Flush {
        /// The connection.
        conn: ConnId,
    },
    /// Close the connection once what was answered has been sent. `Closed` follows.
    Close {
        /// The connection.
        conn: ConnId,
        /// Why, for the log.
        reason: String,
    },
    /// Stop reading from the connection: a memory bound was reached.
    Mute {
        /// The connection.
        conn: ConnId,
    },
    /// Read from the connection again.
    Unmute {
        /// The connection.
        conn: ConnId,
    },
    /// Send to another broker. May be lost, delayed, doubled, reordered.
    Send {
        /// The broker.
        to: NodeId,
        /// Encoded by [`Envelope::encode`].
        envelope: Envelope,
    },
    /// Do something with the disk, and say `DiskDone` exactly once unless the process dies.
    Disk {
        /// The name of the operation.
        op: OpId,
        /// What to do.
        command: DiskCommand,
    },
    /// Run a pure function elsewhere, and say `Computed` exactly once unless the process dies.
    Compute {
        /// The name of the computation.
        job: JobId,
        /// Run by [`crate::compute::Job::run`].
        job_input: crate::compute::Job,
    },
    /// Say `Wake` at this moment. Replaces the moment asked for before.
    WakeAt(Instant),
    /// End the process. No step follows.
    Halt(Halt),
}

/// What a step gave: effects for the host to carry out, and events for checkers, traces and logs.
#[derive(Default, Debug)]
pub struct Effects {
    /// In no order but that of one connection's responses.
    pub effects: Vec<Effect>,
    /// In the order they happened.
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
