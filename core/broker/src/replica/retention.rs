//! Retention: as leader, has the log start later where what it begins with is over. The replicas are looked at in turn, each once in an
//! interval, so that thousands cost nothing.

use std::ops::Bound;

use bytes::Bytes;

use super::{Cx, Replica, Replicas};
use crate::controller::configs::TopicConfig;
use crate::id::{Offset, RaftGroupId};
use crate::mutants::Mutant;
use crate::partition::entry::{EntryHead, EntryKind};
use crate::partition::retention::{Over, over};
use crate::raft::Token;
use crate::requests::Waiter;
use crate::time::Timestamp;

impl Replica {
    /// Proposes where the log is to start, whatever it holds.
    pub(crate) fn start_log_at(&mut self, token: Token, offset: Offset, ends_segment: bool, stamp: Timestamp) {
        if ends_segment {
            self.filling = super::Filling::default();
        }
        let head = EntryHead { kind: EntryKind::LogStart(offset), stamp, rolls: Some(ends_segment) };
        // Without data, so that it finds room on a full disk.
        self.raft.propose(token, head.encode(), Bytes::new());
    }

    /// What is over, if anything is.
    fn over(&self, now: Option<Timestamp>) -> Option<Over> {
        let log = &self.machine.log;
        if !log.is_usable() || !self.config.deletes || self.machine.groups().is_some() {
            return None;
        }
        over(&log.extents().collect::<Vec<_>>(), &self.config, now)
    }
}

impl Replicas {
    /// The configuration of the topic of a partition is this now.
    pub(crate) fn configure(&mut self, group: RaftGroupId, config: TopicConfig, segment_bytes: u64) {
        if let Some(replica) = self.running.get_mut(&group)
            && replica.config != config
        {
            replica.config = config;
            replica.machine.log.set_segment_bytes(segment_bytes);
        }
    }

    /// With each tick: looks at the next replicas, and has those led here forget what is over: by its age, if there is a time to believe, and
    /// by its size.
    pub(crate) fn retention_tick(&mut self, now: Option<Timestamp>, stamp: Timestamp, cx: &mut Cx<'_>) {
        if !self.level().formats().retention {
            return;
        }
        self.compaction_tick(cx.out);
        let settings = &cx.config.settings;
        let ticks = usize::try_from(settings.retention_look_every.0 / settings.tick.0.max(1)).unwrap_or(usize::MAX);
        let after = (Bound::Excluded(self.retained), Bound::Unbounded);
        let next = self.running.range(after).take(self.running.len().div_ceil(ticks.max(1)));
        let next: Vec<RaftGroupId> = next.map(|(group, _)| *group).collect();
        self.retained = next.last().copied().unwrap_or(RaftGroupId::CONTROLLER);
        for group in next {
            let Some(replica) = self.running.get_mut(&group) else { continue };
            let by_group_time = cx.config.mutants.planted(Mutant::DueByGroupTimeAlone);
            let time = if by_group_time { Some(replica.machine.group_time) } else { now };
            self.look_at_compaction(group, time, stamp, cx);
            let Some(replica) = self.running.get_mut(&group) else { continue };
            let Some(Over { log_start, ends_segment }) = replica.over(time) else { continue };
            if cx.config.mutants.planted(Mutant::LocalLogStart) {
                if !ends_segment {
                    replica.machine.log.set_log_start(log_start);
                }
            } else if replica.raft.serving() {
                replica.start_log_at(Waiter::NOTHING.into(), log_start, ends_segment, stamp);
                self.dirty.insert(group);
            }
        }
    }
}
