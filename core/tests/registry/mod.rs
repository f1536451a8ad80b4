//! The schema registry against a real broker.

mod api;
mod failures;
pub(crate) mod fixture;
