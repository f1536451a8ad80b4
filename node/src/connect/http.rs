//! The HTTP server of the Connect REST API. It authenticates requests and forwards them to the worker.

use std::io;
use std::net::{TcpListener as Bound, ToSocketAddrs as _};
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use tidelog_core::connect::builtin::Secret;
use tidelog_core::connect::{BODY_BYTES_MAX, RestRequest, RestResponse};
use tidelog_spi::json::base64;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tracing::info;

/// A request and the channel for its response.
pub(super) type PendingRequest = (RestRequest, oneshot::Sender<RestResponse>);

/// Binds a non-blocking listener.
pub(super) fn bind(host: &str, port: u16) -> io::Result<Bound> {
    let addresses: Vec<_> = (host, port).to_socket_addrs()?.collect();
    let bound = Bound::bind(&addresses[..])?;
    bound.set_nonblocking(true)?;
    Ok(bound)
}

/// The channel to the worker, and the expected `Authorization` header if basic authentication (RFC 7617) is on.
#[derive(Clone)]
struct RestState {
    requests: mpsc::UnboundedSender<PendingRequest>,
    credentials: Option<Arc<str>>,
}

impl RestState {
    /// Checks the credentials. The time taken does not depend on how much of the password matches.
    fn is_authorized(&self, headers: &HeaderMap) -> bool {
        let Some(credentials) = &self.credentials else { return true };
        let given = headers.get(AUTHORIZATION).map(HeaderValue::as_bytes).unwrap_or_default();
        let differ =
            given.iter().zip(credentials.bytes()).fold(0, |differ, (given, expected)| differ | (given ^ expected));
        given.len() == credentials.len() && differ == 0
    }
}

/// Serves requests until the task is aborted. Requires basic authentication if `credentials` is set.
pub(super) async fn serve(bound: Bound, requests: mpsc::UnboundedSender<PendingRequest>, credentials: Option<Secret>) {
    let credentials = credentials.map(|Secret(credentials)| format!("Basic {}", base64(credentials.as_bytes())).into());
    let router = Router::new().fallback(handle).layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
    let router = router.with_state(RestState { requests, credentials });
    let served = match TcpListener::from_std(bound) {
        Ok(listener) => axum::serve(listener, router).await,
        Err(error) => Err(error),
    };
    if let Err(error) = served {
        info!(%error, "the REST API stopped");
    }
}

async fn handle(
    State(state): State<RestState>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Response {
    if !state.is_authorized(&headers) {
        let why = "HTTP 401 Unauthorized: send the user and password from the worker's tidelog.rest.auth setting";
        let mut rejection = respond(RestResponse::error(401, why));
        rejection.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"connect\""));
        return rejection;
    }
    let body = match body {
        Ok(body) => body,
        Err(rejection) if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE => {
            let why = format!("HTTP 413 Content Too Large: the request body exceeds {BODY_BYTES_MAX} bytes");
            return respond(RestResponse::error(413, why));
        }
        Err(rejection) => return respond(RestResponse::error(rejection.status().as_u16(), rejection.body_text())),
    };
    // CSRF protection: a web page cannot send JSON to another origin without a CORS preflight.
    let content_type =
        headers.get(CONTENT_TYPE).and_then(|content_type| content_type.to_str().ok()).unwrap_or_default();
    if !body.is_empty() && !content_type.trim().to_lowercase().starts_with("application/json") {
        return respond(RestResponse::error(
            415,
            "HTTP 415 Unsupported Media Type: send Content-Type: application/json",
        ));
    }
    let request = RestRequest {
        // The worker handles HEAD as GET, and axum strips the body.
        method: if method == Method::HEAD { "GET".to_owned() } else { method.as_str().to_owned() },
        path: uri.path().to_owned(),
        query: uri.query().unwrap_or_default().to_owned(),
        body,
    };
    let (sender, receiver) = oneshot::channel();
    let _ = state.requests.send((request, sender));
    let stopped = || RestResponse::error(503, "the worker is stopping");
    respond(receiver.await.unwrap_or_else(|_| stopped()))
}

fn respond(answer: RestResponse) -> Response {
    let RestResponse { code, location, body } = answer;
    let mut response = match body {
        Some(body) => ([(CONTENT_TYPE, "application/json")], body.to_string()).into_response(),
        None => ().into_response(),
    };
    *response.status_mut() = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if let Some(location) = location.and_then(|location| HeaderValue::from_str(&location).ok()) {
        response.headers_mut().insert(LOCATION, location);
    }
    response
}
