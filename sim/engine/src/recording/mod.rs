//! Records a run as events with causes, and selects the key events that explain its violation.
//!
//! A report takes two passes. The first is an ordinary run, which finds the violation. The second runs the same inputs
//! with a recorder that knows the violation's subjects. Ordinary runs therefore pay nothing for recording.

mod describe;
pub(crate) mod event;
pub(crate) mod focus;
pub(crate) mod key_events;
pub(crate) mod recorder;
pub(crate) mod state;
pub(crate) mod text;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidelog_properties::Details;
use tidelog_protocol::id::RaftGroupId;

use crate::report::explanation::Explanation;
use crate::report::invariants::consequence_of;
use crate::report::partition_names::PartitionNames;
use crate::report::story::Moment;
use crate::report::verdict::Outcome;
use event::{Description, Event, Kind, Process};
use focus::Focus;
use key_events::KeyEvent;
use recorder::Recorded;
use state::{ReplicaState, Role};

/// The events of a finished run. See [`World::start_recording`](crate::World::start_recording).
#[derive(Debug)]
pub struct Recording {
    pub(crate) outcome: Outcome,
    pub(crate) details: Details,
    pub(crate) recorded: Recorded,
    pub(crate) focus: Focus,
    /// Oldest first. The last one is the violation. Empty if the run passed.
    pub(crate) key_events: Vec<KeyEvent>,
    /// The workload of each client.
    pub(crate) clients: Vec<String>,
    /// The output of the user's programs under `serve`.
    pub(crate) logs: Vec<LogExcerpt>,
    /// The warnings of a lab run.
    pub(crate) warnings: Vec<String>,
    /// The events of the step that made the failure likely, if it is known.
    pub(crate) decision: Vec<Moment>,
    names: PartitionNames,
}

/// The last lines of a program's output.
#[derive(Debug)]
pub(crate) struct LogExcerpt {
    /// Names the program and its log file.
    pub(crate) heading: String,
    pub(crate) lines: Vec<String>,
}

impl Recording {
    /// Completes a recording. All faults ended at the time `healed`.
    pub(crate) fn new(
        mut recorded: Recorded,
        (outcome, details): (Outcome, Details),
        (names, clients): (PartitionNames, Vec<String>),
        healed: u64,
    ) -> Self {
        for event in &mut recorded.events {
            if matches!(event.kind, Kind::Note | Kind::Fault | Kind::Replica)
                && event.description.text.contains("group")
            {
                event.description.text = names.translate(&event.description.text);
            }
            if event.at < healed && event.until.is_some_and(|until| healed < until && until != u64::MAX) {
                event.until = Some(healed);
                event.description.text += &format!(" (ends early, after {} ms)", (healed - event.at) / 1_000);
            } else if event.kind == Kind::Start && event.at == healed {
                event.description.text += " as all faults end";
            }
        }
        let focus = Focus::new(&details, &names, &recorded.events);
        let count = recorded.events.len();
        let key_events = key_events::select(&mut recorded, &focus, &outcome, &details);
        // The selection of key events needs to know that the damage of a wipe outlasts the fault.
        for &(id, end) in &recorded.observed_ends {
            let event = &mut recorded.events[id];
            let planned = event.until.replace(end).filter(|until| *until != u64::MAX);
            if planned.is_some_and(|until| end < until) && end <= outcome.sim_micros {
                event.description.text += &format!(" (ends early, after {} ms)", (end - event.at) / 1_000);
            }
        }
        let fault_ends = fault_ends(&recorded.events[..count], outcome.sim_micros);
        recorded.events.extend(fault_ends);
        Self {
            outcome,
            details,
            recorded,
            focus,
            key_events,
            clients,
            logs: Vec::new(),
            warnings: Vec::new(),
            decision: Vec::new(),
            names,
        }
    }

    /// Returns at most 12 events that explain the violation, oldest first. The list is empty if the run passed.
    pub fn key_events(&self) -> Vec<Moment> {
        let row = |key: &KeyEvent| {
            let text = key.detail.as_ref().map_or_else(|| key.text.clone(), |detail| format!("{}. {detail}", key.text));
            moment(&self.recorded.events[key.event], text)
        };
        self.key_events.iter().map(row).collect()
    }

    /// Returns the few most significant events between the two samples of an explanation's largest rise.
    pub fn turning_point(&self, explanation: &Explanation) -> Vec<Moment> {
        let Some([before, after]) = explanation.rise else { return Vec::new() };
        let all = &self.recorded.events;
        let is_within = |event: &Event| before.at < event.at && event.at <= after.at;
        // A fault that an event triggers strikes a little later.
        let is_triggered =
            |event: &Event| event.kind == Kind::Fault && event.cause.is_some_and(|it| is_within(&all[it]));
        let mut events: Vec<&Event> = all.iter().filter(|event| is_within(event) || is_triggered(event)).collect();
        events.sort_by_key(|it| Reverse((it.kind == Kind::Fault, it.description.weight, self.focus.relation(it))));
        let text = |event: &Event| match is_within(event) {
            true => key_events::sentence(&event.description.text),
            false => format!("That step triggers a fault: {}", event.description.text),
        };
        events.iter().take(3).map(|event| moment(event, text(event))).collect()
    }

    /// Makes the report begin with the events of the step that made the failure likely.
    pub fn explain(&mut self, explanation: &Explanation) {
        self.decision = self.turning_point(explanation);
    }

    /// Returns what the violation would cost a user.
    pub fn consequence(&self) -> Option<&'static str> {
        consequence_of(&self.outcome.findings.first()?.property)
    }

    /// Returns the structured description of the violation. It is empty if the run passed.
    pub fn details(&self) -> &Details {
        &self.details
    }

    /// Returns the warnings of a lab run about losses that no expectation covers.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    pub(crate) fn group_name(&self, group: RaftGroupId) -> String {
        self.names.label(group)
    }

    /// Returns the event at which the violation became visible.
    pub(crate) fn violation(&self) -> Option<&Event> {
        Some(&self.recorded.events[self.key_events.last()?.event])
    }

    /// Returns the Raft group whose replicas a report shows: the violation's own, or else that of the latest key event.
    pub(crate) fn main_group(&self) -> RaftGroupId {
        let events = self.key_events.iter().rev().map(|key| &self.recorded.events[key.event]);
        let mentioned: Vec<RaftGroupId> =
            events.flat_map(|event| &event.description.tags).filter_map(event::Tag::group).collect();
        let groups = &self.focus.groups;
        let group = groups.iter().find(|group| mentioned.contains(group)).or(groups.first()).or(mentioned.first());
        group.copied().unwrap_or(RaftGroupId::CONTROLLER)
    }

    /// Returns the replicas of a Raft group at a time, by `node.id`.
    pub(crate) fn replicas(&self, group: RaftGroupId, at: u64) -> BTreeMap<u32, ReplicaState> {
        let mut replicas = BTreeMap::new();
        for change in self.recorded.states.iter().take_while(|change| change.at <= at) {
            if change.state.group == group {
                replicas.insert(change.state.node, change.state);
            }
        }
        replicas.retain(|_, state| state.role != Role::Removed);
        replicas
    }
}

fn moment(event: &Event, text: String) -> Moment {
    let node = if let Process::Broker(node) = event.process { Some(node) } else { None };
    Moment { at: event.at, step: event.step, node, text, lasts: event.until == Some(u64::MAX) }
}

/// Returns an event for the end of each fault that ends before the run does.
fn fault_ends(events: &[Event], run_end: u64) -> Vec<Event> {
    let end = |(id, fault): (usize, &Event)| {
        let at = fault.until.filter(|until| *until <= run_end)?;
        let description = Description::new(format!("a fault ends: {}", fault.description.text));
        let event = Event::new((at, key_events::step_at(events, at)), fault.process, Kind::FaultEnd, description);
        Some(Event { cause: Some(id), ..event })
    };
    events.iter().enumerate().filter_map(end).collect()
}
