//! A blocking PostgreSQL client for queries, COPY and replication.
//!
//! It connects, logs in, runs simple queries and splits the input into messages. Callers speak the rest of the protocol
//! themselves, because the usual driver supports no replication connections.

mod connection;
mod error;
mod login;
mod options;
mod reader;
mod socket;

pub use connection::{Connection, Message, Row};
pub use error::{Error, Result};
pub use options::{ChannelBinding, Options, ServerType, SslMode};
pub use postgres_protocol;
pub use postgres_protocol::escape::{escape_identifier as quote_identifier, escape_literal as quote_literal};
pub use reader::{Reader, data_row};
