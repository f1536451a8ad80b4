//! The files of a disk, and whether it serves requests.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use super::files::Files;

/// Whether a disk serves requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Power {
    On,
    /// Requests block.
    Held,
    /// Requests fail with `EIO`.
    Off,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) power: Power,
    pub(super) files: Files,
}

/// The part of a disk that the thread of its mount uses too.
#[derive(Debug)]
pub(super) struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    pub(super) fn new(files: Files) -> Self {
        Self { state: Mutex::new(State { power: Power::On, files }), changed: Condvar::new() }
    }

    pub(super) fn set(&self, power: Power) {
        self.lock().power = power;
        self.changed.notify_all();
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks while the disk is held.
    pub(super) fn lock_for_request(&self) -> MutexGuard<'_, State> {
        let state = self.changed.wait_while(self.lock(), |state| state.power == Power::Held);
        state.unwrap_or_else(PoisonError::into_inner)
    }
}
