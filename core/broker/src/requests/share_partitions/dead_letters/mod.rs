//! Writes the dead letters of the archiving records in the partitions that this broker leads (KIP-1191).
//!
//! A letter is written only for a record that is archiving in the applied state, and the record is archived only after
//! the letter is committed. Whichever broker leads in between starts again from that state. A letter can therefore be
//! written twice, but is neither lost nor written without cause.
//!
//! Each group has one `attempt` per partition at a time, for one `batch`. A failed attempt is repeated without limit.

mod attempt;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::leaders::Leaders;
use super::metrics::SharePartitionMetrics;
use super::request::PendingRequests;
use super::writer::Writer;
use crate::backoff::Backoff;
use crate::event::Event;
use crate::id::{Offset, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::mutants::Mutant;
use crate::partition::share::{OffsetRange, OperationKind};
use crate::peer_protocol::CallId;
use crate::requests::pending::Wait;
use crate::requests::{Cx, Outcome, Waiter};
use crate::time::{Duration, Instant};
use crate::work_limits::WorkLimit;
use attempt::{Attempt, Letters, Obstacle, Progress, Sent};

/// The maximum number of attempts that read or build at the same time.
const PREPARING_MAX: usize = 4;
/// The delay before the next attempt doubles from one tick to this many.
const BACKOFF_TICKS_MAX: u64 = 32;
/// The wait for a response starts at two election timeouts, and doubles with this many failures in a row.
const TIMEOUT_DOUBLINGS: u32 = 3;
/// An obstacle that usually passes by itself is reported after this many failures in a row.
const QUIET_FAILURES: u32 = 8;

/// A partition, and a share group that reads it.
type Id = (RaftGroupId, Arc<str>);

/// The work for one group in one partition, from its first archiving record until it has none.
#[derive(Debug, Default)]
struct Backlog {
    /// The number of attempts that have failed in a row.
    failures: u32,
    reported: Option<Obstacle>,
    /// Limits the next batch after one was refused for its size, which recompression can increase.
    bytes_max: Option<usize>,
    /// When the next attempt starts, after a failure.
    retry_at: Option<Instant>,
}

/// Every backlog is in one of `ready`, `preparing` and `sent`, or waits for its retry.
#[derive(Debug, Default)]
pub(super) struct DeadLetters {
    backlogs: BTreeMap<Id, Backlog>,
    ready: VecDeque<Id>,
    preparing: Vec<(Id, Attempt)>,
    /// Each with the time at which its attempt fails.
    sent: BTreeMap<CallId, (Id, Sent, Instant)>,
    sent_bytes: usize,
}

impl DeadLetters {
    /// Looks for archiving records after a partition's share state or its leader has changed.
    pub(super) fn notice(&mut self, cx: &Cx<'_>, partition: RaftGroupId) {
        let groups = cx.view.shares(partition).into_iter().flat_map(|shares| shares.groups());
        for (group, _) in groups.filter(|(_, records)| records.archiving() > 0) {
            let id = (partition, Arc::clone(group));
            if !self.backlogs.contains_key(&id) {
                self.backlogs.insert(id.clone(), Backlog::default());
                self.ready.push_back(id);
            }
        }
    }

    /// Gives the next backlog its turn. Returns false if none can have one now.
    pub(super) fn start_next(
        &mut self,
        cx: &mut Cx<'_>,
        (leaders, requests): (&mut Leaders, &mut PendingRequests),
        metrics: &mut SharePartitionMetrics,
    ) -> bool {
        if self.preparing.len() >= PREPARING_MAX
            || cx.config.settings.limits.is_reached(WorkLimit::DeadLetterSentBytes, self.sent_bytes)
        {
            return false;
        }
        let Some(id) = self.ready.pop_front() else { return false };
        let (partition, group) = (id.0, &id.1);
        let writer = leaders.current(cx, partition, requests).ok().map(|leader| &mut leader.writer);
        // A leader may serve again without an election, after which nothing else would notice its records.
        if writer.is_none() && cx.view.partition(partition).is_ok_and(|view| view.leading) {
            self.fail(cx, &id, Obstacle::Loading, metrics);
            return true;
        }
        let letters = writer.as_ref().and_then(|writer| unwritten(cx, writer, group)).unwrap_or_default();
        let (Some(writer), false) = (writer, letters.is_empty()) else {
            self.backlogs.remove(&id);
            return true;
        };
        if writer.dead_letters(cx, group).is_none() {
            let reason = "the group no longer has a dead letter topic";
            report_dropped(cx, (partition, group), (count(&letters), reason), metrics);
            writer.free(cx, group, OperationKind::Archive { letters });
            self.ready.push_back(id);
            return true;
        }
        match Attempt::start(cx, (partition, group), letters, self.backlogs[&id].bytes_max.unwrap_or(usize::MAX)) {
            Ok(attempt) => self.preparing.push((id, attempt)),
            Err(obstacle) => self.fail(cx, &id, obstacle, metrics),
        }
        true
    }

    pub(super) fn resume(
        &mut self,
        cx: &mut Cx<'_>,
        waiter: Waiter,
        outcome: Outcome,
        metrics: &mut SharePartitionMetrics,
    ) {
        let Some(position) = self.preparing.iter().position(|(_, attempt)| attempt.waiter == waiter) else { return };
        let (id, attempt) = self.preparing.swap_remove(position);
        match attempt.resume(cx, outcome) {
            Ok(Progress::Waiting(attempt)) => self.preparing.push((id, attempt)),
            Ok(Progress::Sent(sent)) => {
                let doublings = 1 + self.backlogs[&id].failures.min(TIMEOUT_DOUBLINGS);
                let deadline = cx.now.mono + Duration(cx.config.settings.election_timeout_max().0 << doublings);
                self.sent_bytes += sent.bytes;
                self.sent.insert(sent.call, (id, sent, deadline));
            }
            Err(obstacle) => self.fail(cx, &id, obstacle, metrics),
        }
    }

    /// Archives the records of a batch that is committed, or else schedules the next attempt.
    pub(super) fn written(
        &mut self,
        cx: &mut Cx<'_>,
        (call, result): (CallId, Result<(), ErrorCode>),
        leaders: &mut Leaders,
        metrics: &mut SharePartitionMetrics,
    ) {
        let Some((id, Sent { bytes, letters, incomplete, .. }, _)) = self.sent.remove(&call) else { return };
        self.sent_bytes -= bytes;
        let backlog = self.backlogs.get_mut(&id).expect("a batch belongs to a backlog");
        let was_limited = backlog.bytes_max.take().is_some();
        if let Err(error) = result
            && !cx.planted(Mutant::DeadLetterUnconfirmed)
        {
            // Only every other attempt is smaller, so that no copy is left out once the topic's limit has been raised.
            if error == ErrorCode::MessageTooLarge && !was_limited {
                backlog.bytes_max = Some(bytes / 4 * 3);
            }
            return self.fail(cx, &id, Obstacle::Write(error), metrics);
        }
        *backlog = Backlog::default();
        metrics.dead_letters_written += count(&letters) - incomplete.len() as u64;
        metrics.dead_letters_incomplete += incomplete.len() as u64;
        if let Some(first) = incomplete.first() {
            let message = format!(
                "wrote {} dead letters without their records, from offset {first} on, because those were deleted or \
                 too large for the dead letter topic",
                incomplete.len()
            );
            warn(cx, (id.0, &id.1), message);
        }
        // If this broker no longer leads, its successor writes the letters again.
        if let Some(leader) = leaders.existing(id.0) {
            leader.writer.free(cx, &id.1, OperationKind::Archive { letters });
        }
        self.ready.push_back(id);
    }

    fn fail(&mut self, cx: &mut Cx<'_>, id: &Id, obstacle: Obstacle, metrics: &mut SharePartitionMetrics) {
        let backlog = self.backlogs.get_mut(id).expect("an attempt belongs to a backlog");
        let tick = cx.config.settings.tick;
        let backoff = Backoff::new(tick, Duration(BACKOFF_TICKS_MAX * tick.0));
        backlog.failures = backlog.failures.saturating_add(1);
        backlog.retry_at = Some(cx.now.mono + backoff.delay_after(backlog.failures));
        metrics.dead_letter_errors += u64::from(obstacle != Obstacle::Loading);
        let is_lasting = matches!(obstacle, Obstacle::Topic(_)) || backlog.failures >= QUIET_FAILURES;
        if is_lasting && backlog.reported.as_ref() != Some(&obstacle) {
            warn(cx, (id.0, &id.1), format!("records wait for their dead letters, because {obstacle}"));
            backlog.reported = Some(obstacle);
        }
    }

    /// Ends the attempts that have had no response, and the delays after failures.
    pub(super) fn run_timers(&mut self, cx: &mut Cx<'_>, leaders: &mut Leaders, metrics: &mut SharePartitionMetrics) {
        let now = cx.now.mono;
        let overdue: Vec<_> = self.sent.iter().filter(|(_, (.., at))| *at <= now).map(|(call, _)| *call).collect();
        for call in overdue {
            self.written(cx, (call, Err(ErrorCode::RequestTimedOut)), leaders, metrics);
        }
        for (id, backlog) in &mut self.backlogs {
            if backlog.retry_at.take_if(|at| *at <= now).is_some() {
                self.ready.push_back(id.clone());
            }
        }
    }

    pub(super) fn waits(&self, all: &mut Vec<Wait>) {
        all.extend(self.preparing.iter().map(|(_, attempt)| attempt.wait()));
        let delayed = self.backlogs.values().filter(|backlog| backlog.retry_at.is_some()).count();
        let active = self.ready.len() + self.preparing.len() + self.sent.len();
        assert_eq!(active + delayed, self.backlogs.len(), "each backlog of dead letters has one next step");
    }
}

/// Returns the first records whose archiving state is applied, and that no pending operation finishes.
fn unwritten(cx: &Cx<'_>, writer: &Writer, group: &str) -> Option<Letters> {
    let applied = cx.view.shares(writer.partition)?.records(group)?;
    let projected = writer.records(group)?;
    let letters = applied
        .letters(OffsetRange::new(Offset(0), applied.end()))
        .flat_map(|(range, failure)| projected.letters(range).filter(move |(_, pending)| *pending == failure));
    Some(cx.config.settings.limits.take(WorkLimit::DeadLetterRanges, letters).collect())
}

fn count(letters: &Letters) -> u64 {
    letters.iter().map(|(range, _)| range.len()).sum()
}

/// Counts and reports archiving records that will get no dead letter.
pub(super) fn report_dropped(
    cx: &mut Cx<'_>,
    id: (RaftGroupId, &str),
    (count, reason): (u64, &str),
    metrics: &mut SharePartitionMetrics,
) {
    metrics.dead_letters_dropped += count;
    warn(cx, id, format!("dropped {count} pending dead letters, because {reason}"));
}

fn warn(cx: &mut Cx<'_>, (partition, group): (RaftGroupId, &str), message: String) {
    cx.out.event(Event::DeadLetterWarning { group: group.to_owned(), partition, message });
}
