//! The wire protocol and record batches.

mod agrees_with_kafka_protocol_crate;
mod api_versions;
mod batch_compression;
mod batch_round_trips;
mod batch_validation;
mod collections;
pub(crate) mod draw;
mod malformed_input;
mod markers;
mod reads_kafka_messages;
mod restored_clusters;
mod round_trips;
mod wall_clock;
