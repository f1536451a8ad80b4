//! Runs three schema registries on one topic, which the brokers compact every second or two.
//!
//! The registries are the production code. They receive [registrations, lookups, deletions and settings](traffic) at
//! the same time, so that their writes fence each other. The [checker] sees every response, and a
//! [final check](final_check) compares their state with that of a registry that has replayed the compacted topic.
//! [Sessions](session) compare each response with a model.
//! Converters and proxies reach the registries through a [gateway].

mod checker;
mod final_check;
mod gateway;
mod model;
mod request;
mod server;
mod session;
mod traffic;

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_properties::{DetailedViolation, Details, Subject};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;
use tidelog_registry::{DEFAULT_TOPIC, Settings};
use tidelog_rest::service::Response;

use super::program::{Program, WorkloadContext, client_config};
use super::registry_exchange::POLL_INTERVAL;
use super::servers::{Report, Servers};
use super::topic_creator::TopicCreator;
use crate::random::streams;
use crate::scenario::{RegistrySpec, SECOND, Scenario};
use crate::workload::program::Tuning;
use checker::{Checker, Reply, Sent};
use final_check::{FinalCheck, Step};
use gateway::Gateway;
use model::Operation;
use request::Request;
use server::{Output, Server};
use session::Session;
use traffic::Traffic;

pub(super) const CLIENT_ID: &str = "registry";
const REGISTRIES: usize = 3;
/// No further requests are drawn while this many are pending.
const PENDING_MAX: usize = 24;
/// The delay before a request of the final check is repeated, and between two looks for the topic, in microseconds.
const RETRY_BACKOFF: u64 = SECOND / 5;

/// Creates the client that hosts the registries, and the one that creates their topic.
pub(super) fn programs(scenario: &Scenario, tuning: &Tuning) -> Vec<Box<dyn Program>> {
    let Some(spec) = scenario.variations.registry else { return Vec::new() };
    let stream = |part| Rng::stream(scenario.seed, &[streams::REGISTRY, part]);
    let mut configs = vec![
        ("cleanup.policy", "compact".to_owned()),
        ("segment.ms", (spec.compact_after / 1_000).to_string()),
        ("min.cleanable.dirty.ratio", "0.1".to_owned()),
    ];
    let mut config = tuning.apply(client_config(scenario, CLIENT_ID, &mut stream(1)));
    if spec.tombstone_retention > 0 {
        configs.push(("delete.retention.ms", (spec.tombstone_retention / 1_000).to_string()));
        // A reader must be able to read the whole topic within that time.
        config.fetch_partition_max_bytes = config.fetch_partition_max_bytes.max(64 * 1024);
    }
    let mut settings = Settings::new(config.clone());
    settings.timeout = Duration::from_micros(spec.timeout);
    let host = Host {
        spec,
        config,
        servers: Servers::new(settings, REGISTRIES, spec.faults, scenario.chaos, stream(2)),
        gateway: Gateway::new(spec, scenario.chaos, stream(6)),
        traffic: Traffic::new(stream(3), spec.absence > 0),
        rng: stream(4),
        checker: Checker::default(),
        phase: Phase::Traffic { next_at: 0 },
        scheduled: Vec::new(),
        pending: BTreeMap::new(),
        requests: 0,
        sessions: (0..spec.sessions.into()).map(Session::new).collect(),
        absence_at: (spec.absence > 0).then(|| scenario.chaos.saturating_sub(spec.absence)),
    };
    let creator = client_config(scenario, "registry-setup", &mut stream(5));
    vec![Box::new(host), TopicCreator::new(scenario, DEFAULT_TOPIC, 1, configs).into_workload(creator)]
}

#[derive(Debug)]
enum Phase {
    Traffic { next_at: u64 },
    Draining,
    Checking(FinalCheck),
    Finished,
}

#[derive(Debug)]
struct Host {
    spec: RegistrySpec,
    config: Config,
    servers: Servers<Server>,
    gateway: Gateway,
    traffic: Traffic,
    rng: Rng,
    checker: Checker,
    phase: Phase,
    /// The requests that have yet to be sent, each with its time and its registry.
    scheduled: Vec<(u64, usize, Request)>,
    pending: BTreeMap<u64, Sent>,
    requests: u64,
    sessions: Vec<Session>,
    /// When a registry is to be suspended for the rest of the faults.
    absence_at: Option<u64>,
}

impl Host {
    /// Schedules requests for consecutive registries, starting with the one after `previous`.
    fn spread(&mut self, requests: Vec<Request>, previous: usize, at: u64) {
        self.scheduled.extend((previous + 1..).zip(requests).map(|(nth, request)| (at, nth % REGISTRIES, request)));
    }

    /// Starts a round of each session that is ready. Its requests race on several registries, or share a write on one.
    fn start_rounds(&mut self, now: u64) {
        for session in self.sessions.iter_mut().filter(|session| session.awaited == 0) {
            if session.has_many_doubts() {
                *session = Session::new(session.context + u64::from(self.spec.sessions));
            }
            let first = self.rng.below(REGISTRIES as u64) as usize;
            let spread = self.rng.below(2) as usize;
            for (nth, operation) in session.draw_round(self.spec.recreations, &mut self.rng).into_iter().enumerate() {
                let request = Request::Session(session.context, operation);
                self.scheduled.push((now + 1, (first + nth * spread) % REGISTRIES, request));
            }
        }
    }

    /// Returns the session of a request and its operation, if it has one.
    fn session_of(&mut self, sent: Sent) -> Option<(&mut Session, Operation)> {
        let Request::Session(context, operation) = sent.request else { return None };
        Some((self.sessions.iter_mut().find(|session| session.context == context)?, operation))
    }

    /// Schedules the next requests of the current phase.
    fn advance(&mut self, now: u64) {
        let is_quiet = self.pending.is_empty() && self.scheduled.is_empty();
        match &mut self.phase {
            Phase::Traffic { next_at } if *next_at <= now => {
                *next_at = now + self.rng.between(1, 2 * self.spec.pause);
                if self.pending.len() < PENDING_MAX {
                    let requests = self.traffic.draw();
                    let previous = self.rng.below(REGISTRIES as u64) as usize;
                    self.spread(requests, previous, now + 1);
                }
                self.start_rounds(now);
            }
            Phase::Draining if is_quiet => {
                self.phase = Phase::Checking(FinalCheck::new(&mut self.traffic, &self.checker));
                self.advance(now);
            }
            Phase::Checking(check) if is_quiet => match check.steps.pop_front() {
                Some(Step::Send(requests)) => {
                    self.scheduled.extend(requests.into_iter().map(|(server, request)| (now + 1, server, request)));
                }
                Some(Step::AddRegistry) => {
                    self.servers.add(now + 2 * self.spec.compact_after);
                    self.advance(now);
                }
                None => self.phase = Phase::Finished,
            },
            _ => {}
        }
    }

    fn send_due(&mut self, now: u64) {
        let due: Vec<_> = self.scheduled.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, mut server, request) in due {
            if self.spec.absence > 0
                && matches!(self.phase, Phase::Traffic { .. })
                && !self.servers.is_available(server)
            {
                server = (server + 1) % REGISTRIES;
            }
            if matches!(request, Request::Session(..)) {
                // A session's requests wait for a registry that is up, so that each round ends with a response or a loss.
                let Some(up) = (server..server + REGISTRIES).find(|it| self.servers.is_available(it % REGISTRIES))
                else {
                    self.scheduled.push((now + RETRY_BACKOFF, server, request));
                    continue;
                };
                server = up % REGISTRIES;
            }
            self.requests += 1;
            let sent = Sent { number: self.requests, request, server, at: now };
            if self.servers.send(server, (sent.number, request.call())) {
                self.checker.on_sent(sent);
                self.pending.insert(sent.number, sent);
            } else {
                self.on_failed(sent, now);
            }
        }
    }

    /// Handles a request without a definite response.
    fn on_failed(&mut self, sent: Sent, now: u64) {
        if matches!(self.phase, Phase::Checking(_)) {
            self.scheduled.push((now + RETRY_BACKOFF, sent.server, sent.request));
        }
    }

    fn on_response(
        &mut self,
        sent: Sent,
        response: &Response,
        cx: &mut WorkloadContext<'_>,
    ) -> Result<(), Box<DetailedViolation>> {
        let Response { status, body, .. } = response;
        let line = format!("registry {}: {}, sent at {}: {status} {body:.300}", sent.server + 1, sent.request, sent.at);
        cx.shared.servers.lines.push((None, line));
        let reply = Reply { sent, at: cx.now, status: *status, body: serde_json::from_str(body).unwrap_or_default() };
        if let Some((session, operation)) = self.session_of(sent) {
            cx.shared.count_work("registry_response_modelled", u64::from(reply.status < 500));
            return session.on_ended(operation, sent, Some(&reply));
        }
        self.checker.on_reply(&reply)?;
        match (sent.request, reply.status) {
            (Request::Register(..), 200) => cx.shared.count_work("schema_registered", 1),
            (Request::Delete { is_permanent: true, .. }, 200) => cx.shared.count_work("schema_deleted", 1),
            (_, 500..) => cx.shared.count_work("registry_timed_out", 1),
            _ => {}
        }
        match &mut self.phase {
            _ if reply.status >= 500 => self.on_failed(sent, cx.now),
            Phase::Checking(check) => check.on_reply(reply)?,
            Phase::Traffic { .. } => {
                let requests = self.traffic.follow_up(&reply);
                self.spread(requests, sent.server, cx.now + 1);
            }
            Phase::Draining | Phase::Finished => {}
        }
        Ok(())
    }

    fn on_report(
        &mut self,
        server: usize,
        report: Report<Output>,
        cx: &mut WorkloadContext<'_>,
    ) -> Result<(), Box<DetailedViolation>> {
        match report {
            Report::Output(Output::Response(number, response)) => match self.pending.remove(&number) {
                Some(sent) => self.on_response(sent, &response, cx)?,
                None => self.gateway.on_response(number, (response.status, response.body), cx),
            },
            Report::Output(Output::Failed(problem)) => {
                let sentence = format!("Registry {} {problem}", server + 1);
                let details = Details::new("the registry survives temporary faults", format!("it {problem}"))
                    .about([Subject::Partition(DEFAULT_TOPIC.to_owned(), 0)])
                    .fact(cx.recorder.stamp().fact(&sentence));
                return Err(Box::new(DetailedViolation::new("registry-failed", sentence + ".", details)));
            }
            Report::Ended => {
                self.gateway.on_ended(server, cx);
                let lost: Vec<Sent> = self.pending.values().copied().filter(|it| it.server == server).collect();
                self.pending.retain(|_, sent| sent.server != server);
                for sent in lost {
                    self.on_failed(sent, cx.now);
                    self.session_of(sent)
                        .map_or(Ok(()), |(session, operation)| session.on_ended(operation, sent, None))?;
                }
            }
        }
        Ok(())
    }

    fn run(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.absence_at.is_some_and(|at| (at..cx.faults_end).contains(&cx.now))
            && let Some(idle) = (0..REGISTRIES).find(|it| self.pending.values().all(|sent| sent.server != *it))
            && self.servers.suspend(idle, cx)
        {
            self.absence_at = None;
        }
        if let Some(cluster) = cx.shared.restored_cluster {
            self.sessions.iter_mut().for_each(|session| session.follow_restore(cluster));
        }
        self.send_due(cx.now);
        self.gateway.forward(&mut self.servers, cx);
        for (server, report) in self.servers.run(cx) {
            if let Err(violation) = self.on_report(server, report, cx) {
                cx.recorder.report(*violation);
                self.phase = Phase::Finished;
            }
        }
        self.advance(cx.now);
    }
}

impl Program for Host {
    fn label(&self) -> String {
        "schema registries".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        // If a broker was lost before it registered, the topics may be impossible to create.
        if cx.shared.has_few_replicas() {
            self.phase = Phase::Finished;
        }
        let is_used = cx.shared.servers.registry.is_used();
        if self.idle() && !is_used {
            return self.servers.shut_down(cx);
        }
        let mut next = cx.now + if is_used { POLL_INTERVAL } else { RETRY_BACKOFF };
        if cx.shared.servers.topics.contains(DEFAULT_TOPIC) {
            self.run(cx);
            let next_draw = if let Phase::Traffic { next_at } = self.phase { Some(next_at) } else { None };
            let requests = self.scheduled.iter().map(|(at, ..)| *at).chain(next_draw);
            next = requests.chain([self.servers.next_step()]).fold(next, u64::min);
        }
        cx.wake = Some(next);
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        self.servers.receive(input);
        self.wake(cx);
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program has no Kafka client that could complete {call:?}")
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.servers.on_client_killed();
        self.config()
    }

    fn drain(&mut self) {
        if matches!(self.phase, Phase::Traffic { .. }) {
            self.phase = Phase::Draining;
        }
    }

    fn idle(&self) -> bool {
        matches!(self.phase, Phase::Finished)
    }

    fn waiting_for(&self) -> String {
        let scheduled = self.scheduled.iter().map(|(_, server, request)| (*server, *request));
        match self.pending.values().map(|sent| (sent.server, sent.request)).chain(scheduled).next() {
            Some((server, request)) => format!("registry {} to complete {request}", server + 1),
            None => format!("the creation of {DEFAULT_TOPIC}"),
        }
    }
}
