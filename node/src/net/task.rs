//! Ties a task to the lifetime of its owner.

use tokio::task::JoinHandle;

/// A task that is cancelled when this value is dropped.
pub(super) struct OwnedTask<T>(pub(super) JoinHandle<T>);

impl<T> OwnedTask<T> {
    /// Returns the task's result, or `None` if it panicked or its runtime has shut down.
    pub(super) async fn join(mut self) -> Option<T> {
        (&mut self.0).await.ok()
    }
}

impl<T> Drop for OwnedTask<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
