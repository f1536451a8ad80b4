//! Keeps the estimate of this broker's [replicated state](crate::state_memory) and the reports of the others current.

use crate::cluster_view::Cluster;
use crate::config::Config;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::NodeId;
use crate::replica::Replicas;
use crate::state_memory::{Estimate, Pressure, StateUsage, high_pressure_bytes};
use crate::time::{Duration, Instant};

/// The shortest interval between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The memory of replicated state, as of the last tick.
#[derive(Default, Debug)]
pub(super) struct StateMemory {
    pub(super) estimate: Estimate,
    /// This broker's report, if it has a limit.
    pub(super) own: Option<StateUsage>,
    /// That report, and those of the other brokers that are up.
    pub(super) reports: Vec<(NodeId, StateUsage)>,
    warned_at: Option<Instant>,
}

impl StateMemory {
    /// Adds up the totals that the replicas maintain, and what the group coordinator holds in addition.
    pub(super) fn update(&mut self, config: &Config, replicas: &Replicas, cluster: &Cluster, coordinator_bytes: usize) {
        let tables = replicas.table_sizes;
        let client_bytes = tables.bytes + coordinator_bytes as u64;
        self.estimate = Estimate::new(replicas.image(), tables.replicas, client_bytes);
        let limit = config.settings.state_bytes;
        let earlier_space = self.own.and_then(|own| own.space);
        self.own = (limit != u64::MAX).then(|| self.estimate.usage(limit));
        // The image has partitions whose replicas are not in the estimate yet, so too many more would seem to fit.
        if let Some(own) = &mut self.own
            && replicas.unreconciled
        {
            own.space = earlier_space.or(own.space);
        }
        self.reports.clear();
        self.reports.extend(self.own.map(|own| (config.node, own)));
        self.reports.extend(cluster.peers.state_usages(config.settings.broker_session_timeout));
    }

    /// Returns whether any broker makes the leaders refuse new state.
    pub(super) fn is_short(&self) -> bool {
        self.reports.iter().any(|(_, usage)| usage.pressure() > Pressure::Low)
    }

    /// Warns from time to time while this broker does so.
    pub(super) fn warn(&mut self, now: Instant, limit: u64, out: &mut Effects) {
        let is_due = self.warned_at.is_none_or(|at| now.since(at) >= WARNING_INTERVAL);
        if is_due && self.own.is_some_and(|own| own.pressure() > Pressure::Low) {
            self.warned_at = Some(now);
            out.event(Event::Note(format!(
                "partitions, producers and groups take {} MiB on this broker, and new ones are refused from {} MiB on: \
                 raise tidelog.memory.bytes, lower producer.id.expiration.ms, or delete unused groups and topics",
                self.estimate.bytes() >> 20,
                high_pressure_bytes(limit) >> 20
            )));
        }
    }
}
