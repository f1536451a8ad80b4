//! Client connections: answers leave in the order of their requests, and no client makes the broker hold too much.
//!
//! Knows nothing of what is asked, but for the refusals that later batches of a connection are judged by ([`sequence_gaps`]).
//!
//! [`sequence_gaps`]: super::sequence_gaps

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::sequence_gaps::{Behind, Place, Sequence, SequenceGaps};
use crate::effect::{Effect, Effects};
use crate::id::{ConnId, RequestId};
use crate::kafka::{ErrorCode, Response};
use crate::limits::{CONNECTION_BYTES_MAX, CONNECTION_REQUESTS_MAX, TURNED_AWAY_MAX};
use crate::mutants::{Mutant, Mutants};

/// How a request ends.
#[derive(Debug)]
pub(crate) enum Reply {
    /// With an answer.
    Answer(Response),
    /// With an answer of which the host shall say when it has been sent.
    Flush(Response),
    /// Without one (`acks=0`).
    Silence,
    /// With the end of the connection, after what was answered before.
    Close(String),
}

#[derive(Debug)]
struct Unanswered {
    id: RequestId,
    bytes: u64,
    reply: Option<Reply>,
}

#[derive(Debug, Default)]
struct Connection {
    /// Where it comes from, without the port.
    host: String,
    unanswered: VecDeque<Unanswered>,
    /// Of unanswered requests.
    bytes: u64,
    /// Muted because too much of it is unanswered.
    muted: bool,
    /// Muted because the disk is behind.
    throttled: bool,
    /// The host will say that an answer has been sent.
    flushing: bool,
    closing: bool,
    gaps: SequenceGaps,
}

impl Connection {
    /// Whether so little is unanswered that it may be read from again.
    fn has_room(&self) -> bool {
        self.unanswered.len() < CONNECTION_REQUESTS_MAX / 2 && self.bytes < CONNECTION_BYTES_MAX / 2
    }
}

/// Every open connection.
///
/// - the answers of a connection leave in the order of its requests, each exactly once
/// - [`Connections::release`] reads from every throttled connection again; a muted one has much unanswered
#[derive(Debug, Default)]
pub(crate) struct Connections {
    open: BTreeMap<ConnId, Connection>,
    throttled: BTreeSet<ConnId>,
    /// How many refusals all connections remember.
    gaps: usize,
    mutants: Mutants,
}

impl Connections {
    /// None yet.
    pub(crate) fn new(mutants: Mutants) -> Self {
        Self { mutants, ..Self::default() }
    }

    pub(crate) fn opened(&mut self, conn: ConnId, peer: &str) {
        let host = peer.rsplit_once(':').map_or(peer, |(host, _)| host).to_owned();
        let before = self.open.insert(conn, Connection { host, ..Connection::default() });
        assert!(before.is_none(), "a connection is opened once");
    }

    /// Where a connection comes from, as Kafka writes it.
    pub(super) fn host(&self, conn: ConnId) -> String {
        self.open.get(&conn).map(|connection| format!("/{}", connection.host)).unwrap_or_default()
    }

    pub(crate) fn closed(&mut self, conn: ConnId) {
        let connection = self.open.remove(&conn);
        self.gaps -= connection.map_or(0, |connection| connection.gaps.len());
        self.throttled.remove(&conn);
    }

    /// Stops reading from the connection until [`Connections::release`]. False if that was said already.
    pub(crate) fn throttle(&mut self, conn: ConnId, out: &mut Effects) -> bool {
        let Some(connection) = self.open.get_mut(&conn).filter(|it| !it.closing && !it.throttled) else {
            return false;
        };
        connection.throttled = true;
        self.throttled.insert(conn);
        if !connection.muted {
            out.push(Effect::Mute { conn });
        }
        true
    }

    /// Ends every [`Connections::throttle`].
    pub(crate) fn release(&mut self, out: &mut Effects) {
        for conn in std::mem::take(&mut self.throttled) {
            if let Some(connection) = self.open.get_mut(&conn) {
                connection.throttled = false;
                if !connection.muted && !connection.closing {
                    out.push(Effect::Unmute { conn });
                }
            }
        }
    }

    /// For checks: whether any connection waits for [`Connections::release`].
    pub(crate) fn any_throttled(&self) -> bool {
        !self.throttled.is_empty()
    }

    pub(crate) fn len(&self) -> u64 {
        self.open.len() as u64
    }

    /// How many requests wait for an answer.
    pub(crate) fn unanswered(&self) -> u64 {
        self.open.values().map(|connection| connection.unanswered.len() as u64).sum()
    }

    /// Takes note of a request. False if the connection is gone or closing: then it is not to be served.
    pub(crate) fn enqueue(&mut self, conn: ConnId, id: RequestId, bytes: u64, out: &mut Effects) -> bool {
        let Some(connection) = self.open.get_mut(&conn).filter(|connection| !connection.closing) else {
            return false;
        };
        connection.bytes += bytes;
        connection.unanswered.push_back(Unanswered { id, bytes, reply: None });
        let full = connection.unanswered.len() >= CONNECTION_REQUESTS_MAX || connection.bytes >= CONNECTION_BYTES_MAX;
        if full && !connection.muted {
            connection.muted = true;
            if !connection.throttled {
                out.push(Effect::Mute { conn });
            }
        }
        true
    }

    /// Ends a request; all answers that are next in line leave.
    pub(crate) fn reply(&mut self, conn: ConnId, id: RequestId, reply: Reply, out: &mut Effects) {
        let Some(connection) = self.open.get_mut(&conn) else {
            return;
        };
        let Some(unanswered) = connection.unanswered.iter_mut().find(|unanswered| unanswered.id == id) else {
            assert!(connection.closing, "a request is answered once");
            return;
        };
        assert!(unanswered.reply.is_none(), "a request is answered once");
        connection.flushing |= matches!(reply, Reply::Flush(_));
        unanswered.reply = Some(reply);
        while connection.unanswered.front().is_some_and(|unanswered| unanswered.reply.is_some()) {
            let Some(Unanswered { id, bytes, reply: Some(reply) }) = connection.unanswered.pop_front() else {
                break;
            };
            connection.bytes -= bytes;
            match reply {
                Reply::Answer(response) => out.push(Effect::Respond { conn, id, response }),
                Reply::Flush(response) => {
                    out.push(Effect::Respond { conn, id, response });
                    out.push(Effect::Flush { conn });
                }
                Reply::Silence => {}
                Reply::Close(reason) => {
                    connection.closing = true;
                    connection.unanswered.clear();
                    connection.bytes = 0;
                    out.push(Effect::Close { conn, reason });
                    return;
                }
            }
        }
        if connection.muted && connection.has_room() && !self.mutants.planted(Mutant::FullStaysMuted) {
            connection.muted = false;
            if !connection.throttled {
                out.push(Effect::Unmute { conn });
            }
        }
    }

    /// What was to be said of an answer that was sent has been said.
    pub(super) fn flushed(&mut self, conn: ConnId) {
        if let Some(connection) = self.open.get_mut(&conn) {
            connection.flushing = false;
        }
    }

    /// For checks: whether the host will say that an answer has been sent, or that the connection is closed.
    pub(crate) fn is_flushing(&self, conn: ConnId) -> bool {
        self.open.get(&conn).is_some_and(|connection| connection.flushing || connection.closing)
    }

    /// As [`SequenceGaps::on_batch`].
    pub(super) fn on_batch(&mut self, conn: ConnId, place: Place<'_>, sequence: Sequence) -> Option<Behind> {
        self.with_gaps(conn, |gaps, _| gaps.on_batch(place, sequence))?
    }

    /// As [`SequenceGaps::retry_error`].
    pub(super) fn retry_error(&mut self, conn: ConnId, place: Place<'_>, sequence: Sequence) -> Option<ErrorCode> {
        self.with_gaps(conn, |gaps, _| gaps.retry_error(place, sequence))?
    }

    /// A batch was refused: those behind it on the connection are judged by that.
    pub(super) fn refused(&mut self, conn: ConnId, place: Place<'_>, sequence: Sequence, error: ErrorCode) {
        self.with_gaps(conn, |gaps, room| gaps.refused(place, sequence, error, room));
    }

    /// Works on what a connection remembers, if it is open; says whether there is room for more.
    fn with_gaps<T>(&mut self, conn: ConnId, work: impl FnOnce(&mut SequenceGaps, bool) -> T) -> Option<T> {
        let gaps = &mut self.open.get_mut(&conn)?.gaps;
        self.gaps -= gaps.len();
        let room = self.gaps + gaps.len() < TURNED_AWAY_MAX;
        let result = work(gaps, room);
        self.gaps += gaps.len();
        Some(result)
    }

    pub(crate) fn check(&self) {
        assert!(self.throttled.iter().all(|conn| self.open.contains_key(conn)), "a throttled connection is open");
        let gaps: usize = self.open.values().map(|connection| connection.gaps.len()).sum();
        assert_eq!(gaps, self.gaps, "refusals are counted");
        for (conn, connection) in &self.open {
            assert_eq!(connection.throttled, self.throttled.contains(conn), "every throttled connection is released");
            let bytes: u64 = connection.unanswered.iter().map(|unanswered| unanswered.bytes).sum();
            assert_eq!(connection.bytes, bytes, "bytes of a connection add up");
            let due = connection.unanswered.front().is_some_and(|unanswered| unanswered.reply.is_some());
            assert!(!due, "an answer that is next in line has left");
            let full = connection.unanswered.len() >= CONNECTION_REQUESTS_MAX || bytes >= CONNECTION_BYTES_MAX;
            assert!(connection.muted || !full, "a connection with too much unanswered is muted");
            let muted = connection.muted && connection.has_room();
            assert!(!muted || connection.closing, "a muted connection has much unanswered");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONN: ConnId = ConnId(1);

    /// One connection, and what its host is told.
    struct Line(Connections, Effects);

    impl Line {
        /// With unanswered requests of these sizes, numbered from 0.
        fn new(requests: &[u64]) -> Self {
            let mut line = Self(Connections::default(), Effects::default());
            line.0.opened(CONN, "client:1");
            (0..).zip(requests).for_each(|(id, bytes)| assert!(line.asks(id, *bytes)));
            line
        }

        fn asks(&mut self, id: u64, bytes: u64) -> bool {
            self.0.enqueue(CONN, RequestId(id), bytes, &mut self.1)
        }

        fn ends(&mut self, id: u64, reply: Reply) -> &mut Self {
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

        /// Since it was last asked.
        fn told(&mut self) -> String {
            self.0.check();
            let word = |effect| match effect {
                Effect::Mute { .. } => "mute",
                Effect::Unmute { .. } => "unmute",
                Effect::Close { .. } => "close",
                other => panic!("{other:?}"),
            };
            self.1.effects.drain(..).map(word).collect::<Vec<_>>().join(" ")
        }
    }

    #[test]
    fn a_connection_is_muted_at_its_bound_and_heard_again_below_half_of_it() {
        let most = CONNECTION_REQUESTS_MAX as u64;
        let mut line = Line::new(&[1; CONNECTION_REQUESTS_MAX - 1]);
        assert_eq!(line.told(), "");
        assert!(line.asks(most - 1, 1));
        (0..most / 2).for_each(|id| _ = line.ends(id, Reply::Silence));
        assert_eq!(line.told(), "mute");
        assert_eq!(line.ends(most / 2, Reply::Silence).told(), "unmute");

        let half = CONNECTION_BYTES_MAX / 2;
        let mut line = Line::new(&[half, 1, half - 2]);
        assert_eq!(line.told(), "");
        assert!(line.asks(3, 1));
        assert_eq!(line.ends(0, Reply::Silence).told(), "mute");
        assert_eq!(line.ends(1, Reply::Silence).told(), "unmute");
    }

    #[test]
    fn of_two_reasons_the_first_mutes_and_the_last_unmutes() {
        let mut line = Line::new(&[CONNECTION_BYTES_MAX]);
        assert!(line.throttle() && !line.throttle());
        assert_eq!(line.release().told(), "mute");
        assert_eq!(line.ends(0, Reply::Silence).told(), "unmute");

        assert!(line.throttle() && line.asks(1, CONNECTION_BYTES_MAX));
        assert_eq!(line.ends(1, Reply::Silence).told(), "mute");
        assert_eq!(line.release().told(), "unmute");
    }

    #[test]
    fn nothing_follows_the_end_of_a_connection() {
        let mut line = Line::new(&[1, 1]);
        assert!(line.throttle() && !line.0.is_flushing(CONN));
        assert_eq!(line.ends(0, Reply::Close(String::new())).told(), "mute close");
        assert_eq!(line.ends(1, Reply::Silence).release().told(), "");
        assert!(!line.throttle() && !line.asks(2, 1));
        assert!(line.0.is_flushing(CONN), "the host will say that it is closed");
    }
}
