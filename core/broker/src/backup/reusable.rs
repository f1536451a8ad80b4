//! The stored files that a run may reuse, and the chunks that it trusts.
//!
//! A chunk of an earlier run is trusted only if it is listed, is not archived, has no note of damage, and can be read
//! now. Each run also rereads a share of those chunks in full, and all of them once it knows of any damage.

use std::collections::BTreeMap;

use super::Error;
use super::catalog;
use super::damage;
use super::format::{CHUNKS, Extent, File, Kind, Numbered};
use super::host::{Failure, Io, Op, Reads};
use super::pace::Pace;
use crate::mutants::Mutant;
use crate::object_store::StoreCommand;
use crate::rng::mix;

/// Each chunk is reread at least once in so many consecutive backups. Must be a power of two.
const REREAD_PERIOD_MAX: u64 = 32;

/// The Raft group, the kind and the base offset of files that may have the same bytes.
type Place = (u64, Kind, i64);

fn place(file: &File) -> Place {
    // A segment keeps its bytes when it moves to the object store.
    (file.group, if file.kind() == Kind::RemoteSegment { Kind::Segment } else { file.kind() }, file.base)
}

/// Selects the chunks that a run rereads.
#[derive(Clone, Copy)]
pub(super) struct Turn {
    /// The number of backups that the run builds on.
    pub(super) sequence: u64,
    /// So many bytes are cheap enough to reread in any run.
    pub(super) bytes: u64,
}

impl Turn {
    /// Returns whether it is the turn of a chunk, among chunks of `total` bytes.
    fn includes(self, chunk: Numbered, total: u64) -> bool {
        // Each period divides the longest, so no chunk misses its turn if the total changes.
        let period = total.div_ceil(self.bytes).min(REREAD_PERIOD_MAX).next_power_of_two();
        mix(chunk.0.0).wrapping_add(chunk.1.into()).wrapping_add(self.sequence).is_multiple_of(period)
    }
}

#[derive(Default)]
pub(super) struct Reusable {
    /// The files that have been stored, or starts of them. Their chunks need not be trusted.
    files: BTreeMap<Place, Vec<File>>,
    /// The size of each trusted chunk.
    chunks: BTreeMap<Numbered, u64>,
    /// The number of chunks that are missing or damaged.
    pub(super) damaged: usize,
    /// The number of chunks that are archived, or cannot be read for another reason.
    pub(super) unreadable: usize,
}

impl Reusable {
    /// Checks the chunks of the files of earlier runs.
    pub(super) async fn check(io: &mut Io<'_>, files: Vec<File>, turn: Turn, pace: &mut Pace) -> Result<Self, Error> {
        let mut reusable = Self::default();
        let mut contents: BTreeMap<Numbered, Vec<Extent>> = BTreeMap::new();
        for file in files {
            for extent in &file.extents {
                contents.entry(extent.chunk()).or_default().push(*extent);
            }
            reusable.add_file(file);
        }
        if contents.is_empty() {
            return Ok(reusable);
        }
        reusable.trust_listed(io, &contents).await?;
        reusable.distrust_noted(io).await?;
        reusable.probe(io).await?;

        let total = reusable.chunks.values().sum();
        let (due, others): (Vec<_>, Vec<_>) = reusable.chunks.keys().partition(|it| turn.includes(**it, total));
        let has_failed = reusable.reread(io, &due, &contents, pace).await?;
        // Damage seldom comes alone.
        if has_failed || reusable.damaged > 0 {
            reusable.reread(io, &others, &contents, pace).await?;
        }
        Ok(reusable)
    }

    async fn trust_listed(&mut self, io: &mut Io<'_>, contents: &BTreeMap<Numbered, Vec<Extent>>) -> Result<(), Error> {
        let listing = io.listing(Op::Store, CHUNKS).await?;
        let mut intact = 0;
        for (name, size) in &listing.objects {
            let Some((chunk, extents)) = Numbered::parse(name).and_then(|it| contents.get_key_value(&it)) else {
                continue;
            };
            if extents.iter().any(|extent| extent.end() > *size) {
                continue;
            }
            intact += 1;
            // An archived chunk can be read while it has a temporary copy, which a later restore would not find.
            if listing.archived.contains(name) {
                self.unreadable += 1;
            } else {
                self.add_chunk(*chunk, *size);
            }
        }
        self.damaged += contents.len().saturating_sub(intact);
        Ok(())
    }

    /// Stops trusting the chunks that another command has found damaged.
    pub(super) async fn distrust_noted(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        if io.host.mutants().planted(Mutant::BackupIgnoresNotes) {
            return Ok(());
        }
        for chunk in damage::list(io).await? {
            if self.chunks.remove(&chunk).is_some() {
                self.damaged += 1;
            }
        }
        Ok(())
    }

    /// Reads one byte of each chunk. No listing shows a denied object, or the archive tiers of S3's Intelligent-Tiering.
    async fn probe(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        let chunks: Vec<Numbered> = self.chunks.keys().copied().collect();
        let get = |chunk: &Numbered| Op::Store(StoreCommand::Get { name: chunk.under(CHUNKS), range: Some(0..1) });
        let mut reads = Reads::new(chunks.iter().map(get));
        for &chunk in &chunks {
            if let Err(failure) = reads.next(io).await {
                self.distrust_failed(io, chunk, failure).await?;
            }
        }
        Ok(())
    }

    /// Reads whole chunks, and checks their extents. Returns whether any has failed.
    async fn reread(
        &mut self,
        io: &mut Io<'_>,
        chunks: &[Numbered],
        contents: &BTreeMap<Numbered, Vec<Extent>>,
        pace: &mut Pace,
    ) -> Result<bool, Error> {
        let trusted = self.chunks.len();
        pace.expect(chunks.iter().map(|chunk| self.chunks[chunk]).sum());
        let get = |chunk: &Numbered| Op::Store(StoreCommand::Get { name: chunk.under(CHUNKS), range: None });
        let mut reads = Reads::new(chunks.iter().map(get));
        for &chunk in chunks {
            let bytes = match reads.next(io).await {
                Ok(output) => output.bytes,
                Err(failure) => {
                    self.distrust_failed(io, chunk, failure).await?;
                    continue;
                }
            };
            let is_intact = |it: &Extent| bytes.get(it.at as usize..it.end() as usize).is_some_and(|at| it.matches(at));
            if !contents[&chunk].iter().all(is_intact) {
                self.chunks.remove(&chunk);
                self.damaged += 1;
                damage::note(io, chunk).await;
            }
            pace.add(io, bytes.len()).await;
        }
        Ok(self.chunks.len() < trusted)
    }

    async fn distrust_failed(&mut self, io: &mut Io<'_>, chunk: Numbered, failure: Failure) -> Result<(), Error> {
        match failure {
            Failure::Missing => self.damaged += 1,
            Failure::Unreadable(_) | Failure::Protected(_) => self.unreadable += 1,
            Failure::Failed(_) | Failure::Refused(_) => {
                // An outage of the whole store ends the run, which would otherwise go on to copy everything again.
                catalog::markers(io).await?;
                self.unreadable += 1;
            }
        }
        self.chunks.remove(&chunk);
        Ok(())
    }

    pub(super) fn add_chunk(&mut self, chunk: Numbered, size: u64) {
        self.chunks.insert(chunk, size);
    }

    /// Returns the size of a chunk, if it is trusted.
    pub(super) fn size_of(&self, chunk: Numbered) -> Option<u64> {
        self.chunks.get(&chunk).copied()
    }

    pub(super) fn add_file(&mut self, file: File) {
        self.files.entry(place(&file)).or_default().push(file);
    }

    /// Returns the stored files that may have the same bytes as `file`, or its start.
    pub(super) fn candidates(&self, file: &File) -> impl Iterator<Item = &File> + use<'_> {
        self.files.get(&place(file)).into_iter().flatten()
    }

    /// Forgets the candidates of a file, after one has turned out not to be its start.
    pub(super) fn forget_candidates(&mut self, file: &File) {
        self.files.remove(&place(file));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::BackupId;

    #[test]
    fn each_chunk_has_its_turn_while_the_store_grows() {
        for number in 0..100 {
            let chunk = Numbered(BackupId(u64::from(number % 7)), number);
            let turns = |total: fn(u64) -> u64| {
                (5..37).filter(|&sequence| Turn { sequence, bytes: 10 }.includes(chunk, total(sequence))).count()
            };
            assert_eq!(turns(|_| 10), 32, "a small store is reread in full");
            assert_eq!(turns(|_| 1 << 40), 1);
            assert!(turns(|sequence| sequence * 11) >= 1);
        }
    }
}
