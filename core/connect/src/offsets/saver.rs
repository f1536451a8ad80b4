//! Writes positions: one write to the file serves all tasks, and what comes while one is under way gathers for the next.

use super::Offsets;
use crate::api::{RestAnswer, WorkerEffect};
use crate::time::{Duration, Instant};
use crate::{Positions, SourceOffset, SourcePartition, TaskId, ToTask};

/// How long after it failed a write is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// Whom to tell what is durable.
#[derive(Debug)]
enum Waiter {
    /// A task, its attempt, and through which record.
    Task(TaskId, u32, u64),
    /// Who asked for it, and the answer.
    Person(u64, RestAnswer),
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Saver {
    offsets: Offsets,
    /// What has to be written, whether all of it, and who waits for that.
    lines: Vec<u8>,
    anew: bool,
    waiting: Vec<Waiter>,
    /// Who waits for the write under way.
    saving: Option<Vec<Waiter>>,
    retry_at: Option<Instant>,
}

impl Saver {
    pub(crate) fn new(offsets: Offsets, anew: bool) -> Self {
        Self { offsets, lines: Vec::new(), anew, waiting: Vec::new(), saving: None, retry_at: None }
    }

    pub(crate) fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    /// A task gave positions.
    pub(crate) fn add(&mut self, task: TaskId, attempt: u32, through: u64, positions: Positions) {
        self.lines.extend(self.offsets.add(&task.connector, positions));
        self.waiting.push(Waiter::Task(task, attempt, through));
    }

    /// Somebody has a connector stand elsewhere, and gets this answer once that is durable. No task of it runs.
    pub(crate) fn alter(
        &mut self,
        connector: &str,
        changes: Option<Vec<(SourcePartition, Option<SourceOffset>)>>,
        (id, answer): (u64, RestAnswer),
        out: &mut Vec<WorkerEffect>,
    ) {
        let all = || self.offsets.of(connector).into_iter().map(|(partition, _)| (partition, None)).collect();
        let lines = self.offsets.alter(connector, changes.unwrap_or_else(all));
        if lines.is_empty() {
            out.push(WorkerEffect::Answer { id, answer });
        } else {
            self.lines.extend(lines);
            self.waiting.push(Waiter::Person(id, answer));
        }
    }

    /// Time has passed.
    pub(crate) fn wake(&mut self, now: Instant) {
        self.retry_at.take_if(|at| *at <= now);
    }

    /// What came of a write.
    pub(crate) fn saved(&mut self, now: Instant, result: Result<(), String>, out: &mut Vec<WorkerEffect>) {
        let waited = self.saving.take().unwrap_or_default();
        let Err(why) = result else {
            out.extend(waited.into_iter().map(|waiter| match waiter {
                Waiter::Task(task, attempt, through) => WorkerEffect::Task(task, ToTask::Saved { attempt, through }),
                Waiter::Person(id, answer) => WorkerEffect::Answer { id, answer },
            }));
            return;
        };
        let why = format!("positions of sources could not be saved, and are tried again: {why}");
        // People do not wait for a disk.
        let (people, tasks): (Vec<_>, Vec<_>) = waited.into_iter().partition(|it| matches!(it, Waiter::Person(..)));
        out.extend(people.into_iter().filter_map(|waiter| match waiter {
            Waiter::Person(id, _) => Some(WorkerEffect::Answer { id, answer: RestAnswer::error(500, why.clone()) }),
            Waiter::Task(..) => None,
        }));
        out.push(WorkerEffect::Warning(why));
        self.waiting.splice(0..0, tasks);
        // Part of it may be there.
        (self.anew, self.retry_at) = (true, Some(now + RETRY));
    }

    /// When it tries again.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Writes what is to be written, unless a write is under way or has just failed.
    pub(crate) fn save(&mut self, out: &mut Vec<WorkerEffect>) {
        let wants = self.anew || !self.lines.is_empty();
        if !wants || self.saving.is_some() || self.retry_at.is_some() {
            return;
        }
        let lines = std::mem::take(&mut self.lines);
        let anew = std::mem::take(&mut self.anew) || self.offsets.is_old();
        self.saving = Some(std::mem::take(&mut self.waiting));
        out.push(WorkerEffect::Save { bytes: if anew { self.offsets.whole() } else { lines }, anew });
    }

    /// Whether positions that a task of this connector gave are not durable yet.
    pub(crate) fn owes(&self, connector: &str) -> bool {
        let mut waiters = self.waiting.iter().chain(self.saving.iter().flatten());
        waiters.any(|waiter| matches!(waiter, Waiter::Task(task, ..) if task.connector == connector))
    }

    /// Whether a write is under way.
    pub(crate) fn is_busy(&self) -> bool {
        self.saving.is_some()
    }
}
