//! Checks consumer groups: generations, assignments, committed offsets and their expiry, and the reasons for removing a
//! member.

use std::collections::BTreeSet;

use tidelog_broker::broker::Inspection;
use tidelog_broker::event::{Event, Missed};
use tidelog_properties::fields::Topic;
use tidelog_properties::groups::ConsumerGroups;
use tidelog_properties::{DetailedViolation, Details, Subject};
use tidelog_protocol::id::{ConnId, RaftGroupId};
use tidelog_protocol::kafka::RequestBody;

use super::findings::Findings;
use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded, Run};
use super::offset_expiry::{Incarnations, OffsetsLog};
use crate::disturbances::{Disturbance, Rule};
use crate::machine::host::Host;
use crate::scenario::Scenario;

pub(super) struct GroupsOracle {
    checker: ConsumerGroups,
    /// Set if offsets can expire during the run.
    offsets_log: Option<OffsetsLog>,
    incarnations: Incarnations,
    /// The pending requests for all offsets of a group.
    unnamed_fetches: BTreeSet<RequestKey>,
}

impl GroupsOracle {
    /// Learns new partitions from a broker's metadata.
    fn read_metadata(&mut self, broker: Inspection<'_>) {
        for topic in broker.image().into_iter().flat_map(|image| image.topics().values()) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                self.incarnations.entry((topic.name.clone(), index)).or_default().insert(partition.group);
            }
        }
        if let Some(log) = &mut self.offsets_log {
            log.read_metadata(broker);
        }
    }
}

impl Oracle for GroupsOracle {
    fn rules() -> &'static str {
        "assignment-split commit-regress double-owner fence-lost generation-repeated lost-commit stale-commit \
         group-skip pause-blamed static-missed expired-early stale-subscription"
    }

    fn new(scenario: &Scenario) -> Self {
        let offsets_expire = scenario.groups.iter().any(|group| group.kept > 0);
        let checker = ConsumerGroups::new().dropping_empty_groups();
        let checker = if offsets_expire { checker.expiring_as_reported() } else { checker };
        let offsets_log = offsets_expire.then(|| OffsetsLog::new(scenario));
        Self { checker, offsets_log, incarnations: Incarnations::new(), unnamed_fetches: BTreeSet::new() }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.checker.crashed(cx.node);
    }

    fn on_timer(&mut self, cx: &mut Context<'_>, host: &Host) {
        self.offsets_log.iter_mut().for_each(|log| log.time.observe_host(cx, host));
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        self.offsets_log.iter_mut().for_each(|log| log.time.observe(cx, emitted.clocks.wall));
        if let Event::Applied { group, next_offset, .. } = *emitted.event {
            if group == RaftGroupId::CONTROLLER {
                self.read_metadata(emitted.broker.inspect());
            } else if let Some(log) = &mut self.offsets_log {
                log.checker.at(cx.stamp());
                log.on_applied((group, next_offset), emitted, &self.incarnations, &mut self.checker, cx);
            }
        }
        let Event::MemberRemoved { group, member, named, missed } = emitted.event else { return };
        self.offsets_log.iter_mut().for_each(|log| log.checker.member_leaves(group, member, emitted.clocks.wall));
        let rule = match missed {
            // The coordinator has not yet read the heartbeats that arrived during its own pause.
            _ if emitted.after_pause => "pause-blamed",
            // A static member may rejoin until its session expires, even if it misses a rebalance. With KIP-848 it is
            // removed like any other member that does not revoke its partitions in time.
            Missed::Join if *named && !self.checker.has_member_epochs(group) => "static-missed",
            Missed::Join | Missed::Session | Missed::Assignment => return,
        };
        let node = cx.node;
        let when = if emitted.after_pause { " in its first step after a pause" } else { "" };
        let message = format!("Broker {node} removed member {member} from consumer group {group}{when}: {missed}.");
        let details = Details::new("the member stays in the group", format!("it is removed{when}: {missed}"))
            .about([Subject::ConsumerGroup(group.clone()), Subject::Member(member.clone())])
            .fact(cx.fact(format!("removes member {member} from {group}{when}")));
        cx.findings.invariant(rule, node, message, details);
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        self.checker.at(cx.now);
        if let Some(log) = &mut self.offsets_log {
            log.on_request(&received.request.body, received.wall);
        }
        // `received.raft_groups` does not resolve the names of topics that the run deletes. A deletion by name removes
        // the committed offsets of the newest incarnation.
        let raft_groups = |topic: Topic<'_>, partition| match (&received.request.body, topic) {
            (RequestBody::DeleteTopics(_), Topic::Name(name)) => {
                self.incarnations.get(&(name.to_owned(), partition))?.last().copied()
            }
            _ => (received.raft_groups)(topic, partition),
        };
        if matches!(&received.request.body, RequestBody::OffsetFetch(it) if it.groups.iter().any(|it| it.topics.is_none()))
        {
            self.unnamed_fetches.insert((cx.node, received.conn, received.id));
        }
        if !received.is_model_check() && !received.may_lose_state() {
            self.checker.asked((cx.node, received.conn), received.id, received.request, &raft_groups);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        self.checker.at(cx.now);
        // Such a response leaves out the topics that the client may not describe.
        if self.unnamed_fetches.remove(&(cx.node, sent.conn, sent.id))
            && sent.disturbances.excuse(Rule::LostCommit, sent.user.map(Disturbance::Revoked), cx.now)
        {
            return;
        }
        self.checker.answered((cx.node, sent.conn), sent.id, sent.response, sent.raft_groups);
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.checker.closed(cx.node, conn);
    }

    fn on_finish(&mut self, _: &Run<'_>, findings: &mut Findings) {
        findings.situations.extend(self.offsets_log.iter().flat_map(|log| log.checker.situations()));
    }

    fn is_clean(&self) -> bool {
        self.checker.is_clean()
    }

    fn violations(&self) -> Vec<DetailedViolation> {
        self.checker.detailed_violations()
    }
}
