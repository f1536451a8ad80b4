//! Decides which fetched batches belong to aborted transactions (KIP-98).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tidelog_protocol::collections::SharedSort;
use tidelog_protocol::kafka::batch::{Marker, StoredView};
use tidelog_protocol::kafka::messages::AbortedTransaction;

/// The aborted transactions of one partition in a Fetch response. Each covers its producer's batches from its first
/// offset up to the next abort marker.
#[derive(Debug, Default)]
pub(super) struct AbortedTransactions {
    /// The first offset and producer id of the transactions that have not begun yet, the earliest last.
    ahead: Vec<(i64, i64)>,
    /// The producers that are inside an aborted transaction.
    producers: BTreeSet<i64>,
}

impl AbortedTransactions {
    pub(super) fn new(list: &[AbortedTransaction]) -> Self {
        let mut ahead: Vec<_> = list.iter().map(|aborted| (aborted.first_offset, aborted.producer_id)).collect();
        ahead.shared_sort_by_key(|aborted| Reverse(*aborted));
        Self { ahead, producers: BTreeSet::new() }
    }

    /// Moves on to the next batch of the response, and returns whether it holds aborted records.
    pub(super) fn advance(&mut self, batch: &StoredView) -> bool {
        while let Some((_, producer)) = self.ahead.pop_if(|(first, _)| *first <= batch.last_offset().0) {
            self.producers.insert(producer);
        }
        let Some(producer) = batch.producer_id().filter(|producer| self.producers.contains(&producer.0)) else {
            return false;
        };
        if Marker::read(batch).is_some_and(|marker| !marker.committed) {
            self.producers.remove(&producer.0);
        }
        batch.header().is_transactional()
    }
}
