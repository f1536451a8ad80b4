//! The HTTP server of every port. A port's handler applies its [`Guard`] before it reads the body of a request.
//!
//! A port holds a bounded number of connections. Whenever the server waits for a client to send or to read, that wait
//! has a timeout, and a new connection to a full port evicts the one that has waited longest.

mod connection;
mod guard;
mod http2;
mod message;
#[cfg(not(madsim))]
mod own_thread;

use std::convert::Infallible;
use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
pub use hyper::{Method, StatusCode};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

pub use self::connection::Connection;
use self::connection::{Phase, Socket, TRANSFER_MAX};
pub use self::guard::{Guard, Refusal};
pub use self::message::{BodyError, Handler, Request, Response, SMALL_BODY_BYTES_MAX, status};
#[cfg(not(madsim))]
pub use self::own_thread::STACK_BYTES;
use crate::host::{TcpStream, sockopt};
use crate::limits::{HEALTH_REQUEST_BYTES_MAX, KEEPALIVE_AFTER};
use crate::net::{Acceptor, PortSlot, PortSlots};
use crate::tls::HttpHandshaker;

/// How long a client of a port with probes may take to send the head of its request.
const PROBE_HEAD_MAX: Duration = Duration::from_secs(4);

/// With a smaller buffer, a large body costs many more system calls.
const READ_BUFFER_BYTES: usize = 32 * 1024;

/// The server of one port.
pub struct HttpServer {
    pub handshaker: HttpHandshaker,
    /// The port's share of the open files.
    pub connections_max: usize,
    /// Selects the paths that scripts request by hand. If this is set, a connection carries only one request.
    pub is_probe: Option<fn(&str) -> bool>,
    pub handler: Handler,
    /// Logs a failed connection under the port's own target.
    pub log_failure: fn(SocketAddr, io::Error),
}

impl HttpServer {
    /// Accepts connections until the future is dropped, and serves each in a task of its own.
    pub async fn serve(self, acceptor: Acceptor) {
        self.accept(acceptor, false).await;
    }

    async fn accept(self, mut acceptor: Acceptor, has_http2: bool) {
        let slots = PortSlots::new(self.connections_max);
        let head_max = if self.is_probe.is_some() { PROBE_HEAD_MAX } else { TRANSFER_MAX };
        let server = Arc::new(self);
        loop {
            let (stream, peer) = acceptor.accept().await;
            let slot = slots.take(peer.ip()).await;
            let server = Arc::clone(&server);
            tokio::spawn(async move {
                let (connection, watchdog) = Connection::new(peer);
                let result = tokio::select! {
                    biased;
                    result = server.serve_connection(stream, &connection, &slot, has_http2) => result,
                    error = watchdog.expire(&slot, head_max) => Err(error),
                };
                result.unwrap_or_else(|error| (server.log_failure)(peer, error));
            });
        }
    }

    async fn serve_connection(
        &self,
        stream: TcpStream,
        connection: &Connection,
        slot: &PortSlot,
        has_http2: bool,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        // A response may be silent for long, so nothing else notices a client that has vanished.
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, KEEPALIVE_AFTER)?;
        let Some(stream) = self.handshaker.accept(stream, connection.peer).await else { return Ok(()) };
        connection.enter(Phase::Head);
        let (reader, writer) = tokio::io::split(stream);
        let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
        let mut line = Vec::new();
        if self.is_probe.is_some() {
            (&mut reader).take(HEALTH_REQUEST_BYTES_MAX as u64).read_until(b'\n', &mut line).await?;
        } else if has_http2 {
            (&mut reader).take(http2::PREFACE_START.len() as u64).read_to_end(&mut line).await?;
        }
        let is_http2 = has_http2 && line == http2::PREFACE_START;
        // A probe may omit the version, and may end its request by closing its side of the connection.
        let probe = self.is_probe.and_then(|is_probe| normalize_probe(&line, is_probe));
        let is_probe = probe.is_some();
        let end: &[u8] = if is_probe { b"\r\n\r\n" } else { b"" };
        let reader = Box::pin(Cursor::new(probe.unwrap_or(line)).chain(reader).chain(end));
        let socket = Socket { reader, writer, connection: connection.clone() };
        if is_http2 {
            return Box::pin(http2::serve(socket, &self.handler)).await;
        }
        let mut builder = http1::Builder::new();
        builder.keep_alive(self.is_probe.is_none()).header_read_timeout(None).auto_date_header(!is_probe);
        builder.half_close(is_probe).ignore_invalid_headers(is_probe).title_case_headers(is_probe);
        let service = service_fn(|request| {
            let response = (self.handler)(Request::new(request, connection.clone()));
            async move {
                let response = response.await;
                // Busy keep-alive clients are never evicted, so they take turns with those that wait for a slot.
                let response = if slot.is_port_full() { response.header("connection", "close") } else { response };
                Ok::<_, Infallible>(response.finish(connection.clone(), None))
            }
        });
        builder.serve_connection(socket, service).await.map_err(io::Error::other)
    }
}

/// Returns the request line as HTTP/1.1 if it is complete, and is blank or names a probe.
fn normalize_probe(line: &[u8], is_probe: fn(&str) -> bool) -> Option<Vec<u8>> {
    let mut words = str::from_utf8(line).ok()?.split_ascii_whitespace();
    let method = words.next().unwrap_or("GET");
    let target = words.next().unwrap_or("*");
    let is_selected = line == b"\r\n" || is_probe(target.split('?').next()?);
    (is_selected && line.len() < HEALTH_REQUEST_BYTES_MAX).then(|| format!("{method} {target} HTTP/1.1\r\n").into())
}
