//! Follows the queries that write the streams of a query whose results depend on time.
//!
//! Such a stream is not idle while its writer is behind, and its time advances even if the writer has no results. So a
//! [`Pass`] runs every few seconds, beside the reads. The times that it finds apply from the high watermarks after it,
//! because an open transaction may still hide records that were committed before.

use std::collections::BTreeMap;

use tidelog_client::link::Link;
use tidelog_client::{CallId, IsolationLevel, OffsetSpec};
use tidelog_protocol::time::Instant;
use tidelog_sql::engine::{Fetch, Times};

use super::CONFIRM_INTERVAL;
use super::api::Target;
use super::cursor::{CONFIRMATION_AGE_MAX, Cursor};
use super::lookups::Lookups;
use super::watch::Watch;
use super::writers::{Pass, Writer};
use crate::round::CallResult;

#[derive(Debug)]
pub(super) struct Upstream {
    writers: Vec<Writer>,
    pass: Option<Pass>,
    /// When the last complete pass began, and when the next one does.
    passed_at: Option<Instant>,
    next_at: Instant,
    ends: Lookups,
    /// The times of the last pass by topic, and the round of lookups that they wait for.
    found: Option<(u64, BTreeMap<String, Option<Times>>)>,
}

impl Upstream {
    pub(super) fn new(writers: Vec<Writer>) -> Self {
        let mut ends = Lookups::new(OffsetSpec::Latest);
        ends.level = IsolationLevel::ReadUncommitted;
        Self { writers, pass: None, passed_at: None, next_at: Instant(0), ends, found: None }
    }

    pub(super) fn set_writers(&mut self, writers: &[Writer]) {
        if self.writers != writers {
            *self = Self::new(writers.to_vec());
        }
    }

    /// Returns the outcome of a fetch, and the time at which it holds. A stream that queries write is at its end only as of
    /// a pass after its last record, so its idle time advances only while they keep up.
    pub(super) fn confirm(&self, now: Instant, cursor: &mut Cursor, fetch: Fetch) -> (Fetch, Instant) {
        if self.writers.iter().all(|writer| writer.output != cursor.key.0) {
            return (fetch, now);
        }
        cursor.reported.take_if(|(offset, _)| *offset != cursor.next);
        let (_, since) = *cursor.reported.get_or_insert((cursor.next, now));
        let is_confirmed = self.passed_at.is_some_and(|at| since <= at && now < at + CONFIRMATION_AGE_MAX);
        let fetch = if fetch == Fetch::AtEnd && !is_confirmed { Fetch::AtOpenTransaction } else { fetch };
        (fetch, self.passed_at.unwrap_or(now))
    }

    pub(super) fn on_completed(&mut self, now: Instant, call: CallId, result: &CallResult, watch: &mut Watch) {
        if self.ends.owns(call) {
            self.ends.on_completed(now, call, result.clone(), watch);
        } else if let Some(pass) = self.pass.as_mut().filter(|pass| pass.owns(call)) {
            pass.on_completed(call, result.clone());
        }
    }

    pub(super) fn drive(
        &mut self,
        now: Instant,
        cursors: &[Cursor],
        (watch, link): (&mut Watch, &mut Link),
        target: &mut dyn Target,
    ) {
        if self.writers.is_empty() {
            return;
        }
        if let Some((round, times)) = self.found.take_if(|(round, _)| self.ends.is_complete(*round)) {
            for cursor in cursors {
                if let (Some(Some(times)), Some(end)) = (times.get(&cursor.key.0), self.ends.since(&cursor.key, round))
                {
                    target.publish(cursor.input, cursor.partition(), end.offset, *times);
                }
            }
        }
        if self.pass.is_none() && self.next_at <= now {
            self.pass = Some(Pass::new(now));
        }
        if let Some(pass) = self.pass.take_if(|pass| pass.drive(now, &self.writers, link)) {
            self.passed_at = Some(pass.began_at);
            self.next_at = pass.began_at + CONFIRM_INTERVAL;
            let published = cursors.iter().filter(|it| pass.times.get(&it.key.0).is_some_and(Option::is_some));
            published.for_each(|cursor| self.ends.add(cursor.key.clone()));
            self.found = Some((self.ends.request(), pass.times));
        }
        self.ends.drive(now, watch, link);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.writers.is_empty() {
            return None;
        }
        self.pass.as_ref().map_or(Some(self.next_at), Pass::deadline).into_iter().chain(self.ends.deadline()).min()
    }
}
