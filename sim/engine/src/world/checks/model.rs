//! Supports the model check ([`crate::LivenessCheck::Exam`]): gives its client a view of the cluster whenever the
//! cluster is idle, and reports the client's result.

use std::collections::BTreeMap;

use tidelog_broker::broker::Status;
use tidelog_broker::controller::command::TopicKind;
use tidelog_properties::model::{Cluster, PREFIX, Placed};
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::level::FeatureLevel;

use crate::oracle::Oracles;
use crate::scenario::SECOND;
use crate::workload::shared_state::ModelCheckResult;
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::runtime::Runtime;

/// Whether the model check can run. It runs once, and needs all brokers, no pending clock glitch, and no scenario
/// topic with the model's name prefix.
pub(crate) fn can_run_model_check(rt: &Runtime, machines: &Machines, clients: &Clients) -> bool {
    let named = rt.scenario.topics.iter().any(|topic| topic.name.starts_with(PREFIX));
    let glitches = rt.glitch_start.is_some_and(|from| rt.now < from + SECOND);
    // The model expects every node to be a broker without a rack.
    let is_plain = rt.scenario.variations.scaling.is_none_or(|spec| spec.controllers == 0 && spec.racks == 0);
    is_plain
        && !named
        && !glitches
        && clients.shared.model_check.client.is_none()
        && machines.hosts.iter().all(|host| !host.lost)
}

/// Refreshes the model check's view of the cluster if `client` is the one that runs it.
pub(crate) fn refresh_model_view(rt: &Runtime, machines: &Machines, clients: &mut Clients, client: u32) {
    if clients.shared.model_check.client == Some(client) {
        clients.shared.model_check.cluster = idle_cluster(rt, machines);
    }
}

/// Records the result of the model check, if it has just finished.
pub(crate) fn take_model_result(rt: &mut Runtime, clients: &mut Clients, oracles: &mut Oracles) {
    match clients.shared.model_check.result.take() {
        None => {}
        Some(ModelCheckResult::Passed) => rt.tally.mark("exam_passed"),
        Some(ModelCheckResult::Aborted(why)) => {
            rt.tally.mark("exam_cut_short");
            rt.add_to_timeline(None, format!("the model check ends early: {why}"));
        }
        Some(ModelCheckResult::Failed(violation)) => oracles.findings.violation(violation),
    }
}

/// Returns a view of the cluster if all brokers have the same metadata image and the leaders of the model's
/// partitions have applied their whole logs.
fn idle_cluster(rt: &Runtime, machines: &Machines) -> Option<Cluster> {
    let processes: Vec<_> = machines.hosts.iter().map(|host| host.process.as_ref()).collect::<Option<_>>()?;
    let image = processes.first()?.broker.inspect().image()?;
    let mut images = processes.iter().map(|process| process.broker.inspect().image());
    if image.brokers().len() != processes.len()
        || !images.all(|it| it.is_some_and(|it| it.applied() == image.applied()))
    {
        return None;
    }
    let statuses: Vec<Status> = processes.iter().map(|process| process.broker.status()).collect();
    let mut topics = BTreeMap::new();
    for topic in image.topics_by_name().filter(|it| it.name.starts_with(PREFIX) || it.kind != TopicKind::Records) {
        let partitions =
            topic.partitions.iter().map(|it| placement(&statuses, it.group, it.replicas.iter().map(|(node, _)| node)));
        topics.insert(topic.name.clone(), (topic.id, partitions.collect::<Option<_>>()?));
    }
    let voters = image.controllers().iter().filter(|(_, member)| member.voter).map(|(node, _)| node);
    Some(Cluster {
        id: image.cluster().to_string(),
        level: image.level().0 as i16,
        newest_level: FeatureLevel::NEWEST.0 as i16,
        auto_create: rt.scenario.auto_create,
        clocks: (1..).zip(processes.iter().map(|process| process.clock.read(rt.now).wall.0)).collect(),
        controller: placement(&statuses, RaftGroupId::CONTROLLER, voters)?,
        topics,
    })
}

/// Returns the replicas and leader of a Raft group if the leader of its newest term serves and has applied its whole
/// log.
fn placement<'a>(statuses: &[Status], group: RaftGroupId, nodes: impl Iterator<Item = &'a NodeId>) -> Option<Placed> {
    let replicas =
        statuses.iter().filter_map(|status| Some((status.node, status.groups.iter().find(|it| it.group == group)?)));
    let (node, leader) = replicas.max_by_key(|(_, replica)| (replica.term, replica.serving))?;
    (leader.serving && leader.applied == leader.last).then(|| Placed {
        replicas: nodes.map(|node| node.0 as i32).collect(),
        leader: node.0 as i32,
        epoch: leader.term.0 as i32,
    })
}
