//! Limits the rate at which a backup reads, and reports its progress.

use super::host::{Io, Progress};
use crate::backup_protocol::READ_BYTES_MAX;
use crate::time::{Duration, Instant};

pub(super) struct Pace {
    rate: Option<u64>,
    /// When the bytes so far are due.
    next: Instant,
    done: u64,
    total: u64,
}

impl Pace {
    /// `rate` is the most bytes per second.
    pub(super) fn new(rate: Option<u64>, now: Instant) -> Self {
        Self { rate, next: now, done: 0, total: 0 }
    }

    /// The reads in flight are not limited, so they must be small at a low rate.
    pub(super) fn piece_bytes(&self) -> u32 {
        self.rate.map_or(u64::MAX, |rate| rate / 16).clamp(1_024, READ_BYTES_MAX.into()) as u32
    }

    /// Sets the bytes that are still to be read.
    pub(super) fn expect(&mut self, bytes: u64) {
        self.total = self.done + bytes;
    }

    /// Counts bytes that were read, and waits until they are due.
    pub(super) async fn add(&mut self, io: &mut Io<'_>, bytes: usize) {
        self.done += bytes as u64;
        io.host.report(Progress::Bytes(self.done, self.total.max(self.done)));
        if let Some(rate) = self.rate {
            // Time that was lost does not become a burst.
            let earliest = Instant(io.now().0.saturating_sub(Duration::from_millis(100).0));
            self.next = self.next.max(earliest) + Duration(bytes as u64 * 1_000_000 / rate.max(1));
            io.sleep_until(self.next).await;
        }
    }
}
