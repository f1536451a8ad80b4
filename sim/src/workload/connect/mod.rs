//! A connect worker, with the machine that it runs on: somebody writes lines to a file there, or to another system, a source carries them into
//! a topic, and a sink from there to another file, or to a server. The worker, its tasks and its connectors are those of the real program; messages between them are late, the disk is full now and then,
//! and all end at any moment: killed, or with what was not durable.

mod disk;
mod server;
mod upstream;

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_core::client::{CallId, Config, Effect, Failure, Input, Outcome};
use tidelog_core::connect::builtin::{Builtin, Connector, ConnectorIo, File, HttpClient, Next};
use tidelog_core::connect::{
    ConnectorConfig, FromTask, ProviderValues, Providers, RestRequest, Settings, State, TargetState, Task, TaskEffect,
    TaskId, TaskInput, ToTask, Worker as Machine, WorkerConfig, WorkerEffect, WorkerInput,
};
use tidelog_core::rng::Rng;
use tidelog_core::time::Duration;
use tidelog_spi::contract::ToConnector;

use crate::scenario::ConnectSpec;
use crate::workload::program::{Program, WorkloadContext, another_life};
use disk::Disk;
use server::Server;
use upstream::{Lines, System};

/// Connections of one task in one life of the worker are so far apart from those of others.
const TASKS_APART: u64 = 1 << 40;
/// The most tasks that a worker starts in its life here.
const TASKS_MAX: u64 = 1_000;
/// The place of the worker's own client among those of its tasks.
const OWN: u64 = TASKS_MAX - 1;
/// A message between threads takes up to so long, and a write that is made durable, in microseconds.
const MESSAGE: u64 = 3_000;
const SAVE: u64 = 40_000;
/// What a connector said before it was killed is up to so late.
const LAST_WORDS: u64 = 4_000_000;
/// Tasks that do so much in a second wait for something that time does not bring.
const BUSY: u64 = 50_000;

/// What a connector has to do with.
struct Around<'a>(&'a mut Disk, &'a mut Server);

impl ConnectorIo for Around<'_> {
    fn file(&mut self) -> &mut dyn File {
        self.0
    }

    fn web(&mut self) -> &mut dyn HttpClient {
        self.1
    }
}

/// What will happen in the worker's process.
#[derive(Debug)]
enum Event {
    Worker(WorkerInput),
    Task(usize, TaskInput),
    /// A connector does what it has to do.
    Connector(usize, u32),
    /// A write of positions is done.
    Saved(Vec<u8>, bool),
}

/// The moment of an event, and its number.
type Due = (u64, u64);

/// An attempt of a connector.
#[derive(Debug)]
enum Code {
    Real(Connector),
    Model(upstream::Reader),
}

#[derive(Debug)]
struct Running {
    id: TaskId,
    builtin: Builtin,
    task: Task,
    /// The attempt under way, its connector, and what that was told and has not heard.
    attempt: u32,
    connector: Option<Code>,
    told: Vec<ToConnector>,
    /// When the connector goes on by itself, unless it is told something before.
    goes_on: Option<Due>,
    /// What it says comes in its order.
    said_at: u64,
    /// When the last attempt failed.
    failed: Option<u64>,
    /// It was paused or resumed since that attempt began: the next one is wanted at once, however that one ends (seed 0xa80210).
    ordered: bool,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Worker {
    spec: ConnectSpec,
    replicas: u32,
    config: Config,
    rng: Rng,
    source: Disk,
    /// So much of what is read was confirmed, and is gone, if its system forgets.
    confirmed: usize,
    sink: Disk,
    /// Where another sink writes the dead letters of the first one.
    letters: Disk,
    server: Server,
    positions: Disk,
    machine: Option<Machine>,
    tasks: Vec<Running>,
    conns: Vec<u64>,
    due: BTreeMap<Due, Event>,
    events: u64,
    /// The last second in which a task had something to do, and how often that was.
    busy: (u64, u64),
    life: u64,
    /// When the worker begins, if it does not run, or ends, if it ends by itself.
    turns_at: Option<u64>,
    writes_at: u64,
    /// When somebody gives the worker an order.
    orders_at: u64,
    /// The question by which somebody reads the configuration of a connector, to write it back, and which connector.
    reads: Option<(u64, &'static str)>,
    /// The second half of a line that is being written.
    half: Vec<u8>,
    draining: bool,
    /// All has arrived, and the worker was told to stop; then it has.
    arrived: bool,
    halted: bool,
}

impl Worker {
    pub(super) fn new(spec: ConnectSpec, brokers: u32, mut config: Config, mut rng: Rng) -> Self {
        (config.idempotent, config.acks) = (true, -1);
        config.delivery_timeout = Duration::from_secs(1_000_000);
        Self {
            server: Server::new(spec.moods, Rng::stream(rng.next_u64(), &[])),
            spec,
            replicas: brokers.min(3),
            config,
            rng,
            source: Disk::default(),
            confirmed: 0,
            sink: Disk::default(),
            letters: Disk::default(),
            positions: Disk::default(),
            machine: None,
            tasks: Vec::new(),
            conns: Vec::new(),
            due: BTreeMap::new(),
            events: 0,
            busy: (0, 0),
            life: 0,
            turns_at: Some(0),
            writes_at: 0,
            orders_at: 0,
            reads: None,
            half: Vec::new(),
            draining: false,
            arrived: false,
            halted: false,
        }
    }

    /// What the source reads, if that is no file.
    fn system(&self) -> Option<System> {
        System::numbered(self.spec.upstream)
    }

    fn later(&mut self, at: u64, event: Event) {
        self.events += 1;
        self.due.insert((at, self.events), event);
    }

    /// Everything up to now.
    fn attend(&mut self, desk: &mut WorkloadContext<'_>) {
        if self.writes_at <= desk.now && !(self.draining && self.half.is_empty()) {
            self.write_lines(desk);
        }
        if self.turns_at.take_if(|at| *at <= desk.now).is_some() {
            if self.machine.is_some() {
                self.end(desk);
            } else if !self.halted {
                self.begin(desk);
            }
        }
        let orders = self.spec.orders > 0 && !self.draining;
        if orders && self.orders_at <= desk.now {
            self.orders_at = desk.now + self.rng.between(self.spec.orders / 4, self.spec.orders * 7 / 4);
            self.order(desk.now);
        }
        while let Some(first) = self.due.first_entry().filter(|first| first.key().0 <= desk.now) {
            match first.remove() {
                Event::Worker(input) => self.step_worker(input, desk),
                Event::Task(nth, input) => self.step_task(nth, input, desk),
                Event::Connector(nth, attempt) => self.step_connector(nth, attempt, desk),
                Event::Saved(bytes, anew) => self.saved(&bytes, anew, desk),
            }
        }
        let writes = (!self.draining || !self.half.is_empty()).then_some(self.writes_at);
        let next = self.due.first_key_value().map(|((at, _), _)| *at);
        let orders = orders.then_some(self.orders_at);
        desk.wake = writes.into_iter().chain(next).chain(self.turns_at).chain(orders).min();
    }

    /// Somebody gives the worker an order, whatever state its connectors are in.
    fn order(&mut self, now: u64) {
        let name = if self.rng.per_mille(500) { "source" } else { "sink" };
        let (method, what) = [
            ("PUT", "pause"),
            ("PUT", "resume"),
            ("PUT", "stop"),
            ("POST", "restart?includeTasks=true"),
            ("POST", "tasks/0/restart"),
            ("PATCH", "config"),
            ("GET", "offsets"),
            ("GET", "config"),
        ][self.rng.below(8) as usize];
        if (method, what) == ("GET", "config") {
            self.reads = Some((now, name));
        }
        let tasks = self.rng.between(1, 3);
        self.ask(now, method, &format!("/connectors/{name}/{what}"), &format!("{{\"tasks.max\": {tasks}}}"));
    }

    fn ask(&mut self, now: u64, method: &str, path: &str, body: &str) {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let request = RestRequest {
            method: method.to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
            body: Bytes::copy_from_slice(body.as_bytes()),
        };
        self.later(now, Event::Worker(WorkerInput::Ask { id: now, request, found: ProviderValues::new() }));
    }

    /// Somebody writes to the file that the source reads; now and then only half a line at first.
    fn write_lines(&mut self, desk: &mut WorkloadContext<'_>) {
        let mut text = std::mem::take(&mut self.half);
        let count = if self.draining { 0 } else { self.rng.between(1, 5) };
        for _ in 0..count {
            let pad = if self.rng.per_mille(30) { self.rng.between(500, 5_000) } else { self.rng.between(0, 60) };
            let refused = self.spec.outlet != 0 && self.rng.per_mille(30);
            let (nth, mark) = (desk.recorder.rows().count(), if refused { "!" } else { "" });
            let line = format!("{nth}{mark}{}", ".".repeat(pad as usize));
            desk.recorder.rows().written(line.as_bytes(), refused);
            text.extend_from_slice(line.as_bytes());
            text.push(b'\n');
        }
        if self.rng.per_mille(200) {
            self.half = text.split_off(text.len() / 2);
        }
        self.source.bytes.extend(text);
        self.source.durable = self.source.bytes.len();
        self.writes_at = desk.now + self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2);
    }

    fn begin(&mut self, desk: &mut WorkloadContext<'_>) {
        let format = match self.spec.format {
            0 => "org.apache.kafka.connect.json.JsonConverter",
            1 => "org.apache.kafka.connect.json.JsonConverter\nvalue.converter.schemas.enable=false",
            _ => "org.apache.kafka.connect.storage.StringConverter",
        };
        let (flush, restart) = (self.spec.flush_ms, self.spec.restart_ms);
        let worker = format!(
            "offset.flush.interval.ms={flush}\ntidelog.restart.pause.max.ms={restart}\nvalue.converter={format}"
        );
        let settings = |text: &str| Settings::read(text).expect("settings");
        // Clocks of brokers may be hours behind.
        let new = format!(
            "replication.factor={}\ntopic.creation.default.message.timestamp.after.max.ms={}",
            self.replicas,
            i64::MAX
        );
        let partitions = self.spec.partitions;
        let source = format!(
            "file=in\ntopic=connect\ntopic.creation.default.partitions={partitions}\ntopic.creation.default.{new}"
        );
        let beats = upstream::HEARTBEATS;
        let drops = format!(
            "transforms=drop\ntransforms.drop.type=Filter\ntransforms.drop.predicate=beats\npredicates=beats\n\
             predicates.beats.type=TopicNameMatches\npredicates.beats.pattern={beats}"
        );
        let source = if self.system() == Some(System::Slot) { format!("{source}\n{drops}") } else { source };
        let sink = match self.spec.outlet {
            0 => "FileStreamSink\nfile=out",
            1 => "HttpSink\nhttp.url=http://server/\nbatching.enabled=true\nbatch.max.size=20\nretry.backoff.ms=100",
            _ => "ElasticsearchSink\nconnection.url=http://server\nkey.ignore=true\nbatch.size=20",
        };
        let secret = format!("http.authorization.type=static\nhttp.headers.authorization={}", server::SECRET);
        let errors = "errors.tolerance=all\nerrors.deadletterqueue.topic.name=letters";
        let errors = if self.spec.strict && !self.draining { "" } else { errors };
        let replicas = format!("errors.deadletterqueue.topic.replication.factor={}", self.replicas);
        let sink = match self.spec.outlet {
            0 => format!("{sink}\ntopics=connect"),
            1 => format!("{sink}\ntopics=connect\n{secret}\n{errors}\n{replicas}"),
            _ => format!("{sink}\ntopics=connect\n{errors}\n{replicas}"),
        };
        let source = format!("FileStreamSource\n{source}");
        let letters = (self.spec.outlet != 0).then(|| "FileStreamSink\nfile=letters\ntopics=letters".to_owned());
        let connectors = [("source", Some(source)), ("sink", Some(sink)), ("letters", letters)].into_iter();
        let connector = |(name, more): (&str, Option<String>)| {
            let text = format!("name={name}\nconnector.class={}", more?);
            let (config, _) = ConnectorConfig::read(&settings(&text), &Providers::default()).expect("a connector");
            Some((config, TargetState::Started))
        };
        let connectors: Vec<_> = connectors.filter_map(connector).collect();
        let (worker, _) = WorkerConfig::read(&settings(&worker)).expect("a worker");
        let client = another_life(&self.config, self.life);
        let machine =
            Machine::new(&worker, &connectors, &self.positions.bytes, &client, "simulated").expect("its own positions");
        self.machine = Some(machine);
        self.later(desk.now, Event::Worker(WorkerInput::Begin));
        if self.arrived {
            self.later(desk.now, Event::Worker(WorkerInput::Stop));
        }
        if self.spec.lives > 0 && !self.draining {
            self.turns_at = Some(desk.now + self.rng.between(self.spec.lives / 4, self.spec.lives * 7 / 4));
        }
    }

    /// The worker's process ends, where it stands.
    fn end(&mut self, desk: &mut WorkloadContext<'_>) {
        self.forget();
        desk.net_effects.extend(std::mem::take(&mut self.conns).into_iter().map(|conn| Effect::Disconnect { conn }));
        self.turns_at = Some(desk.now + self.rng.between(1_000, 1_000_000));
    }

    fn forget(&mut self) {
        let power = self.rng.per_mille(self.spec.power);
        let writing = self.due.values().find_map(|event| match event {
            Event::Saved(bytes, anew) => Some((bytes.clone(), *anew)),
            _ => None,
        });
        match writing {
            Some((bytes, true)) if self.rng.per_mille(500) => self.positions.bytes = bytes,
            Some((bytes, false)) => drop(self.positions.append(&bytes)),
            _ => {}
        }
        self.positions.end(power, &mut self.rng);
        self.sink.end(power, &mut self.rng);
        self.letters.end(power, &mut self.rng);
        self.due.clear();
        self.tasks.clear();
        (self.machine, self.life) = (None, self.life + 1);
    }

    fn step_worker(&mut self, input: WorkerInput, desk: &mut WorkloadContext<'_>) {
        let Some(machine) = &mut self.machine else { return };
        let mut effects = Vec::new();
        machine.step(desk.clocks, input, &mut effects);
        for effect in effects {
            match effect {
                WorkerEffect::WakeAt(at) => self.later(desk.when(at), Event::Worker(WorkerInput::Wake)),
                WorkerEffect::Start(spec) => self.tasks.push(Running {
                    id: spec.id.clone(),
                    builtin: spec.builtin.clone(),
                    task: Task::new(*spec),
                    attempt: 0,
                    connector: None,
                    told: Vec::new(),
                    goes_on: None,
                    said_at: 0,
                    failed: None,
                    ordered: false,
                }),
                WorkerEffect::Task(id, told) => {
                    let nth = self.tasks.iter().rposition(|task| task.id == id).expect("it was started");
                    self.later(desk.now, Event::Task(nth, TaskInput::Worker(told)));
                }
                WorkerEffect::Save { bytes, anew } => {
                    let at = desk.now + self.rng.between(1, SAVE);
                    self.later(at, Event::Saved(bytes, anew));
                }
                WorkerEffect::Net(effect) => self.transmit(OWN, effect, desk),
                WorkerEffect::Answer { id, answer } => {
                    if answer.body.as_ref().is_some_and(|body| server::tells(body.to_string().as_bytes())) {
                        desk.recorder.rows().secret_leaked("an answer of its worker");
                    }
                    let read = self.reads.take_if(|(asked, _)| *asked == id).zip(answer.body);
                    if let Some(((_, name), body)) = read {
                        self.ask(desk.now, "PUT", &format!("/connectors/{name}/config"), &body.to_string());
                    }
                }
                WorkerEffect::Note(note) | WorkerEffect::Warning(note) => {
                    if server::tells(note.as_bytes()) {
                        desk.recorder.rows().secret_leaked("the log of its worker");
                    }
                }
                WorkerEffect::Halt => self.halted = true,
            }
        }
    }

    fn saved(&mut self, bytes: &[u8], anew: bool, desk: &mut WorkloadContext<'_>) {
        self.positions.full = self.rng.per_mille(self.spec.full) && !self.draining;
        let done = if anew {
            self.positions.bytes = bytes.to_vec();
            Ok(())
        } else {
            // Here a part of it may stay.
            let part = if self.positions.full { &bytes[..bytes.len() / 2] } else { bytes };
            let full = std::mem::take(&mut self.positions.full);
            let done = self.positions.append(part).map_err(|(_, why)| why);
            if full { Err("the disk is full".to_owned()) } else { done }
        };
        if done.is_ok() {
            self.positions.durable = self.positions.bytes.len();
        }
        self.positions.writing = None;
        self.step_worker(WorkerInput::Saved(done), desk);
    }

    fn step_task(&mut self, nth: usize, input: TaskInput, desk: &mut WorkloadContext<'_>) {
        let second = desk.now / 1_000_000;
        self.busy = (second, if self.busy.0 == second { self.busy.1 + 1 } else { 0 });
        if self.busy.1 == BUSY {
            desk.recorder.rows().spins();
        }
        match &input {
            TaskInput::Connector { .. } => self.disk(nth).writing = None,
            TaskInput::Worker(ToTask::Pause | ToTask::Resume) => self.tasks[nth].ordered = true,
            _ => {}
        }
        let mut effects = Vec::new();
        self.tasks[nth].task.step(desk.clocks, input, &mut effects);
        for effect in effects {
            match effect {
                TaskEffect::WakeAt(at) => self.later(desk.when(at), Event::Task(nth, TaskInput::Wake)),
                TaskEffect::Worker(said) => self.tell_worker(nth, said, desk),
                TaskEffect::Launch { attempt } => {
                    let task = &mut self.tasks[nth];
                    // The first pause is a second, unless told otherwise, and up to a quarter shorter; its clock may run fast.
                    let least = self.spec.restart_ms.min(1_000) * 1_000 * 3 / 4 * 9 / 10;
                    if let (Some(failed), false) = (task.failed.take(), std::mem::take(&mut task.ordered)) {
                        desk.recorder.rows().began(desk.now - failed, least);
                    }
                    let system = System::numbered(self.spec.upstream).filter(|_| task.id.connector == "source");
                    let code = match system {
                        Some(system) => Code::Model(upstream::Reader::new(system)),
                        None => Code::Real(task.builtin.start()),
                    };
                    (task.attempt, task.connector, task.told) = (attempt, Some(code), Vec::new());
                }
                TaskEffect::Connector { attempt, message } => {
                    self.tasks[nth].told.push(message);
                    let at = desk.now + self.rng.between(1, MESSAGE);
                    self.later(at, Event::Connector(nth, attempt));
                }
                TaskEffect::Kill { .. } => {
                    self.tasks[nth].connector = None;
                    self.delay_last_words(nth, desk.now);
                }
                TaskEffect::Net(effect) => self.transmit(nth as u64, effect, desk),
            }
        }
    }

    /// What the client of a task wants done, or that of the worker itself.
    fn transmit(&mut self, nth: u64, effect: Effect, desk: &mut WorkloadContext<'_>) {
        let outer = TASKS_APART * (self.life * TASKS_MAX + nth);
        desk.net_effects.push(match effect {
            Effect::Connect { conn, host, port } => {
                self.conns.push(outer + conn);
                Effect::Connect { conn: outer + conn, host, port }
            }
            Effect::Transmit { conn, bytes } => {
                if bytes.iter().any(|part| server::tells(part)) {
                    desk.recorder.rows().secret_leaked("what brokers are sent");
                }
                Effect::Transmit { conn: outer + conn, bytes }
            }
            Effect::Disconnect { conn } => {
                self.conns.retain(|known| *known != outer + conn);
                Effect::Disconnect { conn: outer + conn }
            }
            Effect::WakeAt(_) | Effect::Completed { .. } => unreachable!("it keeps them to itself"),
        });
    }

    /// What a connector said before it was killed may be heard when another has its place.
    fn delay_last_words(&mut self, nth: usize, now: u64) {
        if !self.rng.per_mille(500) {
            return;
        }
        let is_word = |event: &Event| matches!(event, Event::Task(of, TaskInput::Connector { .. }) if *of == nth);
        let words: Vec<_> = self.due.iter().filter(|(_, event)| is_word(event)).map(|(at, _)| *at).collect();
        let at = now + self.rng.between(1, LAST_WORDS);
        for word in words {
            if let Some(event) = self.due.remove(&word) {
                self.later(at, event);
            }
        }
    }

    fn tell_worker(&mut self, nth: usize, said: FromTask, desk: &mut WorkloadContext<'_>) {
        if let FromTask::Is(State::Restarting { .. }) = &said {
            self.tasks[nth].failed = Some(desk.now);
        }
        let id = self.tasks[nth].id.clone();
        self.later(desk.now, Event::Worker(WorkerInput::Task(id, said)));
    }

    fn disk(&mut self, nth: usize) -> &mut Disk {
        match self.tasks[nth].id.connector.as_str() {
            "sink" => &mut self.sink,
            "letters" => &mut self.letters,
            _ => &mut self.source,
        }
    }

    fn step_connector(&mut self, nth: usize, attempt: u32, desk: &mut WorkloadContext<'_>) {
        // At last there is room.
        let full = self.rng.per_mille(self.spec.full) && !self.draining;
        let task = &mut self.tasks[nth];
        let Some(mut connector) = task.connector.take_if(|_| task.attempt == attempt) else { return };
        let (told, mut said) = (std::mem::take(&mut task.told), Vec::new());
        if self.draining {
            self.server.moods = 0;
        }
        let disk = match self.tasks[nth].id.connector.as_str() {
            "sink" => &mut self.sink,
            "letters" => &mut self.letters,
            _ => &mut self.source,
        };
        disk.full = full;
        let next = match &mut connector {
            Code::Real(connector) => connector.step(&mut Around(disk, &mut self.server), told, &mut said),
            Code::Model(reader) => {
                let ended = self.draining && self.half.is_empty();
                let mut lines = Lines { text: &disk.bytes, ended, gone: &mut self.confirmed };
                reader.step(&mut lines, told, &mut said)
            }
        };
        if !said.is_empty() {
            let at = (desk.now + self.rng.between(1, MESSAGE)).max(self.tasks[nth].said_at + 1);
            self.tasks[nth].said_at = at;
            self.later(at, Event::Task(nth, TaskInput::Connector { attempt, said }));
        }
        // A thread waits for one thing at a time.
        if let Some(before) = self.tasks[nth].goes_on.take() {
            self.due.remove(&before);
        }
        let at = match next {
            Next::Work => Some(desk.now + 1),
            Next::Look(pause) => Some(desk.now + pause.as_micros()),
            Next::Listen => None,
            Next::End => return,
        };
        if let Some(at) = at {
            self.later(at, Event::Connector(nth, attempt));
            self.tasks[nth].goes_on = Some((at, self.events));
        }
        self.tasks[nth].connector = Some(connector);
        self.look_at_the_end(desk);
    }

    /// What has come out.
    fn outlet(&self) -> Vec<u8> {
        if self.spec.outlet == 0 { self.sink.bytes.clone() } else { self.server.text() }
    }

    /// Once everything has arrived, the worker is told to stop.
    fn look_at_the_end(&mut self, desk: &mut WorkloadContext<'_>) {
        if !self.draining || self.arrived || !self.half.is_empty() {
            return;
        }
        if self.system().is_some_and(System::forgets) && self.confirmed < self.source.bytes.len() {
            return;
        }
        let there = self.outlet();
        let ordered = self.spec.partitions == 1;
        let rows = desk.recorder.rows();
        let all = |file: &[u8], refused| if ordered { rows.ends(file, refused) } else { rows.is_whole(file, refused) };
        if !self.server.owes && all(&there, false) && all(&self.letters.bytes, true) {
            self.arrived = true;
            rows.arrived(&there, ordered);
            rows.letters(&self.letters.bytes);
            self.later(desk.now, Event::Worker(WorkerInput::Stop));
        }
    }
}

impl Program for Worker {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        self.attend(desk);
    }

    fn on_network_input(&mut self, input: Input, desk: &mut WorkloadContext<'_>) {
        let (Input::Connected { conn } | Input::Received { conn, .. } | Input::Disconnected { conn }) = input else {
            unreachable!("its clients are woken and called by its tasks alone")
        };
        let (task, conn) = (conn / TASKS_APART, conn % TASKS_APART);
        if task / TASKS_MAX == self.life && self.machine.is_some() {
            let input = match input {
                Input::Received { bytes, .. } => Input::Received { conn, bytes },
                Input::Connected { .. } => Input::Connected { conn },
                _ => Input::Disconnected { conn },
            };
            match task % TASKS_MAX {
                OWN => self.step_worker(WorkerInput::Net(input), desk),
                nth => self.step_task(nth as usize, TaskInput::Net(input), desk),
            }
        }
        self.attend(desk);
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("the world has no client of it that could end {call:?}")
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.forget();
        self.conns.clear();
        self.turns_at = Some(0);
        self.config()
    }

    fn drain(&mut self) {
        self.draining = true;
        // Whoever paused or stopped something has it go on.
        for name in ["source", "sink"] {
            self.ask(0, "PUT", &format!("/connectors/{name}/resume"), "");
        }
        if self.spec.strict && self.spec.outlet != 0 {
            let letters = r#"{"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "letters"}"#;
            self.ask(0, "PATCH", "/connectors/sink/config", letters);
        }
        if self.machine.is_some() {
            self.turns_at = None;
        }
    }

    fn idle(&self) -> bool {
        self.draining && self.halted
    }

    fn waiting_for(&self) -> String {
        match self.arrived {
            true => "its connectors to stop".to_owned(),
            false => {
                format!("what comes out of connectors: {} bytes of {}", self.outlet().len(), self.source.bytes.len())
            }
        }
    }
}
