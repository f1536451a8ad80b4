//! Records that a topic does not take: whose time cannot be (`message.timestamp.before.max.ms`, `message.timestamp.after.max.ms`), or that have no
//! key where compaction needs one.
//!
//! Each record is judged and not the batch, by the leader and before the batch is proposed: what is in the log was judged once, and no replica needs a
//! clock to apply it. Only timestamps that producers gave are judged; a record without one (-1) passes. The words, and what stands in the answer, are
//! Apache Kafka's (4.3.1 was asked).

use crate::controller::configs::{TimestampType, TopicConfig};
use crate::id::Offset;
use crate::kafka::ErrorCode;
use crate::kafka::batch::Batch;
use crate::kafka::messages::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use crate::limits::{RECORD_ERRORS_MAX, RECORD_ERRORS_UNFOLDED_BYTES_MAX};
use crate::time::Timestamp;

/// A batch with records that the topic does not take.
#[derive(Clone, Debug)]
pub(super) struct RefusedRecords {
    pub(super) error: ErrorCode,
    /// The records at fault and what is wrong with each: the first [`RECORD_ERRORS_MAX`]; none if the batch unfolds to too much.
    records: Vec<BatchIndexAndErrorMessage>,
    message: String,
    log_start: Offset,
}

/// Judges the keys of a batch that a client sent to a partition.
pub(super) fn judge_keys(
    batch: &Batch,
    config: &TopicConfig,
    (topic, partition): (&str, i32),
    log_start: Offset,
) -> Result<(), RefusedRecords> {
    if !config.compacts || !batch.lacks_keys() {
        return Ok(());
    }
    let text = format!("Compacted topic cannot accept message without key in topic partition {topic}-{partition}");
    let keyless = batch.records_without_key(RECORD_ERRORS_UNFOLDED_BYTES_MAX, RECORD_ERRORS_MAX);
    let record = |at| BatchIndexAndErrorMessage { batch_index: at, batch_index_error_message: Some(text.clone()) };
    let first = keyless.iter().take(3).map(|at| format!("RecordError(batchIndex={at}, message='{text}')"));
    let message = format!(
        "One or more records have been rejected due to {} record errors in total, and only showing the first three errors at \
         most: [{}]",
        keyless.len(),
        first.collect::<Vec<_>>().join(", ")
    );
    Err(RefusedRecords {
        error: ErrorCode::InvalidRecord,
        message,
        records: keyless.into_iter().map(record).collect(),
        log_start,
    })
}

/// Judges the times of a batch that a client sent at the time `now` of the leader.
pub(super) fn judge_timestamps(
    batch: &Batch,
    config: &TopicConfig,
    now: Timestamp,
    log_start: Offset,
) -> Result<(), RefusedRecords> {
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
    let record = |(at, timestamp): (i32, Timestamp)| BatchIndexAndErrorMessage {
        batch_index: at,
        batch_index_error_message: Some(format!(
            "Timestamp {} of message with offset {at} is out of range. The timestamp should be within [{first}, {last}]",
            timestamp.0
        )),
    };
    Err(RefusedRecords {
        error: ErrorCode::InvalidTimestamp,
        records: outside.into_iter().map(record).collect(),
        message: "One or more records have been rejected due to invalid timestamp".to_owned(),
        log_start,
    })
}

impl RefusedRecords {
    pub(super) fn answer(self, partition: i32) -> PartitionProduceResponse {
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
