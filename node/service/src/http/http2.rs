//! Serves a connection with HTTP/2. The client must start with it (RFC 9113, section 3.3), or choose it with ALPN.

use std::convert::Infallible;
use std::io;

use hyper::header::{HOST, HeaderValue};
use hyper::server::conn::http2;
use hyper::service::service_fn;

use super::connection::Socket;
use super::message::{Handler, Request};

/// How a client's first bytes start. No request of HTTP/1.1 does.
pub(super) const PREFACE_START: &[u8] = b"PRI ";
/// The requests of one connection that may run at once.
const STREAMS_MAX: u32 = 128;
/// How much of a body a client may send ahead of its handler, and how much of a response waits for the client.
const STREAM_BUFFER_BYTES: u32 = 64 * 1024;

#[derive(Clone)]
struct Spawner;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, future: F) {
        tokio::spawn(future);
    }
}

pub(super) async fn serve(socket: Socket, handler: &Handler) -> io::Result<()> {
    let connection = socket.connection.clone();
    connection.multiplex();
    let service = service_fn(|mut request: hyper::Request<_>| {
        // The guard checks the host, which is a pseudo-header here.
        if let Some(host) = request.uri().authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok()) {
            request.headers_mut().insert(HOST, host);
        }
        let stream = connection.open_stream();
        let response = handler(Request::new(request, connection.clone()));
        let connection = connection.clone();
        async move { Ok::<_, Infallible>(response.await.finish(connection, Some(stream))) }
    });
    let mut builder = http2::Builder::new(Spawner);
    builder.max_concurrent_streams(STREAMS_MAX).max_send_buf_size(STREAM_BUFFER_BYTES as usize);
    builder.initial_stream_window_size(STREAM_BUFFER_BYTES);
    builder.initial_connection_window_size(STREAMS_MAX * STREAM_BUFFER_BYTES);
    builder.serve_connection(socket, service).await.map_err(io::Error::other)
}
