//! Builds the ConsumerGroupDescribe result of one group, from its replicated state.

use super::Cx;
use super::modern::modern_config;
use crate::collections::CollectTree;
use crate::coordinator::groups::entries::Member;
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::partitions::{Partitions, by_topic};
use crate::coordinator::groups::state::State;
use crate::kafka::messages::{
    DescribedAssignment, DescribedAssignmentTopic, DescribedConsumerGroup, DescribedConsumerGroupMember,
};

/// Describes a group, apart from its id and the authorized operations.
pub(super) fn group(cx: &Cx<'_>, name: &str, state: &State) -> DescribedConsumerGroup {
    let default_assignor = modern_config(cx, GroupType::Consumer, name).assignor.name;
    DescribedConsumerGroup {
        group_state: state.name().to_owned(),
        group_epoch: state.epoch(),
        assignment_epoch: state.target_epoch(),
        assignor_name: state.preferred_assignor().unwrap_or(default_assignor).to_owned(),
        members: state.members().iter().map(|(id, details)| member(cx, state, id, details)).collect(),
        ..Default::default()
    }
}

/// The work of describing a group, in the units of a slice.
pub(super) fn units(group: &DescribedConsumerGroup) -> usize {
    let topics =
        |it: &DescribedConsumerGroupMember| it.subscribed_topic_names.len() + it.assignment.topic_partitions.len();
    2 + group.members.iter().map(|member| 4 + topics(member)).sum::<usize>()
}

fn member(cx: &Cx<'_>, state: &State, id: &str, member: &Member) -> DescribedConsumerGroupMember {
    let current = state.assignment(id);
    DescribedConsumerGroupMember {
        member_id: id.to_owned(),
        instance_id: member.instance.clone(),
        rack_id: member.rack.clone(),
        member_epoch: current.map_or(0, |current| current.epoch),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
        subscribed_topic_regex: Some(member.pattern.clone()),
        // As in Kafka, a partition is the member's until it has confirmed the revocation.
        assignment: assignment(cx, &current.into_iter().flat_map(|current| current.held()).collect_set()),
        target_assignment: state.target(id).map(|target| assignment(cx, target)).unwrap_or_default(),
        member_type: i8::from(member.classic.is_none()),
    }
}

/// Lists partitions by topic. Omits the topics that are not in this broker's metadata.
pub(super) fn assignment(cx: &Cx<'_>, partitions: &Partitions) -> DescribedAssignment {
    let topic = |(topic_id, partitions)| {
        let name = &cx.view.image()?.topic(topic_id)?.name;
        Some(DescribedAssignmentTopic { topic_id, topic_name: name.clone(), partitions })
    };
    let topics = by_topic(partitions.iter().copied()).into_iter().filter_map(topic);
    DescribedAssignment { topic_partitions: topics.collect() }
}
