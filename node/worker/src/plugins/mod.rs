//! Connector plugins on disk: finds the installed ones, and packs, downloads and installs others.
//!
//! A worker only uses [`roots`] and [`installed`]. The rest serves `tidelog plugin`, so nothing that reaches a worker
//! over the network can install a program.

pub mod archive;
pub mod checksum;
pub mod discovery;
pub mod index;
pub mod location;
mod manifest;
pub mod pack;
pub mod project;
mod replace;
pub mod store;
mod unlisted;

pub use discovery::{Installed, installed, roots};
pub use manifest::read_manifest;
pub use replace::replace_file;
