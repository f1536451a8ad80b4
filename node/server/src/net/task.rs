//! Ties a task to the lifetime of its owner.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use tokio::task::JoinHandle;

type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A task that is cancelled when this value is dropped.
///
/// The owner drops the task's future itself, unless it is being polled. After a mere abort, the future would keep its
/// socket and permits until its runtime gets to it, and the login threads can be far behind.
pub(super) struct OwnedTask<T> {
    handle: JoinHandle<T>,
    future: SharedFuture<T>,
}

/// A future that its owner can take away.
pub(super) struct SharedFuture<T>(Arc<Mutex<Option<BoxedFuture<T>>>>);

impl<T> Future for SharedFuture<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let mut future = self.0.lock().expect("a task is not polled after a panic");
        future.as_mut().map_or(Poll::Pending, |future| future.as_mut().poll(cx))
    }
}

impl<T> OwnedTask<T> {
    pub(super) fn start(
        future: impl Future<Output = T> + Send + 'static,
        spawn: impl FnOnce(SharedFuture<T>) -> JoinHandle<T>,
    ) -> Self {
        let future = SharedFuture(Arc::new(Mutex::new(Some(Box::pin(future)))));
        Self { handle: spawn(SharedFuture(Arc::clone(&future.0))), future }
    }

    /// Returns the task's result, or `None` if it panicked or its runtime has shut down.
    pub(super) async fn join(mut self) -> Option<T> {
        (&mut self.handle).await.ok()
    }
}

impl<T> Drop for OwnedTask<T> {
    fn drop(&mut self) {
        self.handle.abort();
        drop(self.future.0.try_lock().ok().and_then(|mut future| future.take()));
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn dropping_the_owner_frees_the_future_although_its_runtime_never_runs() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let resource = Arc::new(());
        let task = OwnedTask::start(std::future::ready(Arc::clone(&resource)), |task| runtime.spawn(task));
        assert_eq!(Arc::strong_count(&resource), 2);
        drop(task);
        assert_eq!(Arc::strong_count(&resource), 1);
    }
}
