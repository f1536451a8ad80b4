//! The large requests of a handler that continue in later [slices](crate::slices).

use super::Cx;
use super::pending::{Key, NEXT_SLICE};
use crate::slices::{Budget, SLICE_INTERVAL};
use crate::time::Instant;

/// While other requests are unfinished, a new one starts with a slice's budget divided by this number.
const BUSY_SHARE: usize = 8;

/// The requests that wait for the next slice. One is scheduled whenever there are any.
#[derive(Debug)]
pub(super) struct Unfinished<T> {
    requests: Vec<T>,
    next_slice: Option<Instant>,
}

impl<T> Default for Unfinished<T> {
    fn default() -> Self {
        Self { requests: Vec::new(), next_slice: None }
    }
}

impl<T> Unfinished<T> {
    /// The budget of a request in the step in which it starts. It is smaller while others are unfinished, because many
    /// more large requests may be queued.
    pub(super) fn first_budget(&self, cx: &Cx<'_>) -> Budget {
        let slice = Budget::new(cx.config.settings.slice_units);
        if self.requests.is_empty() { slice } else { slice.share(BUSY_SHARE) }
    }

    /// Keeps a request for the next slice.
    pub(super) fn push(&mut self, request: T, now: Instant) {
        self.requests.push(request);
        self.next_slice.get_or_insert(now + SLICE_INTERVAL);
    }

    /// The time of the next slice, as a deadline with the key [`NEXT_SLICE`].
    pub(super) fn deadline(&self) -> Option<(Instant, Key)> {
        self.next_slice.map(|at| (at, NEXT_SLICE))
    }

    /// Starts a slice, and returns each request with an equal share of it. The caller must push those that it does not
    /// finish.
    pub(super) fn start_slice(&mut self, cx: &Cx<'_>) -> Vec<(T, Budget)> {
        self.next_slice = None;
        let count = self.requests.len();
        self.requests
            .drain(..)
            .map(|request| (request, Budget::new(cx.config.settings.slice_units).share(count)))
            .collect()
    }

    pub(super) fn retain(&mut self, keep: impl FnMut(&T) -> bool) {
        self.requests.retain(keep);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.requests.iter()
    }
}
