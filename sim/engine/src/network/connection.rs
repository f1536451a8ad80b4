//! A client connection: two ordered byte streams, delivered in chunks with arbitrary boundaries.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tidelog_protocol::id::{ConnId, RequestId};
use tidelog_protocol::kafka::Response;
use tidelog_protocol::rng::Rng;
use tidelog_sasl::ServerSession;

use crate::random::distribution::Latency;

/// One of the two streams of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Direction {
    /// From the client to the broker.
    Up,
    /// From the broker to the client.
    Down,
}

/// The bytes in flight in one direction, in order.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    pub(crate) chunks: VecDeque<(u64, Bytes)>,
    /// Whether the event queue holds a delivery for the first chunk.
    pub(crate) scheduled: bool,
    last: u64,
    /// Whether the sender closed the stream after the last chunk.
    pub(crate) finished: bool,
    /// Whether the stream is broken and drops everything that is sent.
    severed: bool,
}

impl Stream {
    /// Splits `bytes` into chunks and draws an arrival time for each. Arrival times never decrease.
    pub(crate) fn send(&mut self, now: u64, mut bytes: Bytes, latency: Latency, rng: &mut Rng) {
        while !self.severed && !bytes.is_empty() {
            let cut = match rng.below(8) {
                0 => rng.between(1, bytes.len() as u64) as usize,
                1 => bytes.len().min(rng.between(1, 9) as usize),
                _ => bytes.len(),
            };
            self.last = self.last.max(now + latency.draw(rng));
            self.chunks.push_back((self.last, bytes.split_to(cut)));
        }
    }

    /// Delays the bytes that are sent from now on until the time `until`.
    pub(crate) fn stall(&mut self, until: u64) {
        self.last = self.last.max(until);
    }

    /// Returns the time of the next delivery, unless one is already scheduled.
    pub(crate) fn schedule(&mut self) -> Option<u64> {
        if self.scheduled {
            return None;
        }
        let at = match self.chunks.front() {
            Some((at, _)) => *at,
            None if self.finished => self.last,
            None => return None,
        };
        self.scheduled = true;
        Some(at)
    }

    /// Returns the time by which all bytes in flight will have arrived.
    pub(crate) fn drained(&self) -> u64 {
        self.last
    }

    /// Drops the bytes in flight and all later ones. A stream can end at any byte, but never has a gap.
    pub(crate) fn sever(&mut self) {
        self.severed = true;
        self.chunks.clear();
    }
}

/// A connection between a client and one incarnation of a broker.
#[derive(Debug)]
pub(crate) struct ClientConnection {
    pub(crate) client: u32,
    /// The client's id for the connection.
    pub(crate) name: u64,
    pub(crate) broker: u32,
    pub(crate) incarnation: u64,
    /// The broker's id for the connection, once it has accepted it.
    pub(crate) conn: Option<ConnId>,
    pub(crate) broker_open: bool,
    pub(crate) client_open: bool,
    pub(crate) up: Stream,
    pub(crate) down: Stream,
    pub(crate) muted: bool,
    pub(crate) frames: tidelog_protocol::kafka::FrameReader,
    pub(crate) next_request: u64,
    pub(crate) sasl: Option<Box<SaslState>>,
}

/// The state of a connection to the SASL listener.
#[derive(Debug)]
pub(crate) struct SaslState {
    pub(crate) session: ServerSession,
    /// The responses of a re-authentication, which wait for the broker's responses to their placeholders.
    pub(crate) replies: BTreeMap<RequestId, Response>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATENCY: Latency = Latency::Uniform(100, 3_000);

    #[test]
    fn chunks_keep_their_order_and_their_bytes() {
        let mut rng = Rng::stream(1, &[1]);
        let mut stream = Stream::default();
        let sent: Vec<u8> = (0..=255).collect();
        for round in 0..40 {
            stream.send(round * 100, Bytes::from(sent.clone()), LATENCY, &mut rng);
        }
        assert!(stream.chunks.len() > 45, "some writes must be split into several chunks");
        assert!(stream.chunks.iter().zip(stream.chunks.iter().skip(1)).all(|(a, b)| a.0 <= b.0));
        let got: Vec<u8> = stream.chunks.iter().flat_map(|(_, chunk)| chunk.to_vec()).collect();
        assert_eq!(got, sent.repeat(40));
    }

    #[test]
    fn a_severed_stream_has_no_hole() {
        let mut rng = Rng::stream(1, &[2]);
        let mut stream = Stream::default();
        stream.send(0, Bytes::from_static(b"the first half, "), LATENCY, &mut rng);
        stream.sever();
        stream.send(1, Bytes::from_static(b"the second half"), LATENCY, &mut rng);
        assert!(stream.chunks.is_empty());
    }
}
