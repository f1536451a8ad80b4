//! Named random streams and integer distributions, from which a run draws every decision.

pub(crate) mod distribution;
pub(crate) mod streams;
