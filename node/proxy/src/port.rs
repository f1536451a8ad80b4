//! The HTTP port. It applies the guard, logs the caller in, and passes the call on.

use std::sync::Arc;

use tidelog_proxy::{BODY_BYTES_MAX, Call, RecordStream, Response as Reply};
use tidelog_service::caller::LoginError;
use tidelog_service::debug;
use tidelog_service::http::{BodyError, Handler, Request, Response, StatusCode};
use tidelog_service::rest::{self, Gate, Listener};

use crate::config::Origin;
use crate::driver::Handle;
use crate::logins::{Login, Logins};
use crate::metrics::Metrics;
use crate::parsing;
use crate::stream::Streaming;

/// A body of API v3 up to this size is read whole, and its response has a length.
const UNSTREAMED_BYTES_MAX: u64 = 64 * 1024;

pub(crate) struct Port {
    pub(crate) gate: Gate,
    pub(crate) logins: Logins,
    pub(crate) handle: Handle,
    pub(crate) origin: Origin,
    pub(crate) metrics: Metrics,
}

impl Port {
    pub(crate) async fn serve(self: Arc<Self>, listener: Listener, connections_max: usize) {
        let port = Arc::clone(&self);
        let handler: Handler = Box::new(move |request| Box::pin(Arc::clone(&port).respond(request)));
        let serving = listener.serve(connections_max, handler, |peer, error| {
            debug!(%peer, %error, "a connection to the REST proxy ended");
        });
        tokio::join!(serving, self.logins.expire_forever());
    }

    async fn respond(self: Arc<Self>, mut request: Request) -> Response {
        let readiness = || (!self.gate.access.accepts_clients()).then_some("the broker does not accept clients");
        if let Some(response) = rest::probe(&request, readiness, || self.metrics.text()) {
            return response;
        }
        let login = self.admit(&mut request).await;
        let is_long = request.content_length() > UNSTREAMED_BYTES_MAX || request.header("transfer-encoding").is_some();
        let stream = if is_long { RecordStream::open(request.head.method.as_str(), target(&request)) } else { None };
        let reply = match (login, stream) {
            (Ok(login), Some(records)) => {
                self.metrics.count_response(200);
                let mut streaming = Streaming::new(request, login, records);
                // A caller that sends `Expect: 100-continue` waits until the body is read.
                streaming.read(&self.gate).await;
                let (sender, chunks) = tokio::sync::mpsc::channel(1);
                tokio::spawn(async move { streaming.run(&self.gate, &self.handle, sender).await });
                return Response::new(StatusCode::OK).stream("application/json", chunks);
            }
            (Ok(login), None) => self.forward(&mut request, &login).await.unwrap_or_else(|error| error),
            (Err(error), _) => error,
        };
        debug!("{} {} returned {}", request.head.method, request.head.uri.path(), reply.status);
        self.metrics.count_response(reply.status);
        rest::response(reply.status, reply.content_type, reply.body)
    }

    async fn admit(&self, request: &mut Request) -> Result<Arc<Login>, Reply> {
        let caller = self.gate.admit(request).await.map_err(|(code, message)| Reply::error(code, message))?;
        let authorization = request.header("authorization").map(<[u8]>::to_vec);
        let login = self.logins.log_in(caller, authorization.as_deref()).await.map_err(|error| match error {
            LoginError::Unauthorized => Reply::error(40101, error),
            LoginError::NotOpen | LoginError::Failed(_) => {
                Reply::error(50003, format!("Cannot check the caller: {error}"))
            }
        })?;
        if request.header("content-encoding").is_some_and(|encoding| !encoding.eq_ignore_ascii_case(b"identity")) {
            return Err(Reply::error(415, "Compressed bodies are not supported: remove Content-Encoding."));
        }
        Ok(login)
    }

    async fn forward(&self, request: &mut Request, login: &Arc<Login>) -> Result<Reply, Reply> {
        let (body, memory) = self.gate.read_body(request, BODY_BYTES_MAX).await.map_err(|error| match error {
            BodyError::TooLarge => {
                Reply::error(413, format!("A request may have at most {BODY_BYTES_MAX} bytes: split it."))
            }
            error => Reply::error(400, format!("Cannot read the body: {error}.")),
        })?;
        let call = self.parse(request, body).await?;
        let (reply, delivery) = self.handle.submit(login, call, memory);
        let reply = reply.await;
        if let Some(delivery) = delivery {
            delivery.send_on(&request.connection);
        }
        Ok(reply)
    }

    async fn parse(&self, request: &mut Request, body: Vec<u8>) -> Result<Call, Reply> {
        let text = |name| request.header(name).and_then(|value| str::from_utf8(value).ok()).unwrap_or_default();
        let origin = match &self.origin {
            Origin::Fixed(url) => url.clone(),
            Origin::OfRequest(scheme) => format!("{scheme}://{}", text("host")),
        };
        let [method, target, content_type, accept] =
            [request.head.method.as_str(), target(request), text("content-type"), text("accept")].map(str::to_owned);
        parsing::run(body.len(), move || {
            Call::parse(&tidelog_proxy::Request {
                method: &method,
                target: &target,
                content_type: &content_type,
                accept: &accept,
                origin: &origin,
                body: body.into(),
            })
        })
        .await
    }
}

fn target(request: &Request) -> &str {
    request.head.uri.path_and_query().map_or("/", |target| target.as_str())
}
