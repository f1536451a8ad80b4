//! The part of a worker that runs all tasks itself, and stores their source offsets in a file.
//!
//! Tasks of a new configuration start only after all tasks of the old one have stopped, because both could read the
//! same data. A source also does not start while its connector's offsets are being saved: it would resume from offsets
//! that are not durable, and would mistake the save's acknowledgement for one of its own.

mod recovery;
mod stored;

use std::collections::BTreeSet;

use tidelog_config::providers::ProviderValues;

use crate::api::{RestRequest, WorkerEffect};
use crate::changed::Changed;
use crate::collections::CollectTree;
use crate::connectors::{Change, Connector, Connectors, TargetState, TaskReport};
use crate::delivery::Guarantee;
use crate::offset_admin::{OffsetAdmin, SourceChange, source_offsets_response};
use crate::offsets::OffsetWriter;
use crate::rest::{self, Reply, Tasks};
use crate::task::{ExactlyOnce, Ownership};
use crate::time::{Instant, Now};
use crate::{ConnectorConfig, SourceOffsets, TaskId, ToTask, client};
use recovery::{Purpose, Recovery};
use stored::StoredConnectors;

#[derive(Debug)]
pub(crate) struct Standalone {
    /// The `worker_id` in status responses.
    name: String,
    pub(crate) offset_writer: OffsetWriter,
    /// `None` if no source may deliver exactly once.
    recovery: Option<Recovery>,
    stored: StoredConnectors,
    pub(crate) changed: Changed,
    /// The connectors whose tasks start once their offsets are saved.
    awaiting_save: Vec<String>,
    is_stopping: bool,
}

struct LocalTasks<'a> {
    now: Instant,
    worker: &'a str,
    connectors: &'a Connectors,
    stored: &'a StoredConnectors,
}

impl Tasks for LocalTasks<'_> {
    fn worker(&self) -> &str {
        self.worker
    }

    fn report(&self, task: &TaskId) -> TaskReport {
        self.connectors.report(task, self.worker, self.now)
    }

    fn has_tasks(&self, connector: &str) -> bool {
        self.connectors.has_tasks(connector)
    }

    fn topics(&self, connector: &Connector) -> BTreeSet<String> {
        connector.activity.topics.iter().map(ToString::to_string).collect_set()
    }

    fn problem(&self, connector: &Connector) -> Option<String> {
        self.stored.problems.get(&connector.name).cloned()
    }
}

impl Standalone {
    /// Adds the connectors of the worker's files and the stored ones to `connectors`, and messages to `notes`.
    pub(crate) fn new(
        name: &str,
        mut offset_writer: OffsetWriter,
        (files, connectors): (&[(ConnectorConfig, TargetState)], &mut Connectors),
        notes: &mut Vec<String>,
    ) -> Self {
        let mut changed = Changed::default();
        changed.add_all();
        Self {
            name: name.to_owned(),
            stored: StoredConnectors::load(files, connectors, &mut offset_writer, notes),
            recovery: connectors.options().offsets_topic.as_deref().map(|it| Recovery::new(it, connectors.client())),
            offset_writer,
            changed,
            awaiting_save: Vec::new(),
            is_stopping: false,
        }
    }

    pub(crate) fn begin(&mut self, connectors: &mut Connectors, out: &mut Vec<WorkerEffect>) {
        self.stored.begin(connectors, out);
    }

    /// Starts the stored connectors, whose references the host has looked up.
    pub(crate) fn on_looked_up(
        &mut self,
        values: ProviderValues,
        connectors: &mut Connectors,
        out: &mut Vec<WorkerEffect>,
    ) {
        connectors.set_values(values);
        self.stored.parse_all(connectors, out);
        self.changed.add_all();
    }

    pub(crate) fn tasks<'a>(&'a self, now: Instant, connectors: &'a Connectors) -> impl Tasks + use<'a> {
        LocalTasks { now, worker: &self.name, connectors, stored: &self.stored }
    }

    pub(crate) fn on_request(
        &mut self,
        now: Instant,
        (id, request): (u64, &RestRequest),
        (connectors, offset_admin): (&mut Connectors, &mut OffsetAdmin),
        out: &mut Vec<WorkerEffect>,
    ) {
        let mut notes = Vec::new();
        let reply = rest::handle(request, connectors, &self.tasks(now, connectors), &mut notes);
        match reply {
            Reply::Now(answer) => out.push(WorkerEffect::Answer { id, answer }),
            Reply::Change { connector, change, response } => {
                let is_lasting = matches!(change, Change::Put(..) | Change::Remove | Change::SetTarget(_));
                connectors.apply(&connector, change);
                self.stored.parse(&connector, connectors, out);
                self.changed.add(&connector);
                if is_lasting && connectors.options().keeps_connectors {
                    self.offset_writer.store_connector(&connector, self.stored.record(&connector, connectors));
                    self.offset_writer.respond_when_saved(id, response, out);
                } else {
                    out.push(WorkerEffect::Answer { id, answer: response });
                }
            }
            Reply::SourceOffsets(connector) => match &mut self.recovery {
                Some(recovery) if self.offset_writer.offsets().epoch(&connector).is_some() => {
                    recovery.submit(now, &connector, Purpose::Show(id), &self.offset_writer);
                }
                _ => {
                    let answer = source_offsets_response(self.offset_writer.offsets().of(&connector));
                    out.push(WorkerEffect::Answer { id, answer });
                }
            },
            Reply::Later(connector, kind) => return offset_admin.submit(now, id, connector, kind),
        }
        out.extend(notes.into_iter().map(WorkerEffect::Warning));
    }

    pub(crate) fn alter_offsets(&mut self, now: Instant, change: SourceChange, out: &mut Vec<WorkerEffect>) {
        let connector = change.connector.clone();
        match &mut self.recovery {
            // The change ends the epoch, so the file must first have the offsets that are not to change.
            Some(recovery) if change.offsets.is_some() && self.offset_writer.offsets().epoch(&connector).is_some() => {
                recovery.submit(now, &connector, Purpose::Alter(change), &self.offset_writer);
            }
            _ => self.offset_writer.alter(&connector, change.offsets, (change.id, change.success), out),
        }
    }

    pub(crate) fn on_net(&mut self, now: Now, input: &client::Input, out: &mut Vec<WorkerEffect>) {
        if let Some(recovery) = &mut self.recovery {
            recovery.on_net(now, input, out);
        }
    }

    pub(crate) fn on_confirm(&mut self, now: Instant, task: TaskId, attempt: u32) {
        if let Some(recovery) = &mut self.recovery {
            recovery.forget(&task);
            recovery.submit(now, &task.connector.clone(), Purpose::Confirm(task, attempt), &self.offset_writer);
        }
    }

    pub(crate) fn on_save(&mut self, task: TaskId, (attempt, through): (u32, u64), offsets: SourceOffsets) {
        let are_copies = self.recovery.as_ref().is_some_and(|it| it.has_committed(&task, attempt, &self.offset_writer));
        self.offset_writer.add(task, (attempt, through), offsets, are_copies);
    }

    pub(crate) fn on_task_stopped(&mut self, task: &TaskId) {
        self.changed.add(&task.connector);
        if let Some(recovery) = &mut self.recovery {
            recovery.forget(task);
        }
    }

    /// Returns when [`Self::drive`] must be called next.
    pub(crate) fn deadline(&mut self) -> Option<Instant> {
        self.recovery.as_mut().and_then(Recovery::deadline).into_iter().chain(self.offset_writer.deadline()).min()
    }

    /// Resumes the connectors that have waited for a write to the offsets file.
    pub(crate) fn on_saved(&mut self) {
        for name in self.awaiting_save.drain(..) {
            self.changed.add(&name);
        }
    }

    /// Starts the shutdown: all tasks are stopped, and no new ones are started.
    pub(crate) fn stop(&mut self) {
        self.is_stopping = true;
        self.changed.add_all();
    }

    pub(crate) fn is_finished(&self, connectors: &Connectors) -> bool {
        self.is_stopping && !connectors.has_live_tasks() && !self.offset_writer.is_busy()
    }

    /// Moves the tasks of the changed connectors towards their target states, and saves the offsets of all.
    pub(crate) fn drive(&mut self, now: Now, connectors: &mut Connectors, out: &mut Vec<WorkerEffect>) {
        match &mut self.recovery {
            Some(recovery) if self.is_stopping && !connectors.has_live_tasks() => recovery.close(out),
            Some(recovery) => recovery.drive(now, (connectors, &mut self.changed), &mut self.offset_writer, out),
            None => {}
        }
        let names = self.changed.take(&mut connectors.all().keys());
        for name in &names {
            self.set_targets(name, connectors, out);
        }
        if !self.is_stopping && connectors.may_start_tasks() {
            for name in &names {
                self.start_tasks(now.mono, name, connectors, out);
            }
        }
        self.offset_writer.save(connectors.limits(), out);
    }

    fn set_targets(&self, name: &str, connectors: &mut Connectors, out: &mut Vec<WorkerEffect>) {
        let mut targets = Vec::new();
        for (task, version, is_restarting) in connectors.live(name) {
            let target = match connectors.get(name) {
                Some(connector) if connector.version == version && !is_restarting && !self.is_stopping => {
                    connector.target
                }
                _ => TargetState::Stopped,
            };
            targets.push((task.clone(), target));
        }
        targets.iter().for_each(|(task, target)| connectors.set_task_target(task, *target, out));
    }

    fn start_tasks(&mut self, now: Instant, name: &str, connectors: &mut Connectors, out: &mut Vec<WorkerEffect>) {
        let Some(connector @ Connector { config: Some(config), .. }) = connectors.get(name) else { return };
        let missing: Vec<TaskId> = connector.task_ids().filter(|task| !connectors.is_live(task)).collect();
        if missing.is_empty() || connectors.live(name).any(|(_, version, _)| version != connector.version) {
            return;
        }
        if !connector.is_sink() && self.offset_writer.has_unsaved_offsets(name) {
            self.awaiting_save.push(name.to_owned());
            return;
        }
        let config = config.clone();
        let offsets = self.offset_writer.offsets();
        for task in missing {
            let first = match self.exactly_once(&task, &config, connectors) {
                None => ToTask::Start(offsets.of(name)),
                exactly_once => ToTask::StartExactlyOnce(Box::new(Ownership { exactly_once }), offsets.of(name)),
            };
            connectors.start_task(now, (&task, 0), &config, (format!("{}/{task}", offsets.id()), first), out);
        }
    }

    /// Returns the settings of a task that is to deliver exactly once.
    fn exactly_once(&self, task: &TaskId, config: &ConnectorConfig, connectors: &Connectors) -> Option<ExactlyOnce> {
        let topic = &self.recovery.as_ref()?.spec.name;
        let delivery = config.delivery(connectors.options()).ok()?;
        let offsets = self.offset_writer.offsets();
        let prefix = format!("connect-{}-", offsets.id());
        (delivery.guarantee != Guarantee::AtLeastOnce).then(|| ExactlyOnce {
            transactional_id: format!("{prefix}{task}"),
            boundary: delivery.boundary,
            offsets_topics: vec![topic.clone()],
            is_optional: delivery.guarantee == Guarantee::Preferred,
            grants: format!(
                "Write on the transactional ids with the prefix {prefix}, and Create, Read, Write and DescribeConfigs \
                 on topic {topic}"
            ),
            copies_to_file: true,
            is_untried: offsets.epoch(&task.connector).is_none(),
        })
    }
}
