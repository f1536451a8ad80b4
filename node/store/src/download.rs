//! Downloads an object, and continues after an interruption with a request for the rest.
//!
//! The library can do that only within a fixed time since the first request, and only on a runtime. The transport cannot
//! do it alone, because the signature of a request covers its range.

use std::future::poll_fn;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Error, GetOptions, GetResultPayload, ObjectMeta, ObjectStore};

use crate::failure::Failure;
use crate::refusal::FailureKind;
use crate::transport::{Interrupted, Resumable};

/// For how long the request for the rest is repeated while it yields no byte.
const RETRY_MAX: Duration = Duration::from_secs(15);
const BACKOFF_MIN: Duration = Duration::from_millis(250);

/// The body of one response.
struct Piece {
    bytes: Bytes,
    /// The positions of all the bytes that the response has announced.
    range: Range<u64>,
    meta: ObjectMeta,
    interruption: Option<Error>,
}

/// Returns an object, or a range of it. `objects` must use a [`crate::transport::Transport`], and this blocks like it.
///
/// # Errors
///
/// Fails if the first request yields no byte, if the object changes, or if an interruption lasts.
pub async fn download(
    objects: &dyn ObjectStore,
    path: &Path,
    range: Option<Range<u64>>,
) -> Result<(Bytes, ObjectMeta), Error> {
    let Piece { bytes, range, meta, mut interruption } = get(objects, path, range).await?;
    if interruption.is_none() {
        return Ok((bytes, meta));
    }
    let mut content = Vec::from(bytes);
    while let Some(cause) = interruption {
        // Without an ETag, the rest could belong to another version.
        if meta.e_tag.is_none() {
            return Err(cause);
        }
        let rest = get_with_retries(objects, path, range.start + content.len() as u64..range.end).await?;
        if rest.meta.e_tag != meta.e_tag {
            return Err(cause);
        }
        content.extend_from_slice(&rest.bytes);
        interruption = rest.interruption;
    }
    Ok((content.into(), meta))
}

async fn get_with_retries(objects: &dyn ObjectStore, path: &Path, range: Range<u64>) -> Result<Piece, Error> {
    let started = Instant::now();
    loop {
        match get(objects, path, Some(range.clone())).await {
            Err(error) if may_pass(&error) && wait_for_retry(started) => {}
            result => return result,
        }
    }
}

/// Pauses before a request for the rest of a download is repeated. Returns `false` if it has failed for too long.
pub fn wait_for_retry(first_attempt: Instant) -> bool {
    let elapsed = first_attempt.elapsed();
    if elapsed >= RETRY_MAX {
        return false;
    }
    std::thread::sleep((elapsed / 2).max(BACKOFF_MIN));
    true
}

fn may_pass(error: &Error) -> bool {
    match Failure::within(error) {
        Some(failure) => matches!(failure.kind, FailureKind::Busy { .. } | FailureKind::Other),
        None => matches!(error, Error::Generic { .. }),
    }
}

async fn get(objects: &dyn ObjectStore, path: &Path, range: Option<Range<u64>>) -> Result<Piece, Error> {
    let mut options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
    options.extensions.insert(Resumable);
    let mut result = objects.get_opts(path, options).await?;
    let generic = |source| Error::Generic { store: "HTTP", source };
    // The transport yields the whole body as one piece. `GetResult::bytes` would allocate the size that the response
    // claims.
    #[allow(irrefutable_let_patterns, reason = "the library's feature `fs` adds a variant")]
    let GetResultPayload::Stream(mut body) = result.payload else { return Err(generic("not a stream".into())) };
    let bytes = poll_fn(|cx| body.as_mut().poll_next(cx)).await.transpose()?.unwrap_or_default();
    let interruption = result.extensions.remove::<Interrupted>().map(|it| generic(it.into()));
    Ok(Piece { bytes, range: result.range, meta: result.meta, interruption })
}
