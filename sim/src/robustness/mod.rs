//! Tests that run at the end of a simulation and give a broker damaged files or malformed messages.

pub(crate) mod corrupt_messages;
pub(crate) mod forged_envelopes;
pub(crate) mod formats;
pub(crate) mod recovery;
