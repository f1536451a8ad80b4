//! Sends random requests of all served APIs to the SASL listener.
//!
//! A guest logs in with PLAIN or a token, and sometimes lets its login expire. The intruder sends wrong credentials, or
//! the right ones out of order.

use std::collections::BTreeMap;

use tidelog_client::Config;
use tidelog_protocol::kafka::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use tidelog_protocol::kafka::{ApiKey, RequestBody, SUPPORTED};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::security::Secret;

use super::changes::{DEPUTY, MISSING_TOPIC, OUTSIDER};
use super::one;
use super::requests::{self, Targets};
use crate::scenario::security::{FORBIDDEN_TOPIC, INTRUDER_CLIENT_ID, SASL_PORT, SECRET_MARKER, TENANT_TOPICS, USERS};
use crate::scenario::{SECOND, Scenario};
use crate::workload::process::{Process, Workload};
use crate::workload::resources::Resources;

const USER: &str = USERS[2].0;
const VALUE_BYTES: usize = 300;
/// Two of these exceed 25 seconds of the lowest quota.
const BURST_BYTES: usize = 9_000;
/// The groups and transactional ids that a guest may be allowed to change.
const SANDBOX: [&str; 2] = ["team-x", "team-y"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// Mostly writes and reads the tenants' topics, under changing quotas.
    Guest,
    /// See [`OUTSIDER`].
    Outsider,
    /// See [`DEPUTY`].
    Deputy,
    Intruder,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Self::Guest => USER,
            Self::Outsider => OUTSIDER,
            Self::Deputy => DEPUTY,
            Self::Intruder => INTRUDER_CLIENT_ID,
        }
    }
}

pub(super) fn workload(scenario: &Scenario, role: Role, (config, rng): (Config, Rng)) -> Box<Workload> {
    let pause_max = match role {
        Role::Guest => SECOND / 5,
        Role::Outsider | Role::Deputy => scenario.paced(SECOND / 5),
        Role::Intruder => 2 * SECOND,
    };
    let has_bursts = role == Role::Guest && scenario.variations.quota_bursts;
    let guest =
        Guest { brokers: scenario.brokers, role, pause_max, has_bursts, rng, opened: 0, uses_plain: BTreeMap::new() };
    Workload::new(role.name(), config, guest, Guest::run).connecting_as(role.name(), SASL_PORT).until_drained()
}

struct Guest {
    brokers: u32,
    role: Role,
    /// The longest pause between two requests, in microseconds.
    pause_max: u64,
    has_bursts: bool,
    rng: Rng,
    /// The number of connections so far.
    opened: u64,
    /// Whether the connection to each broker logs in with PLAIN. Every second one does.
    uses_plain: BTreeMap<i32, bool>,
}

fn handshake(mechanism: &str) -> RequestBody {
    SaslHandshakeRequest { mechanism: mechanism.to_owned() }.into()
}

fn message(text: String) -> RequestBody {
    SaslAuthenticateRequest { auth_bytes: Secret::new(text) }.into()
}

fn plain(user: &str) -> RequestBody {
    message(format!("\0{user}\0{SECRET_MARKER}{USER}"))
}

fn bearer(token: &str) -> Vec<RequestBody> {
    vec![handshake("OAUTHBEARER"), message(format!("n,,\x01auth=Bearer {token}\x01\x01"))]
}

impl Guest {
    /// The connections stay open at the end, so that a mute that never ends is noticed.
    async fn run(&mut self, process: Process) {
        process.waits_for("a response");
        while !process.is_draining() {
            let node = self.rng.between(1, self.brokers.into()) as i32;
            let pause = self.rng.between(1, self.pause_max);
            self.send(&process, node);
            process.rest(pause).await;
        }
    }

    /// Sends a random request unless the broker is behind. The oracles check the response.
    fn send(&mut self, process: &Process, node: i32) {
        let is_new = process.connections_to(node).is_empty();
        if is_new {
            self.opened += 1;
            self.uses_plain.insert(node, self.opened.is_multiple_of(2));
        }
        let connection = process.connection_to(node);
        if connection.pending_requests() > usize::from(self.role != Role::Intruder) {
            if self.has_bursts && self.rng.per_mille(200) {
                connection.close();
            }
            return;
        }
        let api = match self.role == Role::Guest && self.rng.per_mille(500) {
            true => one(&mut self.rng, &[ApiKey::Produce, ApiKey::Fetch]),
            false => one(&mut self.rng, SUPPORTED).0,
        };
        let targets = process.shared(|shared| self.targets(&shared.resources));
        let request = requests::draw(api, &targets, &mut self.rng);
        if is_new || request.is_none() {
            for request in self.login(node) {
                connection.request(1, &request);
            }
        }
        if let Some((version, request)) = request {
            connection.request(version, &request);
        }
    }

    /// Draws one or two distinct names. Only the outsider and the intruder use those of the other workloads.
    fn names<'a>(&mut self, own: &[&'a str], others: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
        let others: Vec<&str> = others.collect();
        let aims = matches!(self.role, Role::Outsider | Role::Intruder) && !others.is_empty();
        let mut draw = || {
            let from = if aims && self.rng.per_mille(700) { &others } else { own };
            one(&mut self.rng, from)
        };
        let mut names = vec![draw(), draw()];
        names.truncate(self.rng.between(1, 2) as usize);
        names.dedup();
        names
    }

    fn targets(&mut self, known: &Resources) -> Targets {
        let [first, second] = TENANT_TOPICS;
        let own: &[&str] = match self.role {
            Role::Guest => &[first, first, second, MISSING_TOPIC],
            Role::Outsider | Role::Intruder => &[first, MISSING_TOPIC, FORBIDDEN_TOPIC],
            Role::Deputy => &[MISSING_TOPIC],
        };
        let topics = self.names(own, known.topics());
        let ids = self.names(&SANDBOX, known.transactional_ids());
        Targets {
            topics: topics.into_iter().map(|name| (name.to_owned(), known.topic_id(name))).collect(),
            groups: self.names(&SANDBOX, known.groups()).into_iter().map(str::to_owned).collect(),
            transactions: ids.into_iter().map(|id| (id.to_owned(), known.producer_id(id))).collect(),
            is_harmless: self.role == Role::Deputy,
            value_bytes: if self.has_bursts && self.rng.per_mille(500) { BURST_BYTES } else { VALUE_BYTES },
        }
    }

    fn login(&mut self, node: i32) -> Vec<RequestBody> {
        let scram = || vec![handshake("SCRAM-SHA-256"), message(format!("n,,n={USER},r=nonce"))];
        match (self.role == Role::Intruder, self.rng.below(8)) {
            (false, _) if self.role == Role::Guest && self.uses_plain[&node] => vec![handshake("PLAIN"), plain(USER)],
            (false, _) => bearer(&format!("{SECRET_MARKER}{}", self.role.name())),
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
