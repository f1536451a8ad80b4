//! Decides when and to which address a failed request is sent again.
//!
//! A request is tried at every address before that counts as one failure. A `Retry-After` delay is always observed in
//! full, even if no retries are left, because the next task attempt would not know of it.

use tidelog_config::Reader;
use tidelog_spi::contract::Class;

use crate::backoff::Backoff;
use crate::settings::INT_MAX;
use crate::time::Duration;

/// The backoff stops doubling at this delay.
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// A connector has no clock, and a message interrupts its timer. It therefore waits in steps of this length and repeats
/// a step that was interrupted.
const WAIT_STEP: Duration = Duration::from_secs(1);

/// The timeouts and retry settings of an HTTP sink.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetryPolicy {
    /// The timeout for establishing a connection.
    pub connect: Duration,
    /// The timeout for receiving a complete response.
    pub answer: Duration,
    /// The number of retries before the attempt fails and the task restarts.
    retries: u32,
    /// The delay before the first retry. It doubles with each retry.
    pause: Duration,
}

impl RetryPolicy {
    /// Reads `max.retries` and `retry.backoff.ms`, whose defaults are `retries` and `backoff_ms`.
    pub(super) fn read(
        settings: &Reader<'_>,
        (connect, answer): (Duration, Duration),
        (retries, backoff_ms): (u64, u64),
    ) -> Self {
        let retries = settings.optional_number("max.retries", 0..=INT_MAX).unwrap_or(retries) as u32;
        let pause =
            Duration::from_millis(settings.optional_number("retry.backoff.ms", 0..=INT_MAX).unwrap_or(backoff_ms));
        Self { connect, answer, retries, pause }
    }
}

/// The retry state of one task attempt.
#[derive(Debug)]
pub(super) struct Retries {
    policy: RetryPolicy,
    addresses: usize,
    /// The address for the next request.
    address: usize,
    /// The failures of the addresses that have been tried since the last backoff or success.
    round: Vec<(Class, String)>,
    /// The number of consecutive retries without progress.
    count: u32,
    /// The time that must still pass before the next request.
    remaining: Duration,
    /// The failure that ends the attempt once that time has passed.
    failure: Option<(Class, String)>,
}

impl Retries {
    pub(super) fn new(policy: RetryPolicy, addresses: usize) -> Self {
        Self { policy, addresses, address: 0, round: Vec::new(), count: 0, remaining: Duration::ZERO, failure: None }
    }

    pub(super) fn address(&self) -> usize {
        self.address
    }

    pub(super) fn may_retry(&self) -> bool {
        self.count < self.policy.retries
    }

    /// Records that the current address has processed a request, and whether that completed any record.
    pub(super) fn on_response(&mut self, made_progress: bool) {
        self.round.clear();
        if made_progress {
            self.count = 0;
        }
    }

    /// Records that a whole request failed, and moves on to the next address.
    pub(super) fn on_address_failed(&mut self, class: Class, why: String, retry_after: Option<Duration>) {
        self.address = (self.address + 1) % self.addresses;
        self.round.push((class, why));
        self.remaining = retry_after.unwrap_or_default();
        if self.round.len() < self.addresses {
            return;
        }
        let is_retriable = self.round.iter().any(|(class, _)| *class == Class::Retriable);
        let mut causes: Vec<String> = self.round.drain(..).map(|(_, why)| why).collect();
        causes.dedup();
        if is_retriable {
            self.back_off(causes.join("; "), retry_after);
        } else {
            self.failure = Some((class, causes.join("; ")));
        }
    }

    /// Schedules a retry, or the end of the attempt if none is left.
    pub(super) fn back_off(&mut self, why: String, retry_after: Option<Duration>) {
        self.remaining = retry_after.unwrap_or_default();
        if !self.may_retry() {
            self.failure = Some((Class::Retriable, why));
            return;
        }
        let backoff = Backoff::new(self.policy.pause, BACKOFF_MAX.max(self.policy.pause));
        self.count += 1;
        self.remaining = self.remaining.max(backoff.delay_after(self.count));
    }

    /// Returns the next step of the current wait, if there is one.
    pub(super) fn wait_step(&self) -> Option<Duration> {
        (self.remaining > Duration::ZERO).then(|| self.remaining.min(WAIT_STEP))
    }

    /// Records that the step from [`Self::wait_step`] has passed without interruption.
    pub(super) fn on_timer(&mut self) {
        self.remaining = Duration(self.remaining.0.saturating_sub(WAIT_STEP.0));
    }

    /// Returns the failure that ends the attempt. The caller must have finished waiting.
    pub(super) fn take_failure(&mut self) -> Option<(Class, String)> {
        self.failure.take()
    }
}
