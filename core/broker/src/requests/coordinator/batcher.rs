//! Batches a coordinator's writes into Raft entries.
//!
//! One entry per partition is in flight at a time, and writes that arrive meanwhile are queued for the next. Concurrent
//! requests thus share one disk write, and writes are applied in the order in which they were queued.

use crate::id::Term;

/// Pending writes (`T`), each with the waiter (`W`) that receives its result.
#[derive(Debug)]
pub(in crate::requests) struct ProposalBatcher<T, W> {
    /// The term in which this broker leads the partition.
    pub(in crate::requests) term: Term,
    queued: Vec<(T, W)>,
    in_flight: Vec<(T, W)>,
    /// The in-flight batch was not appended to the log, although this broker is still the leader.
    needs_retry: bool,
}

impl<T, W> ProposalBatcher<T, W> {
    pub(in crate::requests) fn new(term: Term) -> Self {
        Self { term, queued: Vec::new(), in_flight: Vec::new(), needs_retry: false }
    }

    /// Queues a write for a later batch.
    pub(in crate::requests) fn enqueue(&mut self, write: T, waiter: W) {
        self.queued.push((write, waiter));
    }

    /// Returns the next batch to propose: the longest prefix of the queue that `fits` accepts, but at least one write.
    /// Returns `None` if a batch is in flight or the queue is empty.
    pub(in crate::requests) fn take_batch(&mut self, mut fits: impl FnMut(&T) -> bool) -> Option<Vec<&T>> {
        if !self.in_flight.is_empty() || self.queued.is_empty() {
            return None;
        }
        let count = self.queued.iter().take_while(|(write, _)| fits(write)).count().max(1);
        self.in_flight = self.queued.drain(..count).collect();
        Some(self.in_flight.iter().map(|(write, _)| write).collect())
    }

    /// Removes and returns the in-flight writes, in order, after their entry was applied.
    pub(in crate::requests) fn on_applied(&mut self) -> Vec<(T, W)> {
        std::mem::take(&mut self.in_flight)
    }

    /// Records that the in-flight batch was not appended. It is retried ahead of the queued writes.
    pub(in crate::requests) fn mark_for_retry(&mut self) {
        self.needs_retry = !self.in_flight.is_empty();
    }

    /// Returns the batch to propose again, if one failed.
    pub(in crate::requests) fn take_retry(&mut self) -> Option<Vec<&T>> {
        std::mem::take(&mut self.needs_retry).then(|| self.in_flight.iter().map(|(write, _)| write).collect())
    }

    /// Withdraws the selected writes, except those that may be in the log. Returns their waiters.
    pub(in crate::requests) fn withdraw(&mut self, select: impl Fn(&W) -> bool) -> Vec<W> {
        let mut withdrawn = Vec::new();
        if self.needs_retry {
            withdrawn.extend(self.in_flight.extract_if(.., |(_, waiter)| select(waiter)));
            self.needs_retry = !self.in_flight.is_empty();
        }
        withdrawn.extend(self.queued.extract_if(.., |(_, waiter)| select(waiter)));
        withdrawn.into_iter().map(|(_, waiter)| waiter).collect()
    }

    /// The waiters of all unfinished writes.
    pub(in crate::requests) fn waiters(&self) -> impl Iterator<Item = &W> {
        self.in_flight.iter().chain(&self.queued).map(|(_, waiter)| waiter)
    }

    /// Whether a proposal is awaiting its outcome. Used by invariant checks.
    pub(in crate::requests) fn is_in_flight(&self) -> bool {
        !self.in_flight.is_empty() && !self.needs_retry
    }

    /// Returns the waiters of all unfinished writes. Call this when leadership is lost, because their results will not
    /// be reported here.
    pub(in crate::requests) fn into_waiters(self) -> impl Iterator<Item = W> {
        self.in_flight.into_iter().chain(self.queued).map(|(_, waiter)| waiter)
    }

    pub(in crate::requests) fn check(&self) {
        let stalled = self.in_flight.is_empty() && !self.queued.is_empty();
        assert!(!stalled, "queued writes must be proposed when no batch is in flight");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_batch_is_in_flight_and_a_failed_batch_is_retried_first() {
        let mut batcher = ProposalBatcher::new(Term(1));
        batcher.enqueue('a', 1);
        assert_eq!(batcher.take_batch(|_| true), Some(vec![&'a']));
        ['b', 'c', 'd'].into_iter().zip(2..).for_each(|(write, waiter)| batcher.enqueue(write, waiter));
        assert_eq!(batcher.take_batch(|_| true), None);
        batcher.mark_for_retry();
        assert!(!batcher.is_in_flight());
        assert_eq!(batcher.take_retry(), Some(vec![&'a']));
        assert_eq!(batcher.take_retry(), None);
        assert_eq!(batcher.on_applied(), [('a', 1)]);
        assert_eq!(batcher.take_batch(|write| *write != 'd'), Some(vec![&'b', &'c']));
        assert_eq!(batcher.into_waiters().collect::<Vec<_>>(), [2, 3, 4]);
    }

    #[test]
    fn write_that_may_be_in_the_log_is_not_withdrawn() {
        let mut batcher = ProposalBatcher::new(Term(1));
        batcher.enqueue('a', 1);
        batcher.take_batch(|_| true);
        batcher.enqueue('b', 2);
        assert_eq!(batcher.withdraw(|_| true), [2]);
        batcher.mark_for_retry();
        assert_eq!(batcher.withdraw(|_| true), [1]);
        assert_eq!(batcher.take_retry(), None);
    }
}
