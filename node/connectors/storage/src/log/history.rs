//! Finds out whether a commit holds a replayed record.
//!
//! An offset below the end of the log need not have been written: the sink may have started after it, or a transform
//! may have dropped its record. The end offset of a generation never decreases from one commit to the next, so a binary
//! search finds the only commit that can hold it.

use std::ops::Range;

use tidelog_sdk::Result;

use super::{Commit, CommitLog};
use crate::store::Store;

/// The status of a record according to the commits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Coverage {
    /// It follows the last commit.
    New,
    Written,
    /// Later records have been written, and this one has not.
    PassedOver,
    /// Later records have been written, and the commit that could hold this one has been deleted.
    Unknown,
}

/// The offsets that one commit has advanced a generation over.
struct Span {
    generation: usize,
    number: u64,
    offsets: Range<i64>,
    /// The runs of the commit's records, in ascending order.
    runs: Vec<(i64, u32)>,
    /// The coverage of an offset that is in no run.
    otherwise: Coverage,
}

/// Remembers the commit of the last lookup, because a replay is in order.
#[derive(Default)]
pub(super) struct History(Option<Span>);

impl History {
    /// Looks up an offset that is below the generation's end in the commit `last`.
    pub(super) fn coverage(
        &mut self,
        store: &dyn Store,
        log: &CommitLog,
        last: u64,
        (generation, offset): (usize, i64),
    ) -> Result<Coverage> {
        let span = match self.0.take().filter(|span| span.generation == generation && span.offsets.start <= offset) {
            Some(span) if offset < span.offsets.end => span,
            Some(span) => find(store, log, (span.number + 1).min(last)..last, span.number + 1, (generation, offset))?,
            None => find(store, log, 0..last, last.saturating_sub(1), (generation, offset))?,
        };
        let span = self.0.insert(span);
        let earlier = &span.runs[..span.runs.partition_point(|(first, _)| *first <= offset)];
        let is_written = earlier.last().is_some_and(|(first, length)| offset - first < i64::from(*length));
        Ok(if is_written { Coverage::Written } else { span.otherwise })
    }
}

/// Finds the first commit that ends after the offset. It is one of `candidates`, or the commit after them.
fn find(
    store: &dyn Store,
    log: &CommitLog,
    mut candidates: Range<u64>,
    mut guess: u64,
    (generation, offset): (usize, i64),
) -> Result<Span> {
    let end_of = |commit: &Commit| commit.generations.get(generation).map_or(0, |it| it.end_offset);
    while !candidates.is_empty() {
        if log.read(store, guess)?.is_some_and(|commit| offset < end_of(&commit)) {
            candidates.end = guess;
        } else {
            candidates.start = guess + 1;
        }
        guess = candidates.start.midpoint(candidates.end);
    }
    let number = candidates.end;
    let commit = log.read_listed(store, number)?;
    let start = match number.checked_sub(1) {
        Some(previous) => log.read(store, previous)?.as_ref().map(end_of),
        None => Some(0),
    };
    let mut runs: Vec<_> = commit.files.iter().flat_map(|file| file.runs.iter().copied()).collect();
    runs.sort_unstable();
    let otherwise = if start.is_some() { Coverage::PassedOver } else { Coverage::Unknown };
    Ok(Span { generation, number, offsets: start.unwrap_or(offset)..end_of(&commit), runs, otherwise })
}
