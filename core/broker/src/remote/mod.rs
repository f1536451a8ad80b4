//! The content of remote segments, for brokers and for `tidelog topic restore`. This is not a stable API.

pub mod restore;
pub mod summary;
