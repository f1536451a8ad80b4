//! The state machine: it lets requests wait for the topic, and writes their edits.
//!
//! A request first waits until the reader has reached the end of the topic. If it changes nothing, that is enough.
//! Otherwise it waits for the store, and is decided again on the state that the write is conditional on. All waiting
//! requests share one write.

use std::collections::VecDeque;

use tidelog_client::compacted::{Demand, End, Notice, Store, Table, TableError, Ticket, TopicSpec, Written};
use tidelog_client::link::Link;
use tidelog_client::{self as client, IsolationLevel};
use tidelog_protocol::mutants::Mutant;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_protocol::work_limits::WorkLimit;
use tidelog_rest::service::Response;
use tidelog_schemas::Level;

use crate::api::{self, Context, Decision};
use crate::call::Call;
use crate::jobs::{FinishedJob, Job, Jobs, Pending};
use crate::replay::Replay;
use crate::response::{code, has_code};
use crate::state::State;
use crate::work::{Tasks, Work};

/// The topic of Confluent's registry.
pub const DEFAULT_TOPIC: &str = "_schemas";
const PENDING_MAX: usize = 4_096;
/// How many bytes of schemas a write compares by itself. Concurrent registrations under one subject must each be
/// compared with the one before, and would otherwise need a write each.
const WRITE_WORK_BYTES_MAX: usize = 128 * 1024;
/// The size of the responses after which a step serves no further request, so that a burst of listings does not keep
/// the host from its sockets.
const STEP_RESPONSE_BYTES_MAX: usize = 256 * 1024;
const RESCUE: &str = "before you restart the registry, save the schemas in its memory with `tidelog schema copy`";

/// The settings of a registry.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The settings of its Kafka clients. The seed must differ for each start of each registry.
    pub client: client::Config,
    /// The topic, which is created if it is missing. The transactional id is `tidelog-registry-TOPIC`.
    pub topic: String,
    /// The replication factor for a new topic. `None` means 3, or the broker's default in a smaller cluster.
    pub replicas: Option<i16>,
    /// The compatibility level of the subjects for which the API has set none.
    pub compatibility: Level,
    /// How long a request may wait for the brokers.
    pub timeout: Duration,
    /// Whether the host calls [`Registry::take_job`]. Otherwise a step takes as long as the schemas that it parses.
    pub has_jobs: bool,
}

impl Settings {
    /// Returns the defaults.
    pub fn new(client: client::Config) -> Self {
        let topic = DEFAULT_TOPIC.to_owned();
        let timeout = Duration::from_secs(15);
        Self { client, topic, replicas: None, compatibility: Level::default(), timeout, has_jobs: false }
    }
}

/// An event for the registry.
#[derive(Debug)]
pub enum Input {
    /// The first input, and the one that is due at the time of the last [`Effect::WakeAt`].
    Wake,
    /// An event on a connection to a broker.
    Net(client::Input),
    /// A request, with a number that the host chooses.
    Request(u64, Call),
    /// The result of [`Job::run`].
    Finished(FinishedJob),
}

/// Work for the host.
#[derive(Debug)]
pub enum Effect {
    /// Replaces the time of the next [`Input::Wake`].
    WakeAt(Instant),
    /// An operation on a connection to a broker.
    Net(client::Effect),
    /// The response to a request.
    Respond(u64, Response),
    /// A line for the log.
    Note(String),
    /// A line for the log, about a problem.
    Warning(String),
}

impl From<Notice> for Effect {
    fn from(notice: Notice) -> Self {
        match notice {
            Notice::Created(topic) => Self::Note(format!("created topic {topic}")),
            Notice::Retrying(why) => Self::Warning(format!("{why}; the schema registry keeps trying")),
            Notice::ForeignRecord { topic, .. } => Self::Warning(format!("another service writes to {topic}")),
        }
    }
}

/// The values of a registry's metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// Whether it has read its topic to the end once.
    pub is_loaded: bool,
    /// Whether a problem with the topic keeps it from writing until it is restarted.
    pub is_read_only: bool,
    /// Whether that problem is that the topic was deleted or truncated, so that only its memory has the schemas.
    pub has_lost_topic: bool,
    /// The number of subjects, including the soft-deleted ones.
    pub subjects: usize,
    /// The number of ids.
    pub schemas: usize,
    /// The number of records whose key or value it could not parse.
    pub skipped_records: u64,
    /// The number of its writes that have committed.
    pub committed_writes: u64,
    /// The number of its writes that were aborted.
    pub aborted_writes: u64,
}

/// A request whose response holds if the current write commits.
#[derive(Debug)]
struct Decided {
    request: Pending,
    response: Response,
    /// The positions of its records among the updates of the write.
    updates: std::ops::Range<usize>,
}

/// A schema registry. The [crate](crate) states its guarantees.
#[derive(Debug)]
pub struct Registry {
    settings: Settings,
    /// Identifies this process in the markers.
    writer: String,
    store: Store,
    replay: Replay,
    state: State,
    jobs: Jobs,
    /// The requests that wait for the reader, for the next write, and for the outcome of the current one.
    reading: VecDeque<(Pending, Ticket)>,
    queued: VecDeque<Pending>,
    writing: Vec<Decided>,
    /// The reason that the registry does not write any more, with the remedy.
    read_only: Option<String>,
    was_deleted: bool,
    /// The size of the responses to reads in the current step.
    response_bytes: usize,
    status: Status,
}

impl Registry {
    /// Creates a registry. Its connections have the ids of the [links](Link) 0 and 1.
    pub fn new(settings: Settings) -> Self {
        let topic = TopicSpec {
            name: settings.topic.clone(),
            setting: "kafkastore.topic".to_owned(),
            partitions: 1,
            replicas: settings.replicas,
            configs: vec![("cleanup.policy".to_owned(), "compact".to_owned())],
            writer_header: None,
        };
        // Deleting a subject rewrites all its versions in one write.
        let buffer_bytes = 1024 * 1024 * 1024;
        let config = client::Config { allow_auto_topic_creation: false, buffer_bytes, ..settings.client.clone() };
        let table = Table::new(topic, IsolationLevel::ReadCommitted, Link::new(0, config.clone())).listing_tombstones();
        let mut rng = Rng::stream(config.seed, &[]);
        Self {
            writer: format!("{:016x}", rng.next_u64()),
            store: Store::new(table, Link::new(1, config), format!("tidelog-registry-{}", settings.topic), rng),
            replay: Replay::new(settings.client.mutants),
            settings,
            state: State::default(),
            jobs: Jobs::default(),
            reading: VecDeque::new(),
            queued: VecDeque::new(),
            writing: Vec::new(),
            read_only: None,
            was_deleted: false,
            response_bytes: 0,
            status: Status::default(),
        }
    }

    /// Returns the values of the metrics.
    pub fn status(&self) -> Status {
        let (subjects, schemas) = self.state.counts();
        let is_read_only = self.read_only.is_some();
        let table = &self.store.table;
        let has_lost_topic =
            table.is_deleted() || matches!(table.error(), Some(TableError::Recreated | TableError::Truncated));
        Status { subjects, schemas, is_read_only, has_lost_topic, skipped_records: self.replay.skipped, ..self.status }
    }

    /// Handles an input, and appends the effects.
    pub fn step(&mut self, now: Now, input: Input, out: &mut Vec<Effect>) {
        self.response_bytes = 0;
        match input {
            Input::Wake => {}
            Input::Net(event) => {
                self.store.table.link.on_net(now, &event, &mut |effect| out.push(Effect::Net(effect)));
                self.store.link.on_net(now, &event, &mut |effect| out.push(Effect::Net(effect)));
            }
            Input::Request(id, call) => {
                let deadline = now.mono + self.settings.timeout;
                let request = Pending { id, call, deadline, work: Work::default(), is_current: false };
                if let Some(response) = self.admit(request) {
                    return out.push(Effect::Respond(id, response));
                }
            }
            Input::Finished(job) => match self.jobs.finish(now.mono, job) {
                Some(request) if request.is_current => self.serve(request, out),
                Some(request @ Pending { id, .. }) => {
                    out.extend(self.admit(request).map(|response| Effect::Respond(id, response)))
                }
                None => {}
            },
        }
        loop {
            self.advance(now.mono, out);
            let mut net = |effect| out.push(Effect::Net(effect));
            if !(self.store.table.link.flush(now, &mut net) | self.store.link.flush(now, &mut net)) {
                break;
            }
        }
        let next = if self.response_bytes < STEP_RESPONSE_BYTES_MAX { self.deadline() } else { Some(now.mono) };
        out.extend(next.map(Effect::WakeAt));
    }

    /// Returns a computation to run on another thread. Call it after each step until it returns `None`. Only a few jobs
    /// are out at a time.
    pub fn take_job(&mut self, now: Now) -> Option<Job> {
        self.jobs.start(now.mono)
    }

    /// Returns the decision on a request, or the tasks that the host must run first because they exceed `budget`.
    fn decide(&mut self, Pending { call, work, .. }: &mut Pending, budget: &mut usize) -> Result<Decision, Tasks> {
        let default_level = self.settings.compatibility;
        loop {
            let decision = api::decide(&mut Context { state: &self.state, work, default_level }, call);
            match work.take_tasks() {
                None => return Ok(decision),
                Some(tasks) if self.settings.has_jobs && tasks.bytes >= *budget => return Err(tasks),
                Some(tasks) => {
                    *budget = budget.saturating_sub(tasks.bytes);
                    tasks.run(&mut self.jobs.parser);
                }
            }
        }
    }

    /// Returns the response to a request that needs no broker, or else lets the request wait.
    fn admit(&mut self, mut request: Pending) -> Option<Response> {
        let accepts_miss = self.settings.client.mutants.planted(Mutant::RegistryMissNotCaughtUp);
        let call = &request.call;
        if call.is_lookup_by_id() && (accepts_miss || self.status.is_loaded && api::has_exact_match(&self.state, call))
        {
            match self.decide(&mut request, &mut 0) {
                Ok(Decision { response, .. }) if response.status == 200 || accepts_miss => return Some(response),
                Ok(_) => {}
                Err(tasks) => {
                    self.jobs.add(request, tasks);
                    return None;
                }
            }
        }
        if self.reading.len() + self.queued.len() + self.jobs.waiting().count() >= PENDING_MAX {
            return Some(Response::error(503, "Too many requests are waiting: try again."));
        }
        request.is_current = true;
        self.reading.push_back((request, self.store.table.read_to(End::Stable)));
        None
    }

    fn advance(&mut self, now: Instant, out: &mut Vec<Effect>) {
        self.store.read(now, out);
        self.replay.follow(&mut self.store.table, &mut self.state);
        self.report_changes(out);
        if let Some(written) = self.store.drive(now, &|_, offset| self.replay.has_marker(&self.writer, offset), out) {
            self.finish_write(&written, out);
        }
        let is_stopped = self.is_stopped();
        while self.response_bytes < STEP_RESPONSE_BYTES_MAX
            && self.reading.front().is_some_and(|(_, ticket)| is_stopped || self.store.table.has_reached(*ticket))
        {
            let (request, _) = self.reading.pop_front().expect("the queue is not empty");
            self.serve(request, out);
        }
        if self.read_only.is_some() {
            std::mem::take(&mut self.queued).into_iter().for_each(|request| self.serve(request, out));
        }
        self.expire(now, out);
        if self.store.is_deciding() {
            self.start_write(now, out);
        }
        self.store.begin(now, if self.queued.is_empty() { Demand::None } else { Demand::Urgent });
        // A write may have requested the end of the topic. Otherwise that lookup would wait for the next input.
        self.store.read(now, out);
    }

    /// Returns whether the table cannot follow the topic.
    fn is_stopped(&self) -> bool {
        self.store.table.error().is_some() || self.store.table.is_deleted()
    }

    fn report_changes(&mut self, out: &mut Vec<Effect>) {
        let topic = &self.settings.topic;
        if !self.status.is_loaded && self.store.table.is_loaded() {
            self.status.is_loaded = true;
            out.push(Effect::Note(format!(
                "the schema registry has read {} schemas from {topic}",
                self.state.counts().1
            )));
        }
        let is_deleted = self.store.table.is_deleted();
        if std::mem::replace(&mut self.was_deleted, is_deleted) != is_deleted {
            self.read_only = None;
        }
        if self.read_only.is_some() {
            return;
        }
        let why = if let Some(error) = self.store.table.error() {
            format!("topic {topic} {error}: {}", remedy(error, topic))
        } else if is_deleted {
            format!("topic {topic} was deleted: {RESCUE}")
        } else if self.replay.has_redpanda_keys {
            format!("topic {topic} was written by Redpanda's registry: use `tidelog schema copy` and a new topic")
        } else if let Some(offset) = self.replay.foreign_offset {
            format!(
                "another program has written to topic {topic} at offset {offset}: stop it, and restart this registry"
            )
        } else {
            return;
        };
        out.push(Effect::Warning(format!("the schema registry is read-only, because {why}")));
        self.read_only = Some(why);
    }

    /// Responds to a request, or queues it for a write. The state is current, unless the table has stopped.
    fn serve(&mut self, mut request: Pending, out: &mut Vec<Effect>) {
        let Decision { response, edits } = match self.decide(&mut request, &mut 0) {
            Ok(decision) => decision,
            Err(tasks) => return self.jobs.add(request, tasks),
        };
        // `tidelog schema copy` rescues the state in memory, and must learn which subjects have no settings.
        let is_unset = || has_code(&response, code::CONFIG_NOT_FOUND) || has_code(&response, code::MODE_NOT_FOUND);
        let is_missing = || response.status == 404 && !is_unset();
        let is_unsure = self.is_stopped() && (is_missing() || !self.status.is_loaded);
        match &self.read_only {
            Some(why) if is_unsure || !edits.is_empty() => {
                let message = format!("The schema registry cannot use its topic, because {why}.");
                out.push(Effect::Respond(request.id, Response::error(code::STORE_ERROR, message)));
            }
            _ if edits.is_empty() => {
                self.response_bytes += response.body.len();
                out.push(Effect::Respond(request.id, response));
            }
            _ => self.queued.push_back(request),
        }
    }

    /// Decides the queued requests in order, each on the state that the earlier ones leave. Then restores the state.
    fn start_write(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let highest_ids = self.state.highest_ids.clone();
        if let Some(cluster) = self.state.restored {
            self.state.highest_ids.skip(cluster);
        }
        let mut updates = self.replay.cleanup(&self.store.table);
        let mut undo = Vec::new();
        let mut bytes = 0;
        let mut budget = WRITE_WORK_BYTES_MAX;
        while !self.store.link.client.config().limits.is_reached(WorkLimit::RegistryWriteBytes, bytes)
            && let Some(mut request) = self.queued.pop_front()
        {
            let Decision { response, edits } = match self.decide(&mut request, &mut budget) {
                Ok(decision) => decision,
                Err(tasks) => {
                    self.jobs.add(request, tasks);
                    continue;
                }
            };
            if edits.is_empty() && undo.is_empty() {
                out.push(Effect::Respond(request.id, response));
                continue;
            }
            let first = updates.len();
            for edit in edits {
                updates.extend(self.replay.updates(&edit, &self.store.table));
                let (key, record) = edit;
                undo.push((self.state.set(&key, record), key));
            }
            bytes += updates[first..].iter().flat_map(|(_, value)| value).map(|value| value.len()).sum::<usize>();
            self.writing.push(Decided { request, response, updates: first..updates.len() });
        }
        if undo.is_empty() {
            return self.store.cancel(now);
        }
        let marker = self.replay.next_marker(&self.writer, self.store.table.position(), updates.len(), &self.state);
        for (record, key) in undo.into_iter().rev() {
            self.state.set(&key, record);
        }
        self.state.highest_ids = highest_ids;
        self.store.write(marker, updates);
    }

    fn finish_write(&mut self, written: &Written, out: &mut Vec<Effect>) {
        let decided = std::mem::take(&mut self.writing);
        if *written == Written::Committed {
            self.status.committed_writes += 1;
            return out.extend(decided.into_iter().map(|it| Effect::Respond(it.request.id, it.response)));
        }
        self.status.aborted_writes += 1;
        for Decided { request, updates, .. } in decided.into_iter().rev() {
            match written {
                Written::Rejected(index, why) if updates.contains(index) => {
                    let hint = format!("raise max.message.bytes of topic {}, or use references", self.settings.topic);
                    let message = format!("Schema is too large for the brokers ({why}): {hint}.");
                    out.push(Effect::Respond(request.id, Response::error(code::TOO_LARGE, message)));
                }
                _ => self.queued.push_front(request),
            }
        }
    }

    fn expire(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let mut is_kept = |request: &Pending, what: &str, why: Option<&str>| {
            if request.deadline <= now {
                let why = why.map_or_else(|| self.store.obstacle(), str::to_owned);
                let message = format!("The request timed out, and {what}: {why}.");
                out.push(Effect::Respond(request.id, Response::error(code::TIMEOUT, message)));
            }
            request.deadline > now
        };
        self.reading.retain(|(request, _)| is_kept(request, "changed nothing", None));
        self.queued.retain(|request| is_kept(request, "changed nothing", None));
        self.writing.retain(|decided| is_kept(&decided.request, "may still take effect", None));
        self.jobs
            .retain_waiting(|request| is_kept(request, "changed nothing", Some("other schemas are being checked")));
    }

    fn deadline(&self) -> Option<Instant> {
        let Store { table, link, .. } = &self.store;
        let requests = self.reading.iter().map(|it| &it.0).chain(&self.queued).chain(self.jobs.waiting());
        let own = requests.chain(self.writing.iter().map(|it| &it.request)).map(|request| request.deadline);
        [self.store.deadline(), table.deadline(), table.link.deadline(), link.deadline()]
            .into_iter()
            .flatten()
            .chain(own)
            .min()
    }
}

fn remedy(error: &TableError, topic: &str) -> String {
    match error {
        TableError::NotCompacted(_) => format!(
            "retention would delete schemas, so run `tidelog topic alter {topic} --config cleanup.policy=compact` and \
             restart the registry"
        ),
        TableError::Recreated | TableError::Truncated => RESCUE.to_owned(),
        _ => "name another topic in kafkastore.topic".to_owned(),
    }
}
