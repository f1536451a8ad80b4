//! Explains how a run with an application has fallen short of its file: faults that missed, or were too weak.

use super::LabRun;
use crate::scenario::lab::error::{quoted, suggestion};
use crate::scenario::lab::faults::{LabFault, LabTarget, Trigger};
use crate::scenario::lab::values::show_duration;
use crate::world::World;
use crate::world::clients::Clients;

/// The key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

impl LabRun {
    /// Returns the reason that a fault does not count, if it targets the coordinator of a name that no client has used.
    /// Every name has a coordinator, so a misspelled one strikes an arbitrary broker.
    pub(super) fn unused_coordinator(&self, fault: &LabFault) -> Option<String> {
        let (key_type, kind, name) = match fault.target.as_ref()? {
            LabTarget::GroupCoordinator(name) => (GROUP, "group", name),
            LabTarget::TransactionCoordinator(name) => (TRANSACTION, "transactional id", name),
            _ => return None,
        };
        let used = self.application.as_ref()?.coordinated.iter().filter(|(known, _)| *known == key_type);
        let used: Vec<&String> = used.map(|(_, name)| name).collect();
        let hint = if used.is_empty() { String::new() } else { format!("; {}", suggestion(name, &used)) };
        let reason = format!("no client used the {kind} {}{hint}", quoted(name));
        (!used.contains(&name)).then(|| tidelog_text::escape(&reason).to_string())
    }

    /// Returns the likely cause of a fault that has not fired under `serve`, to follow its reason. It may be empty.
    pub(super) fn hint_for_unfired(&self, clients: &Clients, position: usize) -> String {
        if self.outside.is_none() {
            return String::new();
        }
        let fault = &self.spec.faults[position];
        let mut known: Vec<&str> = (0..clients.all.len() as u32).filter_map(|it| self.clients.name(it)).collect();
        known.dedup();
        if let Some(name) = fault.client_names().find(|name| !known.contains(name)) {
            let hint = format!("; no process or `client.id` was named {}; {}", quoted(name), suggestion(name, &known));
            return tidelog_text::escape(&hint).to_string();
        }
        match fault.trigger {
            Trigger::On { nth, .. } if self.faults.progress[position].requests < nth && self.has_run_out(clients) => {
                format!(" before the faults ended after {}; raise `duration`", show_duration(self.spec.duration))
            }
            _ => String::new(),
        }
    }

    /// Whether the faults ended with `duration`, and not with the application.
    fn has_run_out(&self, clients: &Clients) -> bool {
        clients.shared.lab.window.is_some_and(|(start, end)| end - start >= self.spec.duration)
    }
}

impl World {
    /// The end of a warning of [`World::weak_faults`] about a kill in place of a graceful stop.
    pub const KILLED: &str = super::life_cycle::KILLED;

    /// Describes the faults of a finished run that have fired, but not as the file says.
    pub fn weak_faults(&self) -> Vec<String> {
        let lab = self.lab();
        let early = lab.outside.iter().flat_map(|it| it.early_faults()).map(|position| &lab.spec.faults[position]);
        let early = early.filter(|fault| !matches!(fault.trigger, Trigger::Every(_))).map(|fault| {
            let label = tidelog_text::escape(&fault.label);
            format!("the fault `{label}` struck before the process had connected; trigger it `on` one of its requests")
        });
        let mut warnings: Vec<String> = early.chain(shortened_faults(lab, &self.cluster.clients)).collect();
        warnings.extend(lab.life_cycle.warnings.iter().cloned());
        warnings
    }
}

fn shortened_faults(lab: &LabRun, clients: &Clients) -> Vec<String> {
    let Some((_, end)) = clients.shared.lab.window else { return Vec::new() };
    let cause = match lab.has_run_out(clients) {
        true => format!("`duration` is {}", show_duration(lab.spec.duration)),
        false => "the command had ended".to_owned(),
    };
    // The last firing of a repeated fault is often cut short, and the earlier ones make up for it.
    let was_complete = |label: &str| {
        lab.spec.faults.iter().any(|it| it.label == label && matches!(it.trigger, Trigger::Every(_)))
            && lab.faults.fired.iter().any(|it| it.label == label && it.at + it.lasts <= end)
    };
    let shortened = lab.faults.fired.iter().filter(|it| it.at <= end && end < it.at + it.lasts);
    let rounded = |micros: u64| show_duration(micros / 1_000 * 1_000);
    shortened
        .filter(|fired| !was_complete(&fired.label))
        .map(|fired| {
            let label = tidelog_text::escape(&fired.label);
            let lasted = rounded(end - fired.at);
            format!("the fault `{label}` lasted {lasted} instead of {}, because {cause}", rounded(fired.lasts))
        })
        .collect()
}
