//! Records the operations of all client threads in one history, using one monotonic clock.
//!
//! An operation is invoked before its request goes to the client process, and completed after the client reports the
//! result. If one operation precedes another in the history, it therefore also did in real time.
//!
//! Polls are the exception: librdkafka prefetches, so a record may have been fetched before the poll that returns it
//! was invoked. No checker relies on a poll's invocation time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tidelog_properties::History;
use tidelog_properties::history::{Op, OpId, Outcome, Process};

/// A cloneable, thread-safe handle to a history.
#[derive(Clone, Debug)]
pub(crate) struct Recorder {
    started: Instant,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    history: History,
    /// When each partition last acknowledged a write.
    acknowledged: BTreeMap<i32, Duration>,
}

impl Default for Recorder {
    fn default() -> Self {
        Self { started: Instant::now(), inner: Arc::default() }
    }
}

impl Recorder {
    /// Returns the time since the recorder was created.
    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Records that `process` starts `op`.
    pub(crate) fn invoke(&self, process: Process, op: Op) -> OpId {
        let mut inner = self.lock();
        inner.history.invoke(process, self.micros(), op)
    }

    /// Records that the client may have retried operation `id`.
    pub(crate) fn retry(&self, id: OpId) {
        let mut inner = self.lock();
        inner.history.retry(id, self.micros());
    }

    /// Records the outcome of operation `id`.
    pub(crate) fn complete(&self, id: OpId, outcome: Outcome) {
        let mut inner = self.lock();
        let now = self.now();
        if let (Outcome::Sent { .. }, Some(Op::Send(send))) = (&outcome, inner.history.record(id).map(|it| &it.op)) {
            let partition = send.partition;
            inner.acknowledged.insert(partition, now);
        }
        inner.history.complete(id, self.micros(), outcome);
    }

    /// Records an operation that completes immediately.
    pub(crate) fn instant(&self, process: Process, op: Op) {
        let id = self.invoke(process, op);
        self.complete(id, Outcome::Done);
    }

    /// Returns when each partition last acknowledged a write.
    pub(crate) fn acknowledged(&self) -> BTreeMap<i32, Duration> {
        self.lock().acknowledged.clone()
    }

    /// Returns a copy of the history so far.
    pub(crate) fn history(&self) -> History {
        self.lock().history.clone()
    }

    fn micros(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // The history is still consistent if a thread panicked while holding the lock.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
