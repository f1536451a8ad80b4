//! The host's side of the SASL listener. It runs the same state machine as the server's connection tasks.

use std::sync::Arc;

use bytes::Bytes;
use tidelog_broker::effect::Input;
use tidelog_broker::security::{Identity, Login};
use tidelog_protocol::id::{ConnId, NodeId, RequestId};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::security::Secret;
use tidelog_protocol::time::{Now, Timestamp};
use tidelog_sasl::{Mechanism, Nonces, Outcome, ServerConfig, ServerSession, Step, Verdict};

use super::Cluster;
use crate::disturbances::Disturbance;
use crate::network::connection::SaslState;
use crate::oracle::{Access, Oracles};
use crate::scenario::security::{SASL_LISTENER, SECRET_MARKER, SESSION_LIFETIME};
use crate::workload::security::accounts;
use crate::world::checks::observe_access;
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::network::joined;
use crate::world::runtime::Runtime;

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

impl Cluster {
    /// The input that lets a client use a connection: a login if the client has credentials.
    pub(super) fn login_input(&mut self, client: u32, conn: u64) -> tidelog_client::Input {
        let Self { rt, machines, network, clients, oracles } = self;
        let state = &clients.all[client as usize];
        let account = state.program.user_of(conn).or(state.user).zip(rt.scenario.variations.logins);
        let account = account.map(|(user, spec)| accounts::credentials(user, &clients.shared.passwords, spec));
        let wire = clients.all[client as usize].wires.get(&conn).and_then(|id| network.wires.get(id));
        if let (Some((_, Some(salt))), Some(wire)) = (&account, wire.filter(|wire| wire.broker_open))
            && let Some(conn) = wire.conn
            && machines[wire.broker].incarnation == wire.incarnation
        {
            observe_access(rt, machines, oracles, wire.broker, conn, Access::LoginBegan { salt });
        }
        match account.map(|(credentials, _)| credentials).or_else(|| state.program.credentials()) {
            Some(it) => tidelog_client::Input::Authenticate {
                conn,
                login: Box::new(tidelog_client::Login::new(it, nonce(&mut network.client_rngs[client as usize]))),
            },
            None => tidelog_client::Input::Connected { conn },
        }
    }

    /// Passes a frame through the SASL state of its connection. Returns the frame for the broker, if there is one.
    pub(crate) fn authenticate(&mut self, id: u64, conn: ConnId, request: RequestId, frame: Bytes) -> Option<Bytes> {
        let Self { rt, machines, network, clients, oracles } = self;
        let wire = network.wires.get_mut(&id)?;
        let Some(sasl) = &mut wire.sasl else { return Some(frame) };
        let (broker_index, incarnation) = (wire.broker, wire.incarnation);
        let process = machines[broker_index].alive(incarnation)?;
        if process.closing.contains(&conn) {
            return None;
        }
        let at = rt.now;
        let now = process.clock.read(at);
        let mut step = sasl.session.receive(frame, &process.users, now);
        let reply = loop {
            step = match step {
                Step::CheckPassword(check) => sasl.session.resume(check.run(), &process.users, now),
                Step::VerifyToken(token) => sasl.session.resume(verify_token(&token, now), &process.users, now),
                Step::Reply(reply) => break reply,
                Step::Request(frame) => {
                    observe_access(rt, machines, oracles, broker_index, conn, Access::Admitted);
                    return Some(frame);
                }
            };
        };
        let (bytes, placeholder) = (joined(reply.encode()), reply.placeholder.clone());
        if placeholder.is_some() {
            sasl.replies.extend(reply.response.clone().map(|response| (request, response)));
        } else if let Some(response) = &reply.response {
            rt.if_recording(|scope| scope.response((NodeId(broker_index + 1), conn, request), response, bytes.len()));
            network.respond(rt, id, at, bytes);
        }
        match &reply.outcome {
            Outcome::LoggedIn(user) => {
                let login = if user.stored { Login::Stored } else { Login::External };
                let identity = Identity::new(SASL_LISTENER, &user.principal, login);
                rt.tally.mark(if placeholder.is_some() { "reauthenticated" } else { "logged_in" });
                observe_access(rt, machines, oracles, broker_index, conn, Access::LoggedIn(&identity));
                if placeholder.is_none() {
                    machines.deliver(rt, broker_index, incarnation, Input::Identified { conn, identity });
                }
            }
            Outcome::Failed(_) => {
                rt.tally.mark("login_failed");
                network.broker_closes(rt, machines, broker_index, incarnation, at, conn);
                note_restrictions(rt, machines, clients, oracles, broker_index, conn, Some(Write::Denied));
                return None;
            }
            _ => {}
        }
        placeholder
    }
}

/// What a request or a response means for the writes of its client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Write {
    Sent,
    /// A login or a request that a producer depends on is rejected.
    Denied,
}

/// Adds to the ledger what the administrator has withheld from the user of a connection, as far as its broker knows.
pub(super) fn note_restrictions(
    rt: &mut Runtime,
    machines: &Machines,
    clients: &mut Clients,
    oracles: &Oracles,
    broker_index: u32,
    conn: ConnId,
    write: Option<Write>,
) {
    let host = &machines[broker_index];
    let Some(process) = &host.process else { return };
    let Some(user) = process.account(conn) else { return };
    if write == Some(Write::Sent) {
        clients.writers.insert(user);
    }
    for restriction in oracles.restrictions(host.config.node, &process.broker, conn, user).into_iter().flatten() {
        rt.disturbances.add(restriction, rt.now);
        if write == Some(Write::Denied) && restriction == Disturbance::Revoked(user) && clients.writers.contains(user) {
            rt.disturbances.add(Disturbance::DeniedWriter(user), rt.now);
        }
    }
}
