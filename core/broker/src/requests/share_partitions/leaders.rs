//! The in-memory state of the partitions that this broker leads for share groups.
//!
//! A partition has such state from the first time that a share group needs it, until the term ends. Other partitions
//! cost nothing. Every change ends in [`Leaders::settle_next`], which serves the waiting fetches and proposes the next
//! entry. No cause of progress can thus miss a waiting fetch (KAFKA-17210, KAFKA-19227).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::queue::Queue;
use super::request::PendingRequests;
use super::state_requests::StateRequests;
use super::writer::Writer;
use crate::id::RaftGroupId;
use crate::kafka::ErrorCode;
use crate::requests::Cx;
use crate::requests::pending::{Key, Wait};
use crate::requests::view::PartitionView;
use crate::time::{Duration, Instant};

#[derive(Debug)]
pub(super) struct Leader {
    pub(super) writer: Writer,
    /// The waiting fetches, by group.
    pub(super) queues: BTreeMap<Arc<str>, Queue>,
    pub(super) state_requests: StateRequests,
    /// The memory of the queues that is counted in the budget.
    counted_bytes: u64,
    /// The partition's time in [`Leaders::timers`].
    timer: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Leaders {
    partitions: BTreeMap<RaftGroupId, Leader>,
    /// The partitions that may have work.
    changed: VecDeque<RaftGroupId>,
    timers: BTreeSet<(Instant, RaftGroupId)>,
}

/// Returns the local replica if it serves clients, or else the error for them.
fn serving(cx: &Cx<'_>, partition: RaftGroupId) -> Result<PartitionView, ErrorCode> {
    let view = cx.view.partition(partition).and_then(|view| view.serving_term.map(|_| view));
    let is_deleted = || cx.view.image().is_some_and(|image| image.partition_of(partition).is_none());
    view.map_err(|error| if is_deleted() { ErrorCode::UnknownTopicId } else { error })
}

impl Leaders {
    pub(super) fn contains(&self, partition: RaftGroupId) -> bool {
        self.partitions.contains_key(&partition)
    }

    /// Returns the state of a partition, if it has any, even if its term has just ended. The partition is settled
    /// afterwards.
    pub(super) fn existing(&mut self, partition: RaftGroupId) -> Option<&mut Leader> {
        let leader = self.partitions.get_mut(&partition)?;
        if self.changed.back() != Some(&partition) {
            self.changed.push_back(partition);
        }
        Some(leader)
    }

    /// Returns the state of a partition in its current term. The partition is settled afterwards.
    pub(super) fn current(
        &mut self,
        cx: &Cx<'_>,
        partition: RaftGroupId,
        requests: &mut PendingRequests,
    ) -> Result<&mut Leader, ErrorCode> {
        let view = self.follow_replica(cx, partition, requests)?;
        self.partitions.entry(partition).or_insert_with(|| Leader {
            writer: Writer::new(cx, partition, &view),
            queues: BTreeMap::new(),
            state_requests: StateRequests::default(),
            counted_bytes: 0,
            timer: None,
        });
        Ok(self.existing(partition).expect("the partition was just added"))
    }

    /// Brings a partition's state up to date with its replica, or drops it if its term has ended.
    fn follow_replica(
        &mut self,
        cx: &Cx<'_>,
        partition: RaftGroupId,
        requests: &mut PendingRequests,
    ) -> Result<PartitionView, ErrorCode> {
        let view = serving(cx, partition);
        match (self.partitions.get_mut(&partition), &view) {
            (None, _) => {}
            (Some(leader), Ok(view)) if leader.writer.term() == view.term => leader.writer.follow_log(view),
            (Some(_), _) => self.resign(partition, view.err().unwrap_or(ErrorCode::NotLeaderOrFollower), requests),
        }
        view
    }

    fn resign(&mut self, partition: RaftGroupId, error: ErrorCode, requests: &mut PendingRequests) {
        let Some(mut leader) = self.partitions.remove(&partition) else { return };
        if let Some(at) = leader.timer {
            self.timers.remove(&(at, partition));
        }
        requests.memory.bytes -= leader.counted_bytes;
        leader.queues.values_mut().for_each(|queue| queue.fail(error, requests));
        leader.writer.resign(error, requests);
    }

    /// Removes a request from a partition's queue.
    pub(super) fn leave(&mut self, partition: RaftGroupId, group: &str, key: Key) {
        let Some(leader) = self.partitions.get_mut(&partition) else { return };
        let Some(queue) = leader.queues.get_mut(group) else { return };
        queue.leave(key);
        if queue.is_idle() {
            leader.queues.remove(group);
        }
    }

    /// Does the work of one partition that has changed. Returns false if there is none.
    pub(super) fn settle_next(&mut self, cx: &mut Cx<'_>, requests: &mut PendingRequests) -> bool {
        let Some(partition) = self.changed.pop_front() else { return false };
        let Ok(view) = self.follow_replica(cx, partition, requests) else { return true };
        let Some(leader) = self.partitions.get_mut(&partition) else { return true };
        leader.queues.retain(|group, queue| {
            queue.serve(cx, (group, &view), &mut leader.writer, requests);
            !queue.is_idle()
        });
        // A read from memory completes in this step, and its acquisitions can still join the entry.
        if !leader.queues.values().any(Queue::awaits_outcome) {
            leader.writer.propose(cx, &view, requests);
        }
        let bytes = leader.queues.values().map(Queue::bytes).sum();
        requests.memory.bytes = requests.memory.bytes + bytes - std::mem::replace(&mut leader.counted_bytes, bytes);
        // A timer that fires too early only schedules the next one, so it needs no update when work gets postponed.
        if let Some(due) = leader.next_timer().filter(|due| leader.timer.is_none_or(|at| *due < at)) {
            if let Some(later) = leader.timer.replace(due) {
                self.timers.remove(&(later, partition));
            }
            self.timers.insert((due, partition));
        }
        true
    }

    pub(super) fn run_timers(&mut self, cx: &Cx<'_>) {
        while let Some(&(at, partition)) = self.timers.first().filter(|(at, _)| *at <= cx.now.mono) {
            self.timers.remove(&(at, partition));
            if let Some(leader) = self.existing(partition) {
                leader.timer = None;
                leader.writer.run_timers(cx);
                leader.queues.values_mut().for_each(|queue| queue.run_timer(cx.now.mono));
            }
        }
    }

    pub(super) fn paused(&mut self, gap: Duration) {
        self.partitions.values_mut().for_each(|leader| leader.writer.paused(gap));
    }

    /// Appends what the partitions wait for, and returns the memory that they count in the budget.
    pub(super) fn waits(&self, all: &mut Vec<Wait>) -> u64 {
        assert!(self.changed.is_empty(), "every partition that changed was settled");
        for (partition, leader) in &self.partitions {
            leader.writer.check();
            all.extend(leader.writer.entry.map(|waiter| Wait::Group(waiter, *partition)));
            leader.queues.values().for_each(|queue| queue.waits(*partition, all));
            leader.state_requests.waits(all);
            let is_scheduled =
                |due| leader.timer.is_some_and(|at| at <= due && self.timers.contains(&(at, *partition)));
            assert!(leader.next_timer().is_none_or(is_scheduled), "the timers of {partition:?} are scheduled");
        }
        self.partitions.values().map(|leader| leader.counted_bytes).sum()
    }
}

impl Leader {
    fn next_timer(&self) -> Option<Instant> {
        self.queues.values().filter_map(Queue::next_timer).chain(self.writer.next_timer()).min()
    }
}
