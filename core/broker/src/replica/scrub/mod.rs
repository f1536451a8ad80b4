//! Schedules the **scrub**, which reads every segment and index to find damage before clients need the data.
//!
//! A **pass** visits the replicas one at a time, in the order of their Raft groups. One begins after each start, and
//! another a day after the last has ended. If a restart interrupts a pass, the broker first completes that pass from
//! its stored position, and then reads the replicas before that position. Every start thus leads to a check of all
//! files, and frequent restarts do not keep the scrub from the later ones.

mod progress;

use super::{Cx, Replicas};
use crate::disk::DiskCommand;
use crate::id::{Offset, RaftGroupId};
use crate::level::FeatureLevel;
use crate::limits::SCRUB_BYTES;
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Timestamp};
use progress::Progress;
pub(crate) use progress::ProgressFile;

/// The time between the end of a pass and the start of the next.
const PAUSE: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum Pass {
    /// The stored position has yet to be applied.
    #[default]
    Starting,
    /// `resumed` is the replica in which this pass continued after a restart.
    Running {
        resumed: Option<RaftGroupId>,
    },
    Paused {
        until: Instant,
    },
}

/// The state of a broker's scrub.
#[derive(Default, Debug)]
pub(crate) struct Scrubber {
    pass: Pass,
    progress: Progress,
    /// A replica that may be damaged, and is scrubbed out of turn.
    suspect: Option<RaftGroupId>,
    pub(crate) file: ProgressFile,
    /// The time since the last pass ended, as of the latest tick.
    pub(crate) age: Duration,
}

impl Replicas {
    /// Queues a replica for the scrub.
    pub(crate) fn scrub(&mut self, group: RaftGroupId) {
        if let Some(replica) = self.running.get_mut(&group) {
            replica.machine.log.begin_scrub();
            self.scrubs.insert(group);
        }
    }

    /// Scrubs a replica ahead of the others.
    pub(crate) fn scrub_first(&mut self, group: RaftGroupId) {
        self.scrub(group);
        self.scrubber.suspect = Some(group);
    }

    /// Scrubs a small part of one replica, so that clients are not slowed down. Returns a command that stores the
    /// progress, if one is due. Its result must be passed to [`ProgressFile::done`].
    pub(crate) fn scrub_tick(&mut self, time: Timestamp, has_space: bool, cx: &Cx<'_>) -> Option<DiskCommand> {
        // A pass that began before the stored position is read would start over after every restart.
        if cx.config.mutants.planted(Mutant::ScrubStalls) || self.scrubber.file.is_reading() {
            return None;
        }
        match self.scrubber.pass {
            Pass::Starting => self.resume_pass(time),
            Pass::Paused { until } if until <= cx.now.mono => {
                let groups: Vec<RaftGroupId> = self.running.keys().copied().collect();
                groups.into_iter().for_each(|group| self.scrub(group));
                self.scrubber.pass = Pass::Running { resumed: None };
            }
            Pass::Paused { .. } | Pass::Running { .. } => {}
        }
        // A recovering replica has files too, and joins the pass when it starts.
        if !self.scrub_next(cx) && self.recovering.is_empty() {
            self.end_pass(time, cx.now.mono);
        }
        // On a file system that copies on write, even overwriting the file would take space that the journal needs.
        let may_store = has_space && self.level() >= FeatureLevel::MEMBER_GOSSIP;
        let Scrubber { pass, progress, file, age, .. } = &mut self.scrubber;
        let millis = u64::try_from(time.0.saturating_sub(progress.last_pass.0)).unwrap_or(0);
        *age = Duration(millis.saturating_mul(1_000));
        // A broker with little data needs no file, because it completes a pass soon after each start.
        let is_needed = file.exists() || matches!(pass, Pass::Running { .. });
        if may_store && is_needed { file.store(*progress, cx.now.mono) } else { None }
    }

    fn resume_pass(&mut self, time: Timestamp) {
        let progress = self.scrubber.file.stored().unwrap_or(Progress::after_pass(time));
        if let Some(replica) = self.running.get_mut(&progress.group) {
            replica.machine.log.resume_scrub(progress.offset);
        }
        let is_interrupted = progress != Progress::after_pass(progress.last_pass);
        self.scrubber.progress = progress;
        self.scrubber.pass = Pass::Running { resumed: is_interrupted.then_some(progress.group) };
    }

    /// Gives one tick's budget to the replica whose turn it is. Returns false if none is queued from the position on.
    fn scrub_next(&mut self, cx: &Cx<'_>) -> bool {
        let per_tick = |rate: u64| (rate.saturating_mul(cx.config.settings.tick.0) / 1_000_000).max(1);
        let budget = cx.config.settings.scrub_bytes_per_second.map_or(SCRUB_BYTES, per_tick);
        let Scrubber { pass, progress, suspect, .. } = &mut self.scrubber;
        while let Some(group) = suspect.or_else(|| self.scrubs.range(progress.group..).next().copied()) {
            if let Some(log) = self.running.get_mut(&group).map(|replica| &mut replica.machine.log)
                && !cx.config.mutants.planted(Mutant::ScrubIdle)
                && log.continue_scrub_by(budget)
            {
                if suspect.is_none() && matches!(pass, Pass::Running { .. }) {
                    progress.group = group;
                    progress.offset = log.scrub_position().unwrap_or(Offset(i64::MAX));
                }
                if cx.config.mutants.planted(Mutant::ScrubOnce) {
                    self.scrubs.remove(&group);
                }
                self.disk_pending.insert(group);
                return true;
            }
            self.scrubs.remove(&group);
            *suspect = None;
        }
        false
    }

    fn end_pass(&mut self, time: Timestamp, now: Instant) {
        let Pass::Running { resumed } = self.scrubber.pass else { return };
        self.scrubber.progress = Progress::after_pass(time);
        self.scrubber.pass = match resumed {
            // The replicas before this one are still queued.
            Some(group) => {
                self.scrub(group);
                Pass::Running { resumed: None }
            }
            None => Pass::Paused { until: now + PAUSE },
        };
    }
}
