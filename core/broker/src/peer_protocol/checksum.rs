//! Detects the bits that flip between two brokers, which TCP's checksum can miss.
//!
//! | Bytes of an envelope | Protected by | After a mismatch, the receiver |
//! |---|---|---|
//! | The length prefix | Its complement | Closes the connection, and does not wait for that many bytes |
//! | A batch, from its magic byte on | The producer's CRC | Drops it and the later entries of its append |
//! | All others | The envelope's CRC-32C | Closes the connection |
//!
//! A sender thus reads no batch, and the receiver also finds those that were damaged in the leader's memory. They cost
//! no connection, because the link is not at fault. The complement and the envelope's CRC need feature level 17.

use crc32c::{crc32c, crc32c_append};

use super::snapshot::piece;
use super::{BadEnvelope, Envelope, EnvelopeFormat};
use crate::batch_entry::{has_damaged_batch, is_batch};
use crate::level::FeatureLevel;

/// The base offset, the length and the leader epoch of a batch.
const BEFORE_MAGIC: usize = 16;

impl Envelope {
    /// The number of bytes that [`Self::check_start`] needs. Every frame with an envelope is longer.
    pub const START_BYTES: usize = 14;

    /// Checks the start of a frame, with its length prefix. Call this before waiting for the rest: after a damaged
    /// length, a quiet link would be deaf for hours.
    ///
    /// # Errors
    ///
    /// Fails if the length is damaged, or the format is not supported.
    pub fn check_start(start: &[u8; Self::START_BYTES], newest: FeatureLevel) -> Result<(), BadEnvelope> {
        let version = u16::from_be_bytes([start[4], start[5]]);
        let format = EnvelopeFormat::parse(version, newest)?;
        let is_complement = (0..4).all(|at| start[at] == !start[10 + at]);
        if format.has_checksum() && !is_complement {
            return Err(BadEnvelope::Checksum);
        }
        Ok(())
    }

    /// Returns the CRC of the envelope. `head` has its bytes from the version to the end of the header.
    pub(super) fn checksum(&self, head: &[u8]) -> u32 {
        let mut crc = crc32c(head);
        for entry in self.messages.iter().flat_map(|message| &message.raft.entries) {
            let len = if is_batch(&entry.context) { entry.data.len().min(BEFORE_MAGIC) } else { entry.data.len() };
            crc = crc32c_append(crc, &entry.data[..len]);
        }
        for payload in self.commands.iter().chain(self.copies.iter().filter_map(piece)) {
            crc = crc32c_append(crc, payload);
        }
        crc
    }

    /// Ends each append before its first damaged batch, as if the rest had been lost. The follower then rejects the
    /// next append, upon which the leader verifies its own copy.
    pub(super) fn drop_damaged_batches(&mut self) {
        for message in &mut self.messages {
            let entries = &mut message.raft.entries;
            if let Some(at) = entries.iter().position(|entry| has_damaged_batch(&entry.context, &entry.data)) {
                entries.truncate(at);
                self.had_damaged_batch = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::id::{Index, RaftGroupId, ReplicaId, Term};
    use crate::kafka::batch::Builder;
    use crate::partition::entry::{EntryHead, EntryKind};
    use crate::peer_protocol::{BrokerStatus, GroupMessage, RaftEntry, RaftMessage, SnapshotBody, SnapshotMessage};
    use crate::time::Timestamp;

    fn entry(kind: EntryKind, data: Bytes) -> RaftEntry {
        let context = EntryHead { kind, stamp: Timestamp(1), rolls: None }.encode();
        RaftEntry { term: Term(1), kind: 0, context, data }
    }

    fn batch(value_bytes: usize) -> RaftEntry {
        let mut builder = Builder::new();
        builder.push(Timestamp(1), None, Some(&vec![7; value_bytes]), &[]);
        entry(EntryKind::Produce, builder.build())
    }

    fn append(format: EnvelopeFormat, entries: Vec<RaftEntry>) -> Envelope {
        let message =
            GroupMessage { raft: RaftMessage { entries, ..RaftMessage::default() }, ..GroupMessage::default() };
        Envelope { format, messages: vec![message], ..Envelope::default() }
    }

    /// Reads a frame as a host does.
    fn read(frame: &[u8]) -> Result<Envelope, BadEnvelope> {
        Envelope::check_start(frame.first_chunk().unwrap(), FeatureLevel::NEWEST)?;
        Envelope::decode(Bytes::copy_from_slice(&frame[4..]), FeatureLevel::NEWEST)
    }

    #[test]
    fn no_flipped_bit_reaches_the_receiver() {
        let entries = vec![entry(EntryKind::Command, "config".into()), batch(10), batch(2_100)];
        let body = SnapshotBody::Piece { file: 1, at: 0, bytes: "piece".into() };
        let piece =
            SnapshotMessage { group: RaftGroupId(1), from: ReplicaId(1), to: ReplicaId(2), index: Index(3), body };
        let sent = Envelope {
            commands: vec!["command".into()],
            copies: vec![piece],
            status: Some(Box::new(BrokerStatus { disk_full: true, ..BrokerStatus::default() })),
            ..append(EnvelopeFormat::V19, entries)
        };
        let mut frame = sent.encode().concat();
        assert_eq!(read(&frame).as_ref(), Ok(&sent));
        for bit in 0..8 * frame.len() {
            frame[bit / 8] ^= 1 << (bit % 8);
            if let Ok(received) = read(&frame) {
                let mut expected = Envelope { had_damaged_batch: true, ..sent.clone() };
                expected.messages[0].raft.entries.truncate(received.messages[0].raft.entries.len());
                assert_eq!(received, expected, "bit {bit}");
            }
            frame[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn batch_that_was_damaged_before_encoding_ends_only_its_append() {
        for (format, value_bytes) in
            [(EnvelopeFormat::V19, 10), (EnvelopeFormat::V19, 4_000), (EnvelopeFormat::V18, 10)]
        {
            let mut damaged = batch(value_bytes);
            let mut data = damaged.data.to_vec();
            data[70] ^= 1;
            damaged.data = data.into();
            let mut sent = append(format, vec![batch(1), damaged, batch(2)]);
            sent.messages.extend(append(format, vec![batch(3)]).messages);
            let received = read(&sent.encode().concat()).unwrap();
            let entries: Vec<_> = received.messages.into_iter().map(|message| message.raft.entries).collect();
            assert_eq!(entries, [[batch(1)], [batch(3)]]);
        }
    }
}
