//! Stores the scrub's progress in one small file, which is overwritten in place.
//!
//! The file is only a hint. If it is missing, damaged or of an unknown version, the pass starts from the beginning, and
//! no failure to read or write it stops the broker. Releases that do not know the file remove it as unreferenced.

use bytes::{Buf, BufMut, Bytes};

use crate::disk::{DiskCommand, DiskError, DiskOutput, DiskResult};
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{FileId, FileKind, Offset, RaftGroupId};
use crate::time::{Duration, Instant, Timestamp};

const VERSION: u32 = 1;
/// The version, the three fields of [`Progress`], and a CRC-32C of them.
const FILE_BYTES: usize = 32;
/// The shortest time between two writes, and from the start of the broker to the first.
const STORE_EVERY: Duration = Duration::from_secs(5);

/// How far the scrub has come.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Progress {
    /// The current pass has read the replicas before this one, and its segments that end below `offset`.
    pub(super) group: RaftGroupId,
    pub(super) offset: Offset,
    /// When the last pass ended. Until one has, when the first began.
    pub(super) last_pass: Timestamp,
}

impl Progress {
    pub(super) fn after_pass(last_pass: Timestamp) -> Self {
        Self { last_pass, ..Self::default() }
    }

    fn encode(self) -> Bytes {
        let mut bytes = Vec::with_capacity(FILE_BYTES);
        bytes.put_u32_le(VERSION);
        bytes.put_u64_le(self.group.0);
        bytes.put_i64_le(self.offset.0);
        bytes.put_i64_le(self.last_pass.0);
        bytes.put_u32_le(crc32c::crc32c(&bytes));
        bytes.into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut body, crc) = bytes.split_last_chunk::<4>()?;
        if bytes.len() != FILE_BYTES || crc32c::crc32c(body).to_le_bytes() != *crc || body.get_u32_le() != VERSION {
            return None;
        }
        Some(Self {
            group: RaftGroupId(body.get_u64_le()),
            offset: Offset(body.get_i64_le()),
            last_pass: Timestamp(body.get_i64_le()),
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Op {
    Read,
    Allocate,
    Write(Progress),
}

/// Issues the disk commands for the file, one at a time.
#[derive(Default, Debug)]
pub(crate) struct ProgressFile {
    op: Option<Op>,
    /// Whether the file was found at startup, or its allocation has been attempted.
    exists: bool,
    is_allocated: bool,
    stored: Option<Progress>,
    next_store: Option<Instant>,
    has_warned: bool,
}

impl ProgressFile {
    /// Returns the file's id. No other file has it, because boot counters start at 1.
    pub(crate) fn id() -> FileId {
        FileId::new(FileKind::State, 0, 1)
    }

    /// Returns the command that reads the file, which was found at startup.
    pub(crate) fn read(&mut self) -> DiskCommand {
        self.exists = true;
        self.op = Some(Op::Read);
        DiskCommand::Read { file: Self::id(), at: 0, len: FILE_BYTES as u64 }
    }

    pub(crate) fn exists(&self) -> bool {
        self.exists
    }

    pub(super) fn is_reading(&self) -> bool {
        self.op == Some(Op::Read)
    }

    pub(super) fn stored(&self) -> Option<Progress> {
        self.stored
    }

    /// Returns the next command that stores `progress`, if one is due.
    pub(super) fn store(&mut self, progress: Progress, now: Instant) -> Option<DiskCommand> {
        let is_due = *self.next_store.get_or_insert(now + STORE_EVERY) <= now;
        if !is_due || self.op.is_some() || self.stored == Some(progress) {
            return None;
        }
        self.next_store = Some(now + STORE_EVERY);
        self.exists = true;
        if !self.is_allocated {
            self.op = Some(Op::Allocate);
            return Some(DiskCommand::Allocate { file: Self::id(), len: FILE_BYTES as u64 });
        }
        self.op = Some(Op::Write(progress));
        Some(DiskCommand::Write { file: Self::id(), at: 0, bytes: vec![progress.encode()], durable: true, cold: false })
    }

    /// Handles the result of the command in flight.
    pub(crate) fn done(&mut self, result: DiskResult, out: &mut Effects) {
        match (self.op.take().expect("a command is in flight"), result) {
            (_, Ok(DiskOutput::Read(bytes))) => self.stored = Progress::decode(&bytes),
            (Op::Write(progress), Ok(_)) => self.stored = Some(progress),
            (Op::Read | Op::Allocate, Ok(_)) => {
                self.is_allocated = true;
                self.next_store = Some(Instant::default());
            }
            (_, Err(error)) => {
                self.is_allocated = false;
                self.stored = None;
                if let DiskError::Io(error) = error
                    && !std::mem::replace(&mut self.has_warned, true)
                {
                    let file = Self::id();
                    out.event(Event::Note(format!(
                        "cannot access {file} ({error}): the scrub may start over after a restart; check this \
                         broker's disk"
                    )));
                }
            }
        }
    }
}
