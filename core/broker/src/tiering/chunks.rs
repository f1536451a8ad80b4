//! Reads the chunks of one segment back from the store, several at a time, and compares each with the hash in its name.

use super::step::{Done, Failure, Step};
use crate::object_store::names::{Folder, Kind, Object};
use crate::object_store::{StoreError, StoreOutput};
use crate::remote_segments::summary::Summary;

/// How often a read is repeated that returns damaged bytes, or that fails in an audit.
pub(super) const FAILED_READS_MAX: u32 = 3;

#[derive(Debug)]
struct Chunk {
    object: Object,
    len: u64,
    mismatches: u32,
}

#[derive(Debug)]
pub(super) struct Chunks {
    chunks: Vec<Chunk>,
    /// The chunks that are neither verified nor in flight.
    waiting: Vec<usize>,
    in_flight: usize,
    /// A chunk that is missing or damaged.
    pub(super) defect: Option<Object>,
}

impl Chunks {
    pub(super) fn new(summary: &Summary, folder: Folder) -> Self {
        let chunks: Vec<_> = summary.chunks(folder).map(|(object, len)| Chunk { object, len, mismatches: 0 }).collect();
        Self { waiting: (0..chunks.len()).rev().collect(), chunks, in_flight: 0, defect: None }
    }

    /// Returns whether the verdict is final. No result is then outstanding that could reach the next segment.
    pub(super) fn is_finished(&self) -> bool {
        self.in_flight == 0 && (self.waiting.is_empty() || self.defect.is_some())
    }

    /// Begins the next chunk, and returns its number.
    pub(super) fn next(&mut self, prefix: &str) -> Option<(usize, Step)> {
        if self.defect.is_some() {
            return None;
        }
        let nth = self.waiting.pop()?;
        self.in_flight += 1;
        let Chunk { object, len, .. } = self.chunks[nth];
        Some((nth, Step::Reread { name: object.under(prefix), len }))
    }

    pub(super) fn resume(&mut self, nth: usize, done: Done) -> Result<Step, Failure> {
        if let Done::Store(Ok(StoreOutput::Read(bytes))) = done {
            return Ok(Step::Digest { bytes, block_bytes: u32::MAX });
        }
        self.in_flight -= 1;
        let chunk = &mut self.chunks[nth];
        match done {
            _ if self.defect.is_some() => {}
            Done::Digest(_, digest) if chunk.object.kind == Kind::Chunk(digest.hash) => {}
            // The damage may be in the response alone, and all later segments would be uploaded again too.
            Done::Digest(..) if chunk.mismatches < FAILED_READS_MAX => {
                chunk.mismatches += 1;
                self.waiting.push(nth);
            }
            Done::Digest(..) | Done::Store(Err(StoreError::Missing)) => self.defect = Some(chunk.object),
            Done::Store(result) => {
                self.waiting.push(nth);
                return Err(Failure::of(result));
            }
            Done::Read(_) => unreachable!("a verification does not read the log"),
        }
        Ok(Step::Continue)
    }
}
