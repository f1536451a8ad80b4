//! Connector plugins on disk: finds the installed ones, and packs, downloads and installs others.
//!
//! A worker only uses [`roots`] and [`installed`]. The rest serves `tidelog plugin`, so nothing that reaches a worker
//! over the network can install a program.

mod discovery;
mod manifest;
pub(crate) mod project;

pub(crate) use discovery::{Installed, installed, roots};
pub(crate) use manifest::read_manifest;
