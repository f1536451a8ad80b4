//! loom's locks, with a `wait_timeout` that can time out. loom's own never does.

use real_std::ops::{Deref, DerefMut};
pub(crate) use real_std::sync::{Arc, LockResult, PoisonError};

pub(crate) use crate::task::Notify;
use crate::time::{self, Duration, Instant};

pub(crate) struct Mutex<T>(loom::sync::Mutex<T>);

pub(crate) struct MutexGuard<'a, T>(loom::sync::MutexGuard<'a, T>, &'a Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(loom::sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> LockResult<MutexGuard<'_, T>> {
        Ok(MutexGuard(self.0.lock().expect("no thread panics"), self))
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

pub(crate) struct Condvar(loom::sync::Condvar);

impl Condvar {
    pub(crate) fn new() -> Self {
        Self(loom::sync::Condvar::new())
    }

    pub(crate) fn notify_one(&self) {
        self.0.notify_one();
    }

    pub(crate) fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> LockResult<MutexGuard<'a, T>> {
        Ok(MutexGuard(self.0.wait(guard.0).expect("no thread panics"), guard.1))
    }

    /// A wait until [`time::NEVER`] needs a notification. Any other times out, and loom chooses how far the other
    /// threads get in the meantime.
    pub(crate) fn wait_timeout<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        timeout: Duration,
    ) -> LockResult<(MutexGuard<'a, T>, ())> {
        let guard = if Instant::now() + timeout >= time::NEVER {
            self.wait(guard)
        } else {
            drop(guard.0);
            time::advance(timeout);
            guard.1.lock()
        };
        Ok((guard.unwrap_or_else(PoisonError::into_inner), ()))
    }
}
