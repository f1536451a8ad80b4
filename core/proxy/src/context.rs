//! The resources that a session or a consumer instance may use while it advances.

use std::task::Poll;

use tidelog_protocol::time::{Instant, Now};
use tidelog_rest::service::Response;

use crate::effect::{Effect, Status};
use crate::response::Error;
use crate::schemas::Schemas;
use crate::settings::Settings;

pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) settings: &'a Settings,
    pub(crate) schemas: &'a mut Schemas,
    pub(crate) status: &'a mut Status,
    pub(crate) out: &'a mut Vec<Effect>,
    /// When it must advance again.
    pub(crate) wake: Option<Instant>,
    /// Whether calls have completed, perhaps for a request that has already been polled.
    pub(crate) has_new_results: bool,
}

impl Context<'_> {
    pub(crate) fn wake_at(&mut self, at: Instant) {
        self.wake = Some(self.wake.map_or(at, |earlier| earlier.min(at)));
    }

    /// Ends a turn of long work, which continues after the host has passed on the inputs that wait.
    pub(crate) fn pause<T>(&mut self) -> Poll<T> {
        self.wake_at(Instant(self.now.mono.0 + 1));
        Poll::Pending
    }

    /// Returns whether `at` has come. If not, the caller advances again then.
    pub(crate) fn has_reached(&mut self, at: Instant) -> bool {
        if self.now.mono < at {
            self.wake_at(at);
        }
        self.now.mono >= at
    }

    pub(crate) fn respond(&mut self, id: u64, result: Result<Response, Error>) {
        self.out.push(Effect::Respond(id, result.unwrap_or_else(Response::from)));
    }
}
