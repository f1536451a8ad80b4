//! The assignors with which the coordinator computes a target assignment. They are pure functions.
//!
//! In a consumer group, every partition of a subscribed topic goes to exactly one member that subscribes to it. In a
//! share group it can go to several ([`simple`]).

mod range;
pub(super) mod simple;
#[cfg(test)]
mod tests;
mod uniform;

use std::sync::Arc;

use super::partitions::Partitions;
use crate::id::TopicId;

/// A server-side assignor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Assignor {
    /// Balances the number of partitions, and moves as few as it can.
    Uniform,
    /// Gives each member a range of each topic, so that equal topics are co-partitioned.
    Range,
}

/// The input of an assignor.
#[derive(Debug)]
pub(crate) struct Spec {
    /// The subscribed topics with their partition counts, in the order of their ids.
    pub(crate) topics: Vec<(TopicId, i32)>,
    /// The members, in the order of their ids.
    pub(crate) members: Vec<MemberSpec>,
}

#[derive(Debug)]
pub(crate) struct MemberSpec {
    pub(crate) id: String,
    pub(crate) instance: Option<String>,
    /// The subscription, as ascending indexes into [`Spec::topics`].
    pub(crate) topics: Arc<[usize]>,
    /// The previous target. It may have partitions that no longer exist or are no longer subscribed.
    pub(crate) current: Arc<Partitions>,
}

impl Assignor {
    /// The assignor of consumer groups that has this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Returns the partitions of each member, in the order of [`Spec::members`].
    pub(crate) fn assign(self, spec: &Spec) -> Vec<Partitions> {
        match self {
            Self::Uniform => uniform::assign(spec),
            Self::Range => range::assign(spec),
        }
    }
}
