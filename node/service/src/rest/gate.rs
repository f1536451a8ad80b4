//! Admits requests, and bounds the memory of their bodies.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::caller::{Access, Caller};
use crate::http::{BodyError, Guard, Request, Response, StatusCode};

/// The total size of the large bodies that are in memory. Further ones wait.
const LARGE_BODIES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// A body up to this size never waits, so that slow senders of large ones cannot hold it up.
const SMALL_BODY_BYTES_MAX: usize = 192 * 1024;

/// The memory of a body, which stays reserved until this is dropped.
#[derive(Default)]
pub struct Reservation(Option<OwnedSemaphorePermit>);

impl Reservation {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

pub struct Gate {
    name: &'static str,
    guard: Guard,
    pub access: Access,
    memory: Arc<Semaphore>,
}

impl Gate {
    pub(super) fn new(name: &'static str, guard: Guard, access: Access) -> Self {
        Self { name, guard, access, memory: Arc::new(Semaphore::new(LARGE_BODIES_BYTES_MAX)) }
    }

    /// Applies the guard. Returns the caller, or the status and the message of the refusal. The caller's principal is
    /// not that of a Kafka login, which is yet to be checked.
    pub async fn admit(&self, request: &mut Request) -> Result<Caller, (u32, String)> {
        let Err(refusal) = self.guard.admit(|name| request.header(name)) else {
            return Ok(self.access.caller(request, &self.guard));
        };
        let delay = self.access.refused(self.name, request, &refusal);
        delay.await;
        Err((refusal.status().as_u16().into(), refusal.with_hint("log in with a user from the --http-auth file")))
    }

    /// Waits until there is memory for a body of this size.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        if bytes <= SMALL_BODY_BYTES_MAX {
            return Reservation::default();
        }
        Reservation(Arc::clone(&self.memory).acquire_many_owned(bytes.min(LARGE_BODIES_BYTES_MAX) as u32).await.ok())
    }

    /// Reads a body of at most `bytes_max` bytes. Log the caller in first, so that only users can take up memory.
    pub async fn read_body(
        &self,
        request: &mut Request,
        bytes_max: usize,
    ) -> Result<(Vec<u8>, Reservation), BodyError> {
        let size = match usize::try_from(request.content_length()) {
            _ if request.is_chunked() => bytes_max,
            Ok(0) => return Ok(Default::default()),
            Ok(size) if size <= bytes_max => size,
            _ => return Err(BodyError::TooLarge),
        };
        let reservation = self.reserve(size).await;
        let body = request.read_body(bytes_max).await?;
        Ok(if body.len() <= SMALL_BODY_BYTES_MAX { (body, Reservation::default()) } else { (body, reservation) })
    }
}

/// Serves monitoring systems, which have no login. As on the admin port, the responses hold no user's data. `readiness`
/// returns the reason that the service is not ready.
pub fn probe(
    request: &Request,
    readiness: impl FnOnce() -> Option<&'static str>,
    metrics: impl FnOnce() -> String,
) -> Option<Response> {
    let ok = || Response::text(StatusCode::OK, "ok");
    match request.head.uri.path() {
        _ if !request.head.method.is_safe() => None,
        "/livez" => Some(ok()),
        "/readyz" => Some(readiness().map_or_else(ok, |why| Response::text(StatusCode::SERVICE_UNAVAILABLE, why))),
        "/metrics" => Some(Response::new(StatusCode::OK).body("text/plain; version=0.0.4; charset=utf-8", metrics())),
        _ => None,
    }
}

/// Returns a response, with the header that asks for a login if the status is 401.
pub fn response(status: u16, content_type: &str, body: impl Into<Bytes>) -> Response {
    let response = Response::new(StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR));
    match response.status {
        StatusCode::NO_CONTENT => response,
        StatusCode::UNAUTHORIZED => {
            response.body(content_type, body).header("www-authenticate", "Basic realm=\"tidelog\", charset=\"UTF-8\"")
        }
        _ => response.body(content_type, body),
    }
}
