//! One limit for the large results and the unfinished rows of all requests.

use std::collections::BTreeMap;

use crate::response::{Error, Result, code};

/// The bytes that a request may buffer without counting against the limit, so that small requests always run.
pub const SMALL_BUFFER_BYTES: usize = 64 * 1024;

pub(crate) struct Buffers {
    /// By the number of the request. An entry stays until its job has ended and the host has closed the request.
    sizes: BTreeMap<u64, usize>,
    bytes_max: usize,
}

impl Buffers {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { sizes: BTreeMap::new(), bytes_max }
    }

    pub(crate) fn set(&mut self, request: u64, bytes: usize) {
        if bytes > SMALL_BUFFER_BYTES {
            self.sizes.insert(request, bytes);
        } else {
            self.release(request);
        }
    }

    pub(crate) fn release(&mut self, request: u64) {
        self.sizes.remove(&request);
    }

    /// Fails if the request must not buffer more.
    pub(crate) fn check(&self, request: u64) -> Result<()> {
        if self.sizes.contains_key(&request) && self.sizes.values().sum::<usize>() > self.bytes_max {
            let reason = format!("This server buffers its maximum of {} bytes of results and rows", self.bytes_max);
            return Err(Error::new(code::TOO_MANY, reason).hint("Send the rest again later."));
        }
        Ok(())
    }
}
