//! The bookkeeping that every source needs: record numbering and flow control.

use crate::contract::{Class, FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};

/// Numbers the records of one source attempt and tracks its credit.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Outbox {
    sent: Totals,
    credit: Totals,
    committed: u64,
    is_closing: bool,
    failed: bool,
}

/// A count of records and their size in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Totals {
    records: u64,
    bytes: u64,
}

impl Outbox {
    /// Applies messages from the runtime.
    ///
    /// Returns the stored source offsets if the messages include [`ToConnector::Open`]; the source must then reply with
    /// [`FromConnector::Opened`]. A message that is meant for sinks fails the attempt.
    pub fn handle(
        &mut self,
        messages: Vec<ToConnector>,
        out: &mut Vec<FromConnector>,
    ) -> Option<Vec<(SourcePartition, SourceOffset)>> {
        let mut opened = None;
        for message in messages {
            match message {
                ToConnector::Open { offsets, .. } => opened = Some(offsets),
                ToConnector::Credit { records, bytes } => self.credit = Totals { records, bytes },
                ToConnector::Committed { through } => self.committed = self.committed.max(through),
                ToConnector::Close => self.is_closing = true,
                ToConnector::Produced { .. } => {}
                ToConnector::Put { .. }
                | ToConnector::Flush
                | ToConnector::Pausing
                | ToConnector::TopicId { .. }
                | ToConnector::Generation { .. }
                | ToConnector::LogEnds { .. }
                | ToConnector::Assigned { .. }
                | ToConnector::Revoke { .. } => {
                    let why = "a source connector received a message for sinks".to_owned();
                    out.push(FromConnector::Failed { class: Class::Bug, why });
                    (self.is_closing, self.failed) = (true, true);
                }
            }
        }
        opened
    }

    /// Returns whether the source must stop sending and call [`Outbox::close`].
    ///
    /// The source may first wait until its last record with an offset is committed. It is not notified of commits after
    /// it has closed.
    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Appends [`FromConnector::Closed`], unless the attempt has already failed.
    pub fn close(&self, out: &mut Vec<FromConnector>) {
        if !self.failed {
            out.push(FromConnector::Closed);
        }
    }

    /// Returns how many records the source may send now. They may exceed the byte limit.
    pub fn credit(&self) -> u64 {
        if self.is_closing || self.sent.bytes >= self.credit.bytes {
            return 0;
        }
        self.credit.records.saturating_sub(self.sent.records)
    }

    /// Returns how many records have been sent.
    pub fn sent(&self) -> u64 {
        self.sent.records
    }

    /// Returns how many records are committed. The external system may discard those.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// Numbers `records` and returns the message that carries them.
    pub fn send(&mut self, records: Vec<SourceRecord>) -> FromConnector {
        let first = self.sent.records;
        self.sent.records += records.len() as u64;
        self.sent.bytes += records.iter().map(SourceRecord::bytes).sum::<u64>();
        FromConnector::Batch { first, records }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_sent_without_credit() {
        let (mut outbox, mut replies) = (Outbox::default(), Vec::new());
        let mut handle = |outbox: &mut Outbox, message| outbox.handle(vec![message], &mut replies);
        assert_eq!(
            handle(&mut outbox, ToConnector::Open { offsets: Vec::new(), is_exactly_once: false }),
            Some(Vec::new())
        );
        assert_eq!(outbox.credit(), 0);
        assert_eq!(handle(&mut outbox, ToConnector::Credit { records: 3, bytes: 1 }), None);
        assert_eq!(outbox.credit(), 3);
        let record = SourceRecord { headers: vec![("much".to_owned(), None)], ..SourceRecord::default() };
        assert!(matches!(outbox.send(vec![record.clone()]), FromConnector::Batch { first: 0, .. }));
        assert_eq!(outbox.credit(), 0, "the byte credit is used up");
        handle(&mut outbox, ToConnector::Credit { records: 3, bytes: 1_000 });
        assert_eq!(outbox.credit(), 2);
        assert!(matches!(outbox.send(vec![record]), FromConnector::Batch { first: 1, .. }));
        handle(&mut outbox, ToConnector::Committed { through: 2 });
        handle(&mut outbox, ToConnector::Close);
        assert_eq!((outbox.sent(), outbox.committed(), outbox.is_closing(), outbox.credit()), (2, 2, true, 0));
        let mut other = Outbox::default();
        handle(&mut other, ToConnector::Flush);
        assert!(other.is_closing());
        other.close(&mut replies);
        assert!(matches!(replies[..], [FromConnector::Failed { class: Class::Bug, .. }]), "{replies:?}");
    }
}
