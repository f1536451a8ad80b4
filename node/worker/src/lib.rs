//! The host of a Kafka Connect worker, and the plugins that it finds and installs.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

#![allow(missing_docs, reason = "most public items are for the other parts of `tidelog`")]

pub mod connect;
pub mod metrics;
pub mod plugins;

use tidelog_service::{client, clock, config_providers, host, limits, log_levels, net, text_file, tls, web};
