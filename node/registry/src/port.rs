//! The HTTP port. It applies the guard, logs the caller in, checks the caller's rights, and passes the call on.

use std::sync::Arc;

use tidelog_registry::{BODY_BYTES_MAX, CONTENT_TYPE, Call, Response as Reply, Status};
use tidelog_service::caller::{Action, LoginError};
use tidelog_service::debug;
use tidelog_service::host::run_blocking;
use tidelog_service::http::{BodyError, Handler, Request, Response, StatusCode};
use tidelog_service::rest::{self, Gate, Listener, Reservation};
use tokio::sync::{mpsc, oneshot};

use crate::callers::Callers;
use crate::driver::Responder;
use crate::metrics::Metrics;

/// A larger body is parsed on another thread.
const INLINE_BODY_BYTES_MAX: usize = 64 * 1024;

pub(crate) struct Port {
    gate: Gate,
    callers: Callers,
    calls: mpsc::UnboundedSender<(Call, Responder)>,
    metrics: Metrics,
}

impl Port {
    pub(crate) fn new(
        gate: Gate,
        callers: Callers,
        calls: mpsc::UnboundedSender<(Call, Responder)>,
        metrics: Metrics,
    ) -> Self {
        Self { gate, callers, calls, metrics }
    }

    pub(crate) async fn serve(self: Arc<Self>, listener: Listener) {
        let port = Arc::clone(&self);
        let handler: Handler = Box::new(move |request| Box::pin(Arc::clone(&port).respond(request)));
        // The other files are for connections to brokers.
        let connections_max = listener.files * 3 / 4;
        let serving = listener.serve(connections_max, handler, |peer, error| {
            debug!(%peer, %error, "a connection to the schema registry ended");
        });
        tokio::join!(serving, self.callers.expire_forever());
    }

    async fn respond(self: Arc<Self>, mut request: Request) -> Response {
        let readiness = || match self.metrics.status() {
            Status { has_lost_topic: true, .. } => Some("the registry's topic was deleted or truncated: see its log"),
            Status { is_loaded: false, .. } => Some("the registry has not read its topic yet"),
            _ => None,
        };
        if let Some(response) = rest::probe(&request, readiness, || self.metrics.text()) {
            return response;
        }
        let reply = self.handle(&mut request).await.unwrap_or_else(|error| error);
        debug!("{} {} returned {}", request.head.method, request.head.uri.path(), reply.status);
        self.metrics.count_response(reply.status);
        rest::response(reply.status, content_type(&request), reply.body)
    }

    async fn handle(&self, request: &mut Request) -> Result<Reply, Reply> {
        let mut caller = self.gate.admit(request).await.map_err(|(code, message)| Reply::error(code, message))?;
        let authorization = request.header("authorization").map(<[u8]>::to_vec);
        // The login comes before the body, so that only users can take up memory.
        let session = if parser(request)(&[]).is_ok_and(|call| call.is_lookup_by_id()) {
            self.callers.log_in_cached(caller.address, authorization.as_deref()).await
        } else {
            self.callers.log_in(caller.address, authorization.as_deref()).await
        };
        let session = session.map_err(login_failed)?;
        if let Some(user) = &session.user {
            caller.principal = format!("User:{user}");
        }
        let (body, memory) = self.read_body(request).await?;
        let parse = parser(request);
        let is_large = body.len() > INLINE_BODY_BYTES_MAX;
        let call = if is_large { run_blocking(move || parse(&body)).await } else { parse(&body) }?;
        let Some(change) = call.change() else {
            let mut reply = self.forward(call, memory).await?;
            // Clients tell by this id which cluster the registry belongs to. Only the host knows it.
            if request.head.uri.path() == "/v1/metadata/id"
                && let Ok(mut body) = reply.body.parse::<serde_json::Value>()
                && let Some(serde_json::Value::Object(clusters)) = body.pointer_mut("/scope/clusters")
                && let Some(id) = self.callers.cluster_id(&session).await
            {
                clusters.insert("kafka-cluster".to_owned(), id.as_str().into());
                reply.body = body.to_string();
            }
            return Ok(reply);
        };
        let action = Action {
            api: change.name,
            operation: "Write",
            resource_type: "Subject",
            resource: change.subject.to_owned(),
            detail: format!("{} {}", request.head.method, request.head.uri),
        };
        if !self.callers.has_right(&session, call.right()).await.map_err(login_failed)? {
            let needed = self.callers.describe(call.right());
            if let Some(lookup) = call.without_change() {
                let reply = self.forward(lookup, memory).await?;
                if !(400..500).contains(&reply.status) {
                    return Ok(reply);
                }
            }
            self.gate.access.denied(&caller, &action);
            return Err(Reply::error(40301, format!("{} is denied this change: it needs {needed}.", caller.principal)));
        }
        let audit = self.gate.access.begin_change(caller, action);
        let reply = self.forward(call, memory).await?;
        audit.finish(status_of(&reply));
        Ok(reply)
    }

    async fn read_body(&self, request: &mut Request) -> Result<(Vec<u8>, Reservation), Reply> {
        self.gate.read_body(request, BODY_BYTES_MAX).await.map_err(|error| match error {
            BodyError::TooLarge => {
                Reply::error(42209, format!("Schema is too large: a request may have at most {BODY_BYTES_MAX} bytes."))
            }
            error => Reply::error(400, format!("Cannot read the body: {error}.")),
        })
    }

    async fn forward(&self, call: Call, memory: Reservation) -> Result<Reply, Reply> {
        let (sender, reply) = oneshot::channel();
        let _ = self.calls.send((call, Responder { sender, _memory: memory }));
        reply.await.map_err(|_| Reply::error(500, "The schema registry has failed; see its log."))
    }
}

/// Returns a function from the body to the call.
fn parser(request: &Request) -> impl Fn(&[u8]) -> Result<Call, Reply> + use<> {
    let accepted = request.header("confluent-accept-unknown-properties");
    let accepts_new_members = accepted.is_some_and(|value| value.eq_ignore_ascii_case(b"true"));
    let method = request.head.method.clone();
    let target = request.head.uri.path_and_query().cloned();
    move |body| {
        let target = target.as_ref().map_or("/", |target| target.as_str());
        Call::parse(&tidelog_registry::Request { method: method.as_str(), target, body, accepts_new_members })
    }
}

/// Returns the first of the registry's media types that the caller accepts by name, or else the usual one.
fn content_type(request: &Request) -> &'static str {
    let accepted = String::from_utf8_lossy(request.header("accept").unwrap_or_default()).to_ascii_lowercase();
    let known = [CONTENT_TYPE, "application/vnd.schemaregistry+json", "application/json"];
    known.into_iter().find(|it| accepted.contains(it)).unwrap_or(CONTENT_TYPE)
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
