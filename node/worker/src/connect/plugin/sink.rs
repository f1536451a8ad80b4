//! Encodes a task's `Put` for a sink plugin, as one or more frames, and collects the replies into one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use tidelog_sdk::protocol::{FRAME_BYTES_MAX, Rejected, SinkRow, ToPlugin};
use tidelog_spi::contract::{FromConnector, Refused, SinkRecord};

use super::datum::Schemas;
use super::failure::Failure;
use super::log::clip;

/// A frame ends after the record with which it reaches this size, or this many topics and schemas.
const FRAME_BYTES: usize = 4 * 1024 * 1024;
const LIST_ENTRIES: usize = 128;
/// Covers the parts of a frame other than its records, topics and schemas.
const FRAME_OVERHEAD: usize = 256;

/// A `Put` that the plugin has not accepted completely.
#[derive(Debug)]
pub(super) struct Delivery {
    id: u64,
    records: Vec<SinkRecord>,
    /// The records of the last frame.
    sent: Range<usize>,
    refused: Vec<Refused>,
    /// Whether the task skips refused records. Otherwise the sink gets no later record of their partitions.
    skips: bool,
}

impl Delivery {
    pub(super) fn new(id: u64, records: Vec<SinkRecord>, skips: bool) -> Self {
        Self { id, records, sent: 0..0, refused: Vec::new(), skips }
    }

    /// Returns the next frame, or `None` if all records have been sent. A record that no frame can carry is refused,
    /// so that the connector's error handling applies to it.
    pub(super) fn next_frame(&mut self, id: u64) -> Option<(ToPlugin, Vec<u8>)> {
        loop {
            if !self.skips && !self.refused.is_empty() {
                let unsent = self.records.split_off(self.sent.end).into_iter();
                self.records.extend(unsent.filter(|record| self.refused.iter().all(|it| it.place != record.place)));
            }
            let (mut frame, start) = (PutFrame::default(), self.sent.end);
            let mut records = self.records[start..].iter();
            let first = records.next()?;
            if let Err(why) = frame.add(first) {
                let why = format!("it cannot be sent to the plugin: {why}");
                self.refused.push(Refused { place: first.place.clone(), offset: first.offset, why });
                self.sent = start + 1..start + 1;
                continue;
            }
            let count = 1 + records.take_while(|record| !frame.is_full() && frame.add(record).is_ok()).count();
            self.sent = start..start + count;
            let topics = frame.topics.iter().map(ToString::to_string).collect();
            return Some((
                ToPlugin::Put { id, count: count as u32, topics, schemas: frame.schemas.written },
                frame.body,
            ));
        }
    }

    /// Records the reply to the last frame.
    pub(super) fn on_accepted(&mut self, rejected: &[Rejected]) -> Result<(), Failure> {
        let by_position = rejected.iter().map(|Rejected { position, message, .. }| {
            ((position.topic.as_str(), position.partition, position.offset), message)
        });
        let mut rejected: BTreeMap<_, _> = by_position.collect();
        for SinkRecord { place, offset, .. } in &self.records[self.sent.clone()] {
            if let Some(why) = rejected.remove(&(&*place.topic, place.partition, *offset)) {
                self.refused.push(Refused { place: place.clone(), offset: *offset, why: clip(why.clone()) });
            }
        }
        rejected.into_keys().next().map_or(Ok(()), |(topic, partition, offset)| {
            Err(Failure::violation(format_args!(
                "it rejected offset {offset} of {topic}-{partition}, which was not put"
            )))
        })
    }

    /// Returns the reply to the task. `redact` is applied to the reasons of rejections.
    pub(super) fn finish(self, redact: impl Fn(String) -> String) -> FromConnector {
        let refused = self.refused.into_iter().map(|refused| Refused { why: redact(refused.why), ..refused });
        FromConnector::Accepted { id: self.id, refused: refused.collect() }
    }
}

/// A frame under construction.
#[derive(Debug, Default)]
struct PutFrame {
    topics: Vec<Arc<str>>,
    /// An upper bound on their size in the header.
    topic_bytes: usize,
    schemas: Schemas,
    body: Vec<u8>,
    buffers: [Vec<u8>; 2],
}

impl PutFrame {
    fn size(&self) -> usize {
        FRAME_OVERHEAD + self.topic_bytes + self.schemas.bytes + self.body.len()
    }

    fn is_full(&self) -> bool {
        self.size() >= FRAME_BYTES || self.topics.len() + self.schemas.written.len() >= LIST_ENTRIES
    }

    fn topic(&mut self, name: &Arc<str>) -> u32 {
        let index = self.topics.iter().rposition(|known| known == name).unwrap_or_else(|| {
            // A JSON escape has at most six bytes.
            self.topic_bytes += 6 * name.len() + 3;
            self.topics.push(Arc::clone(name));
            self.topics.len() - 1
        });
        index as u32
    }

    /// Appends a record. After a failure the frame is as it was, but can take no more records.
    fn add(&mut self, record: &SinkRecord) -> Result<(), String> {
        let (topics, schemas, body) = (self.topics.len(), self.schemas.written.len(), self.body.len());
        let result = self.write(record).and_then(|()| match self.size() {
            size if size > FRAME_BYTES_MAX => Err(format!("its {size} bytes exceed the limit of {FRAME_BYTES_MAX}")),
            _ => Ok(()),
        });
        if result.is_err() {
            self.topics.truncate(topics);
            self.schemas.written.truncate(schemas);
            self.body.truncate(body);
        }
        result
    }

    fn write(&mut self, record: &SinkRecord) -> Result<(), String> {
        let mut row = SinkRow::default();
        (row.topic, row.routed_topic) = (self.topic(&record.place.topic), self.topic(&record.topic));
        (row.partition, row.offset, row.timestamp) = (record.place.partition, record.offset, record.timestamp);
        let [key, value] = &mut self.buffers;
        (row.key, row.value) = (self.schemas.write(&record.key, key)?, self.schemas.write(&record.value, value)?);
        row.headers = record.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect();
        row.write(&mut self.body);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidelog_sdk::protocol::{Position, Rows, write_frame};
    use tidelog_spi::contract::TopicPartition;
    use tidelog_spi::{Datum, Value};

    use super::*;

    fn delivery(mebibytes: &[usize]) -> Delivery {
        let record = |(offset, mebibytes): (i64, &usize)| SinkRecord {
            place: TopicPartition { topic: "t".into(), partition: 0 },
            offset,
            topic: "t".into(),
            timestamp: 0,
            key: Datum::default(),
            value: Datum { schema: None, value: Value::Bytes(vec![0; mebibytes << 20].into()) },
            headers: Vec::new(),
        };
        Delivery::new(9, (0..).zip(mebibytes).map(record).collect(), true)
    }

    fn rejection(offset: i64) -> Rejected {
        Rejected::new(Position::new("t", 0, offset), "no")
    }

    #[test]
    fn large_put_is_split_and_a_record_that_fits_no_frame_is_refused() {
        let (mut delivery, mut frames) = (delivery(&[3, 3, 3, 15, 16, 0]), Vec::new());
        while let Some((message, body)) = delivery.next_frame(1) {
            write_frame(&mut Vec::new(), &message, &body).expect("the frame is within the limit");
            let mut rows = Rows::new(&body);
            let offsets: Vec<i64> = std::iter::from_fn(|| Some(rows.read_sink().ok()?.offset)).collect();
            assert!(matches!(message, ToPlugin::Put { count, .. } if count as usize == offsets.len()));
            let rejected: Vec<Rejected> = offsets.iter().filter(|it| *it % 4 == 1).map(|it| rejection(*it)).collect();
            assert_eq!(delivery.on_accepted(&rejected), Ok(()));
            frames.push(offsets);
        }
        assert_eq!(frames, [vec![0, 1], vec![2], vec![3], vec![5]]);
        let FromConnector::Accepted { id: 9, refused } = delivery.finish(|why| why) else { unreachable!() };
        assert_eq!(refused.iter().map(|refused| refused.offset).collect::<Vec<_>>(), [1, 4, 5]);
    }

    #[test]
    fn nothing_follows_a_refused_record_that_is_not_skipped() {
        let mut delivery = Delivery { skips: false, ..delivery(&[0, 16, 0]) };
        assert!(matches!(delivery.next_frame(1), Some((ToPlugin::Put { count: 1, .. }, _))));
        assert!(delivery.next_frame(2).is_none());
    }

    #[test]
    fn rejection_of_a_record_outside_the_frame_is_a_violation() {
        let mut delivery = delivery(&[5, 0]);
        delivery.next_frame(1);
        let failure = delivery.on_accepted(&[rejection(1)]).expect_err("only offset 0 was sent");
        assert!(failure.why.contains("offset 1 of t-0"), "{failure}");
    }
}
