//! Cluster formation, membership and leadership.

mod admission;
mod broken_links;
mod broker_state;
mod controlled_shutdown;
mod controller_recovery;
mod decommission;
mod disconnected_brokers;
mod feature_levels;
mod follower_fetch;
mod foreign_peers;
mod formation;
mod formation_messages;
mod formation_never_splits;
mod joining;
mod leader_metadata;
mod preferred_leaders;
mod quiescence;
mod voters;
mod wiped_founders;
