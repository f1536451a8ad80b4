//! Safety checkers for a Kafka-compatible replicated log.
//!
//! The property tests, the simulator and the Jepsen-style tests of real clusters all use these checkers. Each returns a
//! list of [`Violation`]s. An event that a checker cannot interpret is reported as `unexplained`, not ignored.
//! A [`DetailedViolation`] also has the subjects, the expected and observed values, and the events that were compared.
//!
//! # Example
//!
//! Record what clients did in a [`History`] and pass it to [`check_history`]. Here a broker acknowledges a record at
//! offset 0, and a consumer then reads past that offset without receiving it:
//!
//! ```
//! use tidelog_properties::history::{Op, Outcome, Poll, Process, Send};
//! use tidelog_properties::{History, check_history};
//!
//! let mut history = History::new();
//!
//! let send = Send {
//!     producer: 1,
//!     session: 0,
//!     idempotent: true,
//!     acks: -1,
//!     topic: "orders".into(),
//!     partition: 0,
//!     value: 42,
//!     key_hash: None,
//!     digest: 0,
//! };
//! let id = history.invoke(Process(1), 10, Op::Send(send));
//! history.complete(id, 20, Outcome::Sent { offset: Some(0) });
//! assert!(check_history(&history).is_empty());
//!
//! let poll = Poll { consumer: 1, topic: "orders".into(), partition: 0, from_offset: 0, is_final: true };
//! let id = history.invoke(Process(2), 30, Op::Poll(poll));
//! history.complete(id, 40, Outcome::Polled { records: Vec::new(), next: 1 });
//!
//! let violations = check_history(&history);
//! assert_eq!(violations.len(), 1);
//! assert_eq!(violations[0].kind, "lost-write");
//! ```
//!
//! # Checkers
//!
//! | module | input | checks |
//! |---|---|---|
//! | [`client`] | a [`history`] | Kafka's guarantees, as clients observe them |
//! | [`whitebox`] | broker events | Raft safety and storage invariants |
//! | [`responses`] | requests and responses | each request gets one response, in order |
//! | [`fields`] | requests, responses, applied entries | the fields of responses |
//! | [`groups`] | requests and responses | committed offsets, generations and assignments |
//! | [`ownership`] | requests and responses | a partition of a KIP-848 group has one owner, and the group converges |
//! | [`share_groups`] | requests and responses | locks, delivery counts and acknowledgements of share groups |
//! | [`producers`] | produce requests, applied entries | deduplication and fencing of idempotent producers |
//! | [`sequences`] | produce requests, applied entries | errors for pipelined batches |
//! | [`gaps`] | fetched batches | stored sequence numbers are contiguous |
//! | [`timestamps`] | produced and fetched records | timestamp limits of topics |
//! | [`tables`] | writes and full reads | compacted topics keep the last value of each key |
//! | [`retention`] | batches, leaders' decisions, fetches | records are removed only as the topic's configs allow |
//! | [`offset_expiry`] | the records of `__consumer_offsets` | committed offsets do not expire early |
//! | [`transactions`] | transactions, polls, descriptions | atomicity, isolation, fencing, and that transactions end |
//! | [`rows`] | input and output files | connectors deliver every line at least once, or exactly once |
//! | [`connect`] | REST requests, the actions of tasks | a cluster of workers agrees on configs, and fences old owners |
//! | [`sql`] | a drawn query, its input and its output | the output equals a batch evaluation, and each skipped record is explained |
//! | [`access`] | ACLs, requests and responses | a client is served exactly what its ACLs allow |
//! | [`model`] | requests to a quiescent cluster | responses equal those of a reference model |

pub mod access;
pub mod client;
mod commit_results;
pub mod connect;
pub mod details;
pub mod fields;
pub mod gaps;
pub mod groups;
pub mod history;
pub mod model;
pub mod offset_expiry;
pub mod ownership;
pub mod producers;
mod requests;
pub mod responses;
pub mod retention;
pub mod rows;
pub mod sequences;
pub mod share_groups;
pub mod sql;
pub mod tables;
pub mod timestamps;
pub mod transactions;
pub mod violation;
pub mod whitebox;

pub use client::{check_history, check_history_detailed};
pub use details::{Details, Fact, ReplicaField, Stamp, Subject};
pub use gaps::Gaps;
pub use groups::ConsumerGroups;
pub use history::History;
pub use offset_expiry::OffsetExpiry;
pub use ownership::Ownership;
pub use producers::Producers;
pub use responses::Responses;
pub use retention::Retention;
pub use rows::Rows;
pub use sequences::Sequences;
pub use share_groups::DeadLetterLogs;
pub use share_groups::ShareGroups;
pub use tables::Tables;
pub use timestamps::Timestamps;
pub use transactions::Transactions;
pub use violation::{DetailedViolation, Violation};
pub use whitebox::Whitebox;
