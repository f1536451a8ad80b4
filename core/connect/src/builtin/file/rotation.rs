//! Decides which rotated files still have unread lines, and in which order to read them.
//!
//! Names and inode numbers are reused, so they do not identify a file. A rotated file is unread if it was modified no
//! earlier than the file that was read last, unless it is known to be finished. In doubt a file is read again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::collections::{CollectTree, SharedSort};
use serde_json::Value as Json;
use tidelog_spi::contract::{FromConnector, SourceOffset};

use super::cursor::Cursor;
use super::{File, FileInfo, FileResult, names};

/// The number of finished files that are watched for further lines.
const WATCHED_MAX: usize = 16;
/// Bounds the size of a source offset. A finished file beyond the limit is read again after a restart.
const STORED_STAMPS_MAX: usize = 64;
/// Orders files of the same age when nothing else does: smaller numbers count down to the newest file, as logrotate's
/// do, and larger ones are dates.
const DEFAULT_NUMBER: u128 = 1_000;

/// A file in the directory of the configured one.
#[derive(Clone, Debug)]
pub(super) struct Sibling {
    pub(super) name: String,
    pub(super) info: FileInfo,
    /// Whether the name is that of a rotated file.
    is_rotated: bool,
    /// Whether the name is that of a manual copy. It is read only to finish a file that was truncated.
    is_backup: bool,
}

impl Sibling {
    /// Like [`Cursor::resume`]. A file that cannot be read does not match.
    fn resume(&self, file: &mut dyn File, cursor: &Cursor) -> Option<Cursor> {
        let id = self.info.id;
        let mut read = |at, max_bytes| file.read_sibling(id, at, max_bytes).map(Option::unwrap_or_default);
        cursor.resume(Some(id), &mut read).ok().flatten()
    }
}

/// A rotated file that is being read.
#[derive(Debug)]
pub(super) struct RotatedFile {
    pub(super) sibling: Sibling,
    pub(super) cursor: Cursor,
    /// Whether the file was finished before. Its new lines do not move the source offset back to it.
    pub(super) is_revisited: bool,
}

/// What a source knows about the rotated files.
#[derive(Default, Debug)]
pub(super) struct Rotation {
    /// The modification time of the file that was read last. `None` until it is known.
    since: Option<u64>,
    /// The [`stamp`] and modification time of each file that is finished, or is older than the connector.
    finished: BTreeMap<u32, u64>,
    /// The ends of the last finished files, newest first.
    watched: VecDeque<Cursor>,
    /// The patterns of the names under which the source has found its own file.
    patterns: BTreeSet<Vec<u8>>,
}

/// Returns a checksum that changes when a file is written to or replaced, but not when it is renamed.
fn stamp(info: FileInfo) -> u32 {
    crc32c::crc32c([info.id, info.length, info.modified].map(u64::to_be_bytes).as_flattened())
}

impl Rotation {
    pub(super) fn from_offset(offset: &SourceOffset) -> Self {
        let stamps = offset.get("finished").and_then(Json::as_str).unwrap_or_default().split(',');
        let finished = stamps.filter_map(|stamp| Some((u32::from_str_radix(stamp, 16).ok()?, u64::MAX))).collect_map();
        Self { since: offset.get("modified").and_then(Json::as_u64), finished, ..Self::default() }
    }

    pub(super) fn add_to_offset(&self, offset: &mut SourceOffset) {
        let Some(since) = self.since.filter(|since| *since > 0) else { return };
        offset.insert("modified".to_owned(), since.into());
        let recent = self.finished.iter().filter(|(_, modified)| **modified >= since).take(STORED_STAMPS_MAX);
        let stamps: Vec<String> = recent.map(|(stamp, _)| format!("{stamp:x}")).collect();
        if !stamps.is_empty() {
            offset.insert("finished".to_owned(), stamps.join(",").into());
        }
    }

    /// Records that all files modified before `modified` have been read.
    pub(super) fn advance_to(&mut self, modified: u64) {
        self.since = Some(modified);
    }

    /// Records that a file has been read to its end. `info` must be from before the last read.
    pub(super) fn finish(&mut self, info: FileInfo, cursor: Cursor) {
        self.finished.insert(stamp(info), info.modified);
        self.watched.retain(|other| other.id != cursor.id);
        self.watched.push_front(cursor);
        self.watched.truncate(WATCHED_MAX);
    }

    /// If the source has no history, makes it ignore the files that were rotated before now.
    pub(super) fn ignore_earlier(&mut self, siblings: &[Sibling]) {
        if self.since.is_none() {
            let rotated = siblings.iter().filter(|sibling| sibling.is_rotated).map(|sibling| sibling.info);
            self.finished.extend(rotated.map(|info| (stamp(info), info.modified)));
            self.since = Some(self.finished.values().copied().max().unwrap_or_default());
        }
    }

    /// Lists the files in the directory, oldest first, except for the one with the inode number `open`.
    pub(super) fn scan(&mut self, file: &mut dyn File, open: Option<u64>) -> FileResult<Vec<Sibling>> {
        let (live, listed) = file.siblings()?;
        let existing = listed.iter().map(|(_, info)| (stamp(*info), info.modified));
        self.finished = existing.filter(|(stamp, _)| self.finished.contains_key(stamp)).collect_map();
        let last = self.watched.front().and_then(|cursor| cursor.id);
        let last = listed.iter().find(|(_, info)| Some(info.id) == last && self.finished.contains_key(&stamp(*info)));
        self.patterns.extend(last.map(|(name, _)| names::pattern(name)));

        let all = listed.iter().map(|(name, _)| name.as_str()).collect_set();
        let complete = listed.iter().filter(|(name, _)| !names::is_compressed_copy(name, |name| all.contains(name)));
        let siblings = complete.filter(|(_, info)| Some(info.id) != open).map(|(name, info)| {
            let is_rotated = names::is_rotated(&live, name) || self.patterns.contains(&names::pattern(name));
            Sibling { name: name.clone(), info: *info, is_rotated, is_backup: names::is_backup(&live, name) }
        });
        let mut siblings: Vec<Sibling> = siblings.collect();
        // File times are coarser than a rotation can be. The successor of a file has the nearest number.
        let previous = last.map_or(DEFAULT_NUMBER, |(name, _)| names::number(&live, name));
        siblings.shared_sort_by_cached_key(|it| (it.info.modified, names::number(&live, &it.name).abs_diff(previous)));
        Ok(siblings)
    }

    fn is_unread(&self, sibling: &Sibling) -> bool {
        let is_recent = self.since.is_some_and(|since| sibling.info.modified >= since);
        sibling.is_rotated && is_recent && sibling.info.length > 0 && !self.finished.contains_key(&stamp(sibling.info))
    }

    /// Returns whether a file has been rotated that the source has not started to read.
    pub(super) fn has_unread(&self, siblings: &[Sibling]) -> bool {
        siblings.iter().any(|sibling| self.is_unread(sibling))
    }

    /// Returns whether the file with the inode number `id` is an unread rotated file, but not the oldest one.
    pub(super) fn follows_unread(&self, siblings: &[Sibling], id: Option<u64>) -> bool {
        siblings.iter().filter(|sibling| self.is_unread(sibling)).skip(1).any(|sibling| Some(sibling.info.id) == id)
    }

    /// Returns the files that may be a copy of the one that was read last, most likely first.
    fn possible_copies<'a>(&self, siblings: &'a [Sibling]) -> Vec<&'a Sibling> {
        let (mut unread, others): (Vec<_>, Vec<_>) = siblings.iter().partition(|sibling| self.is_unread(sibling));
        // The original can be written to after it was copied, which makes the copy look old.
        // Other names do not count, because a sink that copies the file has the same content too.
        let newest_first = others.into_iter().rev();
        unread.extend(newest_first.filter(|it| it.is_rotated || it.is_backup).take(WATCHED_MAX));
        unread
    }

    /// Finds the file of `cursor` under another name. A copy of it counts only if `accepts_copy` is set.
    pub(super) fn find(
        &mut self,
        file: &mut dyn File,
        siblings: &[Sibling],
        cursor: &Cursor,
        accepts_copy: bool,
    ) -> Option<RotatedFile> {
        let candidates = match accepts_copy {
            true if cursor.has_checksum() => self.possible_copies(siblings),
            _ => siblings.iter().filter(|sibling| Some(sibling.info.id) == cursor.id).collect(),
        };
        let (sibling, cursor) = candidates.into_iter().find_map(|it| Some((it.clone(), it.resume(file, cursor)?)))?;
        self.since.get_or_insert(sibling.info.modified);
        Some(RotatedFile { sibling, cursor, is_revisited: false })
    }

    /// Finds a copy of the file of `cursor` that was made before the last lines were read, and marks it as finished.
    pub(super) fn finish_shorter_copy(&mut self, file: &mut dyn File, siblings: &[Sibling], cursor: &Cursor) -> bool {
        let Some(Sibling { info, .. }) = self.possible_copies(siblings).into_iter().next() else { return false };
        let mut read = |at, max_bytes| file.read_sibling(info.id, at, max_bytes).map(Option::unwrap_or_default);
        let is_copy = cursor.has_same_head(&mut read).unwrap_or(false)
            && read(cursor.position.saturating_sub(1), 1).is_ok_and(|last| last.is_empty());
        self.finished.extend(is_copy.then_some((stamp(*info), info.modified)));
        is_copy
    }

    /// Returns a finished file that has grown, or that has been compressed and may have grown before.
    pub(super) fn next_revisited(&self, file: &mut dyn File, siblings: &[Sibling]) -> Option<RotatedFile> {
        let exists = |cursor: &Cursor| siblings.iter().any(|sibling| Some(sibling.info.id) == cursor.id);
        siblings.iter().filter(|sibling| !self.finished.contains_key(&stamp(sibling.info))).find_map(|sibling| {
            let is_new_archive = names::is_compressed(&sibling.name) && self.is_unread(sibling);
            let watched = self.watched.iter().filter(|cursor| !cursor.is_unread());
            let mut related = watched.filter(|it| it.id == Some(sibling.info.id) || (is_new_archive && !exists(it)));
            let cursor = related.find_map(|cursor| sibling.resume(file, cursor))?;
            Some(RotatedFile { sibling: sibling.clone(), cursor, is_revisited: true })
        })
    }

    /// Returns the rotated file to read next, and warns about those that cannot be read.
    pub(super) fn next(
        &mut self,
        file: &mut dyn File,
        siblings: &[Sibling],
        out: &mut Vec<FromConnector>,
    ) -> Option<RotatedFile> {
        if let Some(revisited) = self.next_revisited(file, siblings) {
            return Some(revisited);
        }
        loop {
            let sibling = siblings.iter().find(|sibling| self.is_unread(sibling))?.clone();
            if names::is_readable(&sibling.name) {
                out.push(FromConnector::Note(format!("reading the rotated file {}", sibling.name)));
                self.advance_to(sibling.info.modified);
                return Some(RotatedFile { cursor: Cursor::new(Some(sibling.info.id)), sibling, is_revisited: false });
            }
            out.push(FromConnector::Warning(format!(
                "cannot decompress the rotated file {}, so its unread lines are skipped: compress with gzip, or delay \
                 the compression",
                sibling.name
            )));
            self.finished.insert(stamp(sibling.info), sibling.info.modified);
        }
    }
}
