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
use crate::requests::unsupported::build;

/// Describes a group, apart from its id and the authorized operations.
pub(super) fn group(cx: &Cx<'_>, name: &str, state: &State) -> DescribedConsumerGroup {
    let default_assignor = modern_config(cx, GroupType::Consumer, name).assignor.name;
    build::<DescribedConsumerGroup>(|it| {
        it.group_state = state.name().to_owned();
        it.group_epoch = state.epoch();
        it.assignment_epoch = state.target_epoch();
        it.assignor_name = state.preferred_assignor().unwrap_or(default_assignor).to_owned();
        it.members = state.members().iter().map(|(id, details)| member(cx, state, id, details)).collect();
    })
}

/// The work of describing a group, in the units of a slice.
pub(super) fn units(group: &DescribedConsumerGroup) -> usize {
    let topics =
        |it: &DescribedConsumerGroupMember| it.subscribed_topic_names.len() + it.assignment.topic_partitions.len();
    2 + group.members.iter().map(|member| 4 + topics(member)).sum::<usize>()
}

fn member(cx: &Cx<'_>, state: &State, id: &str, member: &Member) -> DescribedConsumerGroupMember {
    let current = state.assignment(id);
    build::<DescribedConsumerGroupMember>(|it| {
        it.member_id = id.to_owned();
        it.instance_id.clone_from(&member.instance);
        it.rack_id.clone_from(&member.rack);
        it.member_epoch = current.map_or(0, |current| current.epoch);
        it.client_id.clone_from(&member.client_id);
        it.client_host.clone_from(&member.client_host);
        it.subscribed_topic_names = member.topics.iter().cloned().collect();
        it.subscribed_topic_regex = Some(member.pattern.clone());
        // As in Kafka, a partition is the member's until it has confirmed the revocation.
        it.assignment = assignment(cx, &current.into_iter().flat_map(|current| current.held()).collect_set());
        it.target_assignment = state.target(id).map(|target| assignment(cx, target)).unwrap_or_default();
        it.member_type = i8::from(member.classic.is_none());
    })
}

/// Lists partitions by topic. Omits the topics that are not in this broker's metadata.
pub(super) fn assignment(cx: &Cx<'_>, partitions: &Partitions) -> DescribedAssignment {
    let topic = |(topic_id, partitions)| {
        let name = &cx.view.image()?.topic(topic_id)?.name;
        Some(build::<DescribedAssignmentTopic>(|it| {
            it.topic_id = topic_id;
            it.topic_name.clone_from(name);
            it.partitions = partitions;
        }))
    };
    let topics = by_topic(partitions.iter().copied()).into_iter().filter_map(topic);
    build::<DescribedAssignment>(|it| it.topic_partitions = topics.collect())
}
