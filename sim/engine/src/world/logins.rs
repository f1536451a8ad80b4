//! The host's side of the SASL listener. It runs the same state machine as the server's connection tasks.

use std::sync::Arc;

use bytes::Bytes;
use tidelog_core::client;
use tidelog_core::effect::Input;
use tidelog_core::id::{ConnId, NodeId, RequestId};
use tidelog_core::kafka::ResponseBody;
use tidelog_core::rng::Rng;
use tidelog_core::sasl::{Mechanism, Nonces, Outcome, ServerConfig, ServerSession, Step, Verdict};
use tidelog_core::security::{Identity, Login, Secret};
use tidelog_core::time::{Now, Timestamp};

use super::World;
use super::brokers::joined;
use crate::network::connection::SaslState;
use crate::oracle::Access;
use crate::scenario::security::{SASL_LISTENER, SECRET_MARKER, SESSION_LIFETIME};
use crate::workload::security::accounts;

fn nonce(rng: &mut Rng) -> [u8; 32] {
    std::array::from_fn(|_| rng.next_u64() as u8)
}

pub(super) fn new_session(rng: &mut Rng) -> Box<SaslState> {
    let mut config = ServerConfig::default();
    (config.mechanisms, config.max_reauth) = (Mechanism::ALL.to_vec(), Some(SESSION_LIFETIME));
    let session = ServerSession::new(Arc::new(config), Nonces::new(Secret::new(nonce(rng))));
    Box::new(SaslState { session, replies: Default::default() })
}

/// Stands in for the signature check of a JWT.
fn verify_token(token: &Secret, now: Now) -> Verdict {
    match token.expose().strip_prefix(SECRET_MARKER.as_bytes()) {
        Some(user) => Verdict::valid_token(String::from_utf8_lossy(user), Timestamp(now.wall.0 + 4_000)),
        None => Verdict::rejected("wrong signature"),
    }
}

impl World {
    /// The input that lets a client use a connection: a login if the client has credentials.
    pub(super) fn login_input(&mut self, client: u32, conn: u64) -> client::Input {
        let state = &self.clients[client as usize];
        let account = state.program.user_of(conn).or(state.user).zip(self.scenario.variations.logins);
        let account = account.map(|(user, spec)| accounts::credentials(user, &self.shared.passwords, spec));
        let wire = self.clients[client as usize].wires.get(&conn).and_then(|id| self.wires.get(id));
        if let (Some((_, Some(salt))), Some(wire)) = (&account, wire.filter(|wire| wire.broker_open))
            && let Some(conn) = wire.conn
            && self.hosts[wire.broker as usize].incarnation == wire.incarnation
        {
            self.observe_access(wire.broker, conn, Access::LoginBegan { salt });
        }
        let state = &mut self.clients[client as usize];
        match account.map(|(credentials, _)| credentials).or_else(|| state.program.credentials()) {
            Some(it) => {
                client::Input::Authenticate { conn, login: Box::new(client::Login::new(it, nonce(&mut state.rng))) }
            }
            None => client::Input::Connected { conn },
        }
    }

    /// Records the throttle time of a response to a client with an account. The other clients test that the removal
    /// of a quota ends the broker's pause, so they get no additional time.
    pub(super) fn record_throttle(&mut self, broker_index: u32, incarnation: u64, conn: ConnId, body: &ResponseBody) {
        let millis = match body {
            ResponseBody::Produce(response) => response.throttle_time_ms,
            ResponseBody::Fetch(response) => response.throttle_time_ms,
            ResponseBody::ShareFetch(response) => response.throttle_time_ms,
            _ => 0,
        };
        if millis > 0
            && let Some(id) = self.wire_of(broker_index, incarnation, conn)
            && let Some(wire) = self.wires.get(&id)
            && self.clients[wire.client as usize].user.is_some()
        {
            let until = self.now + u64::from(millis.unsigned_abs()) * 1_000;
            self.shared.throttled_until = self.shared.throttled_until.max(until);
        }
    }

    /// Passes a frame through the SASL state of its connection. Returns the frame for the broker, if there is one.
    pub(super) fn authenticate(&mut self, id: u64, conn: ConnId, request: RequestId, frame: Bytes) -> Option<Bytes> {
        let wire = self.wires.get_mut(&id)?;
        let Some(sasl) = &mut wire.sasl else { return Some(frame) };
        let (broker_index, incarnation) = (wire.broker, wire.incarnation);
        let process = self.hosts[broker_index as usize].alive(incarnation)?;
        if process.closing.contains(&conn) {
            return None;
        }
        let now = process.clock.read(self.now);
        let mut step = sasl.session.receive(frame, &process.users, now);
        let reply = loop {
            step = match step {
                Step::CheckPassword(check) => sasl.session.resume(check.run(), &process.users, now),
                Step::VerifyToken(token) => sasl.session.resume(verify_token(&token, now), &process.users, now),
                Step::Reply(reply) => break reply,
                Step::Request(frame) => {
                    self.observe_access(broker_index, conn, Access::Admitted);
                    return Some(frame);
                }
                other => unreachable!("the simulator does not handle {other:?}"),
            };
        };
        let (bytes, placeholder) = (joined(reply.encode()), reply.placeholder.clone());
        if placeholder.is_some() {
            sasl.replies.extend(reply.response.clone().map(|response| (request, response)));
        } else if let Some(response) = &reply.response {
            self.if_recording(|scope| scope.response((NodeId(broker_index + 1), conn, request), response, bytes.len()));
            self.respond(broker_index, incarnation, self.now, conn, bytes);
        }
        match &reply.outcome {
            Outcome::LoggedIn(user) => {
                let login = if user.stored { Login::Stored } else { Login::External };
                let identity = Identity::new(SASL_LISTENER, &user.principal, login);
                self.tally.mark(if placeholder.is_some() { "reauthenticated" } else { "logged_in" });
                self.observe_access(broker_index, conn, Access::LoggedIn(&identity));
                if placeholder.is_none() {
                    self.deliver(broker_index, incarnation, Input::Identified { conn, identity });
                }
            }
            Outcome::Failed(_) => {
                self.tally.mark("login_failed");
                self.broker_closes(broker_index, incarnation, self.now, conn);
                return None;
            }
            _ => {}
        }
        placeholder
    }

    /// Whether a connection of a running broker belongs to a tenant or a guest.
    pub(super) fn is_guest(&self, broker_index: u32, conn: ConnId) -> bool {
        self.hosts[broker_index as usize]
            .process
            .as_ref()
            .is_some_and(|process| process.guest_connections.contains(&conn))
    }

    /// Returns the response that replaces the broker's response to a placeholder.
    pub(super) fn take_sasl_reply(
        &mut self,
        broker_index: u32,
        conn: ConnId,
        id: RequestId,
    ) -> Option<tidelog_core::kafka::Response> {
        let process = self.hosts[broker_index as usize].process.as_ref()?;
        let wire = process.connections.get(process.sasl_connections.get(&conn)?)?;
        self.wires.get_mut(wire)?.sasl.as_mut()?.replies.remove(&id)
    }

    pub(super) fn observe_access(&mut self, broker_index: u32, conn: ConnId, access: Access<'_>) {
        let process = self.hosts[broker_index as usize].process.as_ref();
        let Some(process) = process.filter(|_| self.scenario.variations.security) else { return };
        self.oracles
            .notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_access(cx, process, conn, access));
    }
}
