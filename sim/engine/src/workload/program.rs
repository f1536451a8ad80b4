//! The interface between the simulator and a workload.
//!
//! A [`Program`] reacts to one event at a time. The hosts of event-driven services implement it. Other clients are
//! async functions, which [`Workload`](super::process::Workload) runs as programs.

use tidelog_client::{CallId, Config, Effect, Failure, Input, Operation, Outcome};
use tidelog_properties::Transactions;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_protocol::work_limits::WorkLimits;
use tidelog_sasl::Credentials;

use crate::aiming::Aiming;
use crate::disturbances::{Disturbance, Disturbances, Rule};
use crate::scenario::Scenario;
use crate::workload::history::Recorder;
use crate::workload::shared_state::SharedState;

/// The inputs and outputs of one callback of a [`Program`].
pub(crate) struct WorkloadContext<'a> {
    /// The virtual time, in microseconds.
    pub(crate) now: u64,
    /// The clocks of the client's host.
    pub(crate) clocks: Now,
    /// The history of client operations.
    pub(crate) recorder: &'a mut Recorder,
    /// The state shared by all workloads.
    pub(crate) shared: &'a mut SharedState,
    /// The account with which the client logs in.
    pub(crate) user: Option<&'static str>,
    pub(crate) disturbances: &'a mut Disturbances,
    pub(crate) aiming: &'a mut Aiming,
    /// When the faults end, in virtual microseconds.
    pub(crate) faults_end: u64,
    /// Output: calls to the Kafka client.
    pub(crate) calls: Vec<(CallId, Operation)>,
    /// Output of a raw program: connections to open or close, and bytes to send.
    pub(crate) net_effects: Vec<Effect>,
    /// Output: the time of the next [`Program::wake`], in virtual microseconds.
    pub(crate) wake: Option<u64>,
}

/// A host's clock is slow by less than one part in this many.
const DRIFT: u64 = 16;

/// The time within which a worker or a server reports a denied request once no fault can pause it, in microseconds.
const DENIAL_REPORTED_WITHIN: u64 = 15_000_000;

impl WorkloadContext<'_> {
    /// Whether a failure is a rejected login or a denied request that a revocation of the client's rights explains.
    pub(super) fn excuses_denial(&self, rule: Rule, why: &str) -> bool {
        let since = self.now.saturating_sub(DENIAL_REPORTED_WITHIN);
        let since = if since <= self.faults_end { 0 } else { since };
        ["not authorized", "Authentication failed", "AUTHORIZATION_FAILED"].iter().any(|text| why.contains(text))
            && self.disturbances.excuse(rule, self.user.map(Disturbance::Revoked), since)
    }

    /// Whether `user` has had `timeout` microseconds without being throttled since its last progress.
    pub(super) fn is_overdue(&self, rule: Rule, user: Option<&'static str>, progressed_at: u64, timeout: u64) -> bool {
        !self.disturbances.excuse(rule, user.map(Disturbance::Throttled), self.now.saturating_sub(timeout))
            && self.now >= progressed_at + timeout
    }

    /// Returns a virtual time, in microseconds, by which the host's clock has certainly reached `moment`.
    pub(crate) fn when(&self, moment: Instant) -> u64 {
        let Duration(left) = moment.since(self.clocks.mono);
        self.now + left + left / DRIFT + 1
    }

    /// Returns the checker for transactions, set to the current time.
    pub(crate) fn transactions(&mut self) -> &mut Transactions {
        self.recorder.transactions(self.now)
    }
}

/// The application logic of a simulated client.
pub(crate) trait Program: std::fmt::Debug {
    /// Returns the configuration of the program's Kafka client.
    fn config(&self) -> Config;
    /// Applies the settings that [`Config`] lacks to a new Kafka client.
    fn configure_client(&self, client: &mut tidelog_client::Client) {
        let _ = client;
    }
    /// Returns the credentials with which the program's Kafka client logs in.
    fn credentials(&self) -> Option<Credentials> {
        None
    }
    /// Returns the account of one connection, if the program has an account and acts for several users.
    fn user_of(&self, conn: u64) -> Option<&'static str> {
        let _ = conn;
        None
    }
    /// Returns the account whose work the program waits for, if it has none of its own.
    fn awaited_user(&self) -> Option<&'static str> {
        None
    }

    /// Names the client's role in reports, such as "producer".
    fn label(&self) -> String;
    /// Called when the program starts, and at the time that it set in [`WorkloadContext::wake`].
    fn wake(&mut self, cx: &mut WorkloadContext<'_>);
    /// Returns the delay until the next turn after a skipped one, in microseconds. `None` means that the program's
    /// turns are never skipped.
    fn pause(&self) -> Option<u64> {
        None
    }
    /// Called when a call to the Kafka client completes.
    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>);
    /// Whether the program speaks the Kafka protocol itself and has no Kafka client.
    fn is_raw(&self) -> bool {
        false
    }
    /// Called for each event on the connections of a raw program.
    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        let _ = cx;
        panic!("a program that is not raw received {input:?}");
    }
    /// Called after the process was killed, before the new incarnation wakes. Returns the configuration of the new
    /// Kafka client.
    fn restarted(&mut self, incarnation: u64) -> Config {
        let _ = incarnation;
        self.config()
    }
    /// Returns the downtime in microseconds if the program wants its process to exit and restart. Called after each
    /// [`Program::wake`].
    fn exits_for(&self) -> Option<u64> {
        None
    }
    /// Offers the program to choose the moment of a kill. If it returns true, it is woken, and must soon return `down`
    /// from [`Program::exits_for`].
    fn defer_kill(&mut self, now: u64, down: u64) -> bool {
        let _ = (now, down);
        false
    }

    /// Tells the program to finish its pending work and start nothing new.
    fn drain(&mut self);
    /// Whether the program has no work left.
    fn idle(&self) -> bool;
    /// Whether the program has finished its setup.
    fn ready(&self) -> bool {
        true
    }
    /// Whether the program is reducing a backlog, with progress that the history does not show.
    fn is_catching_up(&self, now: u64) -> bool {
        let _ = now;
        false
    }
    /// Describes what the program is waiting for, as a phrase that follows "waits for".
    fn waiting_for(&self) -> String;
}

/// Draws a Kafka client configuration, with timeouts suited to a cluster under faults.
pub(crate) fn client_config(scenario: &Scenario, name: &str, rng: &mut Rng) -> Config {
    let mut bootstrap: Vec<(String, u16)> =
        (1..=scenario.brokers).map(|node| (format!("broker-{node}"), 9092)).collect();
    let first = rng.below(bootstrap.len() as u64) as usize;
    bootstrap.rotate_left(first);
    let mut config = Config::new(bootstrap);
    config.client_id = name.to_owned();
    config.request_timeout = Duration::from_millis(rng.between(800, 4_000));
    config.retry_backoff = Duration::from_millis(rng.between(20, 200));
    config.metadata_max_age = Duration::from_millis(rng.between(2_000, 30_000));
    config.delivery_timeout = Duration::from_millis(rng.between(6_000, 20_000));
    config.batch_bytes = [500, 2_000, 16_384][rng.below(3) as usize];
    config.fetch_max_wait = Duration::from_millis(rng.between(20, 300));
    config.fetch_partition_max_bytes = [700, 8_192, 1_048_576][rng.below(3) as usize];
    config.seed = rng.next_u64();
    config
}

/// Returns the configuration for a new incarnation of a client. Only the seed differs.
pub(crate) fn config_for_incarnation(config: &Config, incarnation: u64) -> Config {
    Config { seed: Rng::stream(config.seed, &[incarnation]).next_u64(), ..config.clone() }
}

/// Returns the connection of a raw program's input.
pub(crate) fn conn_of(input: &mut Input) -> &mut u64 {
    match input {
        Input::Connected { conn }
        | Input::Authenticate { conn, .. }
        | Input::Received { conn, .. }
        | Input::Rejected { conn, .. }
        | Input::Disconnected { conn } => conn,
        Input::Wake | Input::Call { .. } | Input::Calls(_) => unreachable!("a raw program receives only network input"),
    }
}

/// What a run changes in the code of all clients and services.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tuning {
    pub(crate) mutants: Mutants,
    pub(crate) limits: WorkLimits,
}

impl Tuning {
    pub(crate) fn apply(&self, config: Config) -> Config {
        Config { mutants: self.mutants, limits: self.limits.clone(), ..config }
    }
}
