//! Rewrites the segments of a partition that bad extents have touched, and rebuilds their index files.
//!
//! Every remaining batch keeps its offset, as after compaction. No aborted record becomes visible: a lost abort marker
//! is written again from the index, and if that is lost too, the records that it may have aborted are dropped.

use std::ops::Range;

use super::Error;
use super::batches::Found;
use super::download::Writer;
use super::extents::BadExtents;
use super::host::Io;
use super::segments::{Recovered, Segments};
use crate::id::{FileKind, Offset};
use crate::log::{LocalSegment, PortableLog, RebuiltSegment};
use crate::mutants::Mutant;

const WRITE_BYTES: usize = 4 * 1024 * 1024;

/// Lost offsets, with the problem.
pub(super) type Gaps = Vec<(Range<Offset>, String)>;

/// Returns what a log loses. Its files are rewritten only if they were downloaded.
pub(super) async fn salvage(
    io: &mut Io<'_>,
    bad: &mut BadExtents,
    writer: &mut Writer,
    segments: &Segments<'_>,
    log: &mut PortableLog,
) -> Result<Gaps, Error> {
    let known = bad.count();
    let mut has_gaps = false;
    for segment in &segments.all {
        has_gaps |= segments.is_bad(bad, &segment.batches)?;
    }
    if !has_gaps && !segments.is_downloaded {
        return Ok(Vec::new());
    }
    let recovered = segments.recover_aborted(io, bad).await?;
    let mut salvage = Salvage { segments, recovered, log, writer, gaps: Vec::new() };
    for segment in &segments.all {
        let loses =
            segments.is_bad(bad, &segment.batches)? || salvage.recovered.has_undecided_in(&segment.batches.offsets);
        if loses || (segments.is_downloaded && segments.lacks_index(bad, segment)?) {
            salvage.rebuild(io, bad, segment, loses).await?;
        }
    }
    // The other nodes would start from all bad extents, and could lose more than this one has reported.
    if bad.count() > known {
        return Err(Error::Io("the store has failed to return an object twice: repeat the command".to_owned()));
    }
    if io.host.mutants().planted(Mutant::RestoreHidesGap) {
        salvage.gaps.truncate(1);
    }
    Ok(salvage.gaps)
}

struct Salvage<'a> {
    segments: &'a Segments<'a>,
    recovered: Recovered,
    log: &'a mut PortableLog,
    writer: &'a mut Writer,
    gaps: Gaps,
}

impl Salvage<'_> {
    /// Gives a segment a new index, and also a new file if it `loses` batches.
    async fn rebuild(
        &mut self,
        io: &mut Io<'_>,
        bad: &mut BadExtents,
        segment: &LocalSegment,
        loses: bool,
    ) -> Result<(), Error> {
        let offsets = &segment.batches.offsets;
        let aborted = self.segments.aborted(io, bad, segment).await?.unwrap_or_else(|| {
            self.recovered.aborted.iter().filter(|txn| offsets.contains(&txn.marker_offset)).copied().collect()
        });
        let file = if loses { self.writer.ids.mint(FileKind::Segment) } else { segment.batches.id };
        let writes = loses && self.segments.is_downloaded;
        let mut rebuilt = RebuiltSegment::new(offsets.start, file, aborted);
        let mut batches = self.segments.batches(bad, segment)?;
        let mut is_complete = false;
        while !is_complete {
            match batches.next(io, bad).await? {
                Some(Found::Gap(_, problem)) if !loses => return Err(Error::Damaged(problem)),
                Some(Found::Gap(gap, problem)) => self.lose(&mut rebuilt, gap, problem),
                Some(Found::Batch(batch)) => match self.recovered.problem_of(&batch) {
                    Some(problem) => {
                        self.lose(&mut rebuilt, batch.base_offset()..Offset(batch.last_offset().0 + 1), problem);
                    }
                    None => rebuilt.push(&batch.to_stored()),
                },
                None => is_complete = true,
            }
            if let Some((at, bytes)) = rebuilt.take_unwritten(if is_complete { 1 } else { WRITE_BYTES })
                && writes
            {
                self.writer.write(io, file, at, bytes).await?;
            }
        }
        if self.segments.is_downloaded {
            let (index, bytes) = self.log.replace(rebuilt, &mut self.writer.ids);
            self.writer.write(io, index, 0, bytes).await?;
        }
        Ok(())
    }

    fn lose(&mut self, rebuilt: &mut RebuiltSegment, gap: Range<Offset>, problem: String) {
        rebuilt.push_gap(self.log, &gap);
        let visible = gap.start.max(self.log.offsets().start)..gap.end;
        match self.gaps.last_mut() {
            _ if visible.is_empty() => {}
            Some((last, last_problem)) if last.end == visible.start && *last_problem == problem => last.end = gap.end,
            _ => self.gaps.push((visible, problem)),
        }
    }
}
