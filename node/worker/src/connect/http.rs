//! The HTTP server of the Connect REST API. It applies the HTTP guard and forwards requests to the worker.

use std::io;
use std::net::{TcpListener as Bound, ToSocketAddrs as _};
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tidelog_connect::{BODY_BYTES_MAX, RestRequest, RestResponse};
use tidelog_service::metrics::Exporter;
use tidelog_service::{debug, info};
use tokio::sync::{mpsc, oneshot};

use super::https::RestListener;
use super::loggers;
use super::plugin::Checker;
use crate::http_guard::{Guard, RESPONSE_HEADERS, Refusal};
use crate::metrics::WorkerScraper;
use crate::tls::ServerTls;

/// Marks a response that may be out of date.
const STALE_HEADER: &str = "tidelog-stale";

/// A request and the channel for its response.
pub(super) type PendingRequest = (RestRequest, oneshot::Sender<WorkerResponse>);

pub(super) struct WorkerResponse {
    pub(super) answer: RestResponse,
    /// Whether the worker could not check its state with the brokers.
    pub(super) is_stale: bool,
}

/// The channel to the worker, and the plugins' checks that come before it.
type Backend = (mpsc::UnboundedSender<PendingRequest>, Checker);

/// Binds a non-blocking listener.
pub(super) fn bind(host: &str, port: u16) -> io::Result<Bound> {
    let addresses: Vec<_> = (host, port).to_socket_addrs()?.collect();
    let bound = Bound::bind(&addresses[..])?;
    bound.set_nonblocking(true)?;
    Ok(bound)
}

/// Serves the requests that `guard` admits, until the task is aborted.
pub(super) async fn serve(
    bound: Bound,
    tls: Option<ServerTls>,
    backend: Backend,
    scraper: WorkerScraper,
    guard: Guard,
) {
    let router = Router::new().route("/metrics", get(metrics).with_state(scraper));
    let router = router.fallback(handle).layer(DefaultBodyLimit::max(BODY_BYTES_MAX));
    let router = router.layer(from_fn_with_state(Arc::new(guard), apply_guard)).with_state(backend);
    let served = match RestListener::new(bound, tls) {
        Ok(listener) => axum::serve(listener, router).await,
        Err(error) => Err(error),
    };
    if let Err(error) = served {
        info!(%error, "the REST API stopped");
    }
}

/// Refuses a request before its body is read, and adds the guard's headers to every response.
async fn apply_guard(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let mut response = match admit(&guard, &request) {
        Ok(()) => next.run(request).await,
        Err(refusal) => refuse(&refusal),
    };
    for (name, value) in RESPONSE_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    debug!("{method} {} returned {}", uri.path(), response.status());
    response
}

fn admit(guard: &Guard, request: &Request) -> Result<(), Refusal> {
    let header = |name: &str| request.headers().get(name).map(HeaderValue::as_bytes);
    // Monitoring systems reach the worker under any name.
    let is_probe = request.method().is_safe() && matches!(request.uri().path(), "/health" | "/metrics");
    if is_probe { guard.authenticate(header("authorization")) } else { guard.admit(header) }
}

fn refuse(refusal: &Refusal) -> Response {
    let error = |code, hint: &str| respond(RestResponse::error(code, format!("{refusal}{hint}")));
    match refusal {
        Refusal::Unauthorized => {
            let response = error(401, ": send the user and password from the worker's tidelog.rest.auth setting");
            ([(WWW_AUTHENTICATE, "Basic realm=\"connect\"")], response).into_response()
        }
        Refusal::ForeignHost(name) => error(403, &format!("; use localhost, or start tidelog with --http-host {name}")),
        Refusal::CrossOrigin => error(403, ""),
    }
}

async fn metrics(State(scraper): State<WorkerScraper>) -> Response {
    match scraper.scrape().await {
        Some(text) => ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response(),
        None => respond(RestResponse::error(503, "the worker is not responding")),
    }
}

async fn handle(
    State((requests, checker)): State<Backend>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Response {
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
    // `curl --data-binary @FILE` sends a file as its editor saved it.
    let body = match tidelog_text::decode(&body) {
        Ok(text) => text.into(),
        Err(error) => return respond(RestResponse::error(400, format!("the request body is not JSON: {error}"))),
    };
    let request = RestRequest {
        // The worker handles HEAD as GET, and axum strips the body.
        method: if method == Method::HEAD { "GET".to_owned() } else { method.as_str().to_owned() },
        path: uri.path().to_owned(),
        query: uri.query().unwrap_or_default().to_owned(),
        body,
    };
    if let Some(response) = loggers::handle(&request) {
        return respond(response);
    }
    let mut is_stale = false;
    let stale = &mut is_stale;
    let submit = move |request| async move {
        let (sender, receiver) = oneshot::channel();
        let _ = requests.send((request, sender));
        let Ok(response) = receiver.await else { return RestResponse::error(503, "the worker is stopping") };
        *stale = response.is_stale;
        response.answer
    };
    let mut response = respond(checker.handle(request, submit).await);
    if is_stale {
        response.headers_mut().insert(STALE_HEADER, HeaderValue::from_static("true"));
    }
    response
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
