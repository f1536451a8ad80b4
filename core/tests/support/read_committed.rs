//! The filter that a `read_committed` consumer applies to one Fetch response, independent of tidelog's client.

use std::collections::BTreeSet;

use tidelog_protocol::id::{Offset, ProducerId};
use tidelog_protocol::kafka::batch::{Marker, Record, StoredView};

/// Returns the records that a consumer delivers. It skips each producer in `aborted` from the given first offset to
/// its next abort marker.
pub(crate) fn visible_records(
    batches: &[StoredView],
    aborted: impl Iterator<Item = (ProducerId, Offset)>,
) -> Vec<Record> {
    let (mut upcoming, mut skipped, mut records) = (aborted.collect::<Vec<_>>(), BTreeSet::new(), Vec::new());
    for batch in batches {
        let begun = upcoming.extract_if(.., |(_, first_offset)| *first_offset <= batch.last_offset());
        skipped.extend(begun.map(|(producer, _)| producer));
        match Marker::read(batch) {
            Some(marker) if marker.committed => {}
            Some(marker) => _ = skipped.remove(&marker.producer_id),
            None if batch.producer_id().is_some_and(|producer| skipped.contains(&producer)) => {}
            None => records.extend(batch.records().expect("the records are valid")),
        }
    }
    records
}
