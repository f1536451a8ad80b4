//! Checks the Raft invariants, and the brokers' audits, with the white-box checkers of `tidelog_properties`.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::Audit;
use tidelog_broker::event::Event;
use tidelog_broker::peer_protocol::{GroupMessage, MessageKind};
use tidelog_properties::DetailedViolation;
use tidelog_properties::whitebox::Whitebox;
use tidelog_protocol::id::{NodeId, Offset, RaftGroupId};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use super::hooks::{Context, Emitted, IdleAudit, Oracle, Received, RequestKey, Responded, Restoration};
use crate::scenario::Scenario;

pub(super) struct ConsensusOracle {
    checker: Whitebox,
    /// The pending Produce requests with `acks=all`.
    acks_all: BTreeSet<RequestKey>,
    /// The most journal files that an idle broker may need.
    journal_files: u64,
    /// Each broker's last incarnation before a recovery of the controller. The recovery may have executed or forgotten
    /// any command of these incarnations.
    recovered_after: BTreeMap<NodeId, u64>,
}

impl Oracle for ConsensusOracle {
    fn rules() -> &'static str {
        "applied-other-entry applied-out-of-order commit-without-quorum divergence offset-went-back snapshot-regress \
         configuration-forgotten configuration-jump configuration-split elected-without-votes leader-incomplete \
         term-went-back two-leaders vote-twice checkpoint-ahead checkpoint-lost committed-dropped durable-lost \
         log-gap log-mismatch needless-truncation persisted-unknown served-early spoke-early too-few-copies \
         unexplained command-ignored command-twice"
    }

    fn new(scenario: &Scenario) -> Self {
        let journal_files = scenario.sizes.journal_files.into();
        Self { checker: Whitebox::new(), acks_all: BTreeSet::new(), journal_files, recovered_after: BTreeMap::new() }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.checker.crashed(cx.node);
        self.acks_all.retain(|(node, ..)| *node != cx.node);
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if let Event::Commanded { origin, .. } = emitted.event
            && self.recovered_after.get(&origin.node).is_some_and(|boot| origin.boot <= *boot)
        {
            return;
        }
        self.checker.observe(cx.now, cx.node, emitted.event);
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        if matches!(&received.request.body, RequestBody::Produce(produce) if produce.acks == -1) {
            self.acks_all.insert((cx.node, received.conn, received.id));
        }
    }

    /// Checks that a record acknowledged with `acks=all` is durable on `min.insync.replicas` replicas.
    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let ResponseBody::Produce(produce) = &sent.response.body else { return };
        if !self.acks_all.remove(&(cx.node, sent.conn, sent.id)) {
            return;
        }
        for topic in &produce.responses {
            let spec = sent.topics.iter().find(|spec| spec.name == topic.name && spec.min_insync > 1);
            // The name of a topic that gets deleted does not identify its Raft groups.
            let Some(spec) = spec.filter(|spec| spec.deletions == 0) else { continue };
            let Some((_, groups)) = sent.broker.inspect().topic(&topic.name) else { continue };
            for acked in topic.partition_responses.iter().filter(|it| it.error_code == 0 && it.base_offset >= 0) {
                if let Some(group) = groups.get(acked.index as usize) {
                    self.checker.promised(cx.now, cx.node, *group, Offset(acked.base_offset), spec.min_insync as usize);
                }
            }
        }
    }

    fn on_raft_message(&mut self, cx: &mut Context<'_>, message: &GroupMessage) {
        // A pre-vote carries a term that its sender has not entered.
        if !matches!(message.raft.kind, MessageKind::PreVote | MessageKind::PreVoteResponse) {
            self.checker.spoke(cx.now, cx.node, message.group, message.raft.term);
        }
    }

    fn on_wipe(&mut self, cx: &mut Context<'_>) {
        self.checker.wiped(cx.node);
    }

    fn on_loss_accepted(&mut self, cx: &mut Context<'_>, group: RaftGroupId) {
        self.checker.accept_loss(cx.node, group);
    }

    fn on_controller_recovered(&mut self, cx: &mut Context<'_>, boots: u64) {
        self.recovered_after.insert(cx.node, boots);
    }

    fn on_restore(&mut self, _: &mut Context<'_>, restored: &Restoration<'_>) {
        self.checker.restored(restored.original, restored.cluster, restored.groups);
    }

    fn on_audit(&mut self, cx: &mut Context<'_>, audit: &Audit) {
        self.checker.audited(cx.now, cx.node, audit);
    }

    fn on_idle_audit(&mut self, cx: &mut Context<'_>, idle: &IdleAudit<'_>) {
        if idle.journal_is_idle {
            self.checker.rested(cx.now, cx.node, idle.audit, self.journal_files);
        }
        if let Some(file) = idle.orphan {
            self.checker.orphaned(cx.now, cx.node, file);
        }
    }

    fn is_clean(&self) -> bool {
        self.checker.is_clean()
    }

    fn violations(&self) -> Vec<DetailedViolation> {
        self.checker.detailed_violations()
    }
}
