//! Topic changes and retention.

mod alter_requests;
mod broker_configs;
pub(crate) mod changes_under_load;
mod config_limits;
mod retention;
mod tombstones;
