//! The group coordinator's compute jobs: large assignments, and the matching of patterns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assignors::{GroupSpec, MemberSpec, NamedAssignor, SubscribedTopic, simple};
use super::entries::{Matches, Member};
use super::partitions::Partitions;
use super::pattern;
use super::share_topics::ShareTopics;
use crate::collections::{CollectTree, SharedSort, VecMap, sorted_distinct};
use crate::id::{Index, TopicId};
use crate::rng::Rng;

/// A computation for a group coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupJob(pub(crate) Task);

/// The result of a [`GroupJob`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupJobOutput(pub(crate) Computed);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Task {
    Assign(AssignmentInput),
    /// Selects the `names` that match a valid pattern. They are those of the metadata image at `image`.
    Match {
        pattern: String,
        names: Arc<[String]>,
        image: Index,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Computed {
    Assigned(Targets),
    Matched { pattern: String, topics: BTreeSet<String>, image: Index },
}

/// A snapshot of a group. Taking it costs little, because it shares the group's values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AssignmentInput {
    pub(crate) assignor: NamedAssignor,
    /// The seed of the assignor's random choices in this group.
    pub(crate) seed: u64,
    pub(crate) epoch: i32,
    pub(crate) topics: Vec<SubscribedTopic>,
    /// Set for a share group, which has its own assignor and is assigned only the partitions that are ready.
    pub(crate) share_topics: Option<ShareTopics>,
    pub(crate) patterns: BTreeMap<String, Arc<Matches>>,
    /// Each member with its previous target, in the order of their ids.
    pub(crate) members: Vec<(String, Arc<Member>, Option<Arc<Partitions>>)>,
}

/// The target assignment of a group epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Targets {
    pub(crate) epoch: i32,
    /// The members whose target is new or differs from their previous one.
    pub(crate) changed: Vec<(String, Arc<Partitions>)>,
}

impl GroupJob {
    pub(crate) fn run(self) -> GroupJobOutput {
        GroupJobOutput(match self.0 {
            Task::Assign(input) => Computed::Assigned(input.assign()),
            Task::Match { pattern, names, image } => {
                let regex = pattern::compile(&pattern).ok();
                let matches = |name: &&String| regex.as_ref().is_some_and(|regex| regex.is_match(name));
                Computed::Matched { topics: names.iter().filter(matches).cloned().collect_set(), pattern, image }
            }
        })
    }
}

impl AssignmentInput {
    pub(crate) fn assign(mut self) -> Targets {
        self.topics.shared_sort_by_key(|topic| topic.id);
        let targets = match &self.share_topics {
            Some(known) => {
                let ready = |id: TopicId| known.get(id).into_iter().flat_map(|it| it.ready()).map(move |it| (id, *it));
                let ready: Vec<Vec<_>> = self.topics.iter().map(|topic| ready(topic.id).collect()).collect();
                simple::assign(&self.spec(), &ready)
            }
            None => self.assignor.policy.assign(&self.spec(), &mut Rng::stream(self.seed, &[self.epoch as u64])),
        };
        let members = self.members.into_iter().zip(targets);
        let changed = members.filter(|((.., previous), target)| previous.as_deref() != Some(target));
        Targets { epoch: self.epoch, changed: changed.map(|((id, ..), target)| (id, Arc::new(target))).collect() }
    }

    fn spec(&self) -> GroupSpec {
        let positions: VecMap<&String, usize> = self.topics.iter().map(|topic| &topic.name).zip(0..).collect();
        // Most members have the same subscription, which is resolved only once.
        let mut subscriptions: BTreeMap<(&String, &BTreeSet<String>), Arc<[usize]>> = BTreeMap::new();
        let mut members = Vec::new();
        for (id, member, previous) in &self.members {
            let topics = subscriptions.entry((&member.pattern, &member.topics)).or_insert_with(|| {
                let matched = self.patterns.get(&member.pattern).into_iter().flat_map(|matches| &matches.topics);
                let found = member.topics.iter().chain(matched).filter_map(|name| positions.get(&name).copied());
                sorted_distinct(found).into()
            });
            members.push(MemberSpec {
                id: id.clone(),
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                rack: member.rack.clone(),
                topics: Arc::clone(topics),
                current: previous.clone().unwrap_or_default(),
            });
        }
        GroupSpec { topics: self.topics.clone(), members }
    }
}
