//! Checks that the store still has the objects of some segments, before their local copies are dropped.
//!
//! It reads each summary, and lists the chunks. A folder whose mount has gone accepts uploads too, so that proves nothing
//! unless the marker was there both before and after.

use std::collections::{BTreeMap, VecDeque};

use super::step::{Done, Failure, Step};
use crate::collections::CollectTree;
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
    /// The chunks of the first segment that were not listed yet, with their sizes. `None` until its summary is read.
    unseen: Option<BTreeMap<String, u64>>,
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
            unseen: None,
            page: None,
            is_in_flight: false,
        }
    }

    pub(super) fn next(&mut self, prefix: &str) -> Option<Step> {
        if std::mem::replace(&mut self.is_in_flight, true) {
            return None;
        }
        let read_marker = || StoreCommand::Get { name: self.marker.clone(), range: None };
        Some(Step::Store(match (self.segments.front(), &self.unseen) {
            (None, _) => read_marker(),
            _ if !self.has_read_marker => read_marker(),
            (Some(first), None) => {
                StoreCommand::Get { name: first.summary().under(prefix), range: Some(0..first.summary_bytes) }
            }
            (Some(first), Some(_)) => {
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
        match (result, &mut self.unseen) {
            (Ok(StoreOutput::Read(bytes)), None) => {
                let Ok(summary) = Summary::decode(bytes, first.summary_hash) else {
                    return upload_again(first.summary().under(prefix));
                };
                let chunks = summary.chunks(first.folder()).map(|(chunk, len)| (chunk.under(prefix), len));
                self.unseen = Some(chunks.collect_map());
            }
            (Err(StoreError::Missing), None) => return upload_again(first.summary().under(prefix)),
            (Ok(StoreOutput::Listed { objects, next }), Some(unseen)) => {
                for (name, len) in objects {
                    if unseen.get(&name) == Some(&len) {
                        unseen.remove(&name);
                    }
                }
                self.page = next;
                match unseen.keys().next() {
                    Some(_) if self.page.is_some() => {}
                    Some(name) => return upload_again(name.clone()),
                    None => {
                        self.verified_to = first.end;
                        self.segments.pop_front();
                        self.unseen = None;
                        self.page = None;
                    }
                }
            }
            (result, _) => {
                // The store may have rejected the token.
                self.page = None;
                return Err(Failure::of(result));
            }
        }
        Ok(Step::Continue)
    }
}
