//! Checks that every request gets exactly one response, in order and in time.

use std::collections::BTreeMap;

use tidelog_broker::event::Event;
use tidelog_properties::responses::Responses;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::{ConnId, NodeId};

use super::deadlines::{self, Deadlines, Late};
use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded, Run};
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::{SECOND, Scenario};

/// The longest time for which a broker holds the responses of a connection whose client is far above its quota, in
/// microseconds.
const QUOTA_HOLD_MAX: u64 = 25 * SECOND;
/// The situation that a broker reports when it begins to do so.
const QUOTA_HOLD: &str = "quota-response-held";

pub(super) struct ResponsesOracle {
    checker: Responses,
    deadlines: Deadlines,
    /// The brokers' limit for work that needs other brokers, in microseconds.
    request_timeout: u64,
    store_timeout: u64,
    /// When each broker last began to hold responses because of a quota.
    quota_holds: BTreeMap<NodeId, u64>,
    /// The requests that were pending when the final reads finished.
    pending_after_reads: Vec<RequestKey>,
}

impl ResponsesOracle {
    /// Returns the oldest request without a response on each connection.
    pub(super) fn pending(&self) -> Vec<RequestKey> {
        self.checker.owed()
    }
}

impl Oracle for ResponsesOracle {
    fn rules() -> &'static str {
        "answered-after-close answered-out-of-order answered-twice never-answered answered-late muted"
    }

    fn new(scenario: &Scenario) -> Self {
        Self {
            checker: Responses::new(),
            deadlines: Deadlines::default(),
            store_timeout: scenario.variations.tiering.map_or(0, |spec| 30 * spec.review_every),
            request_timeout: scenario.settings().request_timeout.0,
            quota_holds: BTreeMap::new(),
            pending_after_reads: Vec::new(),
        }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.checker.crashed(cx.node);
        self.deadlines.exited(cx.node);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if matches!(emitted.event, Event::Sometimes(QUOTA_HOLD)) {
            self.quota_holds.insert(cx.node, cx.now);
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        self.checker.at(cx.stamp());

        let Received { conn, id, request, .. } = *received;
        let expects_response = deadlines::expects_response(request);
        self.checker.request(cx.node, conn, id, expects_response);
        let allowed = deadlines::allowed(request, self.request_timeout, self.store_timeout);
        if expects_response {
            self.deadlines.received(cx.now, (cx.node, conn), id, request.header.api_key, allowed);
        } else {
            self.deadlines.reserve(cx.now, (cx.node, conn), allowed);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        self.checker.at(cx.stamp());

        self.checker.response(cx.node, sent.conn, sent.id);
        let has_quota =
            |at: &&u64| sent.user.and_then(|it| sent.disturbances.end_of(Disturbance::Quota(it))) >= Some(**at);
        let quota_hold = self.quota_holds.get(&cx.node).filter(has_quota).map_or(0, |at| at + QUOTA_HOLD_MAX);
        let held_until = |node: NodeId, is_read| {
            let until = sent.hosts[node.0 as usize - 1].delays_responses_until(is_read).max(quota_hold);
            sent.disturbances.count(Rule::AnsweredLate, until >= cx.now);
            until
        };
        if let Some(late) = self.deadlines.responded(cx.now, (cx.node, sent.conn), sent.id, &held_until) {
            report_late(&late, cx.findings);
        }
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.checker.closed(cx.node, conn);
        self.deadlines.closed(cx.node, conn);
    }

    fn on_progress_check(&mut self, run: &Run<'_>, findings: &mut Findings) {
        let held_until = |node: NodeId, is_read| {
            let until = run.hosts[node.0 as usize - 1].delays_responses_until(is_read);
            run.disturbances.count(Rule::AnsweredLate, until >= run.now);
            until
        };
        if let Some(late) = self.deadlines.overdue(run.now, &held_until) {
            report_late(&late, findings);
        }
    }

    fn on_reads_done(&mut self, _: &Run<'_>, _: &mut Findings) {
        self.pending_after_reads = self.pending();
    }

    /// A request that is still pending will never get a response, unless it has a long deadline, as JoinGroup does.
    fn on_drained(&mut self, run: &Run<'_>, _: &mut Findings) {
        let mut pending = std::mem::take(&mut self.pending_after_reads);
        pending.retain(|(node, conn, id)| !self.deadlines.has_time(run.now, (*node, *conn), *id));
        self.checker.at(run.now.into());
        self.checker.finish_those(&pending);
    }

    fn is_clean(&self) -> bool {
        self.checker.is_clean()
    }

    fn violations(&self) -> Vec<DetailedViolation> {
        self.checker.detailed_violations()
    }
}

fn report_late(late: &Late, findings: &mut Findings) {
    let Late { node, conn, id, api, received, allowed, took } = *late;
    let details = Details::new(
        format!("a response to {api:?} within {} ms", allowed / 1_000),
        format!("broker {node} had not responded to a {api:?} request (pending for {} ms)", took / 1_000),
    )
    .about([Subject::Broker(node), Subject::Request(node, conn, id)])
    .fact(Fact::broker(received, node, format!("receives {api:?} as request {id} on connection {conn}")));
    findings.late("answered-late", received + took, allowed, details);
}
