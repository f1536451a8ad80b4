//! Summarizes the output of a step, so that a replay can be compared with its recording.

use bytes::{BufMut, Bytes};
use tidelog_broker::compute::Job;
use tidelog_broker::coverage;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::{Effect, Effects};
use tidelog_broker::event::Event;
use tidelog_broker::halt::Halt;
use tidelog_broker::object_store::StoreCommand;
use tidelog_protocol::rng::mix;

use super::bytes::{Malformed, Reader};

/// The counts and digests of one step's effects and events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The number of effects.
    pub effects: u64,
    /// A digest of the effects in order, with responses and envelopes in wire format.
    pub effects_digest: u64,
    /// The number of events.
    pub events: u64,
    /// A digest of the `Debug` text of the events, in order.
    pub events_digest: u64,
}

impl Outcome {
    /// Summarizes the output of a step.
    pub fn of(out: &Effects) -> Self {
        let mut effects = Digest::default();
        out.effects.iter().for_each(|each| effect(&mut effects, each));
        let mut events = Digest::default();
        // Recordings of versions that marked fewer defensive branches or commit points must still match.
        let is_compared = |event: &&Event| match event {
            Event::Sometimes(name) => !coverage::DEFENSIVE.contains(name),
            Event::Committing(_) => false,
            _ => true,
        };
        out.events.iter().filter(is_compared).for_each(|event| events.bytes(format!("{event:?}").as_bytes()));
        Self {
            effects: out.effects.len() as u64,
            effects_digest: effects.0,
            events: out.events.iter().filter(is_compared).count() as u64,
            events_digest: events.0,
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        for number in [self.effects, self.effects_digest, self.events, self.events_digest] {
            out.put_u64_le(number);
        }
    }

    pub(super) fn take(r: &mut Reader) -> Result<Self, Malformed> {
        let outcome = Self { effects: r.u64()?, effects_digest: r.u64()?, events: r.u64()?, events_digest: r.u64()? };
        r.end()?;
        Ok(outcome)
    }
}

/// A chained, non-cryptographic hash.
#[derive(Default)]
struct Digest(u64);

impl Digest {
    fn word(&mut self, word: u64) {
        self.0 = mix(self.0.rotate_left(23) ^ mix(word ^ 0x7265_636f_7264));
    }

    fn words(&mut self, words: &[u64]) {
        words.iter().for_each(|word| self.word(*word));
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.word(u64::from_le_bytes(word));
        }
    }

    fn pieces(&mut self, pieces: &[Bytes]) {
        self.word(pieces.len() as u64);
        pieces.iter().for_each(|piece| self.bytes(piece));
    }
}

fn effect(digest: &mut Digest, effect: &Effect) {
    match effect {
        Effect::Respond { conn, id, response } => {
            digest.words(&[0, conn.0, id.0, response.api_key.code() as u64, response.api_version as u64]);
            digest.pieces(&response.encode());
        }
        Effect::Close { conn, reason } => {
            digest.words(&[1, conn.0]);
            digest.bytes(reason.as_bytes());
        }
        Effect::Flush { conn } => digest.words(&[9, conn.0]),
        Effect::Credentials(users) => digest.words(&[10, users.len() as u64]),
        Effect::Peers(table) => {
            digest.word(11);
            digest.bytes(format!("{table:?}").as_bytes());
        }
        Effect::LogLevel { logger, level } => {
            digest.word(13);
            digest.bytes(format!("{logger} {level:?}").as_bytes());
        }
        Effect::Mute { conn } => digest.words(&[2, conn.0]),
        Effect::Unmute { conn } => digest.words(&[3, conn.0]),
        Effect::Send { to, envelope } => {
            digest.words(&[4, to.0.into()]);
            digest.pieces(&envelope.encode());
        }
        Effect::Disk { op, command } => {
            digest.words(&[5, op.0]);
            disk(digest, command);
        }
        Effect::Compute { job, job_input } => {
            digest.words(&[6, job.0]);
            compute(digest, job_input);
        }
        Effect::Store { op, command } => {
            digest.words(&[12, op.0]);
            store(digest, command);
        }
        Effect::WakeAt(deadline) => digest.words(&[7, deadline.0]),
        Effect::Halt(halt) => {
            let (kind, reason) = match halt {
                Halt::Stopped => (0, ""),
                Halt::DiskFailed(reason) => (1, reason.as_str()),
                Halt::Corrupt(reason) => (2, reason.as_str()),
                Halt::Foreign(reason) => (3, reason.as_str()),
                Halt::Newer(reason) => (4, reason.as_str()),
            };
            digest.words(&[8, kind]);
            digest.bytes(reason.as_bytes());
        }
    }
}

fn compute(digest: &mut Digest, job: &Job) {
    match job {
        Job::FindTimestamp { batches, from, at_least } => {
            digest.words(&[0, from.0 as u64, at_least.0 as u64]);
            digest.bytes(batches);
        }
        Job::FindMaxTimestamp { batches, from } => {
            digest.words(&[1, from.0 as u64]);
            digest.bytes(batches);
        }
        Job::LastOffsets { batches, last } => {
            digest.words(&[2, last.keys() as u64]);
            digest.bytes(batches);
        }
        Job::Compact { batches, survivors } => {
            digest.words(&[3, survivors.tombstones_to.0 as u64, survivors.to.0 as u64]);
            digest.bytes(batches);
        }
        Job::Recompress { batch, compressor, bytes_max } => {
            digest.words(&[4, compressor.codec() as u64, compressor.level() as u64, *bytes_max as u64]);
            digest.bytes(&batch.bytes());
        }
        Job::DeadLetters(_) => digest.words(&[7]),
        Job::Group(_) => digest.words(&[5]),
        Job::Digest { bytes, block_bytes } => digest.words(&[6, bytes.len() as u64, (*block_bytes).into()]),
    }
}

fn store(digest: &mut Digest, command: &StoreCommand) {
    match command {
        // The name holds the hash of the bytes.
        StoreCommand::Put { name, .. } => digest.bytes(name.as_bytes()),
        command => digest.bytes(format!("{command:?}").as_bytes()),
    }
}

fn disk(digest: &mut Digest, command: &DiskCommand) {
    match command {
        DiskCommand::List => digest.word(0),
        DiskCommand::Read { file, at, len } => digest.words(&[1, file.raw(), *at, *len]),
        DiskCommand::Write { file, at, bytes, durable, cold } => {
            digest.words(&[2, file.raw(), *at, u64::from(*durable), u64::from(*cold)]);
            digest.pieces(bytes);
        }
        DiskCommand::Sync { files } => {
            digest.words(&[3, files.len() as u64]);
            files.iter().for_each(|file| digest.word(file.raw()));
        }
        DiskCommand::Allocate { file, len } => digest.words(&[4, file.raw(), *len]),
        DiskCommand::Truncate { file, len } => digest.words(&[5, file.raw(), *len]),
        DiskCommand::Remove { file } => digest.words(&[6, file.raw()]),
        DiskCommand::ReadRanges { ranges, prefetch: _ } => {
            digest.words(&[7, ranges.len() as u64]);
            ranges.iter().for_each(|range| digest.words(&[range.file.raw(), range.at, range.len]));
        }
        DiskCommand::Discard { file, ranges } => {
            digest.words(&[8, file.raw(), ranges.len() as u64]);
            ranges.iter().for_each(|range| digest.words(&[range.start, range.end]));
        }
    }
}

#[cfg(test)]
mod tests {
    use tidelog_protocol::id::{ConnId, FileId, FileKind, OpId};

    use super::*;

    #[test]
    fn changing_one_byte_changes_the_digest() {
        let file = FileId::new(FileKind::Journal, 1, 1);
        let write = |bytes: &'static [u8]| {
            let bytes = vec![Bytes::from_static(bytes)];
            let command = DiskCommand::Write { file, at: 0, bytes, durable: true, cold: false };
            let mut out = Effects::default();
            out.push(Effect::Mute { conn: ConnId(1) });
            out.push(Effect::Disk { op: OpId(1), command });
            Outcome::of(&out)
        };
        assert_eq!(write(b"some bytes of a block"), write(b"some bytes of a block"));
        assert_ne!(write(b"some bytes of a block"), write(b"some bytes of a clock"));
        assert_ne!(write(b"bytes"), write(b"bytes\0"));
    }
}
