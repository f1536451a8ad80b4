//! Holds produced batches while they are recompressed for a topic with a `compression.type`.
//!
//! Recompression runs in compute jobs, which can finish in any order. A partition with a batch in a job therefore has a
//! queue that every later batch joins, whether or not it needs a job, and batches leave it in arrival order. Queues are
//! keyed by topic name, so the order also holds if the topic is recreated.
//!
//! Recompression can make a batch much larger than the request that carried it. Jobs start in arrival order, and only
//! while few are running and the results that are not yet applied fit a memory budget.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::sequence_gaps::PartitionName;
use super::{Action, Wait, Waiter};
use crate::compute::Job;
use crate::kafka::ErrorCode;
use crate::kafka::batch::{Batch, Compressor};
use crate::requests::Cx;
use crate::requests::pending::Key;
use crate::work_limits::{WorkLimit, WorkLimits};

/// What happens to a batch before it leaves its queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Plan {
    /// It stays as it is.
    Keep,
    /// It is recompressed, and rejected if it then exceeds `bytes_max`.
    Recompress { compressor: Compressor, bytes_max: usize },
    /// It is rejected with this error.
    Reject(ErrorCode),
}

/// A batch in a queue.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) waiter: Waiter,
    pub(super) batch: Batch,
    pub(super) plan: Plan,
}

impl Queued {
    fn is_ready(&self) -> bool {
        !matches!(self.plan, Plan::Recompress { .. })
    }
}

/// The queues and jobs of a broker.
#[derive(Debug, Default)]
pub(super) struct Recompressions {
    /// The non-empty queues by topic and partition. Each is ordered by waiter, which is the arrival order.
    queues: BTreeMap<String, BTreeMap<i32, VecDeque<Queued>>>,
    /// Also ordered by waiter.
    unstarted: VecDeque<(Waiter, Job)>,
    running: BTreeSet<Waiter>,
    /// The size of each result that counts against [`WorkLimit::RecompressedBytes`], and their sum.
    results: BTreeMap<Waiter, usize>,
    result_bytes: usize,
    limits: WorkLimits,
}

impl Recompressions {
    /// Whether a new batch for this partition must wait behind others.
    pub(super) fn has_queue(&self, (topic, partition): PartitionName<'_>) -> bool {
        self.queues.get(topic).is_some_and(|queues| queues.contains_key(&partition))
    }

    /// Adds a batch to the end of its partition's queue.
    pub(super) fn push(&mut self, (topic, partition): PartitionName<'_>, queued: Queued, cx: &mut Cx<'_>) {
        if let Plan::Recompress { compressor, bytes_max } = queued.plan {
            let job = Job::Recompress { batch: queued.batch.clone(), compressor, bytes_max };
            self.unstarted.push_back((queued.waiter, job));
            self.limits.clone_from(&cx.config.settings.limits);
            self.start_jobs(cx.actions);
        }
        self.queues.entry(topic.to_owned()).or_default().entry(partition).or_default().push_back(queued);
    }

    /// Stores the result of a job. Returns the batches that now leave the queue, in order.
    pub(super) fn computed(
        &mut self,
        (topic, partition): PartitionName<'_>,
        waiter: Waiter,
        result: Result<Batch, ErrorCode>,
        actions: &mut Vec<Action>,
    ) -> Vec<Queued> {
        let queues = self.queues.get_mut(topic).expect("a job's topic has a queue");
        let queue = queues.get_mut(&partition).expect("a job's partition has a queue");
        let at = queue.binary_search_by_key(&waiter, |queued| queued.waiter).expect("a job's batch is queued");
        match result {
            Ok(batch) => {
                self.results.insert(waiter, batch.len());
                self.result_bytes += batch.len();
                queue[at] = Queued { waiter, batch, plan: Plan::Keep };
            }
            Err(error) => queue[at].plan = Plan::Reject(error),
        }
        self.running.remove(&waiter);
        self.start_jobs(actions);
        self.take_ready((topic, partition))
    }

    /// Removes the batches at the head of a partition's queue that need no job.
    pub(super) fn take_ready(&mut self, (topic, partition): PartitionName<'_>) -> Vec<Queued> {
        let Some(queues) = self.queues.get_mut(topic) else { return Vec::new() };
        let Some(queue) = queues.get_mut(&partition) else { return Vec::new() };
        let ready = queue.iter().take_while(|queued| queued.is_ready()).count();
        let ready = queue.drain(..ready).collect();
        if queue.is_empty() {
            queues.remove(&partition);
            if queues.is_empty() {
                self.queues.remove(topic);
            }
        }
        ready
    }

    /// Returns whether the queued batches of a request wait for the jobs or the memory of other requests.
    pub(super) fn waits_for_others(&self, key: Key) -> bool {
        !self.may_start() && self.running.iter().all(|waiter| waiter.key != key)
    }

    /// Removes a batch whose job is not running. The caller must then call [`Self::take_ready`].
    pub(super) fn withdraw(&mut self, (topic, partition): PartitionName<'_>, waiter: Waiter) -> Batch {
        if let Ok(at) = self.unstarted.binary_search_by_key(&waiter, |(waiter, _)| *waiter) {
            self.unstarted.remove(at);
        }
        let queue = self.queues.get_mut(topic).and_then(|queues| queues.get_mut(&partition));
        let queue = queue.expect("a queued batch has a queue");
        let at = queue.binary_search_by_key(&waiter, |queued| queued.waiter).expect("the batch is queued");
        queue.remove(at).expect("the batch was just found").batch
    }

    /// Returns the memory of a batch to the budget once it is applied, rejected or timed out. Does nothing for a batch
    /// that was not recompressed.
    pub(super) fn release(&mut self, waiter: Waiter, actions: &mut Vec<Action>) {
        if let Some(bytes) = self.results.remove(&waiter) {
            self.result_bytes -= bytes;
            self.start_jobs(actions);
        }
    }

    fn may_start(&self) -> bool {
        !self.limits.is_reached(WorkLimit::RecompressionJobs, self.running.len())
            && !self.limits.is_reached(WorkLimit::RecompressedBytes, self.result_bytes)
    }

    fn start_jobs(&mut self, actions: &mut Vec<Action>) {
        while self.may_start()
            && let Some((waiter, job)) = self.unstarted.pop_front()
        {
            self.running.insert(waiter);
            actions.push(Action::Compute { waiter, job });
        }
    }

    /// Lists the running jobs, for invariant checks.
    pub(super) fn waits(&self) -> impl Iterator<Item = Wait> {
        self.running.iter().copied().map(Wait::Job)
    }

    /// Asserts that every queue will advance. `is_open` tells whether a batch is queued or proposed.
    pub(super) fn check(&self, is_open: impl Fn(Waiter) -> bool) {
        let queues = || self.queues.values().flat_map(BTreeMap::values);
        let blocked = |queue: &VecDeque<Queued>| queue.front().is_some_and(|first| !first.is_ready());
        assert!(queues().all(blocked), "a queue must start with a batch that waits for its job");
        assert!(queues().flatten().all(|queued| is_open(queued.waiter)), "a queued batch must have a pending request");
        let jobs = queues().flatten().filter(|queued| !queued.is_ready()).count();
        assert_eq!(jobs, self.unstarted.len() + self.running.len(), "every batch to recompress must have a job");
        assert!(self.unstarted.is_empty() || !self.may_start(), "a job must start as soon as the limits allow");
        assert!(self.results.keys().copied().all(is_open), "a finished batch must not count against the budget");
        assert_eq!(self.result_bytes, self.results.values().sum(), "the budget must match the results");
    }
}
