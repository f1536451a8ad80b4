//! The client of the SQL server, which the shell, the console and `tidelog apply` share.
//!
//! The server keeps no session. [`prepare`] therefore runs SET and DEFINE here, and each [`Request`] carries their
//! values. [`Client::start`] turns the response into [`Event`]s, and [`Block::of`] turns a result into text and tables.
//!
//! This crate is a part of the `tidelog` crate. Only the items that `tidelog` re-exports are stable.

mod blocks;
mod client;
mod events;
mod request;

pub use blocks::{Block, QUERY_COLUMNS, Table, query_row};
pub use client::{Client, Running};
pub use events::{Column, Event, Row};
pub use request::{Failure, Request, Step, prepare};
