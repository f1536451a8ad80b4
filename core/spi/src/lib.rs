//! What a connector and the machine that runs it say to each other, and the records they exchange.
//!
//! Promises that the same messages serve a connector in this process, one in another, and a model in the simulator. Does not know Kafka's
//! protocol, topics' files, nor how connectors are configured, started and restarted.

pub mod contract;
pub mod data;
pub mod decimal;
pub mod definition;
pub mod header;
pub mod json;
pub mod numbers;
pub mod outbox;
pub mod time_format;

#[doc(hidden)]
pub use contract::Place;
pub use contract::{
    Class, FromConnector, Refused, SinkRecord, SourceOffset, SourcePartition, SourceRecord, ToConnector, TopicPartition,
};
pub use data::{Datum, Field, Kind, Schema, Text, Value};
pub use outbox::Outbox;
