//! Logins, connection limits, the audit log and recording rules, on real nodes.

mod decoys;
mod fixture;
mod limits;
mod logins;
mod secrets;
mod tokens;
