//! The pages and their forms.

pub(super) mod broker;
pub(super) mod cluster;
pub(super) mod connector_form;
pub(super) mod connectors;
pub(super) mod export;
pub(super) mod group;
pub(super) mod groups;
pub(super) mod message;
pub(super) mod messages;
pub(super) mod moves;
pub(super) mod partitions;
pub(super) mod produce;
pub(super) mod reset;
pub(super) mod schema_changes;
pub(super) mod schemas;
pub(super) mod security;
pub(super) mod sql;
pub(super) mod topic_groups;
pub(super) mod topic_settings;
pub(super) mod topics;
pub(super) mod transactions;

mod connector_fields;
mod consent;
mod topic_deletion;
