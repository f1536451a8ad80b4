//! The data that damage may leave without an intact copy, and its recovery after the faults.
//!
//! - The partition of one topic may lose any entry, and its majority. [Its operator](crate::workload::damage_operator)
//!   follows what the brokers report, and its writer checks that no more is lost than the operator has accepted.
//! - In some runs, the controller may lose the entries that follow the last change of its topics and members. The
//!   operator then runs `cluster recover` on the damaged disks. No record may be lost.

use tidelog_properties::{Details, Fact};
use tidelog_protocol::id::{DirectoryId, Index, NodeId, RaftGroupId, TopicId};
use tidelog_protocol::rng::Rng;

use crate::machine::damage::Loss;
use crate::oracle::Oracles;
use crate::scenario::SECOND;
use crate::workload::shared_state::SharedDamage;
use crate::workload::topic_names::RECOVERED_TOPIC;
use crate::world::clients::Clients;
use crate::world::cluster::controller_recovery::recover_controller;
use crate::world::machines::Machines;
use crate::world::machines::placement::{Placement, newest_image};
use crate::world::network::Network;
use crate::world::runtime::Runtime;

/// The time after the faults in which the controller's replicas fill the holes that they can, in microseconds.
const FILL_TIME: u64 = 3 * SECOND;

#[derive(Debug, Default)]
pub(super) struct Expendable {
    partition: Option<RaftGroupId>,
    /// The topics and the members, and an index of the metadata log at which they were complete.
    metadata: Option<(Vec<TopicId>, Vec<DirectoryId>, Index)>,
    partition_may_wait: bool,
    controller_may_wait: bool,
}

impl Expendable {
    /// Whether a loss is allowed even if the brokers cannot repair it.
    pub(super) fn allows(&self, group: RaftGroupId, loss: Loss) -> bool {
        match loss {
            Loss::Entry(index, _) if group == RaftGroupId::CONTROLLER => {
                self.metadata.as_ref().is_some_and(|(.., complete_at)| index > *complete_at)
            }
            Loss::Entry(..) | Loss::Votes => self.partition == Some(group),
            // No command recovers a partition whose replicas have all lost their files.
            Loss::Files => false,
        }
    }

    /// Records that a Raft group has lost more than the brokers must repair alone.
    pub(super) fn expect_wait(&mut self, group: RaftGroupId) {
        if group == RaftGroupId::CONTROLLER {
            self.controller_may_wait = true;
        } else {
            self.partition_may_wait = true;
        }
    }

    pub(super) fn controller_may_wait(&self) -> bool {
        self.controller_may_wait
    }

    /// Learns from the newest metadata what may be lost.
    pub(super) fn observe(&mut self, rt: &Runtime, machines: &Machines) {
        let Some(image) = newest_image(&machines.hosts) else { return };
        let Some(topic) = image.topic_named(RECOVERED_TOPIC) else { return };
        self.partition = Some(topic.partitions[0].group);
        let has_all_topics = rt.scenario.topics.iter().all(|topic| image.topic_named(&topic.name).is_some());
        if !has_all_topics || !rt.scenario.variations.damage.is_some_and(|spec| spec.loses_metadata) {
            return;
        }
        let topics: Vec<TopicId> = image.topics().keys().copied().collect();
        let members: Vec<DirectoryId> = image.controllers().values().map(|member| member.directory).collect();
        let is_news = |(old_topics, old_members, index): &(Vec<TopicId>, Vec<DirectoryId>, Index)| {
            image.applied() > *index && (*old_topics != topics || *old_members != members)
        };
        if self.metadata.as_ref().is_none_or(is_news) {
            self.metadata = Some((topics, members, image.applied()));
        }
    }

    /// Recovers the controller if it still has no leader some time after the faults.
    pub(super) fn recover_controller(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        oracles: &mut Oracles,
        rng: &mut Rng,
    ) {
        if rt.now < rt.scenario.chaos + FILL_TIME || !std::mem::take(&mut self.controller_may_wait) {
            return;
        }
        if Placement::of(&machines.hosts).is_some_and(|it| it.has_leader(RaftGroupId::CONTROLLER)) {
            return;
        }
        // A broker that has halted has named the damage in its exit message.
        let is_reported = machines
            .statuses()
            .iter()
            .any(|(_, status)| status.as_ref().is_none_or(|status| status.waiting_for.contains("damage")));
        if !is_reported {
            let observed = "the controller has no leader, and no broker names damage as the reason";
            let details = Details::new("the status names the damage", observed).fact(Fact::new(rt.now, observed));
            let message = format!("After the faults, {observed}.");
            return oracles.findings.liveness("damage-unreported", NodeId(1), message, details);
        }
        rt.tally.mark("damaged_controller_recovered");
        recover_controller(rt, machines, network, oracles, false, rng);
    }

    /// Has the operator watch the partition if it may wait, and carries out the decision to recover it.
    pub(super) fn recover_partition(
        &self,
        rt: &mut Runtime,
        machines: &mut Machines,
        clients: &mut Clients,
        oracles: &mut Oracles,
    ) {
        if !self.partition_may_wait {
            return;
        }
        let Some(group) = self.partition else { return };
        let shared = &mut clients.shared;
        let partition = (RECOVERED_TOPIC.to_owned(), 0);
        if rt.now < rt.scenario.chaos + SECOND {
            shared.damage.watched.insert(partition, None);
            return;
        }
        show_watched_partitions(machines, &mut shared.damage);
        let accepts_loss = std::mem::take(&mut shared.damage.accepts_loss);
        if shared.damage.watched.get(&partition) != Some(&None) {
            shared.scaling.given_up_at = None;
        } else if accepts_loss {
            rt.add_to_timeline(None, format!("the operator accepts a loss of records in {RECOVERED_TOPIC}-0"));
            machines.batches.abandon(group);
            oracles.notify(rt.now, NodeId(1), |oracle, cx| oracle.on_loss_accepted(cx, group));
            shared.scaling.given_up = vec![partition];
            shared.scaling.given_up_at = Some(rt.now);
        }
    }
}

/// Shows the operator the running brokers, and the leaders of the partitions that it watches.
pub(crate) fn show_watched_partitions(machines: &Machines, shared: &mut SharedDamage) {
    if shared.watched.is_empty() {
        return;
    }
    let Some(image) = newest_image(&machines.hosts) else { return };
    let statuses: Vec<_> = machines.statuses().into_iter().filter_map(|(_, status)| status).collect();
    // Clients cannot reach a node that is only a controller.
    let brokers = statuses.iter().filter(|status| image.accepts_replicas(status.node));
    shared.brokers = brokers.map(|status| status.node.0.cast_signed()).collect();
    for ((topic, index), leader) in &mut shared.watched {
        let group = image.topic_named(topic).and_then(|topic| topic.partitions.get(*index as usize)).map(|it| it.group);
        let serving =
            statuses.iter().find(|status| status.groups.iter().any(|it| Some(it.group) == group && it.serving));
        *leader = serving.map(|status| status.node.0.cast_signed());
    }
}
