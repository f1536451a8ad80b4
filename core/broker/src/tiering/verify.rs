//! Checks that the store still has the objects of some segments: before their local copies are dropped, or in an audit.
//!
//! It lists each segment's objects, and reads its summary. Before a drop, it also reads every chunk. An audit does not,
//! because each replica would download the whole store. A folder whose mount has gone accepts uploads too, so all that
//! proves nothing unless the store was the cluster's both before and after.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::chunks::{Chunks, FAILED_READS_MAX};
use super::step::{Done, Failure, Step};
use crate::id::Offset;
use crate::log::{RemoteSegment, TierChange};
use crate::mutants::{Mutant, Mutants};
use crate::object_store::names::Object;
use crate::object_store::{StoreCommand, StoreError, StoreOutput};
use crate::remote_segments::summary::Summary;

#[derive(Debug)]
pub(super) struct Verification {
    /// The segments that are not verified yet.
    segments: VecDeque<RemoteSegment>,
    /// The offsets whose records the store has.
    verified: Range<Offset>,
    /// In an audit, whether each checked segment is whole.
    audited: Option<Vec<(Object, bool)>>,
    marker: String,
    /// Whether the first read of the marker has succeeded, or a round stands in for it.
    has_read_marker: bool,
    /// The sizes of the objects in the first segment's folder.
    listed: BTreeMap<String, u64>,
    has_listed: bool,
    failed_reads: u32,
    damaged_reads: u32,
    page: Option<String>,
    is_in_flight: bool,
    /// The chunks of the first segment, once its summary has been read.
    chunks: Option<Chunks>,
}

impl Verification {
    pub(super) fn new(from: Offset, segments: VecDeque<RemoteSegment>, marker: String, follows_round: bool) -> Self {
        Self {
            segments,
            verified: from..from,
            audited: None,
            marker,
            has_read_marker: follows_round,
            listed: BTreeMap::new(),
            has_listed: false,
            failed_reads: 0,
            damaged_reads: 0,
            page: None,
            is_in_flight: false,
            chunks: None,
        }
    }

    pub(super) fn audit(segments: VecDeque<RemoteSegment>, marker: String) -> Self {
        Self { audited: Some(Vec::new()), ..Self::new(Offset(0), segments, marker, false) }
    }

    /// Ends the check of the first segment, of which `missing` names an object that is missing or damaged.
    fn finish_segment(&mut self, missing: Option<String>) -> Step {
        let segment = self.segments.pop_front().expect("a segment is being checked");
        self.listed.clear();
        self.chunks = None;
        self.has_listed = false;
        self.failed_reads = 0;
        self.damaged_reads = 0;
        match (&mut self.audited, missing) {
            (Some(audited), missing) => audited.push((segment.summary(), missing.is_none())),
            (None, None) => self.verified.end = segment.end,
            (None, Some(object)) if self.verified.is_empty() => {
                return Step::UploadAgain { offsets: self.verified.end..segment.end, object };
            }
            // The earlier segments can be dropped. The next verification begins with this one.
            (None, Some(_)) => self.segments.clear(),
        }
        Step::Continue
    }

    pub(super) fn reads_chunks(&self) -> bool {
        self.chunks.is_some()
    }

    /// Begins the next part, if one is ready. Only chunks are read in parallel.
    pub(super) fn next(&mut self, prefix: &str) -> Option<(usize, Step)> {
        if let Some(chunks) = &mut self.chunks {
            return chunks.next(prefix);
        }
        if std::mem::replace(&mut self.is_in_flight, true) {
            return None;
        }
        let read_marker = || StoreCommand::Get { name: self.marker.clone(), range: None };
        let command = match (self.segments.front(), self.has_listed) {
            (None, _) => read_marker(),
            _ if !self.has_read_marker => read_marker(),
            (Some(first), true) => {
                StoreCommand::Get { name: first.summary().under(prefix), range: Some(0..first.summary_bytes) }
            }
            (Some(first), false) => {
                StoreCommand::List { prefix: format!("{prefix}{}", first.folder()), page: self.page.clone() }
            }
        };
        Some((0, Step::Store(command)))
    }

    pub(super) fn resume(&mut self, part: usize, done: Done, prefix: &str, mutants: Mutants) -> Result<Step, Failure> {
        if let Some(chunks) = &mut self.chunks {
            let step = chunks.resume(part, done)?;
            if !chunks.is_finished() {
                return Ok(step);
            }
            let defect = chunks.defect.map(|chunk| chunk.under(prefix));
            return Ok(self.finish_segment(defect));
        }
        self.is_in_flight = false;
        let Done::Store(result) = done else { unreachable!("a verification uses only the store") };
        if !self.has_read_marker {
            self.has_read_marker = result.is_ok();
            return result.map(|_| Step::Continue).map_err(Failure::Store);
        }
        let Some(first) = self.segments.front() else {
            result.map_err(Failure::Void)?;
            let local_start = Step::Propose(TierChange::LocalStart(self.verified.end));
            return Ok(self.audited.take().map_or(local_start, Step::Audited));
        };
        let summary = first.summary().under(prefix);
        match (result, self.has_listed) {
            (Ok(StoreOutput::Listed { objects, next }), false) => {
                self.listed.extend(objects);
                self.has_listed = next.is_none();
                self.page = next;
                // Reading a summary that is too short would fail like an outage.
                if self.has_listed && self.listed.get(&summary) != Some(&first.summary_bytes) {
                    return Ok(self.finish_segment(Some(summary)));
                }
            }
            (Ok(StoreOutput::Read(bytes)), true) => {
                let missing = match Summary::decode(bytes, first.summary_hash) {
                    Ok(summary) => {
                        let mut chunks = summary.chunks(first.folder()).map(|(chunk, len)| (chunk.under(prefix), len));
                        let missing = chunks.find(|(name, len)| self.listed.get(name) != Some(len));
                        let rereads = self.audited.is_none() && !mutants.planted(Mutant::ChunksNotReread);
                        if missing.is_none() && rereads && !summary.chunks.is_empty() {
                            self.chunks = Some(Chunks::new(&summary, first.folder()));
                            return Ok(Step::Continue);
                        }
                        missing.map(|(name, _)| name)
                    }
                    // The damage may be in the response alone, which must cost neither records nor uploads.
                    Err(error) if self.damaged_reads < FAILED_READS_MAX => {
                        self.damaged_reads += 1;
                        return Err(Failure::Store(StoreError::Failed(error.to_string())));
                    }
                    Err(_) => Some(summary),
                };
                return Ok(self.finish_segment(missing));
            }
            (Err(StoreError::Missing), true) => return Ok(self.finish_segment(Some(summary))),
            // The listing shows that the summary exists. One that is archived or denied must not stop the audit.
            (Err(_), true) if self.audited.is_some() && self.failed_reads >= FAILED_READS_MAX => {
                return Ok(self.finish_segment(None));
            }
            (result, has_listed) => {
                self.failed_reads += u32::from(has_listed);
                // The store may have rejected the token.
                self.page = None;
                return Err(Failure::of(result));
            }
        }
        Ok(Step::Continue)
    }
}
