//! Paces the uploads that replace a missing or damaged object. A store that keeps spoiling one would otherwise get the
//! same segments forever, and no operator would learn why the disks fill up.

use std::collections::BTreeMap;

use super::Cx;
use crate::coverage;
use crate::event::Event;
use crate::id::{Offset, RaftGroupId};
use crate::time::Instant;

/// The review intervals until the next verification. They double with each failure of the same segment.
const PAUSE_MIN: u64 = 8;
const PAUSE_MAX: u64 = 3_600;
/// The review intervals after that pause at which a failure is forgotten, because no verification has followed.
const FORGET_AFTER: u64 = 600;

#[derive(Debug)]
struct Repeat {
    from: Offset,
    count: u32,
    at: Instant,
    paused_until: Instant,
    reason: String,
}

/// The partitions whose last verification has failed.
#[derive(Default, Debug)]
pub(super) struct Repeats(BTreeMap<RaftGroupId, Repeat>);

impl Repeats {
    /// Records and logs that `object` of the segment at `from` is missing or damaged.
    pub(super) fn record(&mut self, group: RaftGroupId, from: Offset, object: &str, cx: &mut Cx<'_>) {
        let earlier = self.0.get(&group).filter(|it| it.from == from).map_or(0, |it| it.count);
        let pause = cx.settings().reviews(PAUSE_MIN.saturating_mul(2_u64.saturating_pow(earlier)).min(PAUSE_MAX));
        let name = cx.replicas.name_of(group);
        let reason = if earlier == 0 {
            format!("the object {object} is missing or damaged, so {name} is uploaded again from offset {from}")
        } else {
            format!(
                "{name} keeps its local segments from offset {from} on, because the store does not keep what is \
                 uploaded: check the store and its lifecycle rules. The next attempt is verified in {} s. After {} \
                 uploads, this object is missing or damaged: {object}",
                pause.as_millis() / 1_000,
                earlier.saturating_add(1),
            )
        };
        cx.out.event(Event::Sometimes(coverage::UPLOAD_REPEATED));
        cx.out.event(Event::Note(reason.clone()));
        let count = earlier.saturating_add(1);
        self.0.insert(group, Repeat { from, count, at: cx.now, paused_until: cx.now + pause, reason });
    }

    pub(super) fn is_paused(&self, group: RaftGroupId, now: Instant) -> bool {
        self.0.get(&group).is_some_and(|repeat| now < repeat.paused_until)
    }

    /// Returns when and why a repeated upload has not helped, if one has not.
    pub(super) fn failure(&self) -> Option<(Instant, &String)> {
        self.0.values().find(|repeat| repeat.count > 1).map(|repeat| (repeat.at, &repeat.reason))
    }

    /// Forgets the segments that have been dropped or deleted, and those that another leader must verify.
    pub(super) fn review(&mut self, cx: &Cx<'_>) {
        self.0.retain(|group, repeat| {
            let Some(replica) = cx.replicas.get(*group).filter(|replica| replica.raft.serving()) else { return false };
            let log = &replica.machine.log;
            log.remote.local_start().max(log.log_start()) <= repeat.from
                && cx.now < repeat.paused_until + cx.settings().reviews(FORGET_AFTER)
        });
    }
}
