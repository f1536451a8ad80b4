//! Checks that a restored cluster reuses no producer id, topic id or leader epoch that its original has issued, also
//! after the backup.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::controller::image::Image;
use tidelog_broker::event::Event;
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{RaftGroupId, Term, TopicId};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded};
use crate::report::invariants::group_name;
use crate::scenario::Scenario;

const RULE: &str = "id-reused";

/// The ids that a cluster has issued.
#[derive(Debug, Default)]
pub(crate) struct IssuedIds {
    /// Partitions rely on the order of producer ids, so new ones must also be higher.
    highest_producer: Option<i64>,
    topics: BTreeSet<TopicId>,
    /// The highest term in which each Raft group has elected a leader.
    terms: BTreeMap<RaftGroupId, Term>,
}

#[derive(Default)]
pub(crate) struct RestoresOracle {
    is_enabled: bool,
    issued: IssuedIds,
    /// After a restore, its time and the ids that the restored cluster must not issue.
    original: Option<(u64, IssuedIds)>,
    /// The InitProducerId requests of idempotent producers that name their id, which they may keep.
    renewals: BTreeSet<RequestKey>,
}

impl RestoresOracle {
    /// Takes the ids that the cluster has issued so far.
    pub(crate) fn take_issued(&mut self) -> IssuedIds {
        std::mem::take(&mut self.issued)
    }

    /// Forbids the ids of the original from now on. `image` is the metadata of the restored cluster.
    pub(crate) fn forbid(&mut self, now: u64, mut original: IssuedIds, image: &Image) {
        // The topics of the backup keep their ids.
        original.topics.retain(|id| image.topic(*id).is_none());
        self.original = Some((now, original));
    }

    /// Reports a violation if `is_reused` holds for the ids of the original. `id` names the id.
    fn check(&self, cx: &mut Context<'_>, is_reused: impl Fn(&IssuedIds) -> bool, subject: Subject, id: &str) {
        let Some((restored_at, original)) = &self.original else { return };
        if !is_reused(original) {
            return;
        }
        let details = Details::new("ids beyond those of the original cluster", id)
            .about([subject])
            .fact(Fact::new(*restored_at, "The cluster is restored from a backup"))
            .fact(cx.fact(format!("issues {id}")));
        let message =
            format!("Broker {} issued {id} after a restore, which the original cluster had reached.", cx.node);
        cx.findings.invariant(RULE, cx.node, message, details);
    }
}

impl Oracle for RestoresOracle {
    fn rules() -> &'static str {
        RULE
    }

    fn new(scenario: &Scenario) -> Self {
        Self { is_enabled: scenario.variations.total_loss, ..Self::default() }
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        if !self.is_enabled {
            return;
        }
        match *emitted.event {
            Event::Elected { group, term } => {
                let highest = self.issued.terms.entry(group).or_default();
                *highest = term.max(*highest);
                let id = format!("leader epoch {term} of {}", group_name(group));
                self.check(cx, |original| original.terms.get(&group) >= Some(&term), Subject::RaftGroup(group), &id);
            }
            Event::Applied { group: RaftGroupId::CONTROLLER, .. } => {
                let Some(image) = emitted.broker.inspect().image() else { return };
                for topic in image.topics().values() {
                    if self.issued.topics.insert(topic.id) {
                        let id = format!("topic id {} of {}", topic.id, topic.name);
                        let subject = Subject::Partition(topic.name.clone(), 0);
                        self.check(cx, |original| original.topics.contains(&topic.id), subject, &id);
                    }
                }
            }
            _ => {}
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        let RequestBody::InitProducerId(init) = &received.request.body else { return };
        if self.is_enabled && init.transactional_id.is_none() && init.producer_id >= 0 {
            self.renewals.insert((cx.node, received.conn, received.id));
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let ResponseBody::InitProducerId(init) = &sent.response.body else { return };
        let is_renewal = self.renewals.remove(&(cx.node, sent.conn, sent.id));
        if !self.is_enabled || init.error_code != 0 || (is_renewal && init.producer_epoch > 0) {
            return;
        }
        let producer = init.producer_id;
        self.issued.highest_producer = self.issued.highest_producer.max(Some(producer));
        let id = format!("producer id {producer}");
        self.check(cx, |original| original.highest_producer >= Some(producer), Subject::Producer(producer), &id);
    }
}
