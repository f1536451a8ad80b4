//! The HTTP port. It applies the guard, logs the caller in, and passes the call on.

use std::sync::Arc;

use tidelog_service::caller::LoginError;
use tidelog_service::debug;
use tidelog_service::http::{BodyError, Handler, Request, Response, StatusCode};
use tidelog_service::rest::{self, Gate, Listener, Reservation};
use tidelog_sql_service::{BODY_BYTES_MAX, Call, Response as Whole, SMALL_BUFFER_BYTES};

use crate::exchange::{Exchange, Handle, Reply};
use crate::logins::{Login, Logins};
use crate::metrics::Metrics;

/// The frames of a response that wait for its connection, besides those that the service counts.
const QUEUED_FRAMES_MAX: usize = 2;

pub(crate) struct Port {
    pub(crate) gate: Gate,
    pub(crate) logins: Logins,
    pub(crate) handle: Handle,
    pub(crate) metrics: Metrics,
}

impl Port {
    pub(crate) async fn serve(self: Arc<Self>, listener: Listener, connections_max: usize) {
        let port = Arc::clone(&self);
        let handler: Handler = Box::new(move |request| Box::pin(Arc::clone(&port).respond(request)));
        let serving = listener.serve_with_http2(connections_max, handler, |peer, error| {
            debug!(%peer, %error, "a connection to the SQL server ended");
        });
        tokio::join!(serving, self.logins.expire_forever());
    }

    async fn respond(self: Arc<Self>, request: Request) -> Response {
        let readiness = || (!self.metrics.status().service.is_ready).then_some("the catalog cannot be read");
        if let Some(response) = rest::probe(&request, readiness, || self.metrics.text()) {
            return response;
        }
        let whole = match self.submit(request).await {
            Ok(mut exchange) => match exchange.next().await {
                Some(Reply::Whole(whole)) if whole.body.len() > SMALL_BUFFER_BYTES => {
                    self.metrics.count_response(whole.status);
                    let status = StatusCode::from_u16(whole.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                    let response = Response::new(status).header("content-length", &whole.body.len().to_string());
                    let (sender, frames) = tokio::sync::mpsc::channel(QUEUED_FRAMES_MAX);
                    tokio::spawn(exchange.send_large(whole.body, sender));
                    return response.stream(whole.content_type, frames);
                }
                Some(Reply::Whole(whole)) => whole,
                Some(Reply::Begin(content_type)) => {
                    self.metrics.count_response(200);
                    let (sender, frames) = tokio::sync::mpsc::channel(QUEUED_FRAMES_MAX);
                    tokio::spawn(exchange.stream(sender));
                    return Response::new(StatusCode::OK).stream(content_type, frames);
                }
                _ => Whole::error(500, "The request has failed, and may have had an effect. See the server's log."),
            },
            Err(refusal) => refusal,
        };
        self.metrics.count_response(whole.status);
        rest::response(whole.status, whole.content_type, whole.body)
    }

    async fn submit(&self, mut request: Request) -> Result<Exchange, Whole> {
        let login = self.admit(&mut request).await?;
        let (body, memory) = if parts(&request).has_streamed_body() {
            (Vec::new(), Reservation::default())
        } else {
            self.gate.read_body(&mut request, BODY_BYTES_MAX).await.map_err(|error| match error {
                BodyError::TooLarge => Whole::error(413, format!("A request may have at most {BODY_BYTES_MAX} bytes")),
                error => Whole::error(400, format!("Cannot read the body: {error}")),
            })?
        };
        let call = Call::parse(&tidelog_sql_service::Request { body: body.into(), ..parts(&request) })?;
        Ok(self.handle.submit(request, login, call, memory))
    }

    async fn admit(&self, request: &mut Request) -> Result<Login, Whole> {
        let caller =
            self.gate.admit(request).await.map_err(|(status, message)| Whole::error(status as u16, message))?;
        if request.header("content-encoding").is_some_and(|encoding| !encoding.eq_ignore_ascii_case(b"identity")) {
            return Err(Whole::error(415, "Compressed bodies are not supported: remove Content-Encoding"));
        }
        let authorization = request.header("authorization").map(<[u8]>::to_vec);
        self.logins.log_in(caller, authorization.as_deref()).await.map_err(|error| match error {
            LoginError::Unauthorized => Whole::error(401, error),
            LoginError::NotOpen | LoginError::Failed(_) => {
                Whole::error(503, format!("Cannot check the caller: {error}"))
            }
        })
    }
}

fn parts(request: &Request) -> tidelog_sql_service::Request<'_> {
    tidelog_sql_service::Request {
        method: request.head.method.as_str(),
        target: request.head.uri.path(),
        accept: request.header("accept").and_then(|value| str::from_utf8(value).ok()).unwrap_or_default(),
        body: Default::default(),
    }
}
