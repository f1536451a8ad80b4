//! Saved runs: their text format, and shrinking.

pub mod failure;
pub mod shrink;
