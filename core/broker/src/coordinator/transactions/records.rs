//! The records of `__transaction_state` in Apache Kafka's formats: `TransactionLogKey` version 0 and
//! `TransactionLogValue` version 1. They are for clients that read the topic; brokers never decode them.

use bytes::{BufMut, BytesMut};
use prost::encode_length_delimiter;

use super::metadata::{Metadata, Partitions, State, by_topic};
use crate::kafka::batch::{Batch, Builder};
use crate::time::Timestamp;

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;
const NO_TAGGED_FIELDS: u8 = 0;

/// Builds a batch with the record of a transactional id, or with its tombstone.
pub(super) fn export(id: &str, state: Option<(&Metadata, &Partitions)>, now: Timestamp) -> Batch {
    let length = i16::try_from(id.len()).unwrap_or(i16::MAX);
    let key = [&KEY_VERSION.to_be_bytes(), &length.to_be_bytes(), &id.as_bytes()[..length as usize]].concat();
    let value = state.map(|(metadata, partitions)| value(metadata, partitions, now));
    let mut batch = Builder::new();
    batch.push(now, Some(&key), value.as_deref(), &[]);
    Batch::parse(batch.build()).expect("a built batch is valid")
}

fn value(metadata: &Metadata, partitions: &Partitions, now: Timestamp) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_i16(VALUE_VERSION);
    out.put_i64(metadata.owner().id.0);
    out.put_i16(metadata.owner().epoch);
    out.put_i32(metadata.timeout_ms);
    out.put_i8(metadata.state as i8);
    let topics = by_topic(partitions.values());
    put_length(&mut out, (metadata.state != State::Empty).then_some(topics.len()));
    for (topic, indexes) in topics {
        put_length(&mut out, Some(topic.len()));
        out.put_slice(topic.as_bytes());
        put_length(&mut out, Some(indexes.len()));
        indexes.into_iter().for_each(|index| out.put_i32(index));
        out.put_u8(NO_TAGGED_FIELDS);
    }
    out.put_i64(now.0);
    out.put_i64(metadata.started.0);
    out.put_u8(NO_TAGGED_FIELDS);
    out
}

/// Appends the length of a compact string or array, which is null for `None` (KIP-482).
fn put_length(out: &mut BytesMut, length: Option<usize>) {
    encode_length_delimiter(length.map_or(0, |length| length + 1), out).expect("the buffer grows");
}
