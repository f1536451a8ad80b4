//! A sink for Elasticsearch and OpenSearch that uses the `_bulk` API.
//!
//! With `key.ignore`, every record becomes its own document. Otherwise the key is the document id and the offset is its
//! external version, so the last record of a key wins even if requests are duplicated or delayed.

mod action;
mod bulk;
mod config;
mod conflicts;
mod document;
mod error;
mod indexes;
mod keys;
mod naming;
mod suitability;

pub(super) use bulk::BulkWriter;
pub(super) use config::{Elasticsearch, Vendor};
pub(super) use keys::KEYS;
