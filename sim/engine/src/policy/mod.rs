//! Your own replica placement, group assignor or partitioner, for use in lab files.
//!
//! Implement [`Placement`], [`Assignor`] or [`Partitioner`], name the policy in [`Policies`], and pass those to
//! `tidelog_sim::main`. A policy must be a pure function of its arguments. If it is not, if it panics, or if its answer
//! is invalid, the run fails with its name: see [`Outcome::failed_policy`](crate::Outcome::failed_policy).

pub(crate) mod checked;
pub(crate) mod partitioner;
pub(crate) mod registry;

pub use partitioner::{DefaultPartitioner, NewRecord, Partitioner};
pub use registry::{Policies, PolicyError};
#[doc(inline)]
pub use tidelog_broker::policy::{
    Assignor, Candidate, DefaultPlacement, GroupSpec, MemberSpec, Partitions, Placement, PlacementRequest,
    RangeAssignor, Replacement, SubscribedTopic, UniformAssignor,
};
pub use tidelog_protocol::id::{NodeId, TopicId};
pub use tidelog_protocol::rng::Rng;
