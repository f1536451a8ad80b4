//! Remembers the remote segments in which a read has met a missing or damaged object. No other copy of their records
//! exists, so they are reported until the object can be read again, or the records are deleted or given up.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Cx;
use super::client::{Client, Key, Owner};
use crate::id::{Offset, RaftGroupId};
use crate::object_store::StoreCommand;
use crate::object_store::names::{Folder, Object};
use crate::replica::{Bucket, Replicas};
use crate::time::Instant;

/// The failures in a row that show that the damage is not in the responses alone.
const FAILURES_MIN: u32 = 3;
/// The most segments that are remembered. One is enough for the report.
const SEGMENTS_MAX: usize = 64;
/// The review intervals between two checks, unless the last one has succeeded.
const CHECK_EVERY: u64 = 5;

/// The part of a segment that could not be read.
#[derive(Debug)]
struct Suspect {
    key: Key,
    name: String,
    failures: u32,
    checked_at: Instant,
}

#[derive(Default, Debug)]
pub(super) struct Unreadable {
    suspects: BTreeMap<(RaftGroupId, Folder), Suspect>,
    next_check: Instant,
    is_checking: bool,
}

/// Returns the offsets that a replica reads from the segment in `folder`, if there are any.
fn offsets(replicas: &Replicas, group: RaftGroupId, folder: Folder) -> Option<Range<Offset>> {
    let log = &replicas.get(group)?.machine.log;
    let segment = log.remote.below(folder.offset).next_back().filter(|it| it.folder() == folder && !it.is_lost())?;
    let start = segment.base.max(log.log_start());
    log.is_remote(start).then_some(start..segment.end)
}

impl Unreadable {
    /// Records that a read of a partition has found the object `name` missing or damaged.
    pub(super) fn suspect(&mut self, group: RaftGroupId, key: Key, name: &str) {
        let object = name.rmatch_indices('/').nth(1).and_then(|(at, _)| Object::parse(&name[at + 1..]));
        if let Some(Object { folder, .. }) = object
            && self.suspects.len() < SEGMENTS_MAX
        {
            let suspect = || Suspect { key, name: name.to_owned(), failures: 0, checked_at: Instant::default() };
            self.suspects.entry((group, folder)).or_insert_with(suspect);
        }
    }

    /// Records whether the store has responded to a download with the right bytes.
    pub(super) fn record(&mut self, key: Key, is_whole: bool) {
        self.suspects.retain(|_, suspect| {
            if suspect.key != key {
                return true;
            }
            suspect.failures = suspect.failures.saturating_add(1);
            !is_whole
        });
    }

    /// Ends the check that [`Self::review`] has begun.
    pub(super) fn checked(&mut self, is_whole: bool, cx: &Cx<'_>) {
        self.is_checking = false;
        // An operator who has put one object back has probably put all of them back.
        self.next_check = if is_whole { cx.now } else { cx.now + cx.settings().reviews(CHECK_EVERY) };
    }

    /// Forgets the segments that are no longer needed, and reads the others again in turn.
    pub(super) fn review(&mut self, throttle: &mut Bucket, client: &mut Client, cx: &mut Cx<'_>) {
        self.suspects.retain(|(group, folder), _| offsets(cx.replicas, *group, *folder).is_some());
        if self.is_checking || cx.now < self.next_check || !throttle.is_open() {
            return;
        }
        let Some(suspect) = self.suspects.values_mut().min_by_key(|suspect| suspect.checked_at) else { return };
        suspect.checked_at = cx.now;
        self.is_checking = true;
        throttle.charge(u32::try_from(suspect.key.len).unwrap_or(u32::MAX));
        let command = StoreCommand::Get { name: suspect.name.clone(), range: Some(suspect.key.range()) };
        client.begin(Owner::Check(suspect.key), command, cx);
    }

    fn confirmed(&self) -> impl Iterator<Item = (RaftGroupId, Folder)> {
        self.suspects.iter().filter(|(_, suspect)| suspect.failures >= FAILURES_MIN).map(|(segment, _)| *segment)
    }

    pub(super) fn has_any(&self) -> bool {
        self.confirmed().next().is_some()
    }

    /// Names the first segment that cannot be read, and the ways out.
    pub(super) fn describe(&self, replicas: &Replicas, name_of: impl Fn(RaftGroupId) -> String) -> Option<String> {
        let mut all = self.confirmed().filter_map(|(group, folder)| Some((group, offsets(replicas, group, folder)?)));
        let (group, Range { start, end }) = all.next()?;
        let others = if all.next().is_some() { " and others" } else { "" };
        Some(format!(
            "an object with offsets {start} to {} of {}{others} is missing or damaged. List all such objects with \
             `tidelog topic restore --verify`, and put them back. To give their records up, delete the damaged objects \
             and run `tidelog cluster take-over-store --accept-data-loss`",
            end.0 - 1,
            name_of(group),
        ))
    }
}
