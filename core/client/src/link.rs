//! Lets several Kafka clients share one host connection table and one timer. It is public only for tidelog's own
//! crates.

use std::collections::BTreeSet;

use tidelog_protocol::time::{Instant, Now};

use crate::{CallId, Client, Config, Effect, Failure, Input, Operation, Outcome};

/// The size of each client's range of connection ids.
pub const CONN_IDS: u64 = 1 << 32;

/// The result of a call.
pub type Completed = (CallId, Result<Outcome, Failure>);

/// A Kafka client whose connection ids do not collide with those of a link with another number.
#[derive(Debug)]
pub struct Link {
    number: u64,
    /// The client that the link drives.
    pub client: Client,
    conns: BTreeSet<u64>,
    alarm: Option<Instant>,
    /// The calls that the next [`Link::flush`] starts.
    queued: Vec<(CallId, Operation)>,
    last_call: u64,
    completed: Vec<Completed>,
}

impl Link {
    /// Creates a link. Each link of a host needs its own `number`.
    pub fn new(number: u64, config: Config) -> Self {
        let (client, conns) = (Client::new(config), BTreeSet::new());
        Self { number, client, conns, alarm: None, queued: Vec::new(), last_call: 0, completed: Vec::new() }
    }

    /// Queues an operation under a new call id.
    pub fn call(&mut self, operation: Operation) -> CallId {
        self.last_call += 1;
        self.queued.push((CallId(self.last_call), operation));
        CallId(self.last_call)
    }

    /// Queues operations whose ids the caller has chosen. Such a caller must not use [`Link::call`].
    pub fn call_all(&mut self, calls: Vec<(CallId, Operation)>) {
        if self.queued.is_empty() { self.queued = calls } else { self.queued.extend(calls) }
    }

    /// Returns the results that have arrived since the last call of this method.
    pub fn take_completed(&mut self) -> Vec<Completed> {
        std::mem::take(&mut self.completed)
    }

    /// Handles a network event if it belongs to this link.
    pub fn on_net(&mut self, now: Now, input: &Input, out: &mut impl FnMut(Effect)) {
        let own = |conn: &u64| (conn / CONN_IDS == self.number).then_some(conn % CONN_IDS);
        let input = match input {
            Input::Connected { conn } => own(conn).map(|conn| Input::Connected { conn }),
            Input::Received { conn, bytes } => own(conn).map(|conn| Input::Received { conn, bytes: bytes.clone() }),
            Input::Disconnected { conn } => own(conn).map(|conn| {
                self.conns.remove(&conn);
                Input::Disconnected { conn }
            }),
            Input::Authenticate { conn, login } => {
                own(conn).map(|conn| Input::Authenticate { conn, login: login.clone() })
            }
            Input::Rejected { conn, message } => own(conn).map(|conn| {
                self.conns.remove(&conn);
                Input::Rejected { conn, message: message.clone() }
            }),
            Input::Wake | Input::Call { .. } | Input::Calls(_) => None,
        };
        if let Some(input) = input {
            self.step(now, input, out);
        }
    }

    /// Starts the queued calls and runs the timers that are due. Returns whether there were any.
    pub fn flush(&mut self, now: Now, out: &mut impl FnMut(Effect)) -> bool {
        let is_due = self.alarm.take_if(|at| *at <= now.mono).is_some();
        let input = match std::mem::take(&mut self.queued) {
            calls if !calls.is_empty() => Input::Calls(calls),
            _ if is_due => Input::Wake,
            _ => return false,
        };
        self.step(now, input, out);
        true
    }

    fn step(&mut self, now: Now, input: Input, out: &mut impl FnMut(Effect)) {
        let base = self.number * CONN_IDS;
        let mut effects = Vec::new();
        self.client.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::WakeAt(at) => self.alarm = Some(at),
                Effect::Completed { call, result } => self.completed.push((call, result)),
                Effect::Connect { conn, host, port } => {
                    self.conns.insert(conn);
                    out(Effect::Connect { conn: base + conn, host, port });
                }
                Effect::Transmit { conn, bytes } => out(Effect::Transmit { conn: base + conn, bytes }),
                Effect::RenewLogin { conn } => out(Effect::RenewLogin { conn: base + conn }),
                Effect::Disconnect { conn } => {
                    self.conns.remove(&conn);
                    out(Effect::Disconnect { conn: base + conn });
                }
            }
        }
    }

    /// Closes all connections. The link must not be used afterwards.
    pub fn close(&self, out: &mut impl FnMut(Effect)) {
        self.conns.iter().for_each(|conn| out(Effect::Disconnect { conn: self.number * CONN_IDS + conn }));
    }

    /// Returns when [`Link::flush`] must be called next.
    pub fn deadline(&self) -> Option<Instant> {
        self.alarm
    }
}
