//! One attempt of a persistent query's task, and its interface to the host.
//!
//! The attempt reads the configs of its topics, restores its store, and then runs the query. Each step is one batch
//! whose last record has the source offset, so the runtime commits whole steps. Only committed steps reach the store.

mod admin;
mod chain;
mod commits;
mod failure;
mod local;
mod log;
mod records;
mod restore;
mod running;

use std::sync::Arc;

use tidelog_client as client;
use tidelog_client::link::Link;
use tidelog_protocol::rng::mix;
use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_schemas::client::{Request, Response};
use tidelog_spi::{Class, FromConnector, Outbox, ToConnector};
use tidelog_sql::catalog::Catalog;
use tidelog_sql::engine::{QueryError, Settings};
use tidelog_sql::plan::StoredError;

use self::admin::Admin;
use self::chain::Chain;
use self::failure::Failure;
pub(crate) use self::failure::GAP_HINT;
use self::local::Checkpoint;
pub use self::local::LocalStore;
use self::log::Log;
use self::restore::{Restore, Restored};
use self::running::{Opening, Running};
use crate::class::{QueryConnector, QuerySpec};
use crate::committed::Committed;
use crate::feed::feed_config;
use crate::log_writer::LogSettings;
use crate::schemas::Schemas;
use crate::status::Report;

/// How often the task checks its disk, and reports its status if that has changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An event that the host passes to a task.
#[derive(Debug)]
pub enum Input {
    /// [`Output::wake_at`] has been reached. Early and extra wake-ups are harmless.
    Wake,
    /// A message from the Connect runtime.
    Runtime(ToConnector),
    /// An event on one of the task's connections.
    Net(client::Input),
    /// The response to [`Output::registry`], or the reason that there is none.
    Registry(Result<Response, String>),
}

/// The work for the host after a step.
#[derive(Debug, Default)]
pub struct Output {
    /// The network effects, in order.
    pub net: Vec<client::Effect>,
    /// The messages to the Connect runtime, in order.
    pub messages: Vec<FromConnector>,
    /// A request for the schema registry.
    pub registry: Option<Request>,
    /// When to pass [`Input::Wake`], which may be at once. Replaces the time of the previous step.
    pub wake_at: Option<Instant>,
}

enum Phase {
    Unopened,
    Describing(Committed),
    Restoring(Opening, Box<Restore>),
    Running(Box<Running>),
    Ended,
}

/// One attempt of a persistent query's task.
pub struct QueryTask {
    spec: QuerySpec,
    client: client::Config,
    /// The number of links so far.
    links: u64,
    has_registry: bool,
    settings: Settings,
    outbox: Outbox,
    admin: Admin,
    log: Option<Log>,
    chain: Chain,
    phase: Phase,
    check_at: Instant,
    /// Why the store must not grow.
    shortage: Option<String>,
    reported: Report,
}

impl QueryTask {
    /// Creates an attempt. `worker` is the configuration of the client with which the runtime produces its records.
    /// `settings` has the size of the cache, and a seed that is new for each attempt.
    pub fn new(
        connector: &QueryConnector,
        worker: &client::Config,
        has_registry: bool,
        settings: Settings,
    ) -> Result<Self, StoredError> {
        let spec = QuerySpec::read(&connector.settings)?;
        let client = client::Config { seed: settings.seed, ..feed_config(worker) };
        let admin = Admin::new(Link::new(0, client.clone()), &spec);
        Ok(Self {
            chain: Chain::alone(&spec.query),
            spec,
            client,
            links: 0,
            has_registry,
            settings,
            outbox: Outbox::default(),
            admin,
            log: None,
            phase: Phase::Unopened,
            check_at: Instant(0),
            shortage: None,
            reported: Report::default(),
        })
    }

    /// Makes the task also write its error records to a processing log. Call it before the first step.
    pub fn set_processing_log(&mut self, settings: LogSettings) {
        self.log = Some(Log::new(self.new_link(), settings));
    }

    /// Passes on the current catalog, which shows the queries that write the task's inputs or read its output. Without
    /// one, a join or a window does not wait for other queries.
    pub fn set_catalog(&mut self, catalog: Arc<Catalog>) {
        self.chain = Chain::new(&self.spec, &catalog);
        self.admin.readers = self.chain.readers;
        if let Some(log) = &mut self.log {
            log.catalog = catalog;
        }
    }

    /// Processes one input, and at most a few thousand records. Every call must get the same store. After
    /// [`FromConnector::Closed`] or [`FromConnector::Failed`], the task does nothing.
    pub fn step(&mut self, now: Now, input: Input, store: &mut dyn LocalStore) -> Output {
        let mut out = Output::default();
        if matches!(self.phase, Phase::Ended) {
            return out;
        }
        if let Err(failure) = self.handle(now, input, &mut out).and_then(|()| self.advance(now, store, &mut out)) {
            let (class, why) = match failure {
                Failure::Query(class, why) => (class, why),
                Failure::Store(error) => match store.clear() {
                    Ok(()) => (Class::Retriable, format!("{error}; it will be restored from the changelog")),
                    Err(error) => (Class::Retriable, error.to_string()),
                },
            };
            // The runtime first delivers the steps that it has, which never ends if their topic is gone.
            out.messages
                .push(FromConnector::Progress(Report { problem: Some(why.clone()), ..Report::default() }.encode()));
            out.messages.push(FromConnector::Failed { class, why });
            self.phase = Phase::Ended;
        }
        let phase = match &mut self.phase {
            Phase::Unopened | Phase::Ended => return out,
            Phase::Describing(_) => None,
            Phase::Restoring(_, restore) => restore.feed.deadline(),
            Phase::Running(running) => {
                out.registry = running.runner.schemas.take_request();
                running.deadline(now.mono)
            }
        };
        let log = self.log.as_ref().and_then(|log| log.link.deadline());
        out.wake_at = [phase, log, Some(self.check_at), self.admin.deadline(), self.admin.link.deadline()]
            .into_iter()
            .flatten()
            .min();
        out
    }

    fn links(&mut self) -> impl Iterator<Item = &mut Link> {
        let feed = match &mut self.phase {
            Phase::Restoring(_, restore) => Some(&mut restore.feed.link),
            Phase::Running(running) => Some(&mut running.runner.feed.link),
            Phase::Unopened | Phase::Describing(_) | Phase::Ended => None,
        };
        feed.into_iter().chain([&mut self.admin.link]).chain(self.log.as_mut().map(|log| &mut log.link))
    }

    fn new_link(&mut self) -> Link {
        self.links += 1;
        Link::new(self.links, client::Config { seed: mix(self.client.seed ^ self.links), ..self.client.clone() })
    }

    fn handle(&mut self, now: Now, input: Input, out: &mut Output) -> Result<(), Failure> {
        match (input, &mut self.phase) {
            (Input::Net(input), _) => {
                self.links().for_each(|link| link.on_net(now, &input, &mut |it| out.net.push(it)))
            }
            (Input::Registry(result), Phase::Running(running)) => running.runner.schemas.on_response(now.mono, result),
            (Input::Runtime(ToConnector::Produced { first, positions }), Phase::Running(running)) => {
                running.commits.on_produced(first, &positions);
            }
            (Input::Runtime(message), _) => {
                if let Some(offsets) = self.outbox.handle(vec![message], &mut out.messages) {
                    out.messages.push(FromConnector::Opened);
                    let committed = Committed::find(&offsets).map_err(|error| {
                        Failure::Query(Class::Config, format!("cannot read the query's source offset: {error}"))
                    })?;
                    self.phase = Phase::Describing(committed.unwrap_or_default());
                }
            }
            (Input::Wake | Input::Registry(_), _) => {}
        }
        Ok(())
    }

    fn advance(&mut self, now: Now, store: &mut dyn LocalStore, out: &mut Output) -> Result<(), Failure> {
        if matches!(self.phase, Phase::Unopened) {
            return Ok(());
        }
        let is_check_due = self.check_at <= now.mono;
        if is_check_due {
            self.check_at = now.mono + CHECK_INTERVAL;
            // The log's client may stay unused until the brokers that the task started with have left.
            self.log
                .iter_mut()
                .for_each(|log| log.link.client.set_bootstrap(&self.admin.link.client.known_addresses()));
            self.shortage = if self.spec.query.plan.is_stateful() { store.shortage() } else { None };
        }
        let mut again = true;
        while again {
            self.admin.drive(now.mono, &mut out.messages)?;
            again = self.drive(now, store, out)?;
            self.log.iter_mut().for_each(|log| log.drive(now, &mut out.messages));
            for link in self.links() {
                again |= link.flush(now, &mut |effect| out.net.push(effect));
            }
        }
        if is_check_due {
            self.report(now.mono, &mut out.messages);
        }
        let is_settled = !matches!(&self.phase, Phase::Running(running) if !running.commits.is_settled());
        if self.outbox.is_closing() && is_settled {
            self.outbox.close(&mut out.messages);
            self.phase = Phase::Ended;
        }
        Ok(())
    }

    /// Returns whether the phase has changed.
    fn drive(&mut self, now: Now, store: &mut dyn LocalStore, out: &mut Output) -> Result<bool, Failure> {
        match &mut self.phase {
            Phase::Describing(committed) => {
                let Some([output, changelog]) = self.admin.limits() else { return Ok(false) };
                let opening = Opening { committed: std::mem::take(committed), output, changelog };
                if self.spec.query.plan.is_stateful() {
                    self.restore(now, opening, store, out)?;
                } else {
                    let cluster_id = self.admin.cluster_id.clone();
                    let changelog = self.spec.binding.changelog;
                    let checkpoint = Checkpoint { cluster_id, changelog, offset: 0, time: 0 };
                    self.run(opening, checkpoint, store).map_err(|error| Failure::of(error, &self.spec))?;
                }
                Ok(true)
            }
            Phase::Restoring(opening, restore) => {
                let restored = restore.drive(now, store, self.shortage.is_some())?;
                let outcome = match restored.map_err(|error| Failure::of(error, &self.spec))? {
                    Restored::NotYet => return Ok(false),
                    Restored::Done(checkpoint) => Ok(checkpoint),
                    Restored::Unusable(reason) => Err(reason),
                };
                restore.feed.link.close(&mut |effect| out.net.push(effect));
                let is_from_start = restore.is_from_start;
                let opening = opening.clone();
                let reason = match outcome.map(|checkpoint| self.run(opening.clone(), checkpoint, store)) {
                    Ok(Ok(())) => return Ok(true),
                    Ok(Err(error)) if is_from_start => return Err(Failure::of(error, &self.spec)),
                    Err(reason) if is_from_start => return Err(Failure::Query(Class::Retriable, reason)),
                    Ok(Err(error)) => error.to_string(),
                    Err(reason) => reason,
                };
                out.messages.push(restoring_again(&reason));
                store.clear()?;
                self.restore(now, opening, store, out).map(|()| true)
            }
            Phase::Running(running) => {
                running.commits.on_committed(now.mono, self.outbox.committed());
                if let Some(progress) = running.commits.progress.take() {
                    self.admin.copy_positions(&self.spec, &progress);
                }
                // The writers have the same rights, so their groups would never advance.
                let alone = self.admin.is_denied.then(|| Chain::alone(&self.spec.query));
                running.set_chain(now.mono, alone.as_ref().unwrap_or(&self.chain));
                running.runner.engine.set_joined(self.chain.readers.has_join);
                let runtime = (&mut self.outbox, &mut out.messages);
                running
                    .drive(now, &self.spec, runtime, store, self.log.as_mut(), self.shortage.is_some())
                    .map(|()| false)
            }
            Phase::Unopened | Phase::Ended => Ok(false),
        }
    }

    fn restore(
        &mut self,
        now: Now,
        opening: Opening,
        store: &mut dyn LocalStore,
        out: &mut Output,
    ) -> Result<(), Failure> {
        let changelog = (self.spec.service.changelog_topic(&self.spec.query), self.spec.binding.changelog);
        let cluster_id = self.admin.cluster_id.clone();
        let tombstone_ms = opening.changelog.tombstone_ms;
        let (restore, reason) = Restore::new(now, self.new_link(), cluster_id, changelog, tombstone_ms, store)?;
        out.messages.extend(reason.as_deref().map(restoring_again));
        self.phase = Phase::Restoring(opening, Box::new(restore));
        Ok(())
    }

    fn run(&mut self, opening: Opening, checkpoint: Checkpoint, store: &mut dyn LocalStore) -> Result<(), QueryError> {
        let parts = (self.new_link(), Schemas::new(self.has_registry), self.settings.clone());
        self.phase = Phase::Running(Box::new(Running::open(&self.spec, opening, parts, checkpoint, store)?));
        Ok(())
    }

    fn report(&mut self, now: Instant, messages: &mut Vec<FromConnector>) {
        let mut report = match &self.phase {
            Phase::Running(running) => running.report(now),
            Phase::Restoring(_, restore) => {
                let left = restore.feed.lag().map(|lag| format!("restoring its state, with {lag} records to go"));
                Report { problem: restore.feed.obstacle(now).or(left), ..Report::default() }
            }
            Phase::Unopened | Phase::Describing(_) | Phase::Ended => Report::default(),
        };
        if let Some(shortage) = &self.shortage {
            report.is_paused = true;
            report.problem = Some(format!("paused, because {shortage}"));
        }
        if report != self.reported {
            if report.is_paused && !self.reported.is_paused {
                messages.extend(report.problem.clone().map(FromConnector::Warning));
            }
            messages.push(FromConnector::Progress(report.encode()));
            self.reported = report;
        }
    }
}

fn restoring_again(reason: &str) -> FromConnector {
    FromConnector::Note(format!("restoring its state from the start of the changelog, because {reason}"))
}
