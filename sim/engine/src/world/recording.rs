//! Connects a world to its recorder.

use tidelog_properties::Details;
use tidelog_properties::details::ReplicaField;
use tidelog_protocol::id::ReplicaId;

use super::World;
use crate::recording::Recording;
use crate::recording::recorder::Recorder;
use crate::recording::state::{COLUMNS, ReplicaState};
use crate::report::verdict::Outcome;

impl World {
    /// Records the run for a report, without changing its trace. Call it before [`World::run`].
    ///
    /// `violation` is the first of [`World::details`] from an earlier run of the same inputs, if that failed.
    pub fn start_recording(&mut self, violation: Option<&Details>) {
        self.cluster.rt.recorder = Some(Box::new(Recorder::new(violation.cloned().unwrap_or_default())));
    }

    /// Returns the recording of a run that ended with `outcome`. It has no events unless
    /// [`World::start_recording`] was called.
    pub fn into_recording(self, outcome: Outcome) -> Recording {
        let warnings = self.measurements().map(|it| it.warnings()).unwrap_or_default();
        let clients = self.cluster.clients.all.iter().map(|client| client.program.label()).collect();
        let details = self.details.into_iter().next().unwrap_or_default();
        let mut recorded = self.cluster.rt.recorder.unwrap_or_default().recorded;
        if let Some(lab) = &self.lab {
            recorded.observed_ends = lab.periods.observed_ends(self.cluster.rt.now);
        }
        let mut recording = Recording::new(
            recorded,
            (outcome, details),
            (self.cluster.rt.partition_names, clients),
            self.cluster.rt.scenario.chaos,
        );
        recording.logs = self.lab.map(|lab| lab.log_excerpts()).unwrap_or_default();
        recording.warnings = warnings;
        recording
    }

    /// Returns a heading, and a row for each replica of the running brokers. It has the columns of a report, except
    /// for the vote, which a broker's status lacks.
    pub fn replica_table(&self) -> Vec<Vec<String>> {
        let row = |first: [String; 2], cells: [String; 8]| -> Vec<String> {
            let known = COLUMNS.iter().zip(cells).filter(|((_, field), _)| *field != ReplicaField::Vote);
            first.into_iter().chain(known.map(|(_, cell)| cell)).collect()
        };
        let mut replicas = Vec::new();
        for (node, status) in self.cluster.machines.statuses() {
            let groups = status.into_iter().flat_map(|status| status.groups);
            replicas.extend(groups.map(|group| ReplicaState::new(node, &group, ReplicaId(0))));
        }
        replicas.sort_by_key(|replica| replica.group);
        let heading = row(["partition", "broker"].map(str::to_owned), COLUMNS.map(|(name, _)| name.to_owned()));
        let rows = replicas
            .iter()
            .map(|it| row([self.cluster.rt.partition_names.label(it.group), it.node.to_string()], it.cells()));
        [heading].into_iter().chain(rows).collect()
    }
}
