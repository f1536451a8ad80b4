//! Validates produced records against the topic's configuration: timestamps must be within
//! `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`, compacted topics require keys, and a
//! compressed record must fit `max.decompressed.message.bytes`.
//!
//! The leader validates each record before it proposes the batch, so replicas need no clock to apply it. Only
//! producer-supplied timestamps are checked, and a missing timestamp (-1) is accepted. The messages and response fields
//! match those of Apache Kafka 4.3.1.

use crate::controller::configs::{TimestampType, TopicConfig};
use crate::id::Offset;
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::kafka::messages::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use crate::limits::{RECORD_ERRORS_MAX, RECORD_ERRORS_UNFOLDED_BYTES_MAX};
use crate::time::Timestamp;

/// The error details for a batch with invalid records.
#[derive(Clone, Debug)]
pub(super) struct RejectedRecords {
    pub(super) error: ErrorCode,
    /// The first [`RECORD_ERRORS_MAX`] invalid records, each with its error. Empty if the batch is too large to
    /// decompress.
    records: Vec<BatchIndexAndErrorMessage>,
    message: String,
    log_start: Offset,
}

/// Rejects a batch if a record that the producer has compressed exceeds `bytes_max`.
pub(super) fn validate_sizes(batch: &Batch, bytes_max: Option<u32>, log_start: Offset) -> Result<(), RejectedRecords> {
    let bytes = batch.largest_compressed_record();
    let Some(bytes_max) = bytes_max.filter(|bytes_max| bytes > *bytes_max) else { return Ok(()) };
    let message =
        format!("A record has {bytes} bytes before compression, but max.decompressed.message.bytes is {bytes_max}.");
    Err(RejectedRecords { error: ErrorCode::InvalidRecord, records: Vec::new(), message, log_start })
}

/// Rejects a batch for a compacted topic if any record has no key.
pub(super) fn validate_keys(
    batch: &Batch,
    config: &TopicConfig,
    (topic, partition): (&str, i32),
    log_start: Offset,
) -> Result<(), RejectedRecords> {
    if !config.compacts || !batch.lacks_keys() {
        return Ok(());
    }
    let text = format!("Compacted topic cannot accept message without key in topic partition {topic}-{partition}");
    let keyless = batch.records_without_key(RECORD_ERRORS_UNFOLDED_BYTES_MAX, RECORD_ERRORS_MAX);
    let record =
        |index| BatchIndexAndErrorMessage { batch_index: index, batch_index_error_message: Some(text.clone()) };
    let first = keyless.iter().take(3).map(|index| format!("RecordError(batchIndex={index}, message='{text}')"));
    let message = format!(
        "One or more records have been rejected due to {} record errors in total, and only showing the first three errors at \
         most: [{}]",
        keyless.len(),
        first.collect::<Vec<_>>().join(", ")
    );
    Err(RejectedRecords {
        error: ErrorCode::InvalidRecord,
        message,
        records: keyless.into_iter().map(record).collect(),
        log_start,
    })
}

/// Rejects a batch if any record's timestamp is too far from `now`, the leader's wall-clock time.
pub(super) fn validate_timestamps(
    batch: &Batch,
    config: &TopicConfig,
    now: Timestamp,
    log_start: Offset,
) -> Result<(), RejectedRecords> {
    match config.timestamp_type {
        TimestampType::LogAppendTime => return Ok(()),
        TimestampType::CreateTime => {}
    }
    let first = now.0.saturating_sub(config.timestamp_before_max_ms);
    let last = now.0.saturating_add(config.timestamp_after_max_ms);
    let (earliest, latest) = batch.timestamp_range();
    if first <= earliest.0 && latest.0 <= last {
        return Ok(());
    }
    let outside =
        batch.records_outside(Timestamp(first), Timestamp(last), RECORD_ERRORS_UNFOLDED_BYTES_MAX, RECORD_ERRORS_MAX);
    let record = |(index, timestamp): (i32, Timestamp)| BatchIndexAndErrorMessage {
        batch_index: index,
        batch_index_error_message: Some(format!(
            "Timestamp {} of message with offset {index} is out of range. The timestamp should be within [{first}, {last}]",
            timestamp.0
        )),
    };
    Err(RejectedRecords {
        error: ErrorCode::InvalidTimestamp,
        records: outside.into_iter().map(record).collect(),
        message: "One or more records have been rejected due to invalid timestamp".to_owned(),
        log_start,
    })
}

impl RejectedRecords {
    pub(super) fn into_response(self, partition: i32) -> PartitionProduceResponse {
        PartitionProduceResponse {
            index: partition,
            error_code: self.error.code(),
            base_offset: Offset(-1).0,
            log_start_offset: self.log_start.0,
            record_errors: self.records,
            error_message: Some(self.message),
            ..PartitionProduceResponse::default()
        }
    }
}
