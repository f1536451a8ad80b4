//! The decisions about the connections between brokers, which the server and the simulator both run.
//!
//! A host keeps one [`AddressBook`], which lists the nodes that it needs a *link* to. Each link has a [`Dial`], which
//! decides when to look up names and where to connect, and an [`Outbox`], which decides what is sent first and what is
//! dropped. The host only performs lookups, opens connections and moves bytes.
//!
//! A link is one-way. It has two connections, one for each [`Lane`], so that a heartbeat never waits behind a batch.
//! They fail together: a broker that cannot replicate must not keep its followers with heartbeats.

mod address_book;
mod dial;
mod outbox;

pub use address_book::{AddressBook, Introduction};
pub use dial::{ConnectError, Dial, DialEffect, DialInput, Target};
pub use outbox::{Frame, Lane, Outbox};
