//! Checks that a partition of a KIP-848 consumer group has one owner, and that the group converges after the faults.

use std::collections::BTreeMap;

use tidelog_broker::event::Event;
use tidelog_properties::{DetailedViolation, Ownership};
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId, Term};

use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Received, Responded, Run};
use crate::scenario::Scenario;

pub(super) struct OwnershipOracle {
    checker: Ownership,
    /// The term in which each broker leads each Raft group, as far as that broker knows.
    leaders: BTreeMap<(NodeId, RaftGroupId), Term>,
    /// The highest term in which each Raft group has elected a leader.
    terms: BTreeMap<RaftGroupId, Term>,
}

impl Oracle for OwnershipOracle {
    fn rules() -> &'static str {
        "two-owners fenced-commit not-converged"
    }

    fn new(_: &Scenario) -> Self {
        Self { checker: Ownership::new(), leaders: BTreeMap::new(), terms: BTreeMap::new() }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.leaders.retain(|(node, _), _| *node != cx.node);
        self.checker.closed(cx.node, None);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        self.checker.at(cx.now);
        match emitted.event {
            &Event::Elected { group, term } => {
                self.leaders.insert((cx.node, group), term);
                self.terms.entry(group).and_modify(|highest| *highest = term.max(*highest)).or_insert(term);
                self.checker.disturbed();
            }
            &Event::Deposed { group, .. } => drop(self.leaders.remove(&(cx.node, group))),
            Event::Applied { group: RaftGroupId::CONTROLLER, .. } => self.checker.disturbed(),
            Event::MemberRemoved { group, member, .. } => self.checker.removed(group, member),
            _ => {}
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        if received.is_model_check() || received.may_lose_state() {
            return;
        }
        let mut led = self.leaders.range((cx.node, RaftGroupId(0))..=(cx.node, RaftGroupId(u64::MAX)));
        let is_deposed = led.any(|((_, group), term)| self.terms[group] > *term);
        self.checker.at(cx.now);
        let key = (cx.node, received.conn, received.id);
        self.checker.requested(key, &received.request.body, is_deposed, received.raft_groups);
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        self.checker.at(cx.now);
        self.checker.responded((cx.node, sent.conn, sent.id), &sent.response.body, sent.raft_groups);
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.checker.closed(cx.node, Some(conn));
    }

    fn on_progress_check(&mut self, run: &Run<'_>, _: &mut Findings) {
        if let Some(spec) = run.scenario.variations.consumer_protocol {
            // A classic member brings its own session timeout.
            let sessions = run.scenario.groups.iter().map(|group| group.session);
            self.checker.at(run.now);
            self.checker.expect_convergence(sessions.fold(spec.session, u64::max));
        }
    }

    fn is_clean(&self) -> bool {
        self.checker.is_clean()
    }

    fn violations(&self) -> Vec<DetailedViolation> {
        self.checker.violations()
    }
}
