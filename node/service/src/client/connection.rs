//! Moves the bytes of one connection between its socket and the client.

use std::io;

use bytes::{Bytes, BytesMut};
use tidelog_client::Input;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, watch};

use super::unreachable::Attempt;
use crate::host::TcpStream;
use crate::limits;
use crate::net::Pending;

/// The task's end of a connection.
pub(super) struct Connection {
    pub(super) conn: u64,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) attempt: Attempt,
    pub(super) requests: mpsc::UnboundedReceiver<Vec<Bytes>>,
    /// The number of requests that the socket has accepted.
    pub(super) written: watch::Sender<u64>,
    pub(super) inbox: mpsc::Sender<Input>,
}

impl Connection {
    pub(super) async fn dial(&self) -> io::Result<TcpStream> {
        self.attempt.begin();
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await;
        let stream = stream.inspect_err(|error| self.attempt.fail(error))?;
        let _ = stream.set_nodelay(true);
        Ok(stream)
    }

    /// Sends `opened` to the client. Then reads and writes until either direction fails, the broker closes the
    /// connection, or `accepts` returns false for received bytes.
    pub(super) async fn relay(
        &mut self,
        opened: Input,
        (mut reader, mut writer): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
        mut accepts: impl FnMut(&[u8]) -> bool,
    ) -> io::Result<()> {
        let Self { conn, attempt, requests, written, inbox, .. } = self;
        if inbox.send(opened).await.is_err() {
            return Ok(());
        }
        let reading = async {
            let mut buffer = BytesMut::new();
            loop {
                buffer.reserve(limits::READ_BYTES);
                if reader.read_buf(&mut buffer).await? == 0 || !accepts(&buffer) {
                    return io::Result::Ok(());
                }
                attempt.succeed();
                // `finish` closes the inbox. Data received after that is discarded.
                let _ = inbox.send(Input::Received { conn: *conn, bytes: buffer.split().freeze() }).await;
            }
        };
        let writing = async {
            while let Some(slices) = requests.recv().await {
                let mut pending = Pending::default();
                pending.extend(slices);
                writer.write_all_buf(&mut pending).await?;
                writer.flush().await?;
                written.send_modify(|count| *count += 1);
            }
            writer.shutdown().await?;
            // Keep reading until the broker closes its side, which confirms that it read everything.
            std::future::pending::<io::Result<()>>().await
        };
        tokio::select! {
            biased;
            result = reading => result,
            result = writing => result,
        }
    }
}
