//! Checks that the store still has the objects of some segments, before their local copies are dropped.
//!
//! It lists each segment's objects, and reads its summary. A folder whose mount has gone accepts uploads too, so that proves nothing
//! unless the marker was there both before and after.

use std::collections::{BTreeMap, VecDeque};

use super::step::{Done, Failure, Step};
use crate::id::Offset;
use crate::log::{RemoteSegment, TierChange};
use crate::remote::summary::Summary;
use crate::store::{StoreCommand, StoreError, StoreOutput};

#[derive(Debug)]
pub(super) struct Verification {
    /// The segments that are not verified yet.
    segments: VecDeque<RemoteSegment>,
    /// The offset up to which the store has the records.
    verified_to: Offset,
    marker: String,
    /// Whether the first read of the marker has succeeded.
    has_read_marker: bool,
    /// The sizes of the objects in the first segment's folder.
    listed: BTreeMap<String, u64>,
    has_listed: bool,
    page: Option<String>,
    is_in_flight: bool,
}

impl Verification {
    pub(super) fn new(from: Offset, segments: VecDeque<RemoteSegment>, marker: String) -> Self {
        Self {
            segments,
            verified_to: from,
            marker,
            has_read_marker: false,
            listed: BTreeMap::new(),
            has_listed: false,
            page: None,
            is_in_flight: false,
        }
    }

    pub(super) fn next(&mut self, prefix: &str) -> Option<Step> {
        if std::mem::replace(&mut self.is_in_flight, true) {
            return None;
        }
        let read_marker = || StoreCommand::Get { name: self.marker.clone(), range: None };
        Some(Step::Store(match (self.segments.front(), self.has_listed) {
            (None, _) => read_marker(),
            _ if !self.has_read_marker => read_marker(),
            (Some(first), true) => {
                StoreCommand::Get { name: first.summary().under(prefix), range: Some(0..first.summary_bytes) }
            }
            (Some(first), false) => {
                StoreCommand::List { prefix: format!("{prefix}{}", first.folder()), page: self.page.clone() }
            }
        }))
    }

    pub(super) fn resume(&mut self, done: Done, prefix: &str) -> Result<Step, Failure> {
        self.is_in_flight = false;
        let Done::Store(result) = done else { unreachable!("a verification uses only the store") };
        if !self.has_read_marker {
            self.has_read_marker = result.is_ok();
            return result.map(|_| Step::Continue).map_err(Failure::Store);
        }
        let Some(first) = self.segments.front() else {
            return result.map(|_| Step::Propose(TierChange::LocalStart(self.verified_to))).map_err(Failure::Void);
        };
        let upload_again = |object: String| Ok(Step::UploadAgain { from: self.verified_to, object });
        let summary = first.summary().under(prefix);
        match (result, self.has_listed) {
            (Ok(StoreOutput::Listed { objects, next }), false) => {
                self.listed.extend(objects);
                self.has_listed = next.is_none();
                self.page = next;
                // Reading a summary that is too short would fail like an outage.
                if self.has_listed && self.listed.get(&summary) != Some(&first.summary_bytes) {
                    return upload_again(summary);
                }
            }
            (Ok(StoreOutput::Read(bytes)), true) => {
                let Ok(summary) = Summary::decode(bytes, first.summary_hash) else { return upload_again(summary) };
                let mut chunks = summary.chunks(first.folder()).map(|(chunk, len)| (chunk.under(prefix), len));
                if let Some((name, _)) = chunks.find(|(name, len)| self.listed.get(name) != Some(len)) {
                    return upload_again(name);
                }
                self.verified_to = first.end;
                self.segments.pop_front();
                self.listed.clear();
                self.has_listed = false;
            }
            (Err(StoreError::Missing), true) => return upload_again(summary),
            (result, _) => {
                // The store may have rejected the token.
                self.page = None;
                return Err(Failure::of(result));
            }
        }
        Ok(Step::Continue)
    }
}
