//! Registries that share a topic must behave as one [`Model`]: each request takes effect at one moment between its
//! arrival and its response. Meanwhile writes race, readers lag, the topic is compacted, and registries restart.

mod reference;
mod topic;

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value as Json, json};
use tidelog_client as client;
use tidelog_protocol::kafka::{self, RequestBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant, Now, Timestamp};
use tidelog_registry::{Call, Effect, Input, NEW_MEMBERS_HEADER, Registry, Settings};
use tidelog_rest::service::{self, Response};
use tidelog_schemas::Level;

use reference::{CONTEXTS, LATEST, LEVEL, Model, Name, Reply, Request, SUBJECTS, Schema, Version};
use topic::Topic;

const REGISTRIES: usize = 3;
const PENDING_MAX: usize = 4;
const LEVELS: [Name; 7] =
    ["NONE", "BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE"];

/// Each route, with its weight and its options.
const ROUTES: [(usize, Name, Name); 20] = [
    (12, "POST /subjects/{s}/versions", "force"),
    (8, "DELETE /subjects/{s}/versions/{v}", ""),
    (5, "DELETE /subjects/{s}", ""),
    (6, "PUT /config/{s}", ""),
    (2, "DELETE /config/{s}", ""),
    (4, "PUT /mode/{s}", "force"),
    (3, "DELETE /mode/{s}", "recursive"),
    (1, "GET /config/{s}", "defaultToGlobal"),
    (1, "GET /mode/{s}", "defaultToGlobal"),
    (3, "POST /subjects/{s}", "deleted"),
    (4, "POST /compatibility/subjects/{s}/versions", ""),
    (2, "POST /compatibility/subjects/{s}/versions/{v}", ""),
    (2, "GET /schemas", "deleted latestOnly subjectPrefix=:*: offset=1 limit=2"),
    (3, "GET /schemas/ids/{i}", "subject={s} fetchMaxId"),
    (1, "GET /schemas/ids/{i}/subjects", "subject={s} deleted"),
    (1, "GET /schemas/ids/{i}/versions", "subject={s} deleted offset=1"),
    (2, "GET /subjects", "deleted deletedOnly subjectPrefix={s}"),
    (2, "GET /subjects/{s}/versions", "deleted deletedOnly limit=2"),
    (2, "GET /subjects/{s}/versions/{v}", "deleted"),
    (2, "GET /subjects/{s}/versions/{v}/referencedby", "deleted"),
];

fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    *rng.pick(items).expect("a choice")
}

/// Draws a request. Most requests name something that exists, so that few of them fail early.
fn draw(rng: &mut Rng, routes: &[(Name, Name)], model: &Model) -> Request {
    let mut known = Vec::from_iter(model.versions.iter().copied());
    known.extend(model.versions.iter().filter(|it| model.versions.iter().any(|other| other.refers_to(it))));
    let [target, source, referenced] = [(); 3].map(|()| {
        let subject = SUBJECTS[pick(rng, &[0, 1, 2, 2, 2, 3, 3])];
        let unknown = Version { subject, number: rng.between(1, 4) as i64, ..Version::default() };
        if known.is_empty() || rng.per_mille(200) { unknown } else { pick(rng, &known) }
    });
    let number = |rng: &mut Rng, of: Version| if rng.per_mille(250) { LATEST } else { of.number };
    let (route, options) = pick(rng, routes);
    let options = options.split_whitespace().filter(|_| rng.per_mille(350)).collect();
    let subject = target.subject;
    let Version { mut id, mut schema, .. } = pick(rng, &[target, source]);
    if schema.types == 0 || rng.per_mille(400) {
        let reference = rng.per_mille(400).then(|| (referenced.subject, number(rng, referenced)));
        schema = Schema { types: rng.between(1, 7), reference, group: rng.per_mille(150).then(|| rng.below(2)) };
        id = rng.between(1, 12) as i64;
    }
    let mut request =
        Request { route, options, subject, version: number(rng, target), id, schema, ..Request::default() };
    if route.starts_with("DELETE /subjects") && rng.per_mille(if target.is_deleted { 800 } else { 150 }) {
        request.options.push("permanent");
    } else if route == ROUTES[0].1 && rng.per_mille(if model.mode(subject) == "IMPORT" { 800 } else { 50 }) {
        request.options.push("id");
        if request.version != LATEST {
            request.options.push("version");
            request.version += pick(rng, &[0, 0, 1, 3]);
        }
    } else if route.contains("/config") || route.contains("/mode") {
        let is_mode = route.contains("/mode");
        let mut scopes = [[subject; 3], CONTEXTS].concat();
        scopes.extend(model.settings.keys().filter(|key| (key.1 == "mode") == is_mode).map(|key| key.0));
        request.subject = pick(rng, &scopes);
        let (name, values) = match rng.below(12) {
            _ if is_mode => ("mode", "READWRITE READWRITE READONLY READONLY_OVERRIDE IMPORT IMPORT IMPORT"),
            0 if SUBJECTS.contains(&request.subject) => ("alias", "a ab"),
            1 | 2 => ("compatibilityGroup", "group"),
            _ => (LEVEL, pick(rng, &LEVELS)),
        };
        request.setting = (name, rng.per_mille(900).then(|| pick(rng, &Vec::from_iter(values.split(' ')))));
    }
    request
}

/// Returns the first line and the body of a request.
fn to_http(request: &Request) -> (String, Json) {
    let mut body = request.schema.to_json();
    let mut line = format!("{}?", request.route);
    for option in &request.options {
        match *option {
            "id" => body["id"] = request.id.into(),
            "version" => body["version"] = request.version.into(),
            _ => line += &format!("{option}{}&", if option.contains('=') { "" } else { "=true" }),
        }
    }
    let version = if request.version == LATEST { "latest".to_owned() } else { request.version.to_string() };
    let line = line.replace("{s}", request.subject).replace("{v}", &version).replace("{i}", &request.id.to_string());
    let (name, value) = request.setting;
    match &request.route[..3] {
        "POS" => (line, body),
        "PUT" => (line, json!({ if name == LEVEL { "compatibility" } else { name }: value })),
        _ => (line, Json::Null),
    }
}

/// Drops what the model does not predict: the message of an error, and GUIDs.
fn to_reply(response: &Response) -> Reply {
    let mut body: Json = serde_json::from_str(&response.body).expect("the body is JSON");
    if let Some(code) = body["error_code"].as_u64() {
        assert_eq!(u64::from(response.status), if code < 1_000 { code } else { code / 100 });
        return Err(code);
    }
    assert_eq!(response.status, 200);
    let objects = if let Json::Array(items) = &mut body { items } else { std::slice::from_mut(&mut body) };
    objects.iter_mut().filter_map(Json::as_object_mut).for_each(|it| _ = it.remove("guid"));
    Ok(body)
}

/// A message on a connection. The response takes the place of its request, which keeps the order.
enum Message {
    ToBroker(Box<kafka::Request>, Instant),
    ToRegistry(client::Input),
}

struct Process {
    registry: Registry,
    wake_at: Option<Instant>,
    /// Whether its Fetch requests are held back until nothing else can happen and a request waits for them.
    lags: bool,
}

struct Cluster {
    rng: Rng,
    /// Each case has its own mix of routes and options, so that some cases go deep into one feature.
    routes: Vec<(Name, Name)>,
    now: Instant,
    topic: Topic,
    processes: BTreeMap<usize, Process>,
    /// The messages in flight, with their registry and connection.
    network: Vec<((usize, u64), Message)>,
    /// The requests without a response, with their registry. The id of a request is its index in `history`.
    pending: BTreeMap<u64, (usize, Request)>,
    /// The states that explain all responses so far, each with the replies to the pending requests that it includes.
    states: Vec<(Model, BTreeMap<u64, Reply>)>,
    history: Vec<String>,
    may_time_out: bool,
}

impl Cluster {
    /// Starts a registry. The pending requests of its predecessor have taken effect already, or never will.
    fn restart(&mut self, at: usize) {
        self.network.retain(|((registry, _), _)| *registry != at);
        for (id, _) in self.pending.clone().into_iter().filter(|(_, (registry, _))| *registry == at) {
            self.complete(id, &|_, _| true);
        }
        let config =
            client::Config { seed: self.rng.next_u64(), ..client::Config::new(vec![("broker".to_owned(), 9092)]) };
        let mut settings = Settings::new(config);
        settings.compatibility = Level::from_name(self.states[0].0.default_level).expect("a level");
        self.processes.insert(at, Process { registry: Registry::new(settings), wake_at: None, lags: false });
        self.step(at, Input::Wake);
    }

    fn send(&mut self, at: usize, request: Request) {
        if self.pending.len() == PENDING_MAX {
            self.settle();
        }
        let (line, body) = to_http(&request);
        let id = self.history.len() as u64;
        self.history.push(format!("{id}: registry {at} gets {line} {body}"));
        let (method, target) = line.split_once(' ').expect("a method");
        // The new members of a lookup by id name any one of the versions that have the id.
        let accepts_new_members = !target.contains("/ids/");
        let http = service::Request::new(method, target, body.to_string());
        let call = Call::parse(&http.with_header(NEW_MEMBERS_HEADER, accepts_new_members.to_string()));
        self.pending.insert(id, (at, request));
        self.step(at, Input::Request(id, call.expect("a valid request")));
    }

    /// Ends a request. Tries each order of the pending requests, and keeps the states in which the model's reply is
    /// accepted. That reply is `None` if the request has not taken effect.
    fn complete(&mut self, id: u64, accepts: &dyn Fn(&Model, Option<&Reply>) -> bool) {
        let mut open = std::mem::take(&mut self.states);
        let mut expected = Vec::new();
        while let Some((model, mut replies)) = open.pop() {
            for (other, (_, request)) in &self.pending {
                if !replies.contains_key(&id) && !replies.contains_key(other) {
                    let mut next = (model.clone(), replies.clone());
                    next.1.insert(*other, next.0.apply(request));
                    if !open.contains(&next) {
                        open.push(next);
                    }
                }
            }
            let reply = replies.remove(&id);
            let state = (model, replies);
            if accepts(&state.0, reply.as_ref()) && !self.states.contains(&state) {
                self.states.push(state);
            }
            expected.extend(reply);
        }
        assert!(!self.states.is_empty(), "{}\nthe model allows only {expected:?}", self.history.join("\n"));
        self.pending.remove(&id);
    }

    fn step(&mut self, at: usize, input: Input) {
        let mut effects = Vec::new();
        let now = Now { mono: self.now, wall: Timestamp(0) };
        self.processes.get_mut(&at).expect("it runs").registry.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::WakeAt(time) => self.processes.get_mut(&at).expect("it runs").wake_at = Some(time),
                Effect::Net(client::Effect::Connect { conn, .. }) => {
                    self.network.push(((at, conn), Message::ToRegistry(client::Input::Connected { conn })));
                }
                Effect::Net(client::Effect::Transmit { conn, bytes }) => {
                    let request = kafka::decode_request(Bytes::from(bytes.concat()).slice(4..)).expect("a request");
                    self.network.push(((at, conn), Message::ToBroker(Box::new(request), self.now)));
                }
                Effect::Net(client::Effect::Disconnect { conn }) => self.network.retain(|(on, _)| *on != (at, conn)),
                Effect::Respond(id, response) => {
                    self.history.push(format!("{id}: {}", response.body));
                    let reply = to_reply(&response);
                    let request = self.pending[&id].1.clone();
                    let has_timed_out = self.may_time_out && reply == Err(50002);
                    self.complete(id, &|model, expected| match has_timed_out {
                        true => expected.is_none() || response.body.contains("may still take effect"),
                        false => expected == Some(&reply) || model.may_remember(&request, &reply),
                    });
                }
                _ => {}
            }
        }
    }

    /// Delivers a random message. Returns false if none is ready.
    fn deliver(&mut self) -> bool {
        let is_ready = |index: &usize| {
            let (on, message) = &self.network[*index];
            if let Message::ToBroker(request, sent_at) = message
                && let RequestBody::Fetch(fetch) = &request.body
            {
                let has_waited = self.now.since(*sent_at).as_millis() >= fetch.max_wait_ms as u64;
                let has_records = fetch.topics[0].partitions[0].fetch_offset < self.topic.last_stable;
                return !self.processes[&on.0].lags && (has_waited || has_records);
            }
            self.network[..*index].iter().all(|(earlier, _)| earlier != on)
        };
        let ready = Vec::from_iter((0..self.network.len()).filter(is_ready));
        let Some(&index) = self.rng.pick(&ready) else { return false };
        match self.network.remove(index) {
            ((at, _), Message::ToRegistry(input)) => self.step(at, Input::Net(input)),
            ((at, conn), Message::ToBroker(request, _)) => {
                let body = self.topic.respond(&request, if self.rng.per_mille(200) { 2 } else { usize::MAX });
                let bytes = kafka::Response::to(&request.header, body).encode().concat().into();
                let is_lost = matches!(request.body, RequestBody::EndTxn(_)) && self.rng.per_mille(150);
                let input = if is_lost {
                    client::Input::Disconnected { conn }
                } else {
                    client::Input::Received { conn, bytes }
                };
                self.network.insert(index, ((at, conn), Message::ToRegistry(input)));
            }
        }
        true
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        for at in 0..REGISTRIES {
            if self.processes.get_mut(&at).and_then(|it| it.wake_at.take_if(|time| *time <= self.now)).is_some() {
                self.step(at, Input::Wake);
            }
        }
    }

    /// Runs until every request has its response.
    fn settle(&mut self) {
        let deadline = self.now + Duration::from_secs(20);
        for _ in 0..100_000 {
            if self.pending.is_empty() || self.now > deadline {
                break;
            }
            if !self.deliver() {
                self.pending.values().for_each(|(at, _)| self.processes.get_mut(at).expect("it runs").lags = false);
                self.pass(Duration::from_millis(10));
            }
        }
        assert!(self.pending.is_empty(), "{}\na request has no response", self.history.join("\n"));
    }

    fn run(&mut self, step: Step, seed: u64) {
        self.rng = Rng::stream(seed, &[]);
        let mut at = self.rng.below(REGISTRIES as u64) as usize;
        if !matches!(step, Step::Call | Step::Race) {
            self.history.push(format!("{step:?} (registry {at})"));
        } else if self.processes[&at].lags && self.rng.per_mille(800) {
            at = self.processes.iter().find(|(_, it)| !it.lags).map_or(at, |(other, _)| *other);
        }
        match step {
            Step::Call | Step::Race => {
                let mut request = draw(&mut self.rng, &self.routes, &self.states[0].0);
                // Requests to one registry share a write, and clients send the same request at the same time.
                if let Some((busy, last)) = self.pending.values().next_back() {
                    at = pick(&mut self.rng, &[at, *busy]);
                    request = if self.rng.per_mille(200) { last.clone() } else { request };
                }
                self.send(at, request);
                match step {
                    Step::Call => self.settle(),
                    _ => (0..self.rng.below(6).pow(2)).for_each(|_| _ = self.deliver()),
                }
            }
            Step::Lag => self.processes.get_mut(&at).expect("it runs").lags = true,
            Step::Restart => self.restart(at),
            Step::Compact => self.topic.compact(true),
            Step::Expire => {
                self.topic.fence();
                self.topic.compact(false);
                self.may_time_out = true;
                self.pass(Duration::from_secs(600));
                self.may_time_out = false;
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Sends a request, and waits for all responses.
    Call,
    /// Sends a request, and delivers only a few messages.
    Race,
    Lag,
    Restart,
    Compact,
    /// Stalls everything until the requests, the transaction and the tombstones have expired.
    Expire,
}

fn steps() -> impl Strategy<Value = Vec<(Step, u64)>> {
    use Step::*;
    let fault = prop::sample::select(&[Lag, Lag, Restart, Compact, Expire]);
    let step = prop_oneof![4 => Just(Call), 4 => Just(Race), 1 => fault];
    prop::collection::vec((step, any::<u64>()).no_shrink(), 0..200)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, max_shrink_iters: 300, ..ProptestConfig::default() })]

    #[test]
    fn registries_agree_with_the_model(seed in any::<u64>().no_shrink(), steps in steps()) {
        check(seed, &steps);
    }
}

fn check(seed: u64, steps: &[(Step, u64)]) {
    let mut rng = Rng::stream(seed, &[]);
    let model = Model::new(pick(&mut rng, &LEVELS));
    let weighted = |(weight, route, options)| vec![(route, options); weight * pick(&mut rng, &[0, 1, 1, 3])];
    let routes = ROUTES.into_iter().flat_map(weighted).chain([(ROUTES[0].1, ROUTES[0].2); 16]).collect();
    let mut cluster = Cluster {
        rng,
        routes,
        now: Instant(0),
        topic: Topic::default(),
        processes: BTreeMap::new(),
        network: Vec::new(),
        pending: BTreeMap::new(),
        states: vec![(model, BTreeMap::new())],
        history: Vec::new(),
        may_time_out: false,
    };
    (0..REGISTRIES).for_each(|at| cluster.restart(at));
    steps.iter().for_each(|(step, seed)| cluster.run(*step, *seed));
    // In the end each registry shows its whole state, and one of them has only the compacted topic to learn it from.
    cluster.settle();
    cluster.run(Step::Expire, 0);
    cluster.restart(0);
    let id = cluster.states[0].0.versions.last().map_or(0, |it| it.id);
    for at in 0..REGISTRIES {
        let scopes = SUBJECTS.into_iter().chain(CONTEXTS);
        let settings = scopes.flat_map(|scope| ["GET /config/{s}", "GET /mode/{s}"].map(|route| (route, scope)));
        for (route, subject) in settings.chain([("GET /schemas", ""), ("GET /schemas/ids/{i}", "")]) {
            cluster.send(
                at,
                Request {
                    route,
                    subject,
                    options: vec!["deleted", "subjectPrefix=:*:", "fetchMaxId"],
                    id,
                    ..Request::default()
                },
            );
            cluster.settle();
        }
    }
}
