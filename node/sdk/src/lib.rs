//! Write source and sink connectors that run as plugins of a tidelog Connect worker.

pub mod protocol;
