//! SASL for the Kafka protocol: PLAIN (RFC 4616), SCRAM (RFC 5802, RFC 7677) and OAUTHBEARER (RFC 7628).
//!
//! A server passes the frames of a connection to a [`ServerSession`]. A client runs a [`ClientExchange`] inside
//! SaslAuthenticate requests. Neither performs I/O, reads a clock or draws random numbers. Like Apache Kafka, they do
//! not apply SASLprep to names and passwords.

mod client;
mod keys;
mod mechanism;
mod messages;
mod scram;
mod server;
mod step;
mod users;

pub use client::{ClientError, ClientExchange, Credentials};
pub use keys::{Nonces, credential, derive_verifiers, salt_password};
pub use mechanism::Mechanism;
pub use server::{ServerConfig, ServerSession};
pub use step::{Authenticated, Failure, FailureKind, Outcome, PasswordCheck, Reply, Step, Verdict};
pub use users::Users;
