//! Connector plugins on disk: finds the installed ones, and packs, downloads and installs others.
//!
//! A worker only uses [`roots`] and [`installed`]. The rest serves `tidelog plugin`, so nothing that reaches a worker
//! over the network can install a program.

pub(crate) mod archive;
pub(crate) mod checksum;
pub(crate) mod discovery;
pub(crate) mod index;
pub(crate) mod location;
mod manifest;
pub(crate) mod pack;
pub(crate) mod project;
mod replace;
pub(crate) mod store;

pub(crate) use discovery::{Installed, installed, roots};
pub(crate) use manifest::read_manifest;
pub(crate) use replace::replace_file;
