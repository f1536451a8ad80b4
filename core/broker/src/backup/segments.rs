//! Reads the local segments of a partition in a backup, and recovers the aborted transactions of lost index files.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Error;
use super::batches::{Batches, Found};
use super::contents::{Backup, describe};
use super::extents::{BadExtents, ExtentReader};
use super::format::File;
use super::host::Io;
use crate::id::{Offset, ProducerId, RaftGroupId};
use crate::kafka::batch::{Marker, StoredView};
use crate::log::{AbortedTxn, IndexFile, LocalFile, LocalSegment, PortableLog};

pub(super) struct Segments<'a> {
    backup: &'a Backup,
    group: RaftGroupId,
    /// Whether their files are in the data directory, and need not be downloaded again.
    pub(super) is_downloaded: bool,
    pub(super) all: Vec<LocalSegment>,
}

/// What the batches show of the aborted transactions whose index files are lost.
#[derive(Default)]
pub(super) struct Recovered {
    pub(super) aborted: Vec<AbortedTxn>,
    /// The records of transactions that were open at a gap, with its problem. The gap may have had their abort marker.
    undecided: Vec<(ProducerId, Range<Offset>, String)>,
}

fn overlap(a: &Range<Offset>, b: &Range<Offset>) -> bool {
    a.start < b.end && b.start < a.end
}

fn transactional_producer(batch: &StoredView) -> Option<ProducerId> {
    if batch.header().is_transactional() { batch.producer_id() } else { None }
}

impl Recovered {
    pub(super) fn has_undecided_in(&self, offsets: &Range<Offset>) -> bool {
        self.undecided.iter().any(|(_, undecided, _)| overlap(undecided, offsets))
    }

    /// Returns the reason why it is unknown whether a batch was aborted, if it is.
    pub(super) fn problem_of(&self, batch: &StoredView) -> Option<String> {
        let producer = transactional_producer(batch)?;
        let (.., problem) = self.undecided.iter().find(|it| it.0 == producer && it.1.contains(&batch.base_offset()))?;
        Some(format!("their transaction may have been aborted, because {problem}"))
    }
}

impl<'a> Segments<'a> {
    pub(super) fn new(backup: &'a Backup, group: RaftGroupId, log: &PortableLog, is_downloaded: bool) -> Self {
        Self { backup, group, is_downloaded, all: log.segments().collect() }
    }

    fn open(&self, bad: &BadExtents, local: &LocalFile) -> Result<(&'a File, ExtentReader), Error> {
        let file = self.backup.local_file(self.group, local)?;
        if self.is_downloaded {
            return Ok((file, ExtentReader::local(bad, file, local.id)));
        }
        Ok((file, self.backup.reader(bad, &[file])))
    }

    pub(super) fn is_bad(&self, bad: &BadExtents, local: &LocalFile) -> Result<bool, Error> {
        Ok(bad.problem_in(self.backup.local_file(self.group, local)?).is_some())
    }

    pub(super) fn lacks_index(&self, bad: &BadExtents, segment: &LocalSegment) -> Result<bool, Error> {
        segment.index.as_ref().map_or(Ok(false), |index| self.is_bad(bad, index))
    }

    pub(super) fn batches(&self, bad: &BadExtents, segment: &LocalSegment) -> Result<Batches, Error> {
        let (file, reader) = self.open(bad, &segment.batches)?;
        Ok(Batches::new(file, reader))
    }

    /// Returns the transactions whose abort markers are in a segment, unless its index is bad.
    pub(super) async fn aborted(
        &self,
        io: &mut Io<'_>,
        bad: &mut BadExtents,
        segment: &LocalSegment,
    ) -> Result<Option<Vec<AbortedTxn>>, Error> {
        let (Some(index), Some(_)) = (&segment.index, segment.earliest_aborted) else {
            return Ok(Some(segment.unindexed_aborts.clone()));
        };
        let (file, mut reader) = self.open(bad, index)?;
        let bytes = reader.whole(io, bad, file).await?;
        if bad.problem_in(file).is_some() {
            return Ok(None);
        }
        let invalid = |_| Error::Damaged(format!("{} is invalid", describe(&self.backup.image, file)));
        Ok(Some(IndexFile::parse(bytes).map_err(invalid)?.aborted))
    }

    /// Reads the batches in which the transactions of the bad index files have begun and ended.
    pub(super) async fn recover_aborted(&self, io: &mut Io<'_>, bad: &mut BadExtents) -> Result<Recovered, Error> {
        let mut spans = Vec::new();
        for segment in &self.all {
            if let Some(earliest) = segment.earliest_aborted
                && self.lacks_index(bad, segment)?
            {
                spans.push(earliest..segment.batches.offsets.end);
            }
        }
        let mut recovered = Recovered::default();
        let mut open: BTreeMap<ProducerId, Offset> = BTreeMap::new();
        for segment in &self.all {
            if !spans.iter().any(|span| overlap(span, &segment.batches.offsets)) {
                open.clear();
                continue;
            }
            let earliest = if self.lacks_index(bad, segment)? { segment.earliest_aborted } else { None };
            let mut batches = self.batches(bad, segment)?;
            while let Some(found) = batches.next(io, bad).await? {
                match found {
                    Found::Batch(batch) => recovered.aborted.extend(follow(&mut open, &batch, earliest)),
                    Found::Gap(gap, problem) => {
                        for (producer, first) in std::mem::take(&mut open) {
                            recovered.undecided.push((producer, first..gap.start, problem.clone()));
                        }
                    }
                }
            }
        }
        Ok(recovered)
    }
}

/// Updates the first offsets of the `open` transactions. Returns the one that the batch aborts, if its segment has
/// lost the index of transactions that begin from `earliest` on.
fn follow(open: &mut BTreeMap<ProducerId, Offset>, batch: &StoredView, earliest: Option<Offset>) -> Option<AbortedTxn> {
    let producer = transactional_producer(batch)?;
    let offset = batch.base_offset();
    let Some(marker) = Marker::read(batch) else {
        open.entry(producer).or_insert(offset);
        return None;
    };
    // Compaction, retention or a gap may have left the marker without records.
    let first = open.remove(&producer).unwrap_or(offset).max(earliest?);
    // A last stable offset that is too low only makes reads look at more index files.
    (!marker.committed).then(|| AbortedTxn::new(producer, first, offset, Offset(0)))
}
