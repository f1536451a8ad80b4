//! The policies that the simulator can replace. Their public paths are in `tidelog_sim::policy`.

pub use crate::controller::placement::Candidate;
pub use crate::controller::placement_policy::{DefaultPlacement, Placement, PlacementRequest, Placer, Replacement};
pub use crate::coordinator::groups::assignors::{
    AddedAssignors, Assignor, GroupSpec, MemberSpec, NamedAssignor, RangeAssignor, SubscribedTopic, UniformAssignor,
};
pub use crate::coordinator::groups::partitions::Partitions;
