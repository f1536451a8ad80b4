//! Checks that every request gets exactly one response, in order and in time.

use tidelog_core::id::ConnId;
use tidelog_properties::responses::Responses;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};

use super::deadlines::{self, Deadlines, Late};
use super::findings::Findings;
use super::hooks::{Context, Oracle, Received, RequestKey, Responded, Run};
use crate::disturbances::{Disturbance, Rule};
use crate::scenario::Scenario;

pub(super) struct ResponsesOracle {
    checker: Responses,
    deadlines: Deadlines,
    /// The brokers' limit for work that needs other brokers, in microseconds.
    request_timeout: u64,
    store_timeout: u64,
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
            pending_after_reads: Vec::new(),
        }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.checker.crashed(cx.node);
        self.deadlines.exited(cx.node);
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
        // A quota may delay a response, and so those behind it.
        let is_excused = |node, since| {
            let causes = sent.user.map(Disturbance::Quota).into_iter().chain([Disturbance::Slow(node)]);
            sent.disturbances.excuse(Rule::AnsweredLate, causes, since)
        };
        if let Some(late) = self.deadlines.responded(cx.now, (cx.node, sent.conn), sent.id, is_excused) {
            report_late(&late, cx.findings);
        }
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.checker.closed(cx.node, conn);
        self.deadlines.closed(cx.node, conn);
    }

    fn on_progress_check(&mut self, run: &Run<'_>, findings: &mut Findings) {
        let is_excused = |node, since| run.disturbances.excuse(Rule::AnsweredLate, [Disturbance::Slow(node)], since);
        if let Some(late) = self.deadlines.overdue(run.now, is_excused) {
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
