//! Checks a cluster of Connect workers.
//!
//! | rule | checker | requirement |
//! |---|---|---|
//! | `single-owner` | [`Owners`] | a task does not act once it has been started under a later assignment |
//! | `live-member-lost` | [`Owners`] | a leader declares only former members lost |
//! | `fenced-offsets` | [`SourceOffsets`] | an attempt commits no offsets after its successor has read them |
//! | `config-linearizable` | [`ConfigHistory`] | the REST requests for each connector are linearizable |
//! | `undisturbed` | [`Disturbances`] | a change to one connector affects no other |
//! | `recovery` | [`Recovery`] | every task runs again soon after a failure |
//!
//! [`Rows`](crate::Rows) checks the records that the connectors copy. Times are in microseconds.

mod configs;
mod disturbances;
mod offsets;
mod owners;
mod recovery;
mod task;

pub use configs::{Config, ConfigHistory, ConfigRequest, ConfigResponse, RequestId, TargetState};
pub use disturbances::Disturbances;
pub use offsets::{Attempt, SourceOffset, SourceOffsets};
pub use owners::Owners;
pub use recovery::Recovery;
pub use task::TaskInstance;

use crate::DetailedViolation;

/// The checkers that observe a whole run.
#[derive(Debug, Default)]
pub struct ClusterCheckers {
    /// Checks `single-owner` and `live-member-lost`.
    pub owners: Owners,
    /// Checks `fenced-offsets`.
    pub offsets: SourceOffsets,
    /// Checks `config-linearizable`.
    pub configs: ConfigHistory,
    /// Checks `undisturbed`.
    pub disturbances: Disturbances,
}

impl ClusterCheckers {
    /// Returns the violations that any of the checkers has found.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        [self.configs.violations(), self.owners.violations(), self.offsets.violations(), self.disturbances.violations()]
            .concat()
    }
}
