//! Selects the clients that use long timeouts.
//!
//! A short timeout masks a request that never gets a response: the client reconnects after a second or two, and its
//! retry succeeds. A client that waits for minutes, as production clients do, exposes the bug.

use serde::{Deserialize, Serialize};
use tidelog_client::Config;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::SECOND;
use crate::random::streams;

/// The long request timeout, in microseconds. It is longer than the remainder of any run.
const REQUEST_TIMEOUT: u64 = 90 * SECOND;
/// The long delivery timeout, in microseconds.
const DELIVERY_TIMEOUT: u64 = 120 * SECOND;
/// Long enough, in microseconds, that a periodic metadata refresh never hides a missing error response.
const METADATA_MAX_AGE: u64 = 300 * SECOND;

/// The share of topic deletions that coincide with a disk stall.
const SLOW_DELETIONS_PER_MILLE: u64 = 600;

/// The clients that use long request and delivery timeouts. By default none does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientTimeouts {
    /// A bit set of the clients with long timeouts. Bit 0 is the client that creates the topics, followed by the
    /// producers and then the consumers.
    pub clients: u64,
    /// Whether the write probe and the final reader, which start after the faults have ended, also use long timeouts.
    pub after_heal: bool,
    /// The share of topic deletions, per thousand, that coincide with a disk stall, so that a read of the topic is in
    /// flight when it is deleted.
    #[serde(default)]
    pub slow_deletions: u64,
    /// The maximum fetch wait of a consumer with long timeouts, in microseconds.
    pub poll: u64,
}

impl ClientTimeouts {
    /// Gives some clients long timeouts in a third of all runs.
    pub(super) fn draw(seed: u64, clients: u32) -> Self {
        let mut rng = Rng::stream(seed, &[streams::CLIENT_TIMEOUTS]);
        if !rng.per_mille(340) {
            return Self { slow_deletions: SLOW_DELETIONS_PER_MILLE, ..Self::default() };
        }
        let selected =
            (0..=u64::from(clients)).filter(|_| rng.per_mille(650)).fold(0, |all, nth| all | 1 << nth.min(63));
        let slow_deletions = SLOW_DELETIONS_PER_MILLE;
        Self { clients: selected, after_heal: true, slow_deletions, poll: rng.between(SECOND / 2, 3 * SECOND) }
    }

    /// Whether the `nth` client uses long timeouts.
    pub(crate) fn has(&self, nth: usize) -> bool {
        nth < 64 && self.clients & (1 << nth) != 0
    }

    /// Sets the long timeouts in a client's configuration.
    pub(crate) fn apply_long_timeouts(&self, config: &mut Config) {
        config.request_timeout = Duration::from_micros(REQUEST_TIMEOUT);
        config.delivery_timeout = Duration::from_micros(DELIVERY_TIMEOUT);
        config.metadata_max_age = Duration::from_micros(METADATA_MAX_AGE);
        config.fetch_max_wait = Duration::from_micros(self.poll);
    }
}
