//! Selects the acquired records from the batches of a ShareFetch response.

use super::acknowledgements::Range;
use crate::aborted::AbortedTransactions;
use crate::api::{AcknowledgeType, AcquiredRecord};
use crate::decode::decode;
use crate::producer::TopicPartition;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::batch::Damage;
use tidelog_protocol::kafka::messages::ShareFetchPartitionResponse;
use tidelog_protocol::time::Duration;

/// The acknowledge type for offsets that have no record.
const GAP: i8 = 0;

/// Returns the acquired records, and the acknowledgements for the acquired offsets that the caller will not see. Those
/// are markers, compacted records, and the records that did not fit into `budget`.
pub(super) fn select(
    (tp, topic_id): (&TopicPartition, TopicId),
    data: &ShareFetchPartitionResponse,
    lock_duration: Duration,
    budget: &mut usize,
) -> Result<(Vec<AcquiredRecord>, Vec<Range>), Damage> {
    let from = data.acquired_records.first().map_or(0, |range| range.first_offset);
    let bytes = data.records.to_bytes();
    let mut fetched = decode(tp, topic_id, from, bytes, AbortedTransactions::default(), budget)?;
    let mut records = Vec::new();
    let mut unseen = Vec::new();
    let mut add_unseen = |first, last, code| unseen.extend((first <= last).then_some(Range { first, last, code }));
    for range in &data.acquired_records {
        let mut next = range.first_offset;
        while fetched.records.front().is_some_and(|record| record.offset.0 <= range.last_offset) {
            let Some(record) = fetched.records.pop_front().filter(|record| record.offset.0 >= next) else { continue };
            add_unseen(next, record.offset.0 - 1, GAP);
            next = record.offset.0 + 1;
            let delivery_count = range.delivery_count;
            records.push(AcquiredRecord { record, delivery_count, lock_duration, lock_time_left: lock_duration });
        }
        add_unseen(next, range.last_offset.min(fetched.next.saturating_sub(1)), GAP);
        add_unseen(next.max(fetched.next), range.last_offset, AcknowledgeType::Release.code());
    }
    Ok((records, unseen))
}

#[cfg(test)]
mod tests {
    use tidelog_protocol::kafka::batch::Builder;
    use tidelog_protocol::kafka::messages::AcquiredRecords;
    use tidelog_protocol::time::Timestamp;

    use super::*;

    #[test]
    fn only_acquired_records_are_returned_and_missing_ones_are_released() {
        let mut batch = Builder::new();
        (0..5).for_each(|_| batch.push(Timestamp(1), None, Some(b"v"), &[]));
        let range =
            |first_offset, last_offset, delivery_count| AcquiredRecords { first_offset, last_offset, delivery_count };
        let data = ShareFetchPartitionResponse {
            records: batch.build().into(),
            acquired_records: vec![range(1, 1, 3), range(4, 6, 1)],
            ..Default::default()
        };
        let mut budget = usize::MAX;
        let partition = (&("t".to_owned(), 0), TopicId::ZERO);
        let (records, unseen) = select(partition, &data, Duration::ZERO, &mut budget).unwrap();
        let records: Vec<_> = records.iter().map(|it| (it.record.offset.0, it.delivery_count)).collect();
        assert_eq!(records, [(1, 3), (4, 1)]);
        assert_eq!(unseen, [Range { first: 5, last: 6, code: AcknowledgeType::Release.code() }]);
    }
}
