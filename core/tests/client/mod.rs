//! The client against a small scripted cluster, in virtual time: what a caller is told, and what reaches the logs.

mod compacted;
mod consuming;
mod coordinator_lookup;
mod exactly_once;
mod fake;
mod handover;
mod orders;
mod producing;
mod share_consumer;
mod streams;
mod transactions;
mod typed_calls;
mod world;
