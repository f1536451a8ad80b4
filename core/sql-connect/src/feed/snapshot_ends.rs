//! Learns from the queries that write an input that its snapshot has ended, because its last rows may have no results.
//!
//! While the target waits for such an end, a [`Pass`] runs every few seconds. Its result applies only to an input
//! without a record between the start of the pass and the high watermarks after it, because such a record may begin
//! another snapshot.

use std::collections::BTreeMap;

use tidelog_client::link::Link;
use tidelog_client::{CallId, IsolationLevel, OffsetSpec};
use tidelog_protocol::time::Instant;
use tidelog_sql::engine::Phase;

use super::CONFIRM_INTERVAL;
use super::api::Target;
use super::cursor::Cursor;
use super::lookups::Lookups;
use super::watch::Watch;
use super::writers::{Pass, Writer};
use crate::round::CallResult;

#[derive(Debug)]
pub(super) struct SnapshotEnds {
    writers: Vec<Writer>,
    pass: Option<Pass>,
    /// When the next pass begins. It is `None` while the target does not wait.
    next_at: Option<Instant>,
    /// The position of each cursor when the last pass began.
    positions: Vec<i64>,
    ends: Lookups,
    /// The phases of the last pass by topic, and the round of lookups that they wait for.
    found: Option<(u64, BTreeMap<String, Option<Phase>>)>,
}

impl SnapshotEnds {
    pub(super) fn new(writers: Vec<Writer>) -> Self {
        let mut ends = Lookups::new(OffsetSpec::Latest);
        ends.level = IsolationLevel::ReadUncommitted;
        Self { writers, pass: None, next_at: None, positions: Vec::new(), ends, found: None }
    }

    pub(super) fn set_writers(&mut self, writers: &[Writer]) {
        if self.writers != writers {
            *self = Self::new(writers.to_vec());
        }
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
        if let Some((round, phases)) = self.found.take_if(|(round, _)| self.ends.is_complete(*round)) {
            self.report(round, &phases, cursors, target);
        }
        self.next_at = target.awaits_snapshot().then(|| self.next_at.unwrap_or(now + CONFIRM_INTERVAL));
        if self.pass.is_none() && self.found.is_none() && self.next_at.is_some_and(|at| at <= now) {
            self.positions = cursors.iter().map(|cursor| cursor.next).collect();
            self.pass = Some(Pass::new(now));
            self.next_at = Some(now + CONFIRM_INTERVAL);
        }
        if let Some(pass) = self.pass.take_if(|pass| pass.drive(now, &self.writers, link)) {
            for cursor in cursors {
                self.ends.add(cursor.key.clone());
            }
            self.found = Some((self.ends.request(), pass.phases));
        }
        self.ends.drive(now, watch, link);
    }

    fn report(
        &self,
        round: u64,
        phases: &BTreeMap<String, Option<Phase>>,
        cursors: &[Cursor],
        target: &mut dyn Target,
    ) {
        // A partition has been added meanwhile.
        if cursors.len() != self.positions.len() {
            return;
        }
        let mut positions = self.positions.iter();
        for input in cursors.chunk_by(|a, b| a.input == b.input) {
            let mut is_read = true;
            for (cursor, position) in input.iter().zip(&mut positions) {
                is_read &= self.ends.since(&cursor.key, round).is_some_and(|end| end.offset <= *position);
            }
            if let Some(Some(phase @ (Phase::TableRead | Phase::Over))) = phases.get(&input[0].key.0)
                && is_read
            {
                target.end_snapshot(input[0].input, *phase);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let own = match (&self.pass, &self.found) {
            (Some(pass), _) => pass.deadline(),
            (None, Some(_)) => None,
            (None, None) => self.next_at,
        };
        own.into_iter().chain(self.ends.deadline()).min()
    }
}
