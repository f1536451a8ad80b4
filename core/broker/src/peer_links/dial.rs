//! Decides when a link looks up names, where it connects, and when it tries again.
//!
//! A *round* tries every known socket address once, and looks up every name again meanwhile. A lookup takes as long as
//! the host's resolver needs, and its result stays in use until another one succeeds. A link therefore works whenever
//! any other program on the host could connect, and a slow name delays no other address.

use std::net::SocketAddr;

use crate::backoff::Backoff;
use crate::membership::PeerAddress;
use crate::mutants::{Mutant, Mutants};
use crate::rng::Rng;
use crate::time::Instant;

/// The reason that a connection failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectError {
    /// A phrase for the log.
    pub reason: String,
    /// The result code, if the peer rejected the handshake.
    pub code: Option<u8>,
}

impl From<String> for ConnectError {
    fn from(reason: String) -> Self {
        Self { reason, code: None }
    }
}

/// One of the socket addresses that a peer address stands for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Target {
    /// The address as it was configured.
    pub address: PeerAddress,
    /// Where to connect.
    pub socket: SocketAddr,
}

/// An event that the host passes to a [`Dial`].
#[derive(Debug)]
pub enum DialInput {
    /// The time of [`Dial::wake_at`] has arrived. Early and extra wake-ups are harmless.
    Wake,
    /// The node's addresses, of which there is at least one. This is the first input.
    Addresses(Vec<PeerAddress>),
    /// The result of a [`DialEffect::Resolve`].
    Resolved(PeerAddress, Result<Vec<SocketAddr>, ConnectError>),
    /// The handshake of the latest [`DialEffect::Connect`] has succeeded.
    Connected,
    /// That connection could not be opened, or has ended.
    Failed(ConnectError),
    /// The node has connected to this one, which shows that it is up.
    PeerConnected,
}

/// An action that the host must perform for a [`Dial`].
#[derive(PartialEq, Eq, Debug)]
pub enum DialEffect {
    /// Look up the name, without a timeout, and then deliver [`DialInput::Resolved`].
    Resolve(PeerAddress),
    /// [Drop stale messages](super::Outbox::drop_stale), open a connection, and send on it until it fails.
    Connect(Target),
    /// Abandon the connection or the attempt, and deliver no input about it.
    Disconnect,
    /// Report that the link is down, and [clear](super::Outbox::clear) its outbox.
    Down {
        /// The address that failed.
        address: PeerAddress,
        /// The reason.
        error: ConnectError,
        /// Whether a connection had lasted for longer than the longest backoff.
        was_stable: bool,
    },
}

#[derive(Debug)]
struct Name {
    address: PeerAddress,
    /// The result of the latest lookup that succeeded.
    sockets: Vec<SocketAddr>,
    is_literal: bool,
    looking_up_since: Option<Instant>,
    error: Option<ConnectError>,
}

impl Name {
    fn new(address: PeerAddress) -> Self {
        let literal: Option<SocketAddr> = address.to_string().parse().ok();
        let sockets = literal.into_iter().collect();
        Self { address, sockets, is_literal: literal.is_some(), looking_up_since: None, error: None }
    }
}

#[derive(Debug)]
enum State {
    /// The next round starts at this time.
    Waiting(Instant),
    /// The round has nothing to try yet, and fails at this time.
    Resolving(Instant),
    Connecting(Target),
    Connected(PeerAddress, Instant),
}

/// The connection state of one link.
#[derive(Debug)]
pub struct Dial {
    names: Vec<Name>,
    state: State,
    backoff: Backoff,
    rng: Rng,
    tried: Vec<Target>,
    /// The first rejection of this round, or else its first failure.
    failure: Option<(PeerAddress, ConnectError)>,
    /// Whether the node has connected during this round, so that the next one needs no pause.
    has_peer_connected: bool,
    mutants: Mutants,
}

impl Dial {
    /// Creates a link without addresses. `seed` decides the jitter of its pauses.
    pub fn new(backoff: Backoff, seed: u64, mutants: Mutants) -> Self {
        let state = State::Waiting(Instant::default());
        Self {
            names: Vec::new(),
            state,
            backoff,
            rng: Rng::stream(seed, &[]),
            tried: Vec::new(),
            failure: None,
            has_peer_connected: false,
            mutants,
        }
    }

    /// Returns when the host must deliver [`DialInput::Wake`].
    pub fn wake_at(&self) -> Option<Instant> {
        match self.state {
            State::Waiting(at) | State::Resolving(at) => Some(at),
            State::Connecting(_) | State::Connected(..) => None,
        }
    }

    /// Processes one input, and appends the resulting effects to `out`.
    pub fn step(&mut self, now: Instant, input: DialInput, out: &mut Vec<DialEffect>) {
        match (input, &self.state) {
            (DialInput::Addresses(addresses), _) => self.set_addresses(now, addresses, out),
            (DialInput::Resolved(address, result), _) => self.resolved(now, &address, result, out),
            (DialInput::Wake, State::Waiting(at)) if now >= *at => self.start_round(now, out),
            (DialInput::Wake, State::Resolving(at)) if now >= *at => self.fail_round(now, out),
            (DialInput::PeerConnected, State::Waiting(_)) => self.start_round(now, out),
            (DialInput::PeerConnected, State::Connecting(_)) => self.has_peer_connected = true,
            (DialInput::Connected, State::Connecting(Target { address, .. })) => {
                self.state = State::Connected(address.clone(), now)
            }
            (DialInput::Failed(error), State::Connecting(Target { address, .. })) => {
                if self.failure.as_ref().is_none_or(|(_, first)| first.code.is_none() && error.code.is_some()) {
                    self.failure = Some((address.clone(), error));
                }
                if !self.try_next(out) {
                    self.fail_round(now, out);
                }
            }
            (DialInput::Failed(error), State::Connected(address, since)) => {
                let was_stable = now.since(*since) > self.backoff.max;
                if was_stable {
                    self.backoff.reset();
                }
                out.push(DialEffect::Down { address: address.clone(), error, was_stable });
                self.state = State::Waiting(now + self.backoff.fail_with_jitter(&mut self.rng));
            }
            _ => {}
        }
    }

    fn set_addresses(&mut self, now: Instant, addresses: Vec<PeerAddress>, out: &mut Vec<DialEffect>) {
        let is_withdrawn = match &self.state {
            State::Connecting(Target { address, .. }) | State::Connected(address, _) => !addresses.contains(address),
            State::Waiting(_) | State::Resolving(_) => false,
        };
        let mut before = std::mem::take(&mut self.names);
        for address in addresses {
            let known = before.iter().position(|name| name.address == address);
            self.names.push(known.map_or_else(|| Name::new(address), |at| before.swap_remove(at)));
        }
        if is_withdrawn {
            out.push(DialEffect::Disconnect);
        }
        if is_withdrawn || self.wake_at().is_some() {
            self.start_round(now, out);
        }
    }

    fn resolved(
        &mut self,
        now: Instant,
        address: &PeerAddress,
        result: Result<Vec<SocketAddr>, ConnectError>,
        out: &mut Vec<DialEffect>,
    ) {
        let Some(name) = self.names.iter_mut().find(|name| name.address == *address) else { return };
        let is_slow = name.looking_up_since.take().is_some_and(|since| now.since(since) > self.backoff.max);
        match result {
            _ if is_slow && self.mutants.planted(Mutant::LookupAbandoned) => {}
            Ok(sockets) => (name.sockets, name.error) = (sockets, None),
            Err(error) => name.error = Some(error),
        }
        // The old address of a host that has moved would only time out.
        if matches!(&self.state, State::Connecting(it) if it.address == *address && !name.sockets.contains(&it.socket))
        {
            out.push(DialEffect::Disconnect);
            self.state = State::Resolving(now + self.backoff.max);
        }
        // A new socket address does not wait for the next round.
        let is_idle = self.wake_at().is_some() && !self.try_next(out);
        if is_idle && matches!(self.state, State::Resolving(_)) && !self.is_looking_up() {
            self.fail_round(now, out);
        }
    }

    fn is_looking_up(&self) -> bool {
        self.names.iter().any(|name| name.looking_up_since.is_some())
    }

    fn start_round(&mut self, now: Instant, out: &mut Vec<DialEffect>) {
        self.tried.clear();
        self.failure = None;
        self.has_peer_connected = false;
        for name in self.names.iter_mut().filter(|name| !name.is_literal && name.looking_up_since.is_none()) {
            name.looking_up_since = Some(now);
            out.push(DialEffect::Resolve(name.address.clone()));
        }
        if !self.try_next(out) {
            self.state = State::Resolving(now + self.backoff.max);
        }
    }

    /// Connects to the first target that this round has not tried. Returns whether there is one.
    fn try_next(&mut self, out: &mut Vec<DialEffect>) -> bool {
        for name in &self.names {
            let mut targets = name.sockets.iter().map(|&socket| Target { address: name.address.clone(), socket });
            if let Some(target) = targets.find(|target| !self.tried.contains(target)) {
                self.state = State::Connecting(target.clone());
                self.tried.push(target.clone());
                out.push(DialEffect::Connect(target));
                return true;
            }
        }
        false
    }

    fn fail_round(&mut self, now: Instant, out: &mut Vec<DialEffect>) {
        let (address, error) = self.failure.take().unwrap_or_else(|| {
            let name = &self.names[0];
            let pending = || "the host name lookup has no result yet".to_owned().into();
            (name.address.clone(), name.error.clone().unwrap_or_else(pending))
        });
        out.push(DialEffect::Down { address, error, was_stable: false });
        self.state = State::Waiting(if self.has_peer_connected {
            now
        } else {
            now + self.backoff.fail_with_jitter(&mut self.rng)
        });
    }
}
