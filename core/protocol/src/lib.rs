//! The Kafka wire protocol, and the types that the tidelog broker, client and Connect worker share.
//!
//! [`kafka`] encodes and decodes requests, responses and record batches. The other modules define identifiers, time,
//! limits, feature levels, the deterministic random number generator and the simulator's planted bugs.
//!
//! ```
//! use tidelog_protocol::kafka::ErrorCode;
//!
//! assert_eq!(ErrorCode::NotLeaderOrFollower.code(), 6);
//! ```

// Integer arithmetic gives the same result on every machine.
#![warn(clippy::float_arithmetic)]

pub mod id;
pub mod kafka;
pub mod level;
pub mod limits;
pub mod mutants;
pub mod rng;
pub mod time;
