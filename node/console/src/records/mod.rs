//! Reads, searches and decodes the records of a topic.

pub(super) mod decode;
mod field_path;
pub(super) mod filter;
pub(super) mod search;
pub(super) mod window;
