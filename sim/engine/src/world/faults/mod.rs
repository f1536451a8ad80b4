//! The fault injectors. Each owns its random streams and its budget.

pub(super) mod acquisitions;
pub(super) mod bit_flips;
mod bulk_damage;
pub(super) mod commit_points;
pub(super) mod damage;
pub(super) mod disks;
mod diverged_store;
mod lost_majorities;
pub(super) mod nemesis;
pub(super) mod perturbations;
pub(super) mod repair_restarts;
pub(super) mod scaling;
pub(super) mod store;
pub(super) mod transactions;
pub(super) mod triggered;
pub(super) mod voter_lists;
