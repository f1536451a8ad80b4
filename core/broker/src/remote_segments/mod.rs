//! The content of remote segments, for brokers and for `tidelog topic restore`.

pub mod restore;
pub mod summary;
