//! Runs two REST proxies, through which two users produce and consume one topic.
//!
//! The proxies are the production code. Each user has a group of [consumers](consumer), and also sends requests to the
//! other user's instances. In a run with schema registries, the records are in Avro, and their schema keeps changing.
//!
//! When the response to a fetch is lost, either the proxy's host notices that, or the application crashes and leaves
//! its instance to expire. Neither may skip a record. An application that fetches again after a loss that the host has
//! not noticed does skip records, as the manual states, so the workload does not do that.

mod checker;
mod consumer;
mod server;

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;
use tidelog_proxy::{Input as ProxyInput, Proxy, Settings};
use tidelog_rest::service::Response;

use super::connect::cluster::connections::Owner;
use super::program::{Program, WorkloadContext, client_config};
use super::registry_exchange::RegistryCalls;
use super::servers::{Report, Servers};
use super::topic_creator::TopicCreator;
use crate::random::streams;
use crate::scenario::{ProxySpec, SECOND, Scenario};
use crate::workload::program::Tuning;
use checker::{Checker, Problem};
use consumer::Consumer;
pub(super) use server::USERS;
use server::{Output, Request};

pub(super) const CLIENT_ID: &str = "proxy";
pub(crate) const TOPIC: &str = "proxied";
const PARTITIONS: i32 = 2;
const PROXIES: usize = 2;
/// No further produce requests are sent while this many requests are pending.
const PENDING_MAX: usize = 16;
/// The longest time until an application gives up a request whose response is lost, in microseconds.
const LOSS_DELAY_MAX: u64 = 700_000;
/// The share of the lost responses, per thousand, after which the application crashes.
const CRASHES_PER_MILLE: u64 = 120;
/// The number of values after which the Avro schema changes.
const VALUES_PER_SCHEMA: u64 = 25;

/// Creates the client that hosts the proxies and their callers, and the one that creates their topic.
pub(super) fn programs(scenario: &Scenario, tuning: &Tuning) -> Vec<Box<dyn Program>> {
    let Some(spec) = scenario.variations.proxy else { return Vec::new() };
    let stream = |part| Rng::stream(scenario.seed, &[streams::PROXY, part]);
    let config = tuning.apply(client_config(scenario, CLIENT_ID, &mut stream(1)));
    let mut settings = Settings::new(config.clone());
    settings.instance_timeout = Duration::from_secs(2);
    settings.group.session = Duration::from_secs(2);
    settings.group.heartbeat = Duration::from_millis(300);
    settings.group.rebalance = Duration::from_secs(3);
    let format = if scenario.variations.registry.is_some() { "avro" } else { "json" };
    let host = Host {
        spec,
        format,
        logs_in: scenario.variations.logins.is_some(),
        faults_end: scenario.chaos,
        config,
        servers: Servers::new(settings, PROXIES, spec.faults, scenario.chaos, stream(2)),
        registry: RegistryCalls::default(),
        rng: stream(3),
        checker: Checker::default(),
        consumers: (10..).zip([0, 0, 1]).map(|(part, user)| Consumer::new(user, format, stream(part))).collect(),
        phase: Phase::Producing,
        next_produce_at: 0,
        last_value: 0,
        last_id: 0,
        pending: BTreeMap::new(),
        losses: Vec::new(),
    };
    let creator = client_config(scenario, "proxy-setup", &mut stream(4));
    vec![Box::new(host), TopicCreator::new(scenario, TOPIC, PARTITIONS, Vec::new()).into_workload(creator)]
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Producing,
    /// One more produce request must succeed.
    Draining,
    /// Both groups must get all acknowledged records.
    CatchingUp,
    Finished,
}

#[derive(Debug)]
enum Purpose {
    Produce(Vec<u64>),
    /// A request of the consumer with this index.
    Consume(usize),
    /// A request to another user's instance.
    Intrude,
}

#[derive(Debug)]
struct Pending {
    request: Request,
    purpose: Purpose,
    sent_at: u64,
}

/// A consumer's request whose response is lost.
#[derive(Debug)]
struct Loss {
    /// When the consumer gives up, which can be before the proxy responds.
    at: u64,
    id: u64,
    server: usize,
    consumer: usize,
}

#[derive(Debug)]
struct Host {
    spec: ProxySpec,
    format: &'static str,
    logs_in: bool,
    faults_end: u64,
    config: Config,
    servers: Servers<Proxy>,
    /// Tagged with the proxy and its id for the request.
    registry: RegistryCalls<(usize, u64)>,
    rng: Rng,
    checker: Checker,
    consumers: Vec<Consumer>,
    phase: Phase,
    next_produce_at: u64,
    last_value: u64,
    last_id: u64,
    pending: BTreeMap<u64, Pending>,
    losses: Vec<Loss>,
}

impl Host {
    fn send(&mut self, request: Request, purpose: Purpose, now: u64) {
        self.last_id += 1;
        let server = request.server;
        if !self.servers.send(server, request.input(self.last_id, self.format)) {
            return self.on_ended(&purpose, now);
        }
        match purpose {
            Purpose::Consume(consumer) if now < self.faults_end && self.rng.per_mille(self.spec.lost_responses) => {
                let at = now + self.rng.between(1, LOSS_DELAY_MAX);
                self.losses.push(Loss { at, id: self.last_id, server, consumer });
            }
            _ => _ = self.pending.insert(self.last_id, Pending { request, purpose, sent_at: now }),
        }
    }

    /// Lets a consumer send its next request, whether or not the last one has got a response.
    fn on_ended(&mut self, purpose: &Purpose, now: u64) {
        if let Purpose::Consume(consumer) = purpose {
            let longest = if self.phase == Phase::Producing { 2 * self.spec.pause } else { SECOND / 10 };
            self.consumers[*consumer].next_at = Some(now + self.rng.between(1, longest));
        }
    }

    fn produce(&mut self, now: u64) {
        let values: Vec<u64> = (1..=self.rng.between(1, 4)).map(|nth| self.last_value + nth).collect();
        self.last_value += values.len() as u64;
        let record = |n: &u64| {
            let partition = self.rng.below(PARTITIONS as u64 + 1);
            let mut record = json!({ "value": { "n": n } });
            if partition < PARTITIONS as u64 {
                record["partition"] = partition.into();
            }
            record
        };
        let mut body = json!({ "records": values.iter().map(record).collect::<Json>() });
        if self.format == "avro" {
            let doc = (self.last_value / VALUES_PER_SCHEMA).to_string();
            let fields = json!([{ "name": "n", "type": "long" }]);
            let schema = json!({ "type": "record", "name": "Value", "doc": doc, "fields": fields });
            body["value_schema"] = schema.to_string().into();
        }
        let user = usize::from(self.phase == Phase::Producing && self.rng.per_mille(250));
        let server = self.rng.below(PROXIES as u64) as usize;
        let request = Request { server, user, method: "POST", target: format!("/topics/{TOPIC}"), body };
        self.send(request, Purpose::Produce(values), now);
    }

    fn intrude(&mut self, now: u64) {
        let owner = self.rng.pick(&self.consumers).expect("there are consumers");
        let (method, path) =
            [("GET", "/records"), ("GET", "/subscription"), ("DELETE", "")][self.rng.below(3) as usize];
        let request = Request { user: 1 - owner.user, ..owner.instance_request(method, path, Json::Null) };
        self.send(request, Purpose::Intrude, now);
    }

    fn give_up(&mut self, Loss { id, server, consumer, .. }: Loss, cx: &mut WorkloadContext<'_>) {
        let mut text = format!("a response of {} is lost", Servers::<Proxy>::name(server));
        if self.rng.per_mille(CRASHES_PER_MILLE) {
            text.push_str(", and its caller crashes");
            self.consumers[consumer].restart();
        } else if self.consumers[consumer].is_fetching() {
            self.servers.send(server, ProxyInput::Undelivered(id));
        }
        cx.shared.servers.lines.push((Some("lost_response"), text));
        self.on_ended(&Purpose::Consume(consumer), cx.now);
    }

    fn send_due(&mut self, cx: &mut WorkloadContext<'_>) {
        let now = cx.now;
        for ((server, id), result) in self.registry.poll(&mut cx.shared.servers.registry) {
            self.servers.send(server, ProxyInput::Registry(id, result));
        }
        let losses: Vec<Loss> = self.losses.extract_if(.., |loss| loss.at <= now).collect();
        losses.into_iter().for_each(|loss| self.give_up(loss, cx));
        if self.next_produce_at <= now {
            self.next_produce_at = now + self.rng.between(1, 2 * self.spec.pause);
            if self.phase != Phase::CatchingUp && self.pending.len() < PENDING_MAX {
                self.produce(now);
            }
            if self.phase == Phase::Producing && self.rng.per_mille(200) {
                self.intrude(now);
            }
        }
        let is_written = self.phase == Phase::CatchingUp
            && !self.pending.values().any(|pending| matches!(pending.purpose, Purpose::Produce(_)));
        for index in 0..self.consumers.len() {
            let consumer = &mut self.consumers[index];
            if consumer.next_at.is_some_and(|at| at <= now)
                && let Some(request) =
                    consumer.next_request(is_written && self.checker.first_missing(consumer.user).is_none())
            {
                self.send(request, Purpose::Consume(index), now);
            }
        }
    }

    fn check(
        &mut self,
        Pending { request, purpose, sent_at }: &Pending,
        Response { status, body, .. }: &Response,
        cx: &mut WorkloadContext<'_>,
    ) -> Result<(), Problem> {
        let json: Json = serde_json::from_str(body).unwrap_or_default();
        let unexpected = |rule, expected: &str| {
            let observed = format!("responded to {} with status {status}: {body:.300}", request.describe());
            Err(Problem { rule, expected: expected.to_owned(), observed })
        };
        match purpose {
            Purpose::Intrude if json["error_code"] != 40403 => {
                return unexpected("proxy-wrong-user", "only its creator finds an instance");
            }
            _ if !matches!(status, 200 | 204 | 401 | 403 | 404 | 409 | 500) => {
                return unexpected("proxy-failed", "a valid request fails only with a temporary error");
            }
            Purpose::Produce(values) => {
                let count = self.checker.on_produced(values, *status, &json)?;
                if count > 0 && self.logs_in && request.user != 0 {
                    return unexpected("proxy-wrong-user", "a user without Write on the topic cannot produce");
                }
                cx.shared.count_work("proxy_record_produced", count);
                if self.phase == Phase::Draining && *status == 200 && *sent_at >= self.faults_end {
                    self.phase = Phase::CatchingUp;
                }
            }
            Purpose::Consume(index) => {
                let consumer = &mut self.consumers[*index];
                if let Some(records) = json.as_array() {
                    self.checker.on_fetched(consumer.user, records)?;
                    cx.shared.count_work("proxy_record_fetched", records.len() as u64);
                }
                consumer.on_response(*status, &json);
            }
            Purpose::Intrude => {}
        }
        Ok(())
    }

    fn on_response(&mut self, id: u64, response: &Response, cx: &mut WorkloadContext<'_>) {
        let Some(pending) = self.pending.remove(&id) else { return };
        let number = pending.request.server + 1;
        let request = pending.request.describe();
        let line = format!("proxy {number}: {request}: {} {:.300}", response.status, response.body);
        cx.shared.servers.lines.push((None, line));
        if let Err(Problem { rule, expected, observed }) = self.check(&pending, response, cx) {
            let details = Details::new(expected, format!("it {observed}"))
                .about([Subject::Topic(TOPIC.to_owned())])
                .fact(Fact::new(pending.sent_at, format!("Proxy {number} receives {request}")))
                .fact(cx.recorder.stamp().fact(format!("Proxy {number} responds with status {}", response.status)));
            cx.recorder.report(DetailedViolation::new(rule, format!("Proxy {number} {observed}."), details));
            self.phase = Phase::Finished;
        }
        self.on_ended(&pending.purpose, cx.now);
    }

    fn run(&mut self, cx: &mut WorkloadContext<'_>) {
        self.send_due(cx);
        for (server, report) in self.servers.run(cx) {
            match report {
                Report::Output(Output::Response(id, response)) => self.on_response(id, &response, cx),
                Report::Output(Output::Registry(id, request)) => {
                    self.registry.send((server, id), request, &mut cx.shared.servers.registry);
                }
                Report::Ended => {
                    self.registry.abandon(|(own, _)| *own == server);
                    for (id, pending) in std::mem::take(&mut self.pending) {
                        if pending.request.server == server {
                            self.on_ended(&pending.purpose, cx.now);
                        } else {
                            self.pending.insert(id, pending);
                        }
                    }
                }
            }
        }
        if self.consumers.iter().all(Consumer::is_finished) {
            self.phase = Phase::Finished;
        }
    }
}

impl Program for Host {
    fn label(&self) -> String {
        "REST proxies".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn user_of(&self, conn: u64) -> Option<&'static str> {
        let Owner::Task(login) = self.servers.owner_of(conn)? else { return None };
        Some(USERS[login as usize])
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        // If a broker was lost before it registered, the topics may be impossible to create.
        if cx.shared.has_few_replicas() {
            self.phase = Phase::Finished;
        }
        cx.shared.servers.registry.set_used(CLIENT_ID, true);
        if !self.idle() {
            if !cx.shared.servers.topics.contains(TOPIC) {
                cx.wake = Some(cx.now + SECOND / 10);
                return;
            }
            self.run(cx);
        }
        if self.idle() {
            cx.shared.servers.registry.set_used(CLIENT_ID, false);
            return self.servers.shut_down(cx);
        }
        let callers = self.consumers.iter().filter_map(|it| it.next_at).chain(self.losses.iter().map(|loss| loss.at));
        cx.wake = callers
            .chain(self.registry.next_poll(cx.now))
            .chain([self.next_produce_at, self.servers.next_step()])
            .min();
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
        if self.phase == Phase::Producing {
            self.phase = Phase::Draining;
        }
    }

    fn idle(&self) -> bool {
        self.phase == Phase::Finished
    }

    fn waiting_for(&self) -> String {
        let missing = (0..USERS.len()).find_map(|user| Some((USERS[user], self.checker.first_missing(user)?)));
        match (self.phase, missing, self.pending.values().next()) {
            (Phase::CatchingUp, Some((group, value)), _) => {
                format!("a proxy to return the value {value} to group {group}")
            }
            (Phase::CatchingUp, None, Some(oldest)) => format!("the response to {}", oldest.request.describe()),
            _ => format!("a proxy to produce to {TOPIC}"),
        }
    }
}
