//! The assignors with which the coordinator computes a target assignment. They are pure functions.
//!
//! In a consumer group, every partition of a subscribed topic goes to exactly one member that subscribes to it. In a
//! share group it can go to several ([`simple`]).

mod range;
pub(super) mod simple;
#[cfg(test)]
mod tests;
mod uniform;

use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use super::partitions::Partitions;
use crate::id::TopicId;
use crate::rng::Rng;

/// Computes the target assignment of a consumer group (KIP-848). Equal arguments must give equal answers.
pub trait Assignor: Send + Sync {
    /// Returns the partitions of each member, in the order of `group.members`. Every partition of `group.topics` must
    /// go to exactly one member that subscribes to its topic.
    ///
    /// `rng` depends only on the seed, the group's id and its epoch.
    fn assign(&self, group: &GroupSpec, rng: &mut Rng) -> Vec<Partitions>;
}

/// The input of an assignor.
#[derive(Debug)]
pub struct GroupSpec {
    /// The subscribed topics that exist, in the order of their ids.
    pub topics: Vec<SubscribedTopic>,
    /// The members, in the order of their ids. There is at least one.
    pub members: Vec<MemberSpec>,
}

/// A topic to which a member subscribes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SubscribedTopic {
    /// The topic's id.
    pub id: TopicId,
    /// The topic's name.
    pub name: String,
    /// The number of its partitions.
    pub partitions: i32,
    /// The rack of each partition's preferred leader. Only an assignor that is not built in gets them.
    pub leader_racks: Vec<Option<String>>,
}

/// A member of a group.
#[derive(Default, Debug)]
pub struct MemberSpec {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The `client.id`. For a consumer of a lab file, it is the name of its table.
    pub client_id: String,
    /// The `client.rack`. The consumers of a lab file send none.
    pub rack: Option<String>,
    /// The subscription, as ascending indexes into [`GroupSpec::topics`].
    pub topics: Arc<[usize]>,
    /// The previous target. It may have partitions that no longer exist or are no longer subscribed.
    pub current: Arc<Partitions>,
}

/// The assignor `uniform`. It balances the number of partitions, and moves as few as it can.
#[derive(Clone, Copy, Debug)]
pub struct UniformAssignor;

impl Assignor for UniformAssignor {
    fn assign(&self, group: &GroupSpec, _rng: &mut Rng) -> Vec<Partitions> {
        uniform::assign(group)
    }
}

/// The assignor `range`. It gives each member a range of each topic, so that equal topics are co-partitioned.
#[derive(Clone, Copy, Debug)]
pub struct RangeAssignor;

impl Assignor for RangeAssignor {
    fn assign(&self, group: &GroupSpec, _rng: &mut Rng) -> Vec<Partitions> {
        range::assign(group)
    }
}

/// An assignor that members can request.
#[derive(Clone, Copy)]
pub struct NamedAssignor {
    /// The name that identifies it in `group.remote.assignor`.
    pub name: &'static str,
    /// The assignor, whose answers are trusted.
    pub policy: &'static (dyn Assignor + RefUnwindSafe),
}

impl NamedAssignor {
    pub(crate) const UNIFORM: Self = Self { name: "uniform", policy: &UniformAssignor };
    /// The assignors of a node.
    pub const BUILT_IN: [Self; 2] = [Self::UNIFORM, Self { name: "range", policy: &RangeAssignor }];
}

impl PartialEq for NamedAssignor {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for NamedAssignor {}

impl fmt::Debug for NamedAssignor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// The assignors that a broker has besides the built-in ones.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct AddedAssignors {
    /// The assignors.
    pub all: &'static [NamedAssignor],
    /// The seed of their random choices.
    pub seed: u64,
}

impl AddedAssignors {
    /// Returns the built-in or added assignor that has this name.
    pub(crate) fn find(self, name: &str) -> Option<NamedAssignor> {
        NamedAssignor::BUILT_IN.iter().chain(self.all).find(|assignor| assignor.name == name).copied()
    }
}

#[cfg(test)]
impl SubscribedTopic {
    fn unnamed(id: TopicId, partitions: i32) -> Self {
        Self { id, name: String::new(), partitions, leader_racks: Vec::new() }
    }
}
