//! The HTTP port. It applies the guard, logs the caller in, checks the caller's rights, and passes the call on.

use std::sync::Arc;

use tidelog_registry::{BODY_BYTES_MAX, CONTENT_TYPE, Call, Response as Reply};
use tidelog_service::caller::{Access, Action, LoginError};
use tidelog_service::debug;
use tidelog_service::http::{BodyError, Guard, HttpServer, Request, Response, StatusCode};
use tidelog_service::net::Acceptor;
use tidelog_service::tls::{HttpHandshaker, ServerTls};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::callers::Callers;
use crate::driver::Responder;
use crate::metrics::Metrics;

/// The total size of the large bodies that are in memory. Further ones wait.
const LARGE_BODIES_BYTES_MAX: usize = 4 * BODY_BYTES_MAX;
/// A body up to this size never waits, so that slow senders of large ones cannot hold it up.
const SMALL_BODY_BYTES_MAX: usize = 128 * 1024;

pub(crate) struct Port {
    guard: Guard,
    access: Access,
    callers: Callers,
    calls: mpsc::UnboundedSender<(Call, Responder)>,
    metrics: Metrics,
    memory: Arc<Semaphore>,
}

impl Port {
    pub(crate) fn new(
        guard: Guard,
        access: Access,
        callers: Callers,
        calls: mpsc::UnboundedSender<(Call, Responder)>,
        metrics: Metrics,
    ) -> Self {
        Self { guard, access, callers, calls, metrics, memory: Arc::new(Semaphore::new(LARGE_BODIES_BYTES_MAX)) }
    }

    pub(crate) async fn serve(self: Arc<Self>, acceptor: Acceptor, tls: Option<ServerTls>, connections_max: usize) {
        let port = Arc::clone(&self);
        let server = HttpServer {
            handshaker: HttpHandshaker::new(tls),
            connections_max,
            is_probe: None,
            handler: Box::new(move |request| Box::pin(Arc::clone(&port).respond(request))),
            log_failure: |peer, error| debug!(%peer, %error, "a connection to the schema registry ended"),
        };
        tokio::join!(server.serve(acceptor), self.callers.expire_forever());
    }

    async fn respond(self: Arc<Self>, mut request: Request) -> Response {
        if let Some(response) = self.probe(&request) {
            return response;
        }
        let reply = self.handle(&mut request).await.unwrap_or_else(|error| error);
        debug!("{} {} returned {}", request.head.method, request.head.uri.path(), reply.status);
        self.metrics.count_response(reply.status);
        let response = Response::new(status_of(&reply)).body(CONTENT_TYPE, reply.body);
        if response.status == StatusCode::UNAUTHORIZED {
            return response.header("www-authenticate", "Basic realm=\"tidelog\", charset=\"UTF-8\"");
        }
        response
    }

    /// Serves monitoring systems, which have no login. As on the admin port, the responses hold no user's data.
    fn probe(&self, request: &Request) -> Option<Response> {
        match request.head.uri.path() {
            _ if !request.head.method.is_safe() => None,
            "/readyz" if !self.metrics.is_loaded() => {
                Some(Response::text(StatusCode::SERVICE_UNAVAILABLE, "the registry has not read its topic yet"))
            }
            "/livez" | "/readyz" => Some(Response::text(StatusCode::OK, "ok")),
            "/metrics" => Some(
                Response::new(StatusCode::OK).body("text/plain; version=0.0.4; charset=utf-8", self.metrics.text()),
            ),
            _ => None,
        }
    }

    async fn handle(&self, request: &mut Request) -> Result<Reply, Reply> {
        if let Err(refusal) = self.guard.admit(|name| request.header(name)) {
            let delay = self.access.refused("schema-registry", request, &refusal);
            delay.await;
            let message = refusal.with_hint("log in with a user from the --http-auth file");
            return Err(Reply::error(refusal.status().as_u16().into(), message));
        }
        let mut caller = self.access.caller(request, &self.guard);
        let authorization = request.header("authorization").map(<[u8]>::to_vec);
        // The login comes before the body, so that only users can take up memory.
        let session = if parse(request, &[]).is_ok_and(|call| call.is_lookup_by_id()) {
            self.callers.log_in_cached(caller.address, authorization.as_deref()).await
        } else {
            self.callers.log_in(caller.address, authorization.as_deref()).await
        };
        let session = session.map_err(login_failed)?;
        if let Some(user) = &session.user {
            caller.principal = format!("User:{user}");
        }
        let (body, memory) = self.read_body(request).await?;
        let call = parse(request, &body)?;
        drop(body);
        let Some(change) = call.change() else { return self.forward(call, memory).await };
        let action = Action {
            api: change.name,
            operation: "Write",
            resource_type: "Subject",
            resource: change.subject.to_owned(),
            detail: format!("{} {}", request.head.method, request.head.uri),
        };
        if !self.callers.has_right(&session, call.right()).await.map_err(login_failed)? {
            self.access.denied(&caller, &action);
            let needed = self.callers.describe(call.right());
            return Err(Reply::error(40301, format!("{} is denied this change: it needs {needed}.", caller.principal)));
        }
        let audit = self.access.begin_change(caller, action);
        let reply = self.forward(call, memory).await?;
        audit.finish(status_of(&reply));
        Ok(reply)
    }

    async fn read_body(&self, request: &mut Request) -> Result<(Vec<u8>, Option<OwnedSemaphorePermit>), Reply> {
        let too_large = || {
            let message = format!("Schema is too large: a request may have at most {BODY_BYTES_MAX} bytes.");
            Reply::error(42209, message)
        };
        let size = match usize::try_from(request.content_length()) {
            _ if request.header("transfer-encoding").is_some() => BODY_BYTES_MAX,
            Ok(0) => return Ok((Vec::new(), None)),
            Ok(size @ ..=BODY_BYTES_MAX) => size,
            _ => return Err(too_large()),
        };
        let mut memory = None;
        if size > SMALL_BODY_BYTES_MAX {
            memory = Arc::clone(&self.memory).acquire_many_owned(size as u32).await.ok();
        }
        match request.read_body(BODY_BYTES_MAX).await {
            Ok(body) if body.len() <= SMALL_BODY_BYTES_MAX => Ok((body, None)),
            Ok(body) => Ok((body, memory)),
            Err(BodyError::TooLarge) => Err(too_large()),
            Err(error) => Err(Reply::error(400, format!("Cannot read the body: {error}."))),
        }
    }

    async fn forward(&self, call: Call, memory: Option<OwnedSemaphorePermit>) -> Result<Reply, Reply> {
        let (sender, reply) = oneshot::channel();
        let _ = self.calls.send((call, Responder { sender, _memory: memory }));
        reply.await.map_err(|_| Reply::error(500, "The schema registry has failed; see its log."))
    }
}

fn parse(request: &Request, body: &[u8]) -> Result<Call, Reply> {
    let accepted = request.header("confluent-accept-unknown-properties");
    Call::parse(&tidelog_registry::Request {
        method: request.head.method.as_str(),
        target: request.head.uri.path_and_query().map_or("/", |target| target.as_str()),
        body,
        accepts_new_members: accepted.is_some_and(|value| value.eq_ignore_ascii_case(b"true")),
    })
}

fn status_of(reply: &Reply) -> StatusCode {
    StatusCode::from_u16(reply.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn login_failed(error: LoginError) -> Reply {
    match error {
        LoginError::Unauthorized => Reply::error(401, error),
        LoginError::NotOpen | LoginError::Failed(_) => Reply::error(50002, format!("Cannot check the caller: {error}")),
    }
}
