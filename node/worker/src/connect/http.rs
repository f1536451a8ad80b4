//! The port of the Connect REST API. It applies the HTTP guard and forwards requests to the worker.

use std::io;
use std::net::{TcpListener as Bound, ToSocketAddrs as _};
use std::sync::Arc;

use tidelog_connect::{BODY_BYTES_MAX, RestRequest, RestResponse};
use tidelog_service::caller::Access;
use tidelog_service::http::{self, BodyError, Guard, HttpServer, Method, Refusal, Request, Response, StatusCode};
use tidelog_service::metrics::Exporter;
use tidelog_service::{debug, error, memory};
use tokio::sync::{mpsc, oneshot};

use super::audit::change_of;
use super::loggers;
use super::plugin::Checker;
use crate::metrics::WorkerScraper;
use crate::net::rest_share;
use crate::tls::{HttpHandshaker, ServerTls};

/// Marks a response that may be out of date.
const STALE_HEADER: &str = "tidelog-stale";

/// A request and the channel for its response.
pub(super) type PendingRequest = (RestRequest, oneshot::Sender<WorkerResponse>);

pub(super) struct WorkerResponse {
    pub(super) answer: RestResponse,
    /// Whether the worker could not check its state with the brokers.
    pub(super) is_stale: bool,
}

/// Binds a non-blocking listener.
pub(super) fn bind(host: &str, port: u16) -> io::Result<Bound> {
    let addresses: Vec<_> = (host, port).to_socket_addrs()?.collect();
    let bound = Bound::bind(&addresses[..])?;
    bound.set_nonblocking(true)?;
    Ok(bound)
}

pub(super) struct Api {
    pub(super) guard: Guard,
    pub(super) access: Access,
    pub(super) requests: mpsc::UnboundedSender<PendingRequest>,
    /// The plugins' checks, which come before the worker.
    pub(super) checker: Checker,
    pub(super) scraper: WorkerScraper,
}

impl Api {
    /// Serves requests until the task is aborted.
    pub(super) async fn serve(self, bound: Bound, tls: Option<ServerTls>) {
        let api = Arc::new(self);
        let server = HttpServer {
            handshaker: HttpHandshaker::new(tls),
            connections_max: rest_share(),
            is_probe: None,
            handler: Box::new(move |request| Box::pin(Arc::clone(&api).respond(request))),
            log_failure: |peer, error| debug!(%peer, %error, "a connection to the REST API ended"),
        };
        if let Err(error) = server.serve_on_own_thread(bound, "REST API", false).await {
            error!("cannot serve the REST API ({error}): raise the limit on open files");
        }
    }

    async fn respond(self: Arc<Self>, mut request: Request) -> Response {
        let response = match self.admit(&request) {
            Ok(()) if request.head.uri.path() == "/metrics" => self.metrics(&request.head.method).await,
            Ok(()) => self.forward(&mut request).await.unwrap_or_else(convert),
            Err(refusal) => {
                self.access.refused("connect", &request, &refusal).await;
                refuse(&refusal)
            }
        };
        debug!("{} {} returned {}", request.head.method, request.head.uri.path(), response.status);
        response
    }

    fn admit(&self, request: &Request) -> Result<(), Refusal> {
        let header = |name: &str| request.header(name);
        // Monitoring systems reach the worker under any name.
        let is_probe = request.head.method.is_safe() && matches!(request.head.uri.path(), "/health" | "/metrics");
        if is_probe { self.guard.authenticate(header("authorization")) } else { self.guard.admit(header) }
    }

    async fn metrics(&self, method: &Method) -> Response {
        if !matches!(*method, Method::GET | Method::HEAD) {
            return Response::new(StatusCode::METHOD_NOT_ALLOWED).header("allow", "GET,HEAD");
        }
        match self.scraper.scrape().await {
            Some(text) => Response::new(StatusCode::OK)
                .body("text/plain; version=0.0.4; charset=utf-8", text + &memory::standalone_metrics()),
            None => convert(RestResponse::error(503, "the worker is not responding")),
        }
    }

    async fn forward(&self, request: &mut Request) -> Result<Response, RestResponse> {
        let caller = self.access.caller(request, &self.guard);
        let target = request.head.uri.path_and_query().map(ToString::to_string).unwrap_or_default();
        let request = read(request).await?;
        let action = change_of(&request.method, &target, &request.body);
        let change = action.map(|action| self.access.begin_change(caller, action));
        let response = self.handle(request).await;
        if let Some(change) = change {
            change.finish(response.status);
        }
        Ok(response)
    }

    async fn handle(&self, request: RestRequest) -> Response {
        if let Some(response) = loggers::handle(&request) {
            return convert(response);
        }
        let mut is_stale = false;
        let stale = &mut is_stale;
        let submit = move |request| async move {
            let (sender, receiver) = oneshot::channel();
            let _ = self.requests.send((request, sender));
            let Ok(response) = receiver.await else { return RestResponse::error(503, "the worker is stopping") };
            *stale = response.is_stale;
            response.answer
        };
        let response = convert(self.checker.handle(request, submit).await);
        if is_stale { response.header(STALE_HEADER, "true") } else { response }
    }
}

fn refuse(refusal: &Refusal) -> Response {
    let message =
        refusal.with_hint("send the user and password from the worker's tidelog.rest.auth setting or from --http-auth");
    let response = convert(RestResponse::error(refusal.status().as_u16(), message));
    match refusal {
        Refusal::Unauthorized => response.header("www-authenticate", "Basic realm=\"connect\""),
        _ => response,
    }
}

async fn read(request: &mut Request) -> Result<RestRequest, RestResponse> {
    let body = request.read_body(BODY_BYTES_MAX).await.map_err(|error| match error {
        BodyError::TooLarge => {
            let why = format!("HTTP 413 Content Too Large: the request body exceeds {BODY_BYTES_MAX} bytes");
            RestResponse::error(413, why)
        }
        BodyError::NoMemory => RestResponse::error(503, format!("Failed to buffer the request body: {error}")),
        _ => RestResponse::error(400, format!("Failed to buffer the request body: {error}")),
    })?;
    // CSRF protection: a web page cannot send JSON to another origin without a CORS preflight.
    let content_type = request.header("content-type").unwrap_or_default().to_ascii_lowercase();
    if !body.is_empty() && !content_type.starts_with(b"application/json") {
        return Err(RestResponse::error(415, "HTTP 415 Unsupported Media Type: send Content-Type: application/json"));
    }
    // `curl --data-binary @FILE` sends a file as its editor saved it.
    let body = tidelog_text::decode(&body)
        .map_err(|error| RestResponse::error(400, format!("the request body is not JSON: {error}")))?;
    let head = &request.head;
    Ok(RestRequest {
        // The worker handles HEAD as GET, and the server strips the body.
        method: if head.method == Method::HEAD { "GET".to_owned() } else { head.method.as_str().to_owned() },
        path: head.uri.path().to_owned(),
        query: head.uri.query().unwrap_or_default().to_owned(),
        body: body.into(),
    })
}

fn convert(RestResponse { code, location, body }: RestResponse) -> Response {
    let mut response = Response::new(http::status(code));
    if let Some(body) = body {
        response = response.body("application/json", body.to_string());
    }
    if let Some(location) = location {
        response = response.header("location", &location);
    }
    response
}
