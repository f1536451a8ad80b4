//! The byte stream of a client connection, with or without TLS.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::timeout;

use crate::host::TcpStream;
use crate::limits::{DRAIN_TIMEOUT, READ_BYTES_MIN};
use crate::tls::{HandshakeError, ServerTls};

/// The largest read from a socket under TLS.
const TLS_READ_BYTES_MAX: usize = 256 * 1024;

pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
/// Under TLS, written bytes stay in a buffer until a flush.
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

pub(super) struct Transport {
    pub(super) read: ReadHalf,
    pub(super) write: WriteHalf,
}

impl Transport {
    pub(super) fn plain(stream: TcpStream) -> Self {
        let (read, write) = stream.into_split();
        Self { read: Box::new(read), write: Box::new(write) }
    }

    /// Runs the TLS handshake. Also returns the principal of the client's certificate, if it sent one.
    pub(super) async fn tls(stream: TcpStream, tls: &ServerTls) -> Result<(Self, Option<String>), HandshakeError> {
        let (stream, principal) = tls.accept(Buffered::new(stream)).await?;
        let (read, write) = tokio::io::split(stream);
        Ok((Self { read: Box::new(read), write: Box::new(write) }, principal))
    }

    /// Sends a small message at once.
    pub(super) async fn send(&mut self, pieces: &[Bytes]) -> io::Result<()> {
        self.write.write_all(&pieces.concat()).await?;
        self.write.flush().await
    }
}

/// Discards incoming bytes until the client closes the connection. Closing a socket with unread data resets it, and the
/// client could lose its last responses (RFC 1122, 4.2.2.13).
pub(super) async fn linger(read: &mut ReadHalf) {
    let mut scratch = vec![0; READ_BYTES_MIN];
    let drain = async { while matches!(read.read(&mut scratch).await, Ok(more) if more > 0) {} };
    // A client that keeps sending is cut off.
    let _ = timeout(DRAIN_TIMEOUT, drain).await;
}

/// Reads ahead for rustls, which asks for 4 KiB at a time. The buffer grows only while reads fill it, so a connection
/// with little traffic needs little memory.
pub(crate) struct Buffered<S> {
    socket: S,
    buffer: Vec<u8>,
    consumed: usize,
}

impl<S> Buffered<S> {
    pub(crate) fn new(socket: S) -> Self {
        Self { socket, buffer: Vec::new(), consumed: 0 }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Buffered<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { socket, buffer, consumed } = self.get_mut();
        if *consumed == buffer.len() {
            let capacity = (2 * std::mem::take(consumed)).next_power_of_two();
            buffer.clear();
            buffer.reserve_exact(capacity.clamp(READ_BYTES_MIN, TLS_READ_BYTES_MAX));
            ready!(pin!(socket.read_buf(buffer)).poll(cx))?;
        }
        let count = out.remaining().min(buffer.len() - *consumed);
        out.put_slice(&buffer[*consumed..][..count]);
        *consumed += count;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Buffered<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
