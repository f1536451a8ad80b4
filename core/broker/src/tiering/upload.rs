//! Uploads one sealed segment: first its chunks, several at a time, then its summary.

use bytes::Bytes;

use super::step::{Done, Failure, Step};
use crate::id::Offset;
use crate::log::{IndexFile, Log, RemoteSegment, SealedSegment, TierChange};
use crate::mutants::{Mutant, Mutants};
use crate::object_store::names::{Folder, Kind, Object, ObjectHash};
use crate::object_store::{ChunkDigest, StoreCommand, StoreSettings};
use crate::remote_segments::summary::{Layout, Summary};
use crate::time::Timestamp;

#[derive(Debug)]
pub(super) struct Upload {
    pub(super) segment: SealedSegment,
    pub(super) folder: Folder,
    layout: Layout,
    /// The topic's partition count and the partition's compaction goal when the upload began.
    partitions: i32,
    pub(super) compacted_to: Offset,
    /// The parts that are neither stored nor in flight, in descending order. The summary follows the last chunk.
    waiting: Vec<usize>,
    digests: Vec<Option<ChunkDigest>>,
    stored: usize,
    /// The list's entry, once the summary is encoded.
    listed: Option<RemoteSegment>,
}

impl Upload {
    pub(super) fn new(
        segment: SealedSegment,
        folder: Folder,
        partitions: i32,
        compacted_to: Offset,
        settings: &StoreSettings,
    ) -> Self {
        let StoreSettings { block_bytes, chunk_blocks, .. } = *settings;
        let layout = Layout { len: segment.extent.bytes, block_bytes, chunk_blocks };
        Self {
            segment,
            folder,
            layout,
            partitions,
            compacted_to,
            waiting: (0..=layout.chunk_count()).rev().collect(),
            digests: vec![None; layout.chunk_count()],
            stored: 0,
            listed: None,
        }
    }

    /// Begins the next part, if one is ready.
    pub(super) fn next(&mut self) -> Option<(usize, Step)> {
        let chunks = self.digests.len();
        let part = self.waiting.pop_if(|part| *part < chunks || self.stored == chunks)?;
        Some((part, if part < chunks { Step::ReadChunk(self.layout.chunk(part)) } else { Step::ReadIndex }))
    }

    /// Returns the next step of a part. After a failure, the part begins again.
    pub(super) fn resume(
        &mut self,
        part: usize,
        done: Done,
        prefix: &str,
        log: &Log,
        mutants: Mutants,
    ) -> Result<Step, Failure> {
        let step = match done {
            Done::Read(Some(index)) if part == self.digests.len() => self.put_summary(index, prefix, log, mutants),
            Done::Read(Some(bytes)) => Ok(Step::Digest { bytes, block_bytes: self.layout.block_bytes }),
            Done::Read(None) => Err(Failure::Disk),
            Done::Digest(bytes, digest) => {
                let name = Object { folder: self.folder, kind: Kind::Chunk(digest.hash) }.under(prefix);
                self.digests[part] = Some(digest);
                Ok(Step::Store(StoreCommand::Put { name, bytes }))
            }
            Done::Store(Ok(_)) if part < self.digests.len() => {
                assert!(
                    self.digests[part].is_some(),
                    "a chunk is named by its digest, which therefore precedes its upload"
                );
                self.stored += 1;
                Ok(Step::Continue)
            }
            Done::Store(Ok(_)) => Ok(self.uploaded()),
            Done::Store(Err(error)) => Err(Failure::Store(error)),
        };
        step.inspect_err(|_| self.waiting.push(part))
    }

    fn uploaded(&self) -> Step {
        let segment = self.listed.expect("the summary was encoded");
        Step::Propose(TierChange::Uploaded { segment, compacted_to: self.compacted_to })
    }

    fn put_summary(&mut self, index: Bytes, prefix: &str, log: &Log, mutants: Mutants) -> Result<Step, Failure> {
        assert!(self.stored == self.digests.len(), "a summary proves that the store has every chunk");
        let SealedSegment { base, extent, crc, .. } = self.segment;
        let digests = || self.digests.iter().flatten();
        let summary = Summary {
            offsets: base..extent.end,
            max_timestamp: extent.max_timestamp,
            partitions: self.partitions,
            previous: log.remote.predecessor(base, log.log_start()).map(RemoteSegment::summary),
            layout: self.layout,
            chunks: digests().map(|digest| digest.hash).collect(),
            block_crcs: digests().flat_map(|digest| digest.block_crcs.iter().copied()).collect(),
            index: IndexFile::parse(index).map_err(|_| Failure::Disk)?,
        };
        let is_whole = summary.block_crcs.len() as u64 == self.layout.blocks(0..self.layout.len).end;
        if !is_whole || (summary.crc() != crc && !mutants.planted(Mutant::UploadWithoutCrc)) {
            return Ok(Step::ReportDamage);
        }
        // A segment that lies within its predecessor adds nothing to the list.
        if summary.previous.is_some_and(|previous| previous.folder.offset >= extent.end) {
            return Err(Failure::Disk);
        }
        let bytes = summary.encode();
        let listed = self.listed.insert(RemoteSegment {
            base,
            end: extent.end,
            bytes: extent.bytes,
            max_timestamp: extent.max_timestamp,
            appended: extent.appended,
            recoveries: self.folder.recoveries,
            summary_hash: ObjectHash::of(&bytes),
            summary_bytes: bytes.len() as u64,
        });
        test_check!(log.checks, check_summary(&summary, &bytes, listed));
        let put = StoreCommand::Put { name: listed.summary().under(prefix), bytes };
        Ok(Step::Store(put))
    }

    /// For a planted bug: returns the proposal that must wait for the summary.
    pub(super) fn premature_proposal(&self) -> Option<Step> {
        self.listed.map(|_| self.uploaded())
    }
}

/// Asserts that readers can use a summary, which is encoded as `bytes`, and its entry in the list.
fn check_summary(summary: &Summary, bytes: &Bytes, listed: &RemoteSegment) {
    let decoded = Summary::decode(bytes.clone(), listed.summary_hash);
    assert!(decoded.as_ref() == Ok(summary), "readers decode the summary that the leader has built");
    let mut largest = Timestamp(i64::MIN);
    for entry in &summary.index.entries {
        largest = largest.max(entry.max_timestamp);
    }
    assert!(largest == listed.max_timestamp, "searches skip a remote segment by its listed timestamp");
    for txn in &summary.index.aborted {
        assert!(
            txn.first_offset < listed.end && txn.marker_offset >= listed.base,
            "a summary has only the aborted transactions that overlap its segment"
        );
    }
}
