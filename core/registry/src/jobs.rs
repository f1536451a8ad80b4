//! The requests that wait for long computations, which the host runs on other threads.
//!
//! Jobs run in lanes, so a large schema delays no small one, and neither delays a lookup by id. Only one large job runs
//! at a time, because parsing takes many times the memory of a text.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{RefUnwindSafe, UnwindSafe};

use tidelog_protocol::time::Instant;

use crate::call::Call;
use crate::parsed::Parser;
use crate::work::{Tasks, Work};

const SMALL_BYTES_MAX: usize = 128 * 1024;
/// How many jobs run at once: for lookups by id, for small texts, and for large ones.
const LANE_WIDTHS: [usize; 3] = [2, 4, 1];

/// A request that has no response yet.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) id: u64,
    pub(crate) call: Call,
    pub(crate) deadline: Instant,
    pub(crate) work: Work,
    /// Whether it has been queued for the reader, and so is decided only on a current state.
    pub(crate) is_current: bool,
}

/// A computation that may take seconds. It needs a stack of several MiB.
#[derive(Debug)]
pub struct Job {
    request: u64,
    tasks: Tasks,
    parser: Parser,
}

/// The result of a [`Job`].
#[derive(Debug)]
pub struct FinishedJob {
    request: u64,
    parser: Parser,
}

/// Its parser is only a cache of whole schemas.
impl UnwindSafe for FinishedJob {}
impl RefUnwindSafe for FinishedJob {}

impl Job {
    /// Computes. The host must pass the result to the registry, as [`Input::Finished`](crate::Input::Finished).
    #[must_use]
    pub fn run(self) -> FinishedJob {
        let Self { request, tasks, mut parser } = self;
        tasks.run(&mut parser);
        FinishedJob { request, parser }
    }
}

#[derive(Debug, Default)]
struct Lane {
    waiting: VecDeque<(Pending, Tasks)>,
    /// Each request by its id, with the time at which its job started.
    running: BTreeMap<u64, (Pending, Instant)>,
    /// Each job borrows one for its cache.
    parsers: Vec<Parser>,
}

#[derive(Debug, Default)]
pub(crate) struct Jobs {
    /// For a host that runs no jobs.
    pub(crate) parser: Parser,
    lanes: [Lane; 3],
}

impl Jobs {
    pub(crate) fn add(&mut self, request: Pending, tasks: Tasks) {
        let lane = if request.call.is_lookup_by_id() { 0 } else { 1 + usize::from(tasks.bytes > SMALL_BYTES_MAX) };
        self.lanes[lane].waiting.push_back((request, tasks));
    }

    pub(crate) fn start(&mut self, now: Instant) -> Option<Job> {
        let mut open = self.lanes.iter_mut().zip(LANE_WIDTHS).filter(|(lane, width)| lane.running.len() < *width);
        open.find_map(|(lane, _)| {
            let (request, tasks) = lane.waiting.pop_front()?;
            let job = Job { request: request.id, tasks, parser: lane.parsers.pop().unwrap_or_default() };
            lane.running.insert(request.id, (request, now));
            Some(job)
        })
    }

    /// Returns the request of a job, whose time does not count against its deadline.
    pub(crate) fn finish(&mut self, now: Instant, job: FinishedJob) -> Option<Pending> {
        let lane = self.lanes.iter_mut().find(|lane| lane.running.contains_key(&job.request))?;
        let (request, started) = lane.running.remove(&job.request)?;
        lane.parsers.push(job.parser);
        Some(Pending { deadline: request.deadline + now.since(started), ..request })
    }

    /// Iterates over the requests whose jobs have not started.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Pending> {
        self.lanes.iter().flat_map(|lane| &lane.waiting).map(|(request, _)| request)
    }

    pub(crate) fn retain_waiting(&mut self, mut is_kept: impl FnMut(&Pending) -> bool) {
        self.lanes.iter_mut().for_each(|lane| lane.waiting.retain(|(request, _)| is_kept(request)));
    }
}
