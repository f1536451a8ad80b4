//! Runs the reader and writer of one client connection, and closes it cleanly.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tidelog_core::effect::Input;
use tidelog_core::id::ConnId;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;
use tracing::{debug, info};

use super::memory::RequestMemory;
use super::reader::Reader;
use super::session::Session;
use super::timing::request_timer;
use super::writer;
use crate::host::{OwnedReadHalf, TcpStream};
use crate::inbox::{Inbox, Message};
use crate::limits::{DRAIN_TIMEOUT, READ_BYTES_MIN};
use crate::link::{Link, Outgoing};
use crate::metrics::ClientCounters;

/// Serves a connection until it closes.
pub(super) async fn serve(
    stream: TcpStream,
    peer: String,
    conn: ConnId,
    inbox: Inbox,
    memory: RequestMemory,
    counters: &Arc<ClientCounters>,
) {
    let (mut read, write) = stream.into_split();
    let (link, gate, queue) = Link::new();
    let weak_queue = link.downgrade();
    debug!(%conn, peer, "client connection opened");
    let session = Session::open(conn, peer.clone(), link, inbox.clone());
    let flushed = move || {
        inbox.send(Message::Input(Input::Flushed { conn }));
    };
    let (arrivals, completions) = request_timer(counters);
    let mut writer = tokio::spawn(writer::run(write, queue, gate.clone(), completions, flushed));
    let reader = Reader { socket: &mut read, session: &session, gate, memory, arrivals };
    tokio::select! {
        biased;
        end = &mut writer => {
            debug!(%conn, ?end, "client connection writer stopped");
            if matches!(end, Ok(Ok(true))) {
                linger(&mut read).await;
            }
        }
        reason = reader.run() => {
            if reason.is_fault() {
                counters.invalid_requests.fetch_add(1, Ordering::Relaxed);
                info!(%conn, peer, reason = %reason, "closing client connection");
            } else {
                debug!(%conn, reason = %reason, "closing client connection");
            }
            if let Some(queue) = weak_queue.upgrade() {
                // Fails if the writer has already exited, which is the goal anyway.
                let _ = queue.send(Outgoing::Close);
            }
            if timeout(DRAIN_TIMEOUT, &mut writer).await.is_err() {
                writer.abort();
            } else if reason.is_fault() {
                linger(&mut read).await;
            }
        }
    }
    drop(session);
}

/// Discards incoming bytes until the client closes the connection. Closing a socket with unread data resets it, and the
/// client could lose its last responses (RFC 1122, 4.2.2.13).
async fn linger(read: &mut OwnedReadHalf) {
    let mut scratch = vec![0; READ_BYTES_MIN];
    let drain = async { while matches!(read.read(&mut scratch).await, Ok(more) if more > 0) {} };
    // A client that keeps sending is cut off.
    let _ = timeout(DRAIN_TIMEOUT, drain).await;
}
