//! Finds the signs of trouble in a worker's own traffic: new or lost connections, slow responses, and retries.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{Effect, Input};

use super::traffic::Sent;
use crate::scenario::SECOND;

/// The longest wait for the response of a broker without trouble, in microseconds.
const RESPONSE_TIME_MAX: u64 = SECOND;

#[derive(Debug, Default)]
pub(super) struct Trouble {
    last_at: u64,
    /// For each connection, the pending requests, since when the first has waited, and the start of its response.
    waits: BTreeMap<u64, (u32, u64, Vec<u8>)>,
    statuses: BTreeSet<u64>,
}

impl Trouble {
    pub(super) fn on_effect(&mut self, effect: &Effect, sent: Option<Sent>, now: u64) {
        self.last_at = self.last_at(now);
        match effect {
            Effect::Transmit { conn, .. } => {
                let (count, since, _) = self.waits.entry(*conn).or_default();
                *since = if *count == 0 { now } else { *since };
                *count += 1;
            }
            // A connection that is being opened waits like a request.
            Effect::Connect { conn, .. } => _ = self.waits.insert(*conn, (1, now, Vec::new())),
            Effect::Disconnect { conn } => self.on_input(&Input::Disconnected { conn: *conn }, now),
            _ => {}
        }
        if sent == Some(Sent::Metadata) || matches!(sent, Some(Sent::Status { hash }) if !self.statuses.insert(hash)) {
            self.last_at = now;
        }
    }

    pub(super) fn on_input(&mut self, input: &Input, now: u64) {
        self.last_at = self.last_at(now);
        match input {
            Input::Received { conn, bytes } => {
                let (count, since, buffer) = self.waits.entry(*conn).or_default();
                buffer.extend_from_slice(bytes);
                while let Some(size) = buffer.first_chunk().map(|it| 4 + u32::from_be_bytes(*it) as usize)
                    && size <= buffer.len()
                {
                    buffer.drain(..size);
                    (*count, *since) = (count.saturating_sub(1), now);
                }
            }
            Input::Connected { conn } | Input::Disconnected { conn } => {
                self.waits.remove(conn);
                self.last_at = now;
            }
            _ => {}
        }
    }

    pub(super) fn last_at(&self, now: u64) -> u64 {
        let is_waiting = self.waits.values().any(|(count, since, _)| *count > 0 && since + RESPONSE_TIME_MAX < now);
        if is_waiting { now } else { self.last_at }
    }
}
