//! Makes the workloads of a run meet on the same topics, groups and users.

use serde::{Deserialize, Serialize};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::{SECOND, Scenario};
use crate::random::streams;

/// How the clients of the other workloads log in, in a run with security.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LoginSpec {
    /// Whether they use SCRAM. Otherwise they use tokens.
    pub scram: bool,
    /// The mean time between two changes of a user's rights, password or quota, in microseconds. 0 disables them.
    pub changes: u64,
}

impl Scenario {
    /// Lets the workloads share topics and log in. All workloads must have been drawn before.
    pub(super) fn draw_pairs(&mut self) {
        let mut rng = Rng::stream(self.seed, &[streams::PAIRS]);
        for topic in self.topics.iter_mut().filter(|topic| topic.replication > 1 && topic.min_insync == 1) {
            if rng.per_mille(400) {
                topic.min_insync = 2;
            }
        }
        // These workloads create compacted topics and delete records from the start.
        if !self.starts_with(FeatureLevel::RETENTION) {
            return;
        }
        self.variations.shared_topics = true;
        let has_reader = !self.groups.is_empty() || self.changes.is_some();
        self.variations.offset_resets = has_reader && rng.per_mille(600);
        if self.variations.security {
            let changes = if rng.per_mille(850) { rng.between(SECOND, 4 * SECOND) } else { 0 };
            self.variations.logins = Some(LoginSpec { scram: rng.per_mille(600), changes });
        }
        if let Some(spec) = &mut self.variations.transactions {
            spec.topic_changes = self.changes.is_some() || rng.per_mille(200);
            spec.plain_records = self.table.is_some() || self.variations.bulk_files.is_some() || rng.per_mille(200);
        }
    }
}
