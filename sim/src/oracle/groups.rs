//! Checks consumer groups: generations, assignments, committed offsets, and the reasons for removing a member.

use tidelog_core::event::{Event, Missed};
use tidelog_core::id::ConnId;
use tidelog_properties::Violation;
use tidelog_properties::groups::ConsumerGroups;

use super::hooks::{Context, Emitted, Oracle, Received, Responded};
use crate::scenario::Scenario;

pub(super) struct GroupsOracle {
    checker: ConsumerGroups,
}

impl Oracle for GroupsOracle {
    fn rules() -> &'static str {
        "assignment-split commit-regress double-owner fence-lost generation-repeated lost-commit stale-commit \
         group-skip pause-blamed static-missed"
    }

    fn new(scenario: &Scenario) -> Self {
        let offsets_expire = scenario.groups.iter().any(|group| group.kept > 0);
        let checker = ConsumerGroups::new();
        Self { checker: if offsets_expire { checker.expiring() } else { checker } }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.checker.crashed(cx.node);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        let Event::MemberRemoved { group, member, named, missed } = emitted.event else { return };
        let rule = match missed {
            // The coordinator has not yet read the heartbeats that arrived during its own pause.
            _ if emitted.after_pause => "pause-blamed",
            // A static member may rejoin until its session expires, even if it misses a rebalance.
            Missed::Join if *named => "static-missed",
            Missed::Join | Missed::Session | Missed::Assignment => return,
        };
        let node = cx.node;
        let when = if emitted.after_pause { " in its first step after a pause" } else { "" };
        let message = format!("broker {node} removed member {member} from consumer group {group}{when}: {missed}");
        cx.findings.invariant(rule, node, message);
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        self.checker.at(cx.now);
        if !received.is_model_check() {
            self.checker.asked((cx.node, received.conn), received.id, received.request, received.raft_groups);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        self.checker.answered((cx.node, sent.conn), sent.id, sent.response, sent.raft_groups);
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.checker.closed(cx.node, conn);
    }

    fn is_clean(&self) -> bool {
        self.checker.is_clean()
    }

    fn violations(&self) -> Vec<Violation> {
        self.checker.violations()
    }
}
