//! Keeps the parsing of large requests, and of the schemas in them, off the thread that all callers share.

/// A body up to this size delays the other callers by a few milliseconds at most.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// Runs `parse`, which reads this many bytes.
pub(crate) async fn run<T: Send + 'static>(bytes: usize, parse: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes <= INLINE_BYTES_MAX {
        return parse();
    }
    tokio::task::spawn_blocking(parse).await.expect("parsing does not panic")
}
