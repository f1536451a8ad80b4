//! A task's entries for the processing log, which it writes with a client of their own.

use std::sync::Arc;

use tidelog_client::link::Link;
use tidelog_protocol::time::Now;
use tidelog_spi::FromConnector;
use tidelog_sql::catalog::{Catalog, Query};
use tidelog_sql::engine::ErrorRecord;

use crate::log_writer::{LogSettings, LogWriter};
use crate::round::CallResult;

pub(super) struct Log {
    pub(super) link: Link,
    pub(super) catalog: Arc<Catalog>,
    writer: LogWriter,
    /// The number of operations in the writer's round, and the results so far.
    calls: usize,
    results: Vec<CallResult>,
}

impl Log {
    pub(super) fn new(link: Link, settings: LogSettings) -> Self {
        Self { link, catalog: Arc::default(), writer: LogWriter::new(settings), calls: 0, results: Vec::new() }
    }

    pub(super) fn add(&mut self, now: Now, query: &Query, errors: &[ErrorRecord]) {
        self.writer.add(now, (&query.id, &query.plan), errors, &self.catalog);
    }

    pub(super) fn drive(&mut self, now: Now, messages: &mut Vec<FromConnector>) {
        self.results.extend(self.link.take_completed().into_iter().map(|(_, result)| result));
        if self.results.len() == self.calls {
            let operations = self.writer.next(now.mono, std::mem::take(&mut self.results));
            self.calls = operations.len();
            operations.into_iter().for_each(|operation| _ = self.link.call(operation));
        }
        messages.extend(self.writer.take_warning().map(FromConnector::Warning));
    }
}
