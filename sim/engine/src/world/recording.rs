//! Connects a world to its recorder.

use tidelog_core::broker::Broker;
use tidelog_core::effect::Effect;
use tidelog_core::id::ReplicaId;
use tidelog_properties::Details;
use tidelog_properties::details::ReplicaField;

use super::World;
use crate::machine::disk::Disk;
use crate::recording::Recording;
use crate::recording::event::{Process, Weight};
use crate::recording::recorder::{Recorder, Scope};
use crate::recording::state::{COLUMNS, ReplicaState};
use crate::report::trace::show_halt;
use crate::report::verdict::Outcome;
use crate::scenario::Target;
use crate::scenario::plan::Fault;

/// Returns the process of a broker, or the whole cluster.
pub(super) fn process(broker_index: Option<u32>) -> Process {
    broker_index.map_or(Process::Cluster, |index| Process::Broker(index + 1))
}

impl World {
    /// Records the run for a report, without changing its trace. Call it before [`World::run`].
    ///
    /// `violation` is the first of [`World::details`] from an earlier run of the same inputs, if that failed.
    pub fn start_recording(&mut self, violation: Option<&Details>) {
        self.recorder = Some(Box::new(Recorder::new(violation.cloned().unwrap_or_default())));
    }

    /// Returns the recording of a run that ended with `outcome`. It has no events unless
    /// [`World::start_recording`] was called.
    pub fn into_recording(self, outcome: Outcome) -> Recording {
        let clients = self.clients.iter().map(|client| client.program.label()).collect();
        let details = self.details.into_iter().next().unwrap_or_default();
        let recorded = self.recorder.unwrap_or_default().recorded;
        Recording::new(recorded, (outcome, details), (self.partition_names, clients), self.scenario.chaos)
    }

    /// Returns a heading, and a row for each replica of the running brokers. It has the columns of a report, except
    /// for the vote, which a broker's status lacks.
    #[doc(hidden)]
    pub fn replica_table(&self) -> Vec<Vec<String>> {
        let row = |first: [String; 2], cells: [String; 8]| -> Vec<String> {
            let known = COLUMNS.iter().zip(cells).filter(|((_, field), _)| *field != ReplicaField::Vote);
            first.into_iter().chain(known.map(|(_, cell)| cell)).collect()
        };
        let mut replicas = Vec::new();
        for (node, status) in self.statuses() {
            let groups = status.into_iter().flat_map(|status| status.groups);
            replicas.extend(groups.map(|group| ReplicaState::new(node, &group, ReplicaId(0))));
        }
        replicas.sort_by_key(|replica| replica.group);
        let heading = row(["partition", "broker"].map(str::to_owned), COLUMNS.map(|(name, _)| name.to_owned()));
        let rows =
            replicas.iter().map(|it| row([self.partition_names.label(it.group), it.node.to_string()], it.cells()));
        [heading].into_iter().chain(rows).collect()
    }

    /// Calls `action` if the run is being recorded.
    #[inline]
    pub(super) fn if_recording(&mut self, action: impl FnOnce(&mut Scope<'_>)) {
        self.if_recording_broker(0, |scope, _| action(scope));
    }

    /// Like [`World::if_recording`], and also passes a broker and its disk if it is running.
    #[inline]
    pub(super) fn if_recording_broker(
        &mut self,
        index: u32,
        action: impl FnOnce(&mut Scope<'_>, Option<(&Broker, &Disk)>),
    ) {
        if let Some(recorder) = &mut self.recorder {
            let (names, cause) = (&self.partition_names, &mut self.queue.cause);
            let host = &self.hosts[index as usize];
            let broker = host.process.as_ref().map(|process| (&process.broker, &host.disk));
            action(&mut Scope { recorder, names, now: self.now, step: self.steps, cause }, broker);
        }
    }

    /// Adds a planned fault to the timeline. The recording names the broker that it hit instead of its target.
    pub(super) fn add_planned_fault(&mut self, fault: &Fault, broker_index: Option<u32>) {
        self.if_recording(|scope| {
            let mut resolved = fault.clone();
            if let (Some(target), Some(index)) = (resolved.target_mut(), broker_index) {
                *target = Target::Node(index + 1);
            }
            scope.fault(process(broker_index), &resolved.to_string(), duration(fault));
        });
        let suffix = broker_index.map_or(String::new(), |index| format!(" (broker {})", index + 1));
        self.add_to_timeline_unrecorded(broker_index, format!("fault: {fault}{suffix}"));
    }

    /// Adds a fault that lasts for `lasts` microseconds to the timeline.
    pub(super) fn add_lasting_fault(&mut self, broker_index: u32, text: String, lasts: u64) {
        let broker = process(Some(broker_index));
        self.if_recording(|scope| scope.fault(broker, text.trim_start_matches("fault: "), Some(lasts)));
        self.add_to_timeline_unrecorded(Some(broker_index), text);
    }

    /// Records an effect before it is carried out. Responses and envelopes are recorded as they are sent.
    #[inline]
    pub(super) fn record_effect(&mut self, broker_index: u32, effect: &Effect) {
        self.if_recording(|scope| {
            scope.next_effect();
            let (text, weight) = match effect {
                Effect::Respond { .. } | Effect::Send { .. } | Effect::WakeAt(_) => return,
                Effect::Disk { op, command } => return scope.disk_command(broker_index + 1, *op, command),
                Effect::Close { reason, .. } => (format!("closes a client connection: {reason}"), Weight::Normal),
                Effect::Flush { .. } => ("waits until its responses are sent".to_owned(), Weight::Routine),
                Effect::Mute { .. } => ("stops reading from a client connection".to_owned(), Weight::Routine),
                Effect::Credentials(_) => ("updates the credentials for logins".to_owned(), Weight::Routine),
                Effect::Peers(_) => ("updates its links to other brokers".to_owned(), Weight::Routine),
                Effect::Unmute { .. } => ("resumes reading from a client connection".to_owned(), Weight::Routine),
                Effect::Compute { .. } => ("starts a background job".to_owned(), Weight::Normal),
                Effect::Halt(halt) => (show_halt(halt), Weight::Major),
            };
            scope.other_effect(text, weight);
        });
    }
}

/// Returns how long a fault lasts, in microseconds, unless it is over at once.
fn duration(fault: &Fault) -> Option<u64> {
    match *fault {
        Fault::Isolate { lasts, .. }
        | Fault::Split { lasts, .. }
        | Fault::Storm { lasts, .. }
        | Fault::Stall { lasts, .. }
        | Fault::Pause { lasts, .. }
        | Fault::Clog { lasts, .. }
        | Fault::Full { lasts, .. }
        | Fault::FullStart { lasts, .. } => Some(lasts),
        Fault::Kill { down, .. } | Fault::Power { down, .. } | Fault::Blackout { down, .. } => Some(down),
        Fault::Wipe { .. } => Some(u64::MAX),
        _ => None,
    }
}
