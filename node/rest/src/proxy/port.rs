//! The handler of the HTTP port. It passes a call on, or turns a long body into a series of calls.

use std::fmt::Arguments;
use std::sync::Arc;

use tidelog_proxy::{BODY_BYTES_MAX, Call, RecordStream, Status, error_response};
use tidelog_rest::service::{JSON, Response};
use tidelog_service::debug;
use tidelog_service::http::{self, Request, StatusCode};

use super::config::{Config, Origin};
use super::driver::Handle;
use super::stream::Streaming;
use crate::{Api, Login, Port, Refusal, Reply, refuse_compressed};

/// A body of API v3 up to this size is read whole, and its response has a length.
const UNSTREAMED_BYTES_MAX: u64 = 64 * 1024;

pub(super) struct ProxyApi {
    pub(super) handle: Handle,
    pub(super) origin: Origin,
}

impl Api for ProxyApi {
    type Service = Config;
    type Status = Status;

    fn log(line: Arguments<'_>) {
        debug!("{line}");
    }

    fn why_not_ready(port: &Port<Self>) -> Option<&'static str> {
        (!port.gate.access.accepts_clients()).then_some("the broker does not accept clients")
    }

    fn refuse(refusal: Refusal) -> Response {
        match refusal {
            Refusal::Unauthorized => error_response(40101, refusal),
            Refusal::Unchecked(_) => error_response(50003, refusal),
            Refusal::TooLarge(bytes_max) => {
                error_response(413, format!("A request may have at most {bytes_max} bytes: split it."))
            }
            _ => error_response(refusal.status().into(), refusal),
        }
    }

    async fn handle(port: &Arc<Port<Self>>, mut request: Request, login: Login) -> Result<Reply, Response> {
        refuse_compressed(&request).map_err(Self::refuse)?;
        let login = Arc::new(login);
        let is_long = request.content_length() > UNSTREAMED_BYTES_MAX || request.header("transfer-encoding").is_some();
        if is_long && let Some(records) = RecordStream::open(request.head.method.as_str(), request.head.uri.path()) {
            let mut streaming = Streaming::new(request, login, records);
            // A caller that sends `Expect: 100-continue` waits until the body is read.
            streaming.read(&port.gate).await;
            let (sender, chunks) = tokio::sync::mpsc::channel(1);
            let port = Arc::clone(port);
            tokio::spawn(async move { streaming.run(&port.gate, &port.api.handle, sender).await });
            return Ok(Reply::Streamed(http::Response::new(StatusCode::OK).stream(JSON, chunks)));
        }
        let origin = port.api.origin.of(&request);
        let reading = port.gate.read(&mut request, BODY_BYTES_MAX, move |request| Call::parse(request, &origin));
        let (call, memory) = reading.await.map_err(Self::refuse)?;
        let (response, delivery) = port.api.handle.submit(&login, call?, memory);
        let response = response.await;
        if let Some(delivery) = delivery {
            delivery.send_on(&request.connection);
        }
        Ok(Reply::Whole(response))
    }
}
