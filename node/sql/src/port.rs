//! The handler of the HTTP port. It passes a call on, and streams the responses that are large or have no end.

use std::fmt::Arguments;
use std::sync::Arc;

use tidelog_rest::service::Response;
use tidelog_rest_server::{Api, Login, Port, Refusal, Reply, Reservation, refuse_compressed, with_body};
use tidelog_service::debug;
use tidelog_service::http::{self, Request, StatusCode};
use tidelog_sql_service::{BODY_BYTES_MAX, Call, SMALL_BUFFER_BYTES, error_response};
use tokio::sync::mpsc;

use crate::config::Config;
use crate::exchange::{Handle, Output};
use crate::metrics::Values;

/// The frames of a response that wait for its connection, besides those that the service counts.
const QUEUED_FRAMES_MAX: usize = 2;

pub(crate) struct SqlApi {
    pub(crate) handle: Handle,
}

impl Api for SqlApi {
    type Service = Config;
    type Status = Values;

    const HAS_HTTP2: bool = true;

    fn log(line: Arguments<'_>) {
        debug!("{line}");
    }

    fn why_not_ready(port: &Port<Self>) -> Option<&'static str> {
        (!port.metrics.status().service.is_ready).then_some("the catalog cannot be read")
    }

    fn refuse(refusal: Refusal) -> Response {
        error_response(refusal.status(), refusal)
    }

    async fn handle(port: &Arc<Port<Self>>, mut request: Request, login: Login) -> Result<Reply, Response> {
        refuse_compressed(&request).map_err(Self::refuse)?;
        let (call, memory) = if Call::has_streamed_body(request.head.uri.path()) {
            (Call::parse(&with_body(&request, Vec::new())), Reservation::default())
        } else {
            port.gate.read(&mut request, BODY_BYTES_MAX, Call::parse).await.map_err(Self::refuse)?
        };
        let call = call?;
        let mut exchange = port.api.handle.submit(request, login, call, memory).await;
        match exchange.next().await {
            Some(Output::Whole(Response { status, content_type, body })) if body.len() > SMALL_BUFFER_BYTES => {
                let head = http::Response::new(http::status(status)).header("content-length", &body.len().to_string());
                let (sender, frames) = mpsc::channel(QUEUED_FRAMES_MAX);
                tokio::spawn(exchange.send_large(body.into_bytes(), sender));
                Ok(Reply::Streamed(head.stream(content_type, frames)))
            }
            Some(Output::Whole(response)) => Ok(Reply::Whole(response)),
            Some(Output::Begin(content_type)) => {
                let (sender, frames) = mpsc::channel(QUEUED_FRAMES_MAX);
                tokio::spawn(exchange.stream(sender));
                Ok(Reply::Streamed(http::Response::new(StatusCode::OK).stream(content_type, frames)))
            }
            _ => Err(error_response(500, "The request has failed, and may have had an effect. See the server's log.")),
        }
    }
}
