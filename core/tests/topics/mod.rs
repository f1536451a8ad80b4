//! Topic changes and retention.

mod alter_requests;
mod changes_under_load;
mod config_limits;
