//! The interface between tidelog's Connect runtime and its connectors: the message protocol ([`contract`]), the data
//! model ([`data`]), setting definitions ([`definition`]) and Kafka-compatible value formats.
//!
//! The messages are plain data, so the same protocol serves a connector in the worker's process, one in another
//! process, and a model in the simulator. This crate does not depend on the Kafka protocol, on storage, or on how
//! connectors are started and restarted.
//!
//! # Example
//!
//! Write a value as Kafka's `JsonConverter` does with `schemas.enable=true`, and read it back:
//!
//! ```
//! use std::sync::Arc;
//!
//! use tidelog_spi::json::Envelope;
//! use tidelog_spi::{Datum, Kind, Schema, Value};
//!
//! let datum = Datum { schema: Some(Arc::new(Schema::new(Kind::Int32))), value: Value::Int32(42) };
//! let mut envelope = Envelope::default();
//! let mut json = Vec::new();
//! envelope.write(&datum, &mut json)?;
//!
//! assert_eq!(json, br#"{"schema":{"type":"int32","optional":false},"payload":42}"#);
//! assert_eq!(envelope.read(&json.into())?, datum);
//! # Ok::<(), String>(())
//! ```

pub mod avro;
pub mod connector;
pub mod contract;
pub mod data;
pub mod decimal;
pub mod header;
pub mod json;
pub mod mapping;
mod number;
pub mod numbers;
mod outbox;
pub mod size;
mod text;
pub mod time_format;
pub mod truncate;

pub use contract::{
    Class, FromConnector, Refused, SinkRecord, SourceOffset, SourcePartition, SourceRecord, ToConnector, TopicPartition,
};
pub use data::{Datum, Field, Kind, Schema, Text, Value};
pub use outbox::Outbox;
pub use tidelog_config::definition;
