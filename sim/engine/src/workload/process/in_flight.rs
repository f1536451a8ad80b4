//! Several calls, requests or tasks that a workload runs at the same time.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::{CallResult, Pending};

/// Results that the workload's function handles as they arrive, each with the tag that it was pushed with. Unlike a
/// task, the function can update the state that survives a kill.
pub(crate) struct InFlight<Tag, T = CallResult>(FuturesUnordered<Tagged<Tag, T>>);

impl<Tag: Unpin, T> InFlight<Tag, T> {
    pub(crate) fn new() -> Self {
        Self(FuturesUnordered::new())
    }

    pub(crate) fn push(&mut self, tag: Tag, pending: Pending<T>) {
        self.0.push(Tagged { tag: Some(tag), pending });
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the tags in no particular order.
    pub(crate) fn tags(&self) -> impl Iterator<Item = &Tag> {
        self.0.iter().filter_map(|tagged| tagged.tag.as_ref())
    }

    /// Waits for the next result. Returns `None` if nothing is in flight.
    pub(crate) async fn next(&mut self) -> Option<(Tag, T)> {
        self.0.next().await
    }

    /// Waits for the next result. Returns `None` once `timer` has ended, and no earlier.
    pub(crate) async fn next_before(&mut self, timer: &mut Pending<()>) -> Option<(Tag, T)> {
        if self.is_empty() {
            timer.await;
            return None;
        }
        match select(self.0.next(), timer).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => None,
        }
    }
}

struct Tagged<Tag, T> {
    /// `None` once the result has arrived.
    tag: Option<Tag>,
    pending: Pending<T>,
}

impl<Tag: Unpin, T> Future for Tagged<Tag, T> {
    type Output = (Tag, T);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<(Tag, T)> {
        self.pending.poll_unpin(cx).map(|result| (self.tag.take().expect("a result arrives once"), result))
    }
}
