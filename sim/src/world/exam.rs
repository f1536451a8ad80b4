//! The last act: the examiner is shown the cluster whenever that is at rest, and what it finds is told to the oracle.

use std::collections::BTreeMap;

use tidelog_core::broker::Status;
use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_core::level::FeatureLevel;
use tidelog_properties::model::{Cluster, OFFSETS_TOPIC, PREFIX, Placed};

use super::World;
use crate::scenario::SECOND;
use crate::workload::shared_state::ModelCheckResult;

impl World {
    /// Whether there can be an exam: no broker is gone for good, no clock is yet to be years ahead, and the names of the model are free.
    pub(super) fn can_be_examined(&self) -> bool {
        let named = self.scenario.topics.iter().any(|topic| topic.name.starts_with(PREFIX));
        let glitches = self.glitch.is_some_and(|from| self.now < from + SECOND);
        !named && !glitches && self.shared.model_check.client.is_none() && self.hosts.iter().all(|host| !host.lost)
    }

    /// A client is about to think.
    pub(super) fn show_cluster(&mut self, client: u32) {
        if self.shared.model_check.client == Some(client) {
            self.shared.model_check.cluster = self.at_rest();
        }
    }

    /// Takes note of how the exam ended, if it just did.
    pub(super) fn take_grade(&mut self) {
        match self.shared.model_check.result.take() {
            None => {}
            Some(ModelCheckResult::Passed) => self.tally.mark("exam_passed"),
            Some(ModelCheckResult::Aborted(why)) => {
                self.tally.mark("exam_cut_short");
                self.tell(None, format!("the exam is cut short: {why}"));
            }
            Some(ModelCheckResult::Failed(violation)) => self.oracle.violated(violation),
        }
    }

    /// The cluster, if all brokers have the same image, and the leaders that the model knows of have nothing under way.
    fn at_rest(&self) -> Option<Cluster> {
        let processes: Vec<_> = self.hosts.iter().map(|host| host.process.as_ref()).collect::<Option<_>>()?;
        let image = processes.first()?.broker.inspect().image()?;
        let mut images = processes.iter().map(|process| process.broker.inspect().image());
        if image.brokers().len() != processes.len()
            || !images.all(|it| it.is_some_and(|it| it.applied() == image.applied()))
        {
            return None;
        }
        let statuses: Vec<Status> = processes.iter().map(|process| process.broker.status()).collect();
        let mut topics = BTreeMap::new();
        for topic in image.topics_by_name().filter(|it| it.name.starts_with(PREFIX) || it.name == OFFSETS_TOPIC) {
            let partitions =
                topic.partitions.iter().map(|it| placed(&statuses, it.group, it.replicas.iter().map(|(node, _)| node)));
            topics.insert(topic.name.clone(), (topic.id, partitions.collect::<Option<_>>()?));
        }
        let voters = image.controllers().iter().filter(|(_, member)| member.voter).map(|(node, _)| node);
        Some(Cluster {
            id: image.cluster().to_string(),
            level: image.level().0 as i16,
            newest_level: FeatureLevel::NEWEST.0 as i16,
            auto_create: self.scenario.auto_create,
            clocks: (1..).zip(processes.iter().map(|process| process.clock.read(self.now).wall.0)).collect(),
            controller: placed(&statuses, RaftGroupId::CONTROLLER, voters)?,
            topics,
        })
    }
}

/// Where a group is, if a replica leads in its newest term and has applied all of its log.
fn placed<'a>(statuses: &[Status], group: RaftGroupId, nodes: impl Iterator<Item = &'a NodeId>) -> Option<Placed> {
    let replicas =
        statuses.iter().filter_map(|status| Some((status.node, status.groups.iter().find(|it| it.group == group)?)));
    let (node, leader) = replicas.max_by_key(|(_, replica)| (replica.term, replica.serving))?;
    (leader.serving && leader.applied == leader.last).then(|| Placed {
        replicas: nodes.map(|node| node.0 as i32).collect(),
        leader: node.0 as i32,
        epoch: leader.term.0 as i32,
    })
}
