//! Tests at the end of a run that give a broker damaged files or malformed messages.

pub(crate) mod corrupt_messages;
pub(crate) mod forged_envelopes;
pub(crate) mod formats;
pub(crate) mod recovery;
