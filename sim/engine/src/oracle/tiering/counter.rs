//! Checks that a cluster notices an outdated store and another copy of itself, and that it suspects neither without cause.

use std::collections::BTreeSet;

use tidelog_broker::object_store::names::Count;
use tidelog_broker::object_store::{StoreCommand, StoreHealth};
use tidelog_properties::{Details, Stamp};
use tidelog_protocol::id::NodeId;

use super::report;
use crate::oracle::hooks::Context;
use crate::report::objects::{ObjectName, describe_command, describe_object};

/// A count of another copy of the cluster, until this one has taken the store over.
struct Foreign {
    count: Count,
    stored_at: Stamp,
    /// The objects that the cluster needed at that time, and so does its copy.
    needed: BTreeSet<String>,
    /// The brokers that have started since, and so have checked the store since.
    restarted: BTreeSet<NodeId>,
}

#[derive(Default)]
pub(super) struct CounterOracle {
    foreign: Option<Foreign>,
    /// The objects that the store lacks since it was rolled back.
    hidden: BTreeSet<String>,
    /// The objects that were first stored after the latest of these faults.
    later: BTreeSet<String>,
    /// Whether a fault has occurred that can make the store seem ahead, or outdated.
    pub(super) may_be_ahead: bool,
    pub(super) may_be_outdated: bool,
    pub(super) was_taken_over: bool,
}

impl CounterOracle {
    pub(super) fn roll_back(&mut self, hidden: BTreeSet<String>) {
        self.hidden = hidden;
        self.later.clear();
        self.may_be_outdated = true;
    }

    pub(super) fn copy_back(&mut self) {
        self.hidden.clear();
    }

    pub(super) fn on_foreign_count(&mut self, count: Count, stored_at: Stamp, needed: BTreeSet<String>) {
        self.foreign = Some(Foreign { count, stored_at, needed, restarted: BTreeSet::new() });
        self.later.clear();
        self.may_be_ahead = true;
    }

    pub(super) fn awaits_takeover(&self) -> bool {
        self.foreign.is_some()
    }

    pub(super) fn on_current_count(&mut self, cx: &mut Context<'_>, current: Count) {
        if current.number >> u32::BITS > 0 {
            self.was_taken_over = true;
            cx.findings.situations.insert("store_taken_over");
        }
        self.foreign.take_if(|foreign| current.number >> u32::BITS > foreign.count.number >> u32::BITS);
    }

    pub(super) fn on_put(&mut self, name: &str, is_new: bool) {
        self.hidden.remove(name);
        if is_new && (self.foreign.is_some() || !self.hidden.is_empty()) {
            self.later.insert(name.to_owned());
        }
    }

    pub(super) fn on_exit(&mut self, node: NodeId) {
        self.foreign.iter_mut().for_each(|foreign| _ = foreign.restarted.insert(node));
    }

    pub(super) fn on_command(&self, cx: &mut Context<'_>, command: &StoreCommand) {
        let Some(foreign) = &self.foreign else { return };
        let (name, is_deletion) = match command {
            StoreCommand::Put { name, .. } => (name, false),
            StoreCommand::Delete { name } => (name, true),
            _ => return,
        };
        let should_know = foreign.restarted.contains(&cx.node) || (is_deletion && foreign.needed.contains(name));
        if should_know && ObjectName::parse(name).is_some() {
            Self::report_foreign(cx, foreign, &format!("tries to {}", describe_command(command)));
        }
    }

    fn report_foreign(cx: &mut Context<'_>, foreign: &Foreign, action: &str) {
        let details = Details::new("no change before a takeover", "a change")
            .fact(foreign.stored_at.fact("Another copy of the cluster raises the counter"));
        report(cx, "wrong-store-trusted", &format!("{action}, although the store is ahead"), details);
    }

    /// Checks the drop of the segment with this summary. `earlier` returns the summaries of those dropped before.
    pub(super) fn on_drop(&self, cx: &mut Context<'_>, summary: &str, earlier: impl FnOnce() -> Vec<String>) {
        if !self.later.contains(summary) {
            return;
        }
        let action = format!("drops the local copy of {}", describe_object(summary));
        if let Some(foreign) = &self.foreign {
            Self::report_foreign(cx, foreign, &action);
        } else if let Some(missing) = earlier().into_iter().find(|name| self.hidden.contains(name)) {
            let missing = describe_object(&missing);
            let details = Details::new("no drop while the store is outdated", format!("it lacks {missing}"));
            report(cx, "wrong-store-trusted", &format!("{action}, although the store is outdated"), details);
        }
    }

    pub(super) fn check_health(&self, cx: &mut Context<'_>, health: StoreHealth) {
        let is_explained = match health {
            StoreHealth::Ahead => self.may_be_ahead,
            StoreHealth::Outdated => self.may_be_outdated,
            _ => true,
        };
        if !is_explained {
            let details = Details::new("the store is the cluster's own", format!("it counts as {}", health.name()));
            report(cx, "wrong-store-verdict", &format!("reports its store as {}", health.name()), details);
        }
    }
}
