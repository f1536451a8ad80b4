//! The connections to brokers of a service that uses the logins of its callers. Their number has a limit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tidelog_client::{Effect, Input};
use tidelog_service::client::{Connections, Security};

/// How often a driver drops unused credentials, and logs a shortage of files.
pub const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

pub struct CallerConnections {
    connections: Connections,
    connections_max: usize,
    /// The credentials of each [login number](tidelog_rest::service::Caller::login).
    logins: BTreeMap<u64, Security>,
    /// The connections beyond the limit whose failure is yet to be reported. Their clients try again later.
    refused: VecDeque<u64>,
    is_short_of_files: bool,
}

impl CallerConnections {
    pub fn new(connections_max: usize) -> Self {
        Self {
            connections: Connections::new(|_| Security::default()),
            connections_max,
            logins: BTreeMap::new(),
            refused: VecDeque::new(),
            is_short_of_files: false,
        }
    }

    /// Call this before the state machine learns the number.
    pub fn add_login(&mut self, login: u64, security: &Security) {
        self.logins.entry(login).or_insert_with(|| security.clone());
    }

    /// Drops the credentials of all other logins.
    pub fn retain_logins(&mut self, used: &BTreeSet<u64>) {
        self.logins.retain(|login, _| used.contains(login));
    }

    /// Executes a network effect of a client with this login.
    pub fn execute(&mut self, login: u64, effect: Effect) {
        match effect {
            Effect::Connect { conn, .. } if self.connections.count() >= self.connections_max => {
                self.is_short_of_files = true;
                self.refused.push_back(conn);
            }
            Effect::Connect { conn, host, port } => {
                self.connections.connect_as(self.logins[&login].clone(), conn, host, port);
            }
            effect => self.connections.execute(effect),
        }
    }

    /// Waits for the next event on any connection. Cancel safe.
    pub async fn next(&mut self) -> Input {
        match self.refused.pop_front() {
            Some(conn) => Input::Disconnected { conn },
            None => self.connections.next().await,
        }
    }

    /// Returns the limit, if it has kept a client waiting since the last call.
    pub fn take_exceeded_limit(&mut self) -> Option<usize> {
        std::mem::take(&mut self.is_short_of_files).then_some(self.connections_max)
    }
}
