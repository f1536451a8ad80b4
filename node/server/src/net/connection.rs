//! Runs the reader and writer of one client connection, and closes it cleanly.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tidelog_broker::effect::Input;
use tidelog_protocol::id::ConnId;
use tidelog_service::{debug, info};
use tokio::time::timeout;

use super::log_limit::LogLimit;
use super::login::Established;
use super::memory::RequestMemory;
use super::reader::Reader;
use super::session::Session;
use super::timing::request_timer;
use super::transport::{Transport, linger};
use super::writer;
use crate::inbox::Inbox;
use crate::inbox::link::{Link, Outgoing};
use crate::limits::DRAIN_TIMEOUT;
use crate::metrics::ClientCounters;

/// The state shared by the connections of all listeners.
pub(super) struct Shared {
    pub(super) inbox: Inbox,
    pub(super) memory: RequestMemory,
    pub(super) counters: Arc<ClientCounters>,
    /// For connections that are closed because of an invalid request.
    pub(super) log_limit: LogLimit,
}

/// Serves a connection until it closes.
pub(super) async fn serve(established: Established, peer: String, conn: ConnId, shared: &Shared) {
    let Established { transport: Transport { mut read, write }, frames, identity, authenticator } = established;
    let (inbox, memory, counters) = (shared.inbox.clone(), shared.memory.clone(), &shared.counters);
    let (arrivals, completions) = request_timer(counters);
    let output = writer::Output::new(write, completions, memory.pool.clone());
    let (link, gate, queue) = Link::new();
    let weak_queue = link.downgrade();
    debug!(%conn, peer, "client connection opened");
    let session = Session::open(conn, peer.clone(), identity, link.with_socket(&output), inbox.clone());
    let flushed = move || {
        inbox.input(Input::Flushed { conn });
    };
    let mut writer = tokio::spawn(writer::run(output, queue, gate.clone(), flushed));
    let reader =
        Reader { socket: &mut read, session: &session, gate, memory, arrivals, authenticator, queue: &weak_queue };
    tokio::select! {
        biased;
        end = &mut writer => {
            debug!(%conn, ?end, "client connection writer stopped");
            if matches!(end, Ok(Ok(true))) {
                linger(&mut read).await;
            }
        }
        reason = reader.run(frames) => {
            if reason.is_fault() {
                counters.invalid_requests.fetch_add(1, Ordering::Relaxed);
            }
            if reason.is_fault() && let Some(count) = shared.log_limit.due(&reason.to_string()) {
                info!(%conn, peer, count, reason = %reason, "closing client connection");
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
