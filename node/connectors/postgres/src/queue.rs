//! Passes chunks from the capture thread to the SDK's thread, and the stored position back.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tidelog_sdk::{Error, Result};

use crate::events::{Chunk, Item};
use crate::offset::Lsn;

/// The longest time for which the capture thread blocks without running its timers.
pub(crate) const TICK: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// At most one chunk, and then the error that has ended the capture.
    waiting: VecDeque<Result<Chunk>>,
    /// When the waiting chunk was added.
    waiting_since: Option<Instant>,
    has_had_offset: bool,
    stored: Lsn,
    is_closed: bool,
    is_finished: bool,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait_until(&self, timeout: Duration, is_met: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let result = self.changed.wait_timeout_while(self.lock(), timeout, |state| !is_met(state));
        result.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Waits until the previous chunk has been taken. Calls `tick` at least once, and regularly while it waits.
    pub(crate) fn send(&self, chunk: Chunk, tick: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        loop {
            tick()?;
            self.check_open()?;
            let mut state = self.wait_until(TICK, |state| state.waiting.is_empty());
            if state.waiting.is_empty() {
                state.has_had_offset |= matches!(chunk.items.last(), Some(Item::Offset(_)));
                state.waiting.push_back(Ok(chunk));
                state.waiting_since = Some(Instant::now());
                drop(state);
                tidelog_sdk::wake();
                return Ok(());
            }
        }
    }

    /// Returns for how long a chunk has been waiting to be taken.
    pub(crate) fn stall(&self) -> Duration {
        let state = self.lock();
        if state.waiting.is_empty() {
            return Duration::ZERO;
        }
        state.waiting_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns whether the worker may have stored an offset of this attempt.
    pub(crate) fn has_had_offset(&self) -> bool {
        self.lock().has_had_offset
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        if self.lock().is_closed { Err(Error::retriable("the task has stopped")) } else { Ok(()) }
    }

    /// Reports the end of the capture thread.
    pub(crate) fn finish(&self, result: Result<()>) {
        let mut state = self.lock();
        state.waiting.extend(result.err().map(Err));
        state.is_finished = true;
        self.changed.notify_all();
        tidelog_sdk::wake();
    }

    pub(crate) fn take(&self) -> Option<Result<Chunk>> {
        let next = self.lock().waiting.pop_front();
        self.changed.notify_all();
        next
    }

    /// Returns the position before which the worker has stored everything, or zero.
    pub(crate) fn stored(&self) -> Lsn {
        self.lock().stored
    }

    pub(crate) fn set_stored(&self, lsn: Lsn) {
        self.lock().stored = lsn;
    }

    /// Requests the end of the capture thread, and waits for it.
    pub(crate) fn close(&self, timeout: Duration) {
        self.lock().is_closed = true;
        drop(self.wait_until(timeout, |state| state.is_finished));
    }
}
