//! The host of one query in a test.

use super::error::TestError;
use super::render::Renderer;
use crate::engine::{Engine, MemoryStore, Now, Progress, QueryError, Settings, Status, Step, Store as _};
use crate::format::Registry;
use crate::plan::Plan;

pub(super) struct Running {
    /// The id of a persistent query, or the number of a SELECT.
    pub(super) id: String,
    pub(super) engine: Engine,
    pub(super) renderer: Option<Renderer>,
    /// The number of the log's records that the query has got.
    pub(super) cursor: usize,
    /// The position in the log before which it reads only tables.
    pub(super) start: usize,
    /// The positions in the log of the records that it has written.
    pub(super) written: Vec<usize>,
    pub(super) is_paused: bool,
    pub(super) is_finished: bool,
    settings: Settings,
    store: MemoryStore,
    /// The result of replaying the changelog, if the query restarts after each record.
    restored: Option<MemoryStore>,
    progress: Progress,
}

impl Running {
    pub(super) fn new(id: String, plan: Plan, settings: Settings, restarts: bool) -> Result<Self, TestError> {
        let mut store = MemoryStore::default();
        let renderer = plan.sink().map(Renderer::new);
        let restored = (restarts && renderer.is_some()).then(MemoryStore::default);
        let progress = Progress::default();
        let engine = Engine::open(plan, progress.clone(), settings.clone(), &mut store)
            .map_err(|it| TestError::Query(id.clone(), it))?;
        Ok(Self {
            id,
            engine,
            renderer,
            cursor: 0,
            start: 0,
            written: Vec::new(),
            is_paused: false,
            is_finished: false,
            settings,
            store,
            restored,
            progress,
        })
    }

    fn failed(&self, error: impl Into<QueryError>) -> TestError {
        TestError::Query(self.id.clone(), error.into())
    }

    /// Continues with a stored plan, like a new task.
    pub(super) fn reopen(&mut self, plan: &Plan) -> Result<(), TestError> {
        let plan = Plan::decode(&plan.encode())
            .map_err(|error| TestError::Mismatch(format!("Cannot read the stored plan: {error}.")))?;
        self.settings.seed = self.settings.seed.wrapping_add(1);
        self.renderer = plan.sink().map(Renderer::new);
        self.engine = Engine::open(plan, self.progress.clone(), self.settings.clone(), &mut self.store)
            .map_err(|it| self.failed(it))?;
        Ok(())
    }

    /// Runs the engine until it needs more input, and returns its steps.
    pub(super) fn drain(&mut self, now: Now, registry: &mut dyn Registry) -> Result<Vec<Step>, TestError> {
        let mut steps = Vec::new();
        loop {
            let status = self.engine.run(now, &mut self.store, registry).map_err(|error| self.failed(error))?;
            if let Some(step) = self.engine.end_step(&mut self.store).map_err(|error| self.failed(error))? {
                self.progress = step.progress.clone();
                self.engine.flush(self.progress.step, &mut self.store).map_err(|error| self.failed(error))?;
                self.restored
                    .as_mut()
                    .map_or(Ok(()), |store| store.write(&step.changelog))
                    .map_err(|error| self.failed(error))?;
                steps.push(step);
            }
            self.is_finished = status == Status::Finished;
            match status {
                Status::StateLimit => return Err(TestError::StateLimit(self.id.clone())),
                Status::Drained | Status::Finished | Status::NeedsSchema => break,
                Status::Yielded | Status::StepFull | Status::NeedsFlush => {}
            }
        }
        if let Some(restored) = &self.restored {
            self.store = restored.clone();
            self.reopen(&self.engine.plan().clone())?;
        }
        Ok(steps)
    }
}
