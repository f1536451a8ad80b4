//! Paths of release 469b715 that have since moved.

/// Re-exported as `options::Advertise`. Deprecated: use `advertise::Advertise`.
pub use crate::advertise::Advertise;
