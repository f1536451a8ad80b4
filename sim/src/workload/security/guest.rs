//! Sends random requests to the SASL listener.
//!
//! The guest logs in with PLAIN or a token, and sometimes lets its login expire. The intruder sends wrong credentials,
//! or the right ones out of order.

use std::collections::BTreeMap;

use tidelog_core::client::{CallId, Config, Failure, Input, Outcome};
use tidelog_core::id::TopicId;
use tidelog_core::kafka::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use tidelog_core::kafka::{RequestBody, ResponseBody};
use tidelog_core::rng::Rng;
use tidelog_core::security::Secret;

use super::{build, requests};
use crate::scenario::SECOND;
use crate::scenario::security::{INTRUDER_CLIENT_ID, SASL_PORT, SECRET_MARKER, USERS};
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::raw_connections::RawConnections;

const USER: &str = USERS[2].0;
const VALUE_BYTES: usize = 300;
/// Two of these exceed 25 seconds of the lowest quota.
const BURST_BYTES: usize = 9_000;

#[derive(Debug)]
pub(super) struct Guest {
    brokers: u32,
    is_intruder: bool,
    has_bursts: bool,
    config: Config,
    rng: Rng,
    connections: RawConnections<()>,
    /// The ids of the topics that the guest was once allowed to describe.
    ids: BTreeMap<String, TopicId>,
    is_draining: bool,
}

fn handshake(mechanism: &str) -> RequestBody {
    build::<SaslHandshakeRequest>(|it| it.mechanism = mechanism.to_owned()).into()
}

fn message(text: String) -> RequestBody {
    build::<SaslAuthenticateRequest>(|it| it.auth_bytes = Secret::new(text)).into()
}

fn plain(user: &str) -> RequestBody {
    message(format!("\0{user}\0{SECRET_MARKER}{USER}"))
}

fn bearer(token: &str) -> Vec<RequestBody> {
    vec![handshake("OAUTHBEARER"), message(format!("n,,\x01auth=Bearer {token}\x01\x01"))]
}

impl Guest {
    pub(super) fn new(brokers: u32, is_intruder: bool, (config, rng): (Config, Rng)) -> Self {
        let connections = RawConnections::named(if is_intruder { INTRUDER_CLIENT_ID } else { USER }).on_port(SASL_PORT);
        Self {
            brokers,
            is_intruder,
            has_bursts: false,
            config,
            rng,
            connections,
            ids: BTreeMap::new(),
            is_draining: false,
        }
    }

    pub(super) fn with_bursts(self, has_bursts: bool) -> Self {
        Self { has_bursts, ..self }
    }

    fn login(&mut self, conn: u64) -> Vec<RequestBody> {
        let scram = || vec![handshake("SCRAM-SHA-256"), message(format!("n,,n={USER},r=nonce"))];
        match (self.is_intruder, self.rng.below(8)) {
            (false, _) if conn.is_multiple_of(2) => vec![handshake("PLAIN"), plain(USER)],
            (false, _) => bearer(&format!("{SECRET_MARKER}{USER}")),
            (true, 0) => Vec::new(),
            (true, 1) => vec![handshake("PLAIN")],
            (true, 2) => vec![plain(USER)],
            (true, 3) => vec![handshake("PLAIN"), plain(USERS[0].0), plain(USER)],
            (true, 4) => vec![handshake("GSSAPI"), plain(USER)],
            (true, 5) => bearer("forged"),
            (true, 6) => scram(),
            (true, _) => [scram(), vec![message("c=biws,r=nonce,p=AAAA".to_owned())]].concat(),
        }
    }
}

impl Program for Guest {
    fn label(&self) -> String {
        (if self.is_intruder { INTRUDER_CLIENT_ID } else { USER }).to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.is_draining {
            // The connections stay open, so that a mute that never ends is noticed.
            return;
        }
        let open = self.connections.all();
        let conn = self.connections.get_or_open(self.rng.between(1, self.brokers.into()) as i32, &mut cx.net_effects);
        cx.wake = Some(cx.now + self.rng.between(1, if self.is_intruder { 2 * SECOND } else { SECOND / 5 }));
        if self.connections.pending_on(conn) > usize::from(!self.is_intruder) {
            if self.has_bursts && self.rng.per_mille(200) {
                self.connections.close(conn, &mut cx.net_effects);
            }
            return;
        }
        if !open.contains(&conn) || self.rng.per_mille(50) {
            self.login(conn)
                .iter()
                .for_each(|request| self.connections.send(conn, 1, request, (), &mut cx.net_effects));
        }
        let value_bytes = if self.has_bursts && self.rng.per_mille(500) { BURST_BYTES } else { VALUE_BYTES };
        let (version, request) = requests::draw(&self.ids, value_bytes, &mut self.rng);
        self.connections.send(conn, version, &request, (), &mut cx.net_effects);
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        for ((), response) in self.connections.handle(input, &mut cx.net_effects) {
            if let ResponseBody::Metadata(response) = response {
                let with_id = response.topics.into_iter().filter(|topic| topic.topic_id != TopicId::ZERO);
                self.ids.extend(with_id.filter_map(|topic| Some((topic.name?, topic.topic_id))));
            }
        }
    }

    fn completed(&mut self, _: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls")
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.connections.reset();
        self.config()
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        !self.connections.has_pending()
    }

    fn waiting_for(&self) -> String {
        "a response".to_owned()
    }
}
