//! The driver: owns the broker, which does no I/O itself, gives it inputs one by one, and has its effects carried out.
//!
//! It keeps the contract of [`Broker::step`]: the first input is `Wake`; an alarm replaces the one before; no step follows a
//! `Halt`; nothing reaches a connection after its `Closed`. It decides nothing itself. The host decides what to wait for: it calls
//! [`Driver::begin`], then [`Driver::hear`] with each message or when the alarm is due, and [`Driver::end`].

mod notes;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use tidelog_core::broker::{Broker, Status};
use tidelog_core::effect::{Effect, Effects, Input};
use tidelog_core::halt::Halt;
use tidelog_core::id::ConnId;
use tidelog_core::time::{self, Instant, Now};
use tokio::sync::oneshot;
use tracing::debug;

use crate::clock::Clock;
use crate::compute::Compute;
use crate::host::Disk;
use crate::inbox::Message;
use crate::link::Link;
use crate::peer::Peers;
use crate::record::Recorder;
use notes::{Notes, log};

/// Finding out whether the broker is ready takes at most one part in so many of a driver's time.
const READY_ASKED_SELDOM: u64 = 20;

/// What the driver drives: the broker, or a script that stands in for it in a test of the host.
pub trait Machine: Send + 'static {
    /// As [`Broker::step`].
    fn step(&mut self, now: Now, input: Input, out: &mut Effects);
    /// As [`Broker::status`].
    fn status(&self) -> Status;
    /// As [`Broker::accepts_clients`].
    fn answers(&self) -> bool;
}

impl Machine for Broker {
    fn step(&mut self, now: Now, input: Input, out: &mut Effects) {
        Broker::step(self, now, input, out);
    }

    fn status(&self) -> Status {
        Broker::status(self)
    }

    fn answers(&self) -> bool {
        Broker::accepts_clients(self)
    }
}

/// Why a driver ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ended {
    /// The broker ended it.
    Halted(Halt),
    /// It was ended from outside, as by a kill.
    Killed,
    /// A thread panicked: a bug, told on stderr as it happened.
    Panicked(String),
    /// The port for clients was taken from the node before it listened there: one sentence, cause and cure.
    PortLost(String),
}

impl Ended {
    /// Whether what the disk has not begun is to be done all the same.
    pub(crate) fn is_orderly(&self) -> bool {
        match self {
            Self::Halted(Halt::Stopped) => true,
            Self::Halted(Halt::DiskFailed(_) | Halt::Corrupt(_) | Halt::Foreign(_) | Halt::Newer(_))
            | Self::Killed
            | Self::Panicked(_)
            | Self::PortLost(_) => false,
        }
    }
}

/// The driver, with everything it hands work to.
pub(crate) struct Driver<M> {
    machine: M,
    clock: Clock,
    alarm: Option<Instant>,
    /// Tells the listener, once, that the broker can answer clients.
    opening: Option<oneshot::Sender<()>>,
    /// Callers that wait until the broker is ready.
    waiting: Vec<oneshot::Sender<()>>,
    /// When it is worth it to find out again whether it is.
    look_again: Instant,
    links: BTreeMap<ConnId, Link>,
    peers: Peers,
    disk: Disk,
    compute: Compute,
    recorder: Option<Recorder>,
    notes: Notes,
    out: Effects,
}

impl<M: Machine> Driver<M> {
    /// A driver that says to `opening`, once, that clients can be answered.
    pub(crate) fn new(machine: M, peers: Peers, disk: Disk, compute: Compute, opening: oneshot::Sender<()>) -> Self {
        Self {
            machine,
            clock: Clock::start(),
            alarm: None,
            opening: Some(opening),
            waiting: Vec::new(),
            look_again: Instant::default(),
            links: BTreeMap::new(),
            peers,
            disk,
            compute,
            recorder: None,
            notes: Notes::default(),
            out: Effects::default(),
        }
    }

    /// The data is in this directory: operators are told so when it has no room.
    #[cfg_attr(madsim, allow(dead_code, reason = "a simulated disk is in no directory"))]
    pub(crate) fn keeps(&mut self, directory: &Path) {
        self.notes.directory = Some(directory.to_owned());
    }

    /// Has everything recorded from the first step on.
    pub(crate) fn record(&mut self, recorder: Recorder) {
        self.recorder = Some(recorder);
    }

    /// How long until the alarm goes: nothing if it is due, and due goes before any message; `None` if none is set.
    pub(crate) fn wait(&self) -> Option<Duration> {
        self.alarm.map(|alarm| self.clock.until(alarm))
    }

    /// The first step of a life. Gives why it ended, if it did.
    pub(crate) fn begin(&mut self) -> Option<Ended> {
        self.step(Input::Wake).map(Ended::Halted)
    }

    /// Takes the next message, or `None` when the alarm goes. Gives why the life ended, if it did: then nothing may follow.
    pub(crate) fn hear(&mut self, message: Option<Message>) -> Option<Ended> {
        let halt = match message {
            None => {
                self.alarm = None;
                self.step(Input::Wake)
            }
            Some(Message::Input(input)) => self.step(input),
            Some(Message::Opened { conn, peer, link }) => {
                self.links.insert(conn, link);
                self.step(Input::Opened { conn, peer })
            }
            Some(Message::Request { conn, id, request, frame, room }) => {
                let request = *request;
                let halt = self.step_framed(Input::Request { conn, id, request }, frame.as_ref());
                drop(room);
                halt
            }
            Some(Message::Peer { from, envelope, room }) => {
                let halt = self.step(Input::Peer { from, envelope });
                drop(room);
                halt
            }
            Some(Message::Closed { conn }) => {
                self.links.remove(&conn);
                self.step(Input::Closed { conn })
            }
            Some(Message::Status(asker)) => {
                // The caller may have stopped waiting.
                let _ = asker.send(self.machine.status());
                None
            }
            Some(Message::WhenReady(asker)) => {
                self.waiting.push(asker);
                None
            }
            Some(Message::Kill) => return Some(Ended::Killed),
            Some(Message::Panicked(thread)) => return Some(Ended::Panicked(thread.to_owned())),
            Some(Message::PortLost(sentence)) => return Some(Ended::PortLost(sentence)),
        };
        if let Some(halt) = halt {
            return Some(Ended::Halted(halt));
        }
        self.tell_when_ready();
        None
    }

    /// Tells those who wait for it that the broker is ready. Finding out takes time where there are many partitions: a small part of all.
    fn tell_when_ready(&mut self) {
        let began = self.clock.now().mono;
        self.waiting.retain(|asker| !asker.is_closed());
        if self.waiting.is_empty() || began < self.look_again {
            return;
        }
        if self.machine.status().ready {
            for asker in self.waiting.drain(..) {
                // The caller may have stopped waiting.
                let _ = asker.send(());
            }
        }
        let took = self.clock.now().mono.since(began);
        self.look_again = began + time::Duration::from_micros(took.as_micros() * READY_ASKED_SELDOM);
    }

    /// Lets go of the connections: they end once what was answered, and said to other brokers, has been sent. What still
    /// works for the broker is the host's to end.
    pub(crate) fn end(self) -> (Disk, Compute) {
        (self.disk, self.compute)
    }

    /// One step and what it wants done. Gives why the broker ends, if it does.
    fn step(&mut self, input: Input) -> Option<Halt> {
        self.step_framed(input, None)
    }

    /// As [`Self::step`], with the frame of a request.
    fn step_framed(&mut self, input: Input, frame: Option<&Bytes>) -> Option<Halt> {
        let now = self.clock.now();
        if let Some(recorder) = &mut self.recorder {
            recorder.input(now, &input, frame);
        }
        self.machine.step(now, input, &mut self.out);
        if let Some(recorder) = &mut self.recorder {
            recorder.outcome(&self.out);
        }
        for event in self.out.events.drain(..) {
            log(event, now.mono, &mut self.notes);
        }
        let mut halt = None;
        for effect in self.out.effects.drain(..) {
            match effect {
                Effect::Respond { conn, id, response } => {
                    if let Some(link) = self.links.get(&conn) {
                        link.respond(id, response);
                    }
                }
                Effect::Flush { conn } => {
                    if let Some(link) = self.links.get(&conn) {
                        link.flush();
                    }
                }
                Effect::Close { conn, reason } => {
                    debug!(%conn, reason, "closing");
                    if let Some(link) = self.links.get(&conn) {
                        link.close();
                    }
                }
                Effect::Mute { conn } => {
                    if let Some(link) = self.links.get(&conn) {
                        link.mute(true);
                    }
                }
                Effect::Unmute { conn } => {
                    if let Some(link) = self.links.get(&conn) {
                        link.mute(false);
                    }
                }
                Effect::Send { to, envelope } => self.peers.send(to, envelope),
                Effect::Disk { op, command } => self.disk.submit(op, command),
                Effect::Compute { job, job_input } => self.compute.submit(job, job_input),
                Effect::WakeAt(moment) => self.alarm = Some(moment),
                Effect::Halt(reason) => halt = Some(reason),
            }
        }
        if self.opening.is_some()
            && self.machine.answers()
            && let Some(opening) = self.opening.take()
        {
            // The listener may have been told to accept no more clients.
            let _ = opening.send(());
        }
        halt
    }
}
