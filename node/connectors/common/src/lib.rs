//! Code that several connectors share.

pub mod duplex;
pub mod schema;
pub mod settings;
pub mod status;
pub mod tls;
pub mod topic;

pub use tidelog_config::near_miss;
