//! The delay before a batch or a Metadata request is retried.

use super::api::Config;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

/// A delay that doubles with each attempt, up to `max`, and varies by 20% (KIP-580). By default it is constant.
#[derive(Debug)]
pub(super) struct Backoff {
    pub(super) first: Duration,
    pub(super) max: Duration,
    rng: Rng,
}

impl Backoff {
    /// Creates a constant backoff. `stream` labels its random numbers.
    pub(super) fn new(config: &Config, stream: u64) -> Self {
        let rng = Rng::stream(config.seed, &[super::STREAM_BACKOFF, stream]);
        Self { first: config.retry_backoff, max: config.retry_backoff, rng }
    }

    pub(super) fn grows(&self) -> bool {
        self.max > self.first
    }

    /// Returns the delay after this many attempts.
    pub(super) fn after(&mut self, attempts: u32) -> Duration {
        if !self.grows() {
            return self.max;
        }
        let doubled = self.first.0.saturating_mul(1 << attempts.saturating_sub(1).min(32)).min(self.max.0);
        let varied = (doubled - doubled / 5).saturating_add(self.rng.below(doubled / 5 * 2 + 1));
        Duration(varied.min(self.max.0))
    }
}
