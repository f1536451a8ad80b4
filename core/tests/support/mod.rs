//! The fixtures that the programs `core` and `slow-core` share.
#![allow(dead_code, reason = "each program uses a part")]

pub(crate) mod codec;
pub(crate) mod controller;
pub(crate) mod disk;
pub(crate) mod group;
pub(crate) mod hosted;
mod inspect;
pub(crate) mod journal;
pub(crate) mod members;
pub(crate) mod pages;
pub(crate) mod peers;
pub(crate) mod read_committed;
pub(crate) mod requests;
pub(crate) mod store;
pub(crate) mod test_cluster;
pub(crate) mod wire;
pub(crate) mod worker;
