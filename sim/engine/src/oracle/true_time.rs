//! The time by which oracles judge whether records and offsets are old enough to expire.

use std::collections::BTreeMap;

use tidelog_protocol::id::NodeId;
use tidelog_protocol::time::Timestamp;

use super::hooks::Context;
use crate::machine::host::Host;
use crate::scenario::Scenario;
use crate::scenario::retention::outvotes_one_clock;

/// Covers the drift of a clock between two readings, in milliseconds.
const DRIFT_MS: i64 = 5;

/// The simulator's own time, plus the error of the brokers' clocks that no majority can detect.
pub(super) struct TrueTime {
    /// The number of wrong clocks that the cluster must outvote.
    outvoted: usize,
    /// The most by which each broker's wall clock has been ahead of the virtual time, in milliseconds.
    ahead: BTreeMap<NodeId, i64>,
}

fn virtual_ms(now: u64) -> i64 {
    (now / 1_000).cast_signed()
}

impl TrueTime {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self { outvoted: outvotes_one_clock(scenario).into(), ahead: BTreeMap::new() }
    }

    pub(super) fn observe(&mut self, cx: &Context<'_>, wall: Timestamp) {
        let ahead = self.ahead.entry(cx.node).or_insert(i64::MIN);
        *ahead = (wall.0 - virtual_ms(cx.now)).max(*ahead);
    }

    /// Observes the clock of a broker that may emit no events, but still reports its time to the others.
    pub(super) fn observe_host(&mut self, cx: &Context<'_>, host: &Host) {
        if let Some(process) = &host.process {
            self.observe(cx, process.clock.read(cx.now).wall);
        }
    }

    /// Returns the latest time that a broker may assume at the virtual time `now`.
    pub(super) fn latest(&self, now: u64) -> Timestamp {
        let mut ahead: Vec<i64> = self.ahead.values().copied().collect();
        ahead.sort_unstable();
        let accepted = ahead.iter().rev().nth(self.outvoted).or(ahead.first());
        Timestamp(virtual_ms(now) + accepted.unwrap_or(&0) + DRIFT_MS)
    }
}
