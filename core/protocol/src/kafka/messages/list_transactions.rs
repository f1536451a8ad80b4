//! The ListTransactions request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Lists the transactional ids that this broker coordinates (KIP-664).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ListTransactionsRequest {
    /// The states to list, or empty for all.
    pub state_filters: Vec<String>,
    /// The producer ids to list, or empty for all.
    pub producer_id_filters: Vec<i64>,
    /// Lists only transactions that began more than this many milliseconds ago, or -1 for all (KIP-994). From version 1.
    pub duration_filter: i64,
    /// A regular expression that the whole id must match, if any (KIP-1152). From version 2.
    pub transactional_id_pattern: Option<String>,
}

impl Default for ListTransactionsRequest {
    fn default() -> Self {
        Self {
            state_filters: Vec::new(),
            producer_id_filters: Vec::new(),
            duration_filter: -1,
            transactional_id_pattern: None,
        }
    }
}

impl Wire for ListTransactionsRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.state_filters);
        w.put(&self.producer_id_filters);
        if v >= 1 {
            w.put(&self.duration_filter);
        }
        if v >= 2 {
            w.put(&self.transactional_id_pattern);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            state_filters: r.get()?,
            producer_id_filters: r.get()?,
            duration_filter: r.get_if(v >= 1, -1)?,
            transactional_id_pattern: r.get_if(v >= 2, None)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ListTransactionsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ListTransactionsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The state filters that name no state.
    pub unknown_state_filters: Vec<String>,
    /// The transactional ids.
    pub transaction_states: Vec<ListedTransaction>,
}

impl Wire for ListTransactionsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.unknown_state_filters);
        w.put(&self.transaction_states);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            unknown_state_filters: r.get()?,
            transaction_states: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// One transactional id in a listing.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ListedTransaction {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer id.
    pub producer_id: i64,
    /// Kafka's name of the state, such as `Ongoing`.
    pub transaction_state: String,
}

impl Wire for ListedTransaction {
    fn write(&self, w: &mut Writer) {
        w.put(&self.transactional_id);
        w.put(&self.producer_id);
        w.put(&self.transaction_state);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            transactional_id: r.get()?,
            producer_id: r.get()?,
            transaction_state: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
