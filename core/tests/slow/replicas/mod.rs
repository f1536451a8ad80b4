//! Replicas among themselves, in small clusters whose every step is checked: what they lend, copy, repair and let go of, and when.

mod batch_cache;
mod batched_inputs;
mod bulk_files;
mod end_segments;
mod erasure;
mod follower_lag;
mod free_the_journal;
mod heal;
mod invalid_snapshot_messages;
mod lend_files;
mod rebuild;
mod rest;
mod scrub;
mod snapshot_transfer;
mod support;
mod take_files;
mod unrepairable;
mod volumes;
