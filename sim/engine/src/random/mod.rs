//! Named random streams and integer distributions, from which a run draws every decision.

pub(crate) mod distribution;
pub(crate) mod logarithm;
pub(crate) mod streams;
