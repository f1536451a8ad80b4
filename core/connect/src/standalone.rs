//! The part of a worker that runs all tasks itself, and stores their source offsets in a file.
//!
//! Tasks of a new configuration start only after all tasks of the old one have stopped, because both could read the
//! same data. A task also does not start while its connector's offsets are being saved: it would resume from offsets
//! that are not durable, and would mistake the save's acknowledgement for one of its own.

use std::collections::BTreeSet;

use crate::api::{RestRequest, WorkerEffect};
use crate::collections::CollectTree;
use crate::connectors::{Connector, Connectors, TargetState, TaskReport};
use crate::offset_admin::{OffsetAdmin, source_offsets_response};
use crate::offsets::OffsetWriter;
use crate::rest::{self, Reply, Tasks};
use crate::time::Instant;
use crate::{TaskId, ToTask};

#[derive(Debug)]
pub(crate) struct Standalone {
    /// The `worker_id` in status responses.
    name: String,
    pub(crate) offset_writer: OffsetWriter,
    is_stopping: bool,
}

struct LocalTasks<'a> {
    now: Instant,
    worker: &'a str,
    connectors: &'a Connectors,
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
}

impl Standalone {
    pub(crate) fn new(name: &str, offset_writer: OffsetWriter) -> Self {
        Self { name: name.to_owned(), offset_writer, is_stopping: false }
    }

    pub(crate) fn tasks<'a>(&'a self, now: Instant, connectors: &'a Connectors) -> impl Tasks + use<'a> {
        LocalTasks { now, worker: &self.name, connectors }
    }

    pub(crate) fn on_request(
        &self,
        now: Instant,
        (id, request): (u64, &RestRequest),
        (connectors, offset_admin): (&mut Connectors, &mut OffsetAdmin),
        out: &mut Vec<WorkerEffect>,
    ) {
        let mut notes = Vec::new();
        let reply = rest::handle(request, connectors, &self.tasks(now, connectors), &mut notes);
        let answer = match reply {
            Reply::Now(response) => response,
            Reply::Change { connector, change, response } => {
                connectors.apply(&connector, change);
                response
            }
            Reply::SourceOffsets(connector) => source_offsets_response(self.offset_writer.offsets().of(&connector)),
            Reply::Later(connector, kind) => return offset_admin.submit(now, id, connector, kind),
        };
        out.push(WorkerEffect::Answer { id, answer });
        out.extend(notes.into_iter().map(WorkerEffect::Warning));
    }

    /// Starts the shutdown: all tasks are stopped, and no new ones are started.
    pub(crate) fn stop(&mut self) {
        self.is_stopping = true;
    }

    pub(crate) fn is_finished(&self, connectors: &Connectors) -> bool {
        self.is_stopping && !connectors.has_live_tasks() && !self.offset_writer.is_busy()
    }

    /// Moves the tasks towards their target states, and saves their offsets.
    pub(crate) fn drive(&mut self, now: Instant, connectors: &mut Connectors, out: &mut Vec<WorkerEffect>) {
        let (mut targets, mut blocked) = (Vec::new(), BTreeSet::new());
        for (task, version, is_restarting) in connectors.live() {
            let current = connectors.get(&task.connector).filter(|connector| connector.version == version);
            blocked.extend(current.is_none().then(|| task.connector.clone()));
            let target = current.filter(|_| !is_restarting && !self.is_stopping).map(|connector| connector.target);
            targets.push((task.clone(), target.unwrap_or(TargetState::Stopped)));
        }
        targets.iter().for_each(|(task, target)| connectors.set_task_target(task, *target, out));
        let starts_tasks = !self.is_stopping && connectors.may_start_tasks();
        let may_start =
            |name: &str| starts_tasks && !blocked.contains(name) && !self.offset_writer.has_unsaved_offsets(name);
        let mut to_start = Vec::new();
        for connector in connectors.all().values().filter(|connector| may_start(&connector.name)) {
            let missing = connector.task_ids().filter(|task| !connectors.is_live(task));
            to_start.extend(missing.filter_map(|task| Some((task, connector.config.clone()?))));
        }
        let offsets = self.offset_writer.offsets();
        for (task, config) in to_start {
            let first = (format!("{}/{task}", offsets.id()), ToTask::Start(offsets.of(&task.connector)));
            connectors.start_task(now, (&task, 0), &config, first, out);
        }
        self.offset_writer.save(connectors.limits(), out);
    }
}
