//! Per-connection state: sends responses in request order, and mutes a client that has too many requests or bytes in
//! flight or has exceeded a quota.
//!
//! This module does not interpret requests. It only stores each connection's recently rejected batches for
//! [`sequence_gaps`], and the last transaction that it has written to.
//!
//! [`sequence_gaps`]: super::sequence_gaps

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::sequence_gaps::{Behind, PartitionName, Sequence, SequenceGaps};
use crate::coordinator::sequence::TxnSequence;
use crate::effect::{Effect, Effects};
use crate::id::{ConnId, ProducerId, RequestId};
use crate::kafka::{ApiKey, ErrorCode, Response, ResponseBody};
use crate::limits::{CONNECTION_BYTES_MAX, TURNED_AWAY_MAX};
use crate::mutants::{Mutant, Mutants};
use crate::security::Identity;
use crate::security::authorizer::Session;
use crate::time::{Duration, Instant};
use crate::work_limits::{WorkLimit, WorkLimits};

/// Returns whether a response lacks the leader, coordinator or producer id that was requested, if one was.
fn has_lookup_failed(response: &ResponseBody) -> Option<bool> {
    Some(match response {
        ResponseBody::Metadata(it) => {
            it.topics.iter().any(|topic| topic.error_code != 0 || topic.partitions.iter().any(|it| it.leader_id < 0))
        }
        ResponseBody::FindCoordinator(it) => it.error_code != 0 || it.coordinators.iter().any(|it| it.error_code != 0),
        ResponseBody::InitProducerId(it) => it.error_code != 0,
        _ => return None,
    })
}

/// How a request is completed.
#[derive(Debug)]
pub(crate) enum Reply {
    /// Send a response.
    Respond(Response),
    /// Send a response, and have the host report when it has been written to the socket.
    Flush(Response),
    /// Send nothing (`acks=0`).
    NoResponse,
    /// Close the connection for this reason, after the earlier responses.
    Close(String),
}

#[derive(Debug)]
struct InFlight {
    id: RequestId,
    bytes: u64,
    /// The memory that is reserved for the response, if the request is a listing.
    listing_bytes: u64,
    /// Set if the request is complete, but must wait for an earlier one or for a quota.
    reply: Option<Box<Reply>>,
    /// The reply waits because of a quota.
    is_held: bool,
}

impl InFlight {
    fn is_due(&self) -> bool {
        self.reply.is_some() && !self.is_held
    }
}

#[derive(Debug, Default)]
struct Connection {
    session: Arc<Session>,
    limits: WorkLimits,
    /// Counts up in the order in which the connections were opened, which their ids need not follow.
    number: u64,
    in_flight: VecDeque<InFlight>,
    /// The total size of the requests in flight.
    bytes: u64,
    /// The size of the completed requests, halved in each gossip round.
    completed_bytes: u64,
    /// When the client first looked for a leader while the broker had no controller.
    looking_since: Option<Instant>,
    /// Whether its latest such request came so much later that a response without a leader ends the connection.
    is_overdue: bool,
    /// Whether the connection takes no more requests, and closes after the responses that are due.
    is_ending: bool,
    /// Muted because too many requests or bytes are in flight.
    muted: bool,
    /// Muted because the disk or a follower lags.
    throttled: bool,
    /// Muted because the client exceeded a quota.
    over_quota: bool,
    /// The connection has been muted for a quota at some time.
    has_exceeded_quota: bool,
    /// The API and the reserved memory of each response whose flush notification from the host is outstanding.
    flushes: VecDeque<(ApiKey, u64)>,
    /// The memory that is reserved for listings. Those that get no response count until the connection has closed.
    listing_bytes: u64,
    /// The oldest request in flight and when it was first seen, while a listing is behind it.
    blocker: Option<(RequestId, Instant)>,
    closing: bool,
    gaps: SequenceGaps,
    /// The transaction of the last transactional batch that was appended, and was no duplicate.
    transaction: Option<(ProducerId, TxnSequence)>,
}

impl Connection {
    /// Changes a reason for muting, and notifies the host if the connection has its first reason or lost its last.
    fn change_mute(&mut self, conn: ConnId, out: &mut Effects, change: impl FnOnce(&mut Self)) {
        let is_muted = |it: &Self| it.muted || it.throttled || it.over_quota;
        let was_muted = is_muted(self);
        change(self);
        if is_muted(self) != was_muted && !self.closing {
            out.push(if was_muted { Effect::Unmute { conn } } else { Effect::Mute { conn } });
        }
    }

    fn close(&mut self, conn: ConnId, reason: String, out: &mut Effects) {
        self.closing = true;
        self.in_flight.clear();
        self.bytes = 0;
        out.push(Effect::Close { conn, reason });
    }

    /// Ends the oldest request in flight with its reply.
    #[inline]
    fn send_first(&mut self, conn: ConnId, reply: Reply, out: &mut Effects) {
        let InFlight { id, bytes, listing_bytes, .. } = self.in_flight.pop_front().expect("a request is in flight");
        self.bytes -= bytes;
        self.completed_bytes += bytes;
        match reply {
            Reply::Respond(response) if listing_bytes == 0 => out.push(Effect::Respond { conn, id, response }),
            Reply::Respond(response) | Reply::Flush(response) => {
                self.flushes.push_back((response.api_key, listing_bytes));
                out.push(Effect::Respond { conn, id, response });
                out.push(Effect::Flush { conn });
            }
            Reply::NoResponse => {}
            Reply::Close(reason) => self.close(conn, reason, out),
        }
    }

    /// Sends the responses at the head of the queue.
    fn send_due(&mut self, conn: ConnId, mutants: Mutants, out: &mut Effects) {
        while let Some(reply) = self.in_flight.front_mut().filter(|it| !it.is_held).and_then(|it| it.reply.take()) {
            self.send_first(conn, *reply, out);
        }
        if self.is_ending && self.in_flight.is_empty() && !self.closing {
            return self.close(conn, "the broker has no controller, so the client should try another".to_owned(), out);
        }
        if self.muted && self.is_below_low_watermark() && !mutants.planted(Mutant::FullStaysMuted) {
            self.change_mute(conn, out, |it| it.muted = false);
        }
    }

    /// The most bytes in flight: about those of the last second. On a slow link, more would wait until they time out,
    /// and then be replicated again.
    fn window(&self) -> u64 {
        self.completed_bytes.clamp(self.limits.get(WorkLimit::ConnectionBytes) as u64, CONNECTION_BYTES_MAX)
    }

    /// Whether both the request count and the bytes in flight are below half their limits, so that reading may resume.
    fn is_below_low_watermark(&self) -> bool {
        self.in_flight.len() < self.limits.get(WorkLimit::ConnectionRequests) / 2 && self.bytes < self.window() / 2
    }
}

/// All open client connections.
///
/// Invariants:
/// - Responses are sent in request order, each exactly once.
/// - [`Connections::release`] lifts every throttle. A connection that stays muted is above its low watermark.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    open: BTreeMap<ConnId, Connection>,
    throttled: BTreeSet<ConnId>,
    /// The number of rejected batches tracked over all connections.
    gaps: usize,
    /// The memory that all connections have reserved for listings.
    listing_bytes: u64,
    next_number: u64,
    limits: WorkLimits,
    mutants: Mutants,
}

impl Connections {
    pub(crate) fn new(mutants: Mutants, limits: WorkLimits) -> Self {
        Self { mutants, limits, ..Self::default() }
    }

    pub(crate) fn opened(&mut self, conn: ConnId, peer: &str) {
        let host = peer.rsplit_once(':').map_or(peer, |(host, _)| host).to_owned();
        let session = Arc::new(Session { host, identity: Identity::default() });
        let limits = self.limits.clone();
        let before =
            self.open.insert(conn, Connection { session, limits, number: self.next_number, ..Connection::default() });
        self.next_number += 1;
        assert!(before.is_none(), "connection {conn:?} was opened twice");
    }

    pub(crate) fn identified(&mut self, conn: ConnId, identity: Identity) {
        if let Some(connection) = self.open.get_mut(&conn) {
            Arc::make_mut(&mut connection.session).identity = identity;
        }
    }

    /// The client of a connection. It is anonymous if the connection is closed.
    pub(crate) fn session(&self, conn: ConnId) -> Arc<Session> {
        self.open.get(&conn).map(|connection| Arc::clone(&connection.session)).unwrap_or_default()
    }

    pub(crate) fn ids(&self) -> Vec<ConnId> {
        self.open.keys().copied().collect()
    }

    /// Closes a connection without sending the responses that are still due.
    pub(crate) fn close(&mut self, conn: ConnId, reason: &str, out: &mut Effects) {
        if let Some(connection) = self.open.get_mut(&conn).filter(|connection| !connection.closing) {
            connection.close(conn, reason.to_owned(), out);
        }
    }

    /// Runs in each gossip round.
    pub(crate) fn shrink_windows(&mut self) {
        self.open.values_mut().for_each(|connection| connection.completed_bytes /= 2);
    }

    /// Runs in each gossip round. While listings have used up `limit`, closes the connections on which one has waited for
    /// `patience` behind a request such as JoinGroup. It would keep all other listings waiting for as long.
    pub(crate) fn close_blocked_listings(&mut self, now: Instant, patience: Duration, limit: u64, out: &mut Effects) {
        if self.listing_bytes < limit {
            return;
        }
        for (conn, connection) in &mut self.open {
            if !connection.in_flight.iter().any(|it| it.listing_bytes > 0 && it.reply.is_some()) {
                continue;
            }
            let first = connection.in_flight[0].id;
            match connection.blocker {
                Some((id, since)) if id == first && now.since(since) >= patience => {
                    connection.close(*conn, "a listing waits behind another request, and memory is short".into(), out);
                }
                Some((id, _)) if id == first => {}
                _ => connection.blocker = Some((first, now)),
            }
        }
    }

    /// Notes that the latest request looks for a leader, while the broker has had no controller `since` some time. If
    /// the client has been looking for `patience`, the connection closes after a response that names none.
    pub(crate) fn close_after_repeated_lookups(
        &mut self,
        conn: ConnId,
        since: Instant,
        now: Instant,
        patience: Duration,
    ) {
        if let Some(connection) = self.open.get_mut(&conn) {
            let first = connection.looking_since.filter(|first| *first >= since).unwrap_or(now);
            connection.looking_since = Some(first);
            connection.is_overdue = now.since(first) >= patience;
        }
    }

    /// Stops or resumes reading from a connection because of a quota.
    pub(super) fn set_over_quota(&mut self, conn: ConnId, is_over: bool, out: &mut Effects) {
        if let Some(connection) = self.open.get_mut(&conn) {
            connection.has_exceeded_quota |= is_over;
            connection.change_mute(conn, out, |it| it.over_quota = is_over);
        }
    }

    pub(super) fn has_exceeded_quota(&self, conn: ConnId) -> bool {
        self.open.get(&conn).is_some_and(|connection| connection.has_exceeded_quota)
    }

    /// Keeps the response to the latest request, and to later ones, until [`Self::send_held_responses`].
    pub(super) fn hold_responses(&mut self, conn: ConnId) {
        if let Some(latest) = self.open.get_mut(&conn).and_then(|connection| connection.in_flight.back_mut()) {
            latest.is_held = true;
        }
    }

    pub(crate) fn holds_responses(&self, conn: ConnId) -> bool {
        self.open.get(&conn).is_some_and(|connection| connection.in_flight.iter().any(|it| it.is_held))
    }

    pub(super) fn send_held_responses(&mut self, conn: ConnId, out: &mut Effects) {
        if let Some(connection) = self.open.get_mut(&conn) {
            connection.in_flight.iter_mut().for_each(|in_flight| in_flight.is_held = false);
            connection.send_due(conn, self.mutants, out);
        }
    }

    /// The position of an open connection in the order of opening.
    pub(super) fn number(&self, conn: ConnId) -> Option<u64> {
        self.open.get(&conn).map(|connection| connection.number)
    }

    pub(super) fn appended_to(&mut self, conn: ConnId, transaction: (ProducerId, TxnSequence)) {
        if let Some(connection) = self.open.get_mut(&conn) {
            connection.transaction = Some(transaction);
        }
    }

    pub(super) fn has_appended_to(&self, conn: ConnId, transaction: (ProducerId, TxnSequence)) -> bool {
        self.open.get(&conn).is_some_and(|connection| connection.transaction == Some(transaction))
    }

    /// The number that the next connection will get.
    pub(super) fn next_number(&self) -> u64 {
        self.next_number
    }

    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub(super) fn host(&self, conn: ConnId) -> String {
        self.open.get(&conn).map(|connection| format!("/{}", connection.session.host)).unwrap_or_default()
    }

    pub(crate) fn closed(&mut self, conn: ConnId) {
        if let Some(connection) = self.open.remove(&conn) {
            self.gaps -= connection.gaps.len();
            self.listing_bytes -= connection.listing_bytes;
        }
        self.throttled.remove(&conn);
    }

    /// Stops reading from the connection until [`Connections::release`]. Returns false if it is already throttled,
    /// closing or closed.
    pub(crate) fn throttle(&mut self, conn: ConnId, out: &mut Effects) -> bool {
        let Some(connection) = self.open.get_mut(&conn).filter(|it| !it.closing && !it.throttled) else {
            return false;
        };
        connection.change_mute(conn, out, |it| it.throttled = true);
        self.throttled.insert(conn);
        true
    }

    /// Lifts every [`Connections::throttle`].
    pub(crate) fn release(&mut self, out: &mut Effects) {
        for conn in std::mem::take(&mut self.throttled) {
            if let Some(connection) = self.open.get_mut(&conn) {
                connection.change_mute(conn, out, |it| it.throttled = false);
            }
        }
    }

    /// Whether any connection is waiting for [`Connections::release`]. Used by invariant checks.
    pub(crate) fn any_throttled(&self) -> bool {
        !self.throttled.is_empty()
    }

    pub(crate) fn len(&self) -> u64 {
        self.open.len() as u64
    }

    /// The number of requests whose response has not been sent.
    pub(crate) fn in_flight(&self) -> u64 {
        self.open.values().map(|connection| connection.in_flight.len() as u64).sum()
    }

    /// Registers a new request, and returns its client. Returns `None` if the connection is closing or closed, in which
    /// case the caller must drop the request.
    pub(crate) fn enqueue(
        &mut self,
        conn: ConnId,
        id: RequestId,
        bytes: u64,
        out: &mut Effects,
    ) -> Option<Arc<Session>> {
        let connection = self.open.get_mut(&conn).filter(|it| !it.closing && !it.is_ending)?;
        connection.bytes += bytes;
        connection.in_flight.push_back(InFlight { id, bytes, listing_bytes: 0, reply: None, is_held: false });
        let has_many_bytes = connection.bytes >= connection.window()
            && self.limits.is_reached(WorkLimit::ConnectionBytes, connection.bytes as usize);
        let full = has_many_bytes || self.limits.is_reached(WorkLimit::ConnectionRequests, connection.in_flight.len());
        connection.change_mute(conn, out, |it| it.muted |= full);
        Some(Arc::clone(&connection.session))
    }

    /// Completes a request, and sends every response that is no longer blocked by an earlier request.
    pub(crate) fn reply(&mut self, conn: ConnId, id: RequestId, reply: Reply, out: &mut Effects) {
        let Some(connection) = self.open.get_mut(&conn) else {
            return;
        };
        let Some(position) = connection.in_flight.iter().position(|in_flight| in_flight.id == id) else {
            assert!(connection.closing, "request {id:?} was completed twice");
            return;
        };
        let in_flight = &mut connection.in_flight[position];
        assert!(in_flight.reply.is_none(), "request {id:?} was completed twice");
        if connection.is_overdue
            && let Reply::Respond(response) = &reply
            && let Some(has_failed) = has_lookup_failed(&response.body)
        {
            connection.is_overdue = false;
            connection.is_ending |= has_failed;
        }
        if position == 0 && !in_flight.is_held {
            connection.send_first(conn, reply, out);
        } else {
            in_flight.reply = Some(Box::new(reply));
        }
        connection.send_due(conn, self.mutants, out);
    }

    /// Records that the host has reported the oldest outstanding flush. Returns the API of its response.
    pub(super) fn flushed(&mut self, conn: ConnId) -> Option<ApiKey> {
        let connection = self.open.get_mut(&conn)?;
        let (api, listing_bytes) = connection.flushes.pop_front()?;
        connection.listing_bytes -= listing_bytes;
        self.listing_bytes -= listing_bytes;
        Some(api)
    }

    /// Reserves memory for the response to the latest request, until the host has sent it.
    pub(super) fn reserve_listing(&mut self, conn: ConnId, bytes: u64) {
        if let Some(connection) = self.open.get_mut(&conn)
            && let Some(latest) = connection.in_flight.back_mut()
        {
            latest.listing_bytes = bytes;
            connection.listing_bytes += bytes;
            self.listing_bytes += bytes;
        }
    }

    /// The memory that is reserved for listings, in bytes.
    pub(crate) fn listing_bytes(&self) -> u64 {
        self.listing_bytes
    }

    /// Whether the host is due to report a flush, or the closing of the connection. Used by invariant checks.
    pub(crate) fn is_flushing(&self, conn: ConnId) -> bool {
        let is_unsent = |in_flight: &InFlight| matches!(in_flight.reply.as_deref(), Some(Reply::Flush(_)));
        self.open
            .get(&conn)
            .is_some_and(|it| it.closing || !it.flushes.is_empty() || it.in_flight.iter().any(is_unsent))
    }

    /// See [`SequenceGaps::on_batch`].
    pub(super) fn on_batch(
        &mut self,
        conn: ConnId,
        partition: PartitionName<'_>,
        sequence: Sequence,
    ) -> Option<Behind> {
        self.with_gaps(conn, |gaps, _| gaps.on_batch(partition, sequence))?
    }

    /// See [`SequenceGaps::retry_error`].
    pub(super) fn retry_error(
        &mut self,
        conn: ConnId,
        partition: PartitionName<'_>,
        sequence: Sequence,
    ) -> Option<ErrorCode> {
        self.with_gaps(conn, |gaps, _| gaps.retry_error(partition, sequence))?
    }

    /// Records a rejected batch, which determines the error for the batches pipelined behind it.
    pub(super) fn rejected(
        &mut self,
        conn: ConnId,
        partition: PartitionName<'_>,
        sequence: Sequence,
        error: ErrorCode,
    ) {
        self.with_gaps(conn, |gaps, has_capacity| gaps.rejected(partition, sequence, error, has_capacity));
    }

    /// Runs `work` on the gaps of an open connection. The second argument of `work` is whether the broker-wide limit
    /// allows another entry.
    fn with_gaps<T>(&mut self, conn: ConnId, work: impl FnOnce(&mut SequenceGaps, bool) -> T) -> Option<T> {
        let gaps = &mut self.open.get_mut(&conn)?.gaps;
        self.gaps -= gaps.len();
        let has_capacity = self.gaps + gaps.len() < TURNED_AWAY_MAX;
        let result = work(gaps, has_capacity);
        self.gaps += gaps.len();
        Some(result)
    }

    pub(crate) fn check(&self) {
        assert!(self.throttled.iter().all(|conn| self.open.contains_key(conn)), "a throttled connection must be open");
        let gaps: usize = self.open.values().map(|connection| connection.gaps.len()).sum();
        assert_eq!(gaps, self.gaps, "the count of tracked rejections must match the connections");
        let listing_bytes: u64 = self.open.values().map(|connection| connection.listing_bytes).sum();
        assert_eq!(listing_bytes, self.listing_bytes, "the memory for listings must match the connections");
        for (conn, connection) in &self.open {
            let unsent = connection.flushes.iter().map(|(_, bytes)| bytes);
            let reserved: u64 = connection.in_flight.iter().map(|it| &it.listing_bytes).chain(unsent).sum();
            assert!(connection.closing || reserved == connection.listing_bytes, "a sent listing must free its memory");
            assert_eq!(
                connection.throttled,
                self.throttled.contains(conn),
                "the throttled set must match the connections' flags"
            );
            let bytes: u64 = connection.in_flight.iter().map(|in_flight| in_flight.bytes).sum();
            assert_eq!(connection.bytes, bytes, "a connection's byte count must match its requests in flight");
            let due = connection.in_flight.front().is_some_and(InFlight::is_due);
            assert!(!due, "a completed request at the head of the queue must have been sent");
            let full = connection.in_flight.len() >= self.limits.get(WorkLimit::ConnectionRequests)
                || bytes >= CONNECTION_BYTES_MAX;
            assert!(connection.muted || !full, "a connection at its in-flight limit must be muted");
            let muted = connection.muted && connection.is_below_low_watermark();
            assert!(!muted || connection.closing, "a connection below its low watermark must not stay muted");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::CONNECTION_REQUESTS_MAX;

    const WINDOW_BYTES_MIN: u64 = WorkLimit::ConnectionBytes.server() as u64;

    const CONN: ConnId = ConnId(1);

    /// One connection and the effects that it has emitted.
    struct Fixture(Connections, Effects);

    impl Fixture {
        /// Starts with in-flight requests of these sizes, numbered from 0.
        fn new(requests: &[u64]) -> Self {
            let mut fixture = Self(Connections::default(), Effects::default());
            fixture.0.opened(CONN, "client:1");
            (0..).zip(requests).for_each(|(id, bytes)| assert!(fixture.enqueue(id, *bytes)));
            fixture
        }

        fn enqueue(&mut self, id: u64, bytes: u64) -> bool {
            self.0.enqueue(CONN, RequestId(id), bytes, &mut self.1).is_some()
        }

        fn reply(&mut self, id: u64, reply: Reply) -> &mut Self {
            self.0.reply(CONN, RequestId(id), reply, &mut self.1);
            self
        }

        fn throttle(&mut self) -> bool {
            self.0.throttle(CONN, &mut self.1)
        }

        fn release(&mut self) -> &mut Self {
            self.0.release(&mut self.1);
            self
        }

        /// Returns the names of the effects emitted since the last call.
        fn take_effects(&mut self) -> String {
            self.0.check();
            let name = |effect| match effect {
                Effect::Mute { .. } => "mute",
                Effect::Unmute { .. } => "unmute",
                Effect::Close { .. } => "close",
                other => panic!("{other:?}"),
            };
            self.1.effects.drain(..).map(name).collect::<Vec<_>>().join(" ")
        }
    }

    #[test]
    fn connection_is_muted_at_its_limit_and_unmuted_below_half() {
        let max = CONNECTION_REQUESTS_MAX as u64;
        let mut fixture = Fixture::new(&[1; CONNECTION_REQUESTS_MAX - 1]);
        assert_eq!(fixture.take_effects(), "");
        assert!(fixture.enqueue(max - 1, 1));
        (0..max / 2).for_each(|id| _ = fixture.reply(id, Reply::NoResponse));
        assert_eq!(fixture.take_effects(), "mute");
        assert_eq!(fixture.reply(max / 2, Reply::NoResponse).take_effects(), "unmute");

        let half = WINDOW_BYTES_MIN / 2;
        let mut fixture = Fixture::new(&[half, 1, half - 2]);
        assert_eq!(fixture.take_effects(), "");
        assert!(fixture.enqueue(3, 1));
        assert_eq!(fixture.reply(0, Reply::NoResponse).take_effects(), "mute");
        assert_eq!(fixture.reply(1, Reply::NoResponse).take_effects(), "unmute");
    }

    #[test]
    fn window_follows_the_completed_bytes_up_to_its_limit() {
        for (rounds, window) in [(0, CONNECTION_BYTES_MAX), (2, CONNECTION_BYTES_MAX / 2), (20, WINDOW_BYTES_MIN)] {
            let mut fixture = Fixture::new(&[2 * CONNECTION_BYTES_MAX]);
            fixture.reply(0, Reply::NoResponse).take_effects();
            (0..rounds).for_each(|_| fixture.0.shrink_windows());
            assert!(fixture.enqueue(1, window - 1) && fixture.take_effects().is_empty());
            assert!(fixture.enqueue(2, 1) && fixture.take_effects() == "mute");
        }
    }

    #[test]
    fn connection_stays_muted_while_full_or_throttled() {
        let mut fixture = Fixture::new(&[CONNECTION_BYTES_MAX]);
        assert!(fixture.throttle() && !fixture.throttle());
        assert_eq!(fixture.release().take_effects(), "mute");
        assert_eq!(fixture.reply(0, Reply::NoResponse).take_effects(), "unmute");

        assert!(fixture.throttle() && fixture.enqueue(1, CONNECTION_BYTES_MAX));
        assert_eq!(fixture.reply(1, Reply::NoResponse).take_effects(), "mute");
        assert_eq!(fixture.release().take_effects(), "unmute");
    }

    #[test]
    fn listing_behind_a_waiting_request_closes_its_connection_only_while_memory_is_short() {
        let patience = Duration::from_secs(5);
        for (limit, effects) in [(101, ""), (100, "close")] {
            let mut fixture = Fixture::new(&[1, 1]);
            fixture.0.reserve_listing(CONN, 100);
            fixture.reply(1, Reply::NoResponse);
            fixture.0.close_blocked_listings(Instant(0), patience, limit, &mut fixture.1);
            assert_eq!(fixture.take_effects(), "");
            fixture.0.close_blocked_listings(Instant(0) + patience, patience, limit, &mut fixture.1);
            assert_eq!(fixture.take_effects(), effects);
            fixture.0.closed(CONN);
            assert_eq!(fixture.0.listing_bytes(), 0);
        }
    }

    #[test]
    fn closing_connection_emits_no_further_effects() {
        let mut fixture = Fixture::new(&[1, 1]);
        assert!(fixture.throttle() && !fixture.0.is_flushing(CONN));
        assert_eq!(fixture.reply(0, Reply::Close(String::new())).take_effects(), "mute close");
        assert_eq!(fixture.reply(1, Reply::NoResponse).release().take_effects(), "");
        assert!(!fixture.throttle() && !fixture.enqueue(2, 1));
        assert!(fixture.0.is_flushing(CONN), "the host is due to report the close");
    }
}
